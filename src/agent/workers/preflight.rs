//! Checks that the mount sources, devices and external volumes of a container exist before it
//! starts, and creates the mount sources that have the option `create`.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, chown};
use std::path::Path;

use super::devices::Contents;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{Mount, MountSource, Spec, VolumeNaming};
use crate::engine::Engine;
use crate::engine::host::paths::not_responding;
use crate::os::file_tree::Node;
use crate::os::links::ResolvedPath;
use crate::os::path_guard;
use crate::os::user_namespace::Owner;
use crate::os::writable_mounts::WritableMounts;

/// Checks the mount sources and devices of `spec`. Engines would create a missing source as an
/// empty directory, which would hide a missing disk. `owner` returns the owner for new directories,
/// unless that is the agent's user.
///
/// # Errors
/// A `HostPath` error naming the first path that is missing, that a container has redirected with a
/// link, or that must be on a mounted file system but is on the root file system. See also
/// [`not_responding`].
pub fn check(
    spec: &Spec,
    writable: &WritableMounts,
    owner: &dyn Fn() -> Option<Owner>,
) -> EngineResult<()> {
    mounted_paths(spec).try_for_each(|path| check_links("mount", path, writable))?;
    for device in &spec.security_context.devices {
        check_links("device", &device.path, writable)?;
    }
    // Create missing directories last, because they may belong on a disk that is not mounted yet.
    // The check of another mount then fails first.
    let mut to_create = Vec::new();
    for mount in &spec.mounts {
        match &mount.source {
            MountSource::Host { path, .. } if mount.options.create => to_create.push(path),
            MountSource::Host { path, mounted } => check_mount(path, *mounted)?,
            MountSource::Volume(_) => {
                drop(volume_device(mount).map(|path| metadata("mount", path)).transpose()?);
            }
        }
    }
    spec.security_context.devices.iter().try_for_each(|device| check_device(&device.path))?;
    to_create.into_iter().try_for_each(|path| create_if_missing(path, owner))
}

fn check_links(call: &'static str, path: &str, writable: &WritableMounts) -> EngineResult<()> {
    let failed = |text| host_path_error(call, path, text);
    let resolved = ResolvedPath::with_timeout(path).map_err(|error| {
        not_responding(call, path, &error).unwrap_or_else(|| failed(error.to_string()))
    })?;
    writable.check_links(&resolved).map_err(failed)
}

/// Returns the host paths that the engine mounts for a container of `spec`.
pub fn mounted_paths(spec: &Spec) -> impl Iterator<Item = &str> {
    spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Host { path, .. } => Some(path.as_str()),
        MountSource::Volume(_) => volume_device(mount),
    })
}

/// Returns the host path behind a volume with driver options such as `o: bind, device: /srv/data`.
fn volume_device(mount: &Mount) -> Option<&str> {
    let device = mount.options.driver_options.get("device")?;
    // The devices of SMB shares start with two slashes.
    (device.starts_with('/') && !device.starts_with("//")).then_some(device.as_str())
}

/// Returns the result of looking up `path`. Fails only if its file system does not respond.
fn metadata(call: &'static str, path: &str) -> EngineResult<io::Result<fs::Metadata>> {
    let result = path_guard::metadata(path);
    let hang = result.as_ref().err().and_then(|error| not_responding(call, path, error));
    hang.map_or(Ok(result), Err)
}

/// Checks that a workload's external volumes exist, because the engine would silently create a
/// missing one.
///
/// # Errors
/// `VolumeNotFound`, or the error of the engine call that looks up a volume.
pub fn check_external_volumes(engine: &Engine, spec: &Spec) -> EngineResult<()> {
    let external = spec.mounts.iter().filter(|m| m.options.naming == VolumeNaming::External);
    for name in external.filter_map(|mount| mount.volume_name("")) {
        if engine.find_volume(&name)?.is_none() {
            let text = "the external volume does not exist; create it";
            return Err(EngineError::new(EngineErrorKind::VolumeNotFound, "mount", name, text));
        }
    }
    Ok(())
}

/// Creates a mount source as a directory, unless a file or directory exists at `path`.
fn create_if_missing(path: &str, owner: &dyn Fn() -> Option<Owner>) -> EngineResult<()> {
    if metadata("mount", path)?.is_ok() {
        return Ok(());
    }
    let owner = owner();
    let created = path_guard::run(path, move |path| match owner {
        Some(owner) => create_owned(path, owner).map(drop),
        None => DirBuilder::new().recursive(true).mode(0o755).create(path),
    });
    let Err(error) = created else { return Ok(()) };
    // If the agent may not write there, let the engine create the directory. The agent's systemd
    // unit makes `/usr` and `/etc` read-only.
    if matches!(error.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied) {
        return Ok(());
    }
    Err(not_responding("mount", path, &error).unwrap_or_else(|| {
        host_path_error("mount", path, format!("failed to create the mount source: {error}"))
    }))
}

/// Opens the directory `path`, after creating it and its missing parents for `owner`. Works through
/// handles, because a container may replace a new directory with a link.
fn create_owned(path: &Path, owner: Owner) -> io::Result<Node> {
    let (parent, name) = match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Err(error), Some(parts)) if error.kind() == ErrorKind::NotFound => parts,
        (real, _) => return Node::open(&real?),
    };
    let parent = create_owned(parent, owner)?;
    let created = DirBuilder::new().mode(0o755).create(parent.path().join(name));
    let directory = parent.child(name);
    match created {
        // Another worker may have created the directory in the meantime.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => directory,
        created => {
            let directory = created.and(directory)?;
            if !directory.metadata.is_dir() {
                return Err(ErrorKind::NotADirectory.into());
            }
            chown(directory.path(), Some(owner.0), Some(owner.1)).map(|()| directory)
        }
    }
}

fn check_mount(path: &str, must_be_mounted: bool) -> EngineResult<()> {
    let failed = |text| host_path_error("mount", path, text);
    let meta = metadata("mount", path)?.map_err(|error| {
        failed(format!(
            "mount source is not available: {error}; the workload starts once it exists"
        ))
    })?;
    if must_be_mounted && meta.dev() == fs::metadata("/").map_err(|e| failed(e.to_string()))?.dev()
    {
        let text = "nothing is mounted at the volume's host path (the path is on the root file \
             system); the workload starts once a disk is mounted";
        return Err(failed(text.to_owned()));
    }
    Ok(())
}

/// Checks that `path` is a device or a directory of devices, following symlinks.
fn check_device(path: &str) -> EngineResult<()> {
    let text = match metadata("device", path)?.map(|meta| meta.file_type()) {
        Ok(kind) if kind.is_dir() && Contents::read(path).is_some_and(|it| it.is_empty()) => {
            "the directory has no device; the workload starts once it has one".to_owned()
        }
        Ok(kind) if kind.is_char_device() || kind.is_block_device() || kind.is_dir() => {
            return Ok(());
        }
        Ok(_) => "no device at this path; the workload starts once the device exists".to_owned(),
        Err(e) => format!("device is not available: {e}; the workload starts once it exists"),
    };
    Err(host_path_error("device", path, text))
}

fn host_path_error(call: &'static str, path: &str, text: String) -> EngineError {
    EngineError::new(EngineErrorKind::HostPath, call, path, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creates_mount_source_only_on_request_and_after_other_checks() {
        use crate::domain::spec::Mount;
        let root = tempfile::tempdir().unwrap();
        let mount = |name: &str, create| {
            let path = root.path().join(name).display().to_string();
            let mut mount = Mount::new(MountSource::Host { path, mounted: false }, "/in");
            mount.options.create = create;
            mount
        };
        let mounts = vec![mount("a/b", true), mount("file", true), mount("file", false)];
        let spec = Spec { mounts, ..Spec::new("image") };
        assert_eq!(
            check(&spec, &Default::default(), &|| None).unwrap_err().kind,
            EngineErrorKind::HostPath
        );
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
        fs::File::create(root.path().join("file")).unwrap();
        check(&spec, &Default::default(), &|| None).unwrap();
        assert!(root.path().join("a/b").is_dir() && root.path().join("file").is_file());
    }

    #[test]
    fn accepts_devices_and_symlinks_but_not_regular_files() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("tty");
        let path = link.to_str().unwrap();
        let error = check_device(path).unwrap_err();
        assert_eq!((error.kind, error.object.as_str()), (EngineErrorKind::HostPath, path));
        check_device(directory.path().to_str().unwrap()).unwrap_err();
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        check_device(directory.path().to_str().unwrap()).unwrap();
        check_device(path).unwrap();
        check_device("/dev").unwrap();
        fs::File::create(directory.path().join("plain")).unwrap();
        let error = check_device(directory.path().join("plain").to_str().unwrap()).unwrap_err();
        assert!(error.message.contains("no device at this path"), "{error}");
    }
}
