//! Checks that the host paths a container needs, its mount sources and devices, exist before it
//! starts.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::Spec;

/// Checks the mount sources and devices of `spec`. Engines would create a missing source as an
/// empty directory, which would hide a missing disk.
///
/// # Errors
/// A `HostPath` error naming the first path that is missing, or that must be on a mounted file
/// system but is on the root file system.
pub fn check(spec: &Spec) -> EngineResult<()> {
    for (path, must_be_mounted) in spec.host_paths() {
        check_mount(path, must_be_mounted).map_err(|text| host_path_error("mount", path, text))?;
    }
    spec.security_context.devices.iter().try_for_each(|device| check_device(&device.path))
}

fn check_mount(path: &str, must_be_mounted: bool) -> Result<(), String> {
    let meta = fs::metadata(path).map_err(|error| {
        format!("mount source is not available: {error}; the workload starts once it exists")
    })?;
    if must_be_mounted && meta.dev() == fs::metadata("/").map_err(|e| e.to_string())?.dev() {
        let text = "nothing is mounted at the volume's host path (the path is on the root file \
             system); the workload starts once a disk is mounted";
        return Err(text.to_owned());
    }
    Ok(())
}

/// Checks that `path` is a device or a directory of devices, following symlinks.
fn check_device(path: &str) -> EngineResult<()> {
    let text = match fs::metadata(path).map(|meta| meta.file_type()) {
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
    fn accepts_devices_and_symlinks_but_not_regular_files() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("tty");
        let path = link.to_str().unwrap();
        let error = check_device(path).unwrap_err();
        assert_eq!((error.kind, error.object.as_str()), (EngineErrorKind::HostPath, path));
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        check_device(path).unwrap();
        check_device("/dev").unwrap();
        fs::File::create(directory.path().join("plain")).unwrap();
        let error = check_device(directory.path().join("plain").to_str().unwrap()).unwrap_err();
        assert!(error.message.contains("no device at this path"), "{error}");
    }
}
