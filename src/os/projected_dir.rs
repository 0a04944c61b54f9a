//! Atomically replaces all files in a directory that a running container has mounted, in the way
//! that Kubernetes updates a config map volume:
//!
//! ```text
//! ..3f9c.../key          the files of one version
//! ..data -> ..3f9c...    replaced by a single rename
//! key -> ..data/key      relative, so that it also resolves inside the container
//! ```
//!
//! A container may have write access to the directory, and may plant symbolic links at any moment.
//! Each version is therefore built outside of the directory and then renamed into it, and no link
//! inside the directory is followed to write or delete anything.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::unistd::geteuid;
use sha2::{Digest, Sha256};

use super::atomic_file::sync_directory;
use super::file_tree::Node;
use super::random;
use super::user_namespace::{Task, run_in_engine};
use crate::util::relative_path;
use crate::util::text::hex;

const DATA_LINK: &str = "..data";
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;
/// Bounds the stack and the file descriptors that [`remove`] uses, because a container can nest
/// directories without limit.
const MAX_REMOVAL_DEPTH: usize = 100;
/// Bounds the time that [`remove`] takes while a container keeps nesting directories.
const MAX_REMOVAL_PASSES: usize = 10_000;

/// Makes `dir` show exactly `files`, which maps relative paths to contents. See [`update`].
pub fn write_files(dir: &Path, files: &BTreeMap<String, Vec<u8>>) -> io::Result<bool> {
    relative_path::check_all(files.keys().map(String::as_str))
        .map_err(|message| io::Error::new(ErrorKind::InvalidInput, message))?;
    let mut version = Sha256::new();
    for (path, content) in files {
        version.update(format!("{path}\0{}\0", content.len()));
        version.update(content);
    }
    let names = files.keys().filter_map(|path| path.split('/').next()).collect();
    update(dir, &version.finalize(), &names, &|_| true, &mut |root| {
        files.iter().try_for_each(|(path, content)| {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap_or(root))?;
            File::create_new(path)?.write_all(content)
        })
    })
}

/// Replaces the files in `dir`, which is created if necessary. `fill` writes the new files into an
/// empty directory, `names` are the entries that it creates at the top level, and `version` is any
/// value that changes when the files do. Files get mode 0644 and directories 0755. If the agent is
/// root, both get the owner of `dir`.
///
/// Returns false, without calling `fill`, if `dir` already has this version and `is_intact` accepts
/// the directory with its files. The files are durable when this function returns. If a change of
/// version is interrupted, `dir` has either the old or the new files, and the next call completes
/// the update. Only one thread may update a given directory at a time.
pub fn update(
    dir: &Path,
    version: &[u8],
    names: &BTreeSet<&str>,
    is_intact: &dyn Fn(&Path) -> bool,
    fill: &mut dyn FnMut(&Path) -> io::Result<()>,
) -> io::Result<bool> {
    let version = format!("..{}", hex(&Sha256::digest(version)[..16]));
    let is_new = !links_to(&dir.join(DATA_LINK), Path::new(&version))
        || !is_real_directory(&dir.join(&version))
        || !is_intact(&dir.join(&version));
    let staging = staging_path(dir)?;
    if is_new {
        create_directory(dir)?;
        reclaim(dir)?;
        remove(&staging)?;
        fs::create_dir(&staging)?;
        let filled = fill(&staging).and_then(|()| inherit_owner(dir, &staging));
        if let Err(error) = filled.and_then(|()| seal(&staging)) {
            // Report the first error. The next update removes whatever is left.
            let _ = remove(&staging);
            return Err(error);
        }
        set_aside(&dir.join(&version))?;
        fs::rename(&staging, dir.join(&version))?;
        sync_directory(dir)?;
        replace_link(&dir.join(DATA_LINK), Path::new(&version), &staging)?;
        // The new link must be durable before the files of the old version are deleted.
        sync_directory(dir)?;
    }
    let mut has_added_links = false;
    for name in names {
        let (link, target) = (dir.join(name), Path::new(DATA_LINK).join(name));
        // If the container replaced a link with its own file, that file stays until a new version.
        if (is_new && !links_to(&link, &target)) || link.symlink_metadata().is_err() {
            replace_link(&link, &target, &staging)?;
            has_added_links = true;
        }
    }
    if has_added_links {
        sync_directory(dir)?;
    }
    remove_outdated(dir, &version, names)?;
    Ok(is_new)
}

/// Gives the tree or link at `staging` the owner of `dir`, if the agent is root.
fn inherit_owner(dir: &Path, staging: &Path) -> io::Result<()> {
    let metadata = dir.metadata()?;
    if metadata.uid() == 0 || !geteuid().is_root() {
        return Ok(());
    }
    let (parent, name) =
        staging.parent().zip(staging.file_name()).ok_or(ErrorKind::InvalidInput)?;
    Node::open(&parent.canonicalize()?)?.child(name)?.hand_over((metadata.uid(), metadata.gid()))
}

/// Takes back `dir` if a container of a rootless engine has given it to another user, so that the
/// agent can write to it and move it.
pub fn reclaim(dir: &Path) -> io::Result<()> {
    if geteuid().is_root() || dir.symlink_metadata()?.uid() == geteuid().as_raw() {
        return Ok(());
    }
    run_in_engine(&Task::Chown(dir.to_owned(), (0, 0))).unwrap_or(Ok(()))
}

/// Returns true if `dir` has a version whose [`update`] was completed.
pub fn is_complete(dir: &Path) -> bool {
    let has_link = |entry: fs::DirEntry| dir.join(entry.file_name()).symlink_metadata().is_ok();
    fs::read_dir(dir.join(DATA_LINK)).is_ok_and(|mut all| all.all(|one| one.is_ok_and(has_link)))
}

/// Sets the modes of all files (0644) and directories (0755) under `path`, and makes them durable.
/// No container may have access to `path`.
pub fn seal(path: &Path) -> io::Result<()> {
    let metadata = path.symlink_metadata()?;
    if metadata.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| seal(&entry?.path()))?;
        fs::set_permissions(path, Permissions::from_mode(DIRECTORY_MODE))?;
        sync_directory(path)
    } else if metadata.is_file() && metadata.nlink() == 1 {
        // A file with several hard links already got its mode and was synced through its first
        // link.
        fs::set_permissions(path, Permissions::from_mode(FILE_MODE))?;
        File::open(path)?.sync_all()
    } else {
        Ok(())
    }
}

/// Removes a file, a link or a directory tree, if it exists. Follows no link, even if a container
/// changes the tree at the same time.
pub fn remove(path: &Path) -> io::Result<()> {
    match remove_directly(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            run_in_engine(&Task::Remove(path.to_owned())).unwrap_or(Err(error))
        }
        result => result,
    }
}

fn remove_directly(path: &Path) -> io::Result<()> {
    let Some(top) = open_or_unlink(path)? else { return Ok(()) };
    for _ in 0..MAX_REMOVAL_PASSES {
        if !remove_children(&top, &top, MAX_REMOVAL_DEPTH)? {
            break;
        }
    }
    fs::remove_dir(path)
}

/// Empties `directory`. Entries that are nested too deeply are moved up into `top` instead of being
/// removed. Returns true if there were any, so that another pass over `top` is needed.
fn remove_children(directory: &File, top: &File, depth_left: usize) -> io::Result<bool> {
    // This path keeps referring to an open directory that a container replaces with a link.
    let path_of = |open: &File| PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd()));
    let mut has_moved = false;
    for entry in fs::read_dir(path_of(directory))? {
        let path = entry?.path();
        if depth_left == 0 {
            fs::rename(path, path_of(top).join(random::number()?.to_string()))?;
            has_moved = true;
        } else if let Some(child) = open_or_unlink(&path)? {
            has_moved |= remove_children(&child, top, depth_left - 1)?;
            fs::remove_dir(path)?;
        }
    }
    Ok(has_moved)
}

/// Opens `path` if it is a directory, and removes it if it is anything else.
fn open_or_unlink(path: &Path) -> io::Result<Option<File>> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Ok(metadata) if !metadata.is_dir() => return fs::remove_file(path).map(|()| None),
        other => other?,
    };
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW;
    OpenOptions::new().read(true).custom_flags(flags.bits()).open(path).map(Some)
}

/// Renames `path`, if it exists, to a name that [`remove_outdated`] deletes. Unlike a removal, this
/// is atomic and works whatever a container has put below `path`.
fn set_aside(path: &Path) -> io::Result<()> {
    match fs::rename(path, path.with_file_name(format!("..old-{}", random::number()?))) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes other versions, and the links to files that are not in `names`. A failed removal does
/// not fail the update, and the next update tries again.
fn remove_outdated(dir: &Path, version: &str, names: &BTreeSet<&str>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        let is_outdated = if name.starts_with("..") {
            name != DATA_LINK && name != version
        } else {
            !names.contains(&*name) && links_to(&dir.join(&name), &Path::new(DATA_LINK).join(&name))
        };
        if is_outdated && let Err(error) = remove(&dir.join(name)) {
            log::warn!("failed to delete old files in {}: {error}", dir.display());
        }
    }
    Ok(())
}

/// Durably creates `dir` and its missing parents, with mode 0755.
pub fn create_directory(dir: &Path) -> io::Result<()> {
    let Some(parent) = dir.parent().filter(|_| !dir.exists()) else { return Ok(()) };
    create_directory(parent)?;
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(DIRECTORY_MODE))?;
    sync_directory(parent)
}

/// Returns the sibling of `dir` at which new entries are prepared, out of the container's reach.
fn staging_path(dir: &Path) -> io::Result<PathBuf> {
    let mut name = OsString::from("..");
    name.push(dir.file_name().ok_or(ErrorKind::InvalidInput)?);
    name.push(".tmp");
    Ok(dir.with_file_name(name))
}

fn replace_link(link: &Path, target: &Path, staging: &Path) -> io::Result<()> {
    remove(staging)?;
    symlink(target, staging)?;
    inherit_owner(link.parent().unwrap_or(link), staging)?;
    if is_real_directory(link) {
        set_aside(link)?;
    }
    fs::rename(staging, link)
}

fn links_to(link: &Path, target: &Path) -> bool {
    fs::read_link(link).is_ok_and(|actual| actual == target)
}

fn is_real_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, files: &[(&str, &str)]) -> io::Result<bool> {
        let files = files.iter().map(|(path, text)| ((*path).into(), text.as_bytes().into()));
        write_files(dir, &files.collect())
    }

    fn read(path: PathBuf) -> String {
        fs::read_to_string(path).unwrap()
    }

    fn count_entries(dir: &Path) -> usize {
        fs::read_dir(dir).unwrap().count()
    }

    #[test]
    fn replaces_files_only_when_they_change() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("mounts/m");
        assert!(write(&dir, &[("a", "1"), ("d/f", "2")]).unwrap());
        assert!(!write(&dir, &[("a", "1"), ("d/f", "2")]).unwrap());
        let mode = |path| dir.join(path).metadata().unwrap().mode() & 0o7777;
        assert_eq!(["", "..data", "d", "d/f"].map(mode), [0o755, 0o755, 0o755, 0o644]);
        assert_eq!(fs::read_link(dir.join("d")).unwrap(), Path::new("..data/d"));
        assert!(write(&dir, &[("a", "3")]).unwrap());
        assert_eq!(read(dir.join("a")), "3");
        assert_eq!((count_entries(&dir), count_entries(&root.path().join("mounts"))), (3, 1));
    }

    #[test]
    fn failed_update_keeps_old_files() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("m");
        write(&dir, &[("a", "1")]).unwrap();
        assert_eq!(write(&dir, &[("../evil", "")]).unwrap_err().kind(), ErrorKind::InvalidInput);
        let mut fail = |_: &Path| Err(ErrorKind::StorageFull.into());
        assert!(update(&dir, b"2", &BTreeSet::new(), &|_| true, &mut fail).is_err());
        assert_eq!((read(dir.join("a")), count_entries(root.path())), ("1".into(), 1));
    }

    #[test]
    fn completes_interrupted_update() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("m");
        write(&dir, &[("a", "1")]).unwrap();
        fs::remove_file(dir.join("a")).unwrap();
        fs::create_dir_all(dir.join("..old/d")).unwrap();
        fs::create_dir_all(root.path().join("..m.tmp/d")).unwrap();
        symlink("..data/old", dir.join("old")).unwrap();
        assert!(!is_complete(&dir));
        assert!(!write(&dir, &[("a", "1")]).unwrap());
        assert!(is_complete(&dir));
        assert_eq!(read(dir.join("a")), "1");
        assert_eq!((count_entries(&dir), count_entries(root.path())), (3, 1));
    }

    #[test]
    fn follows_no_link_that_a_container_planted() {
        let root = tempfile::tempdir().unwrap();
        let [dir, twin, victim] = ["m", "twin", "victim"].map(|name| root.path().join(name));
        let files = [("a", "2"), ("d/f", "2")];
        write(&twin, &files).unwrap();
        let next_version = fs::read_link(twin.join(DATA_LINK)).unwrap();
        fs::create_dir_all(victim.join("kept")).unwrap();
        for name in [DATA_LINK, "a", "..old"] {
            fs::create_dir_all(dir.join(name)).unwrap();
            symlink(&victim, dir.join(name).join("link")).unwrap();
        }
        symlink(&victim, dir.join(next_version)).unwrap();
        symlink(&victim, dir.join("d")).unwrap();
        write(&dir, &files).unwrap();
        assert_eq!([read(dir.join("a")), read(dir.join("d/f"))], ["2", "2"]);
        assert!(count_entries(&victim) == 1 && victim.join("kept").exists());
    }

    #[test]
    fn update_removes_old_files_at_any_depth() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("m");
        write(&dir, &[("d/f", "1")]).unwrap();
        fs::create_dir_all(dir.join("d/".repeat(2 * MAX_REMOVAL_DEPTH + 5))).unwrap();
        write(&dir, &[("d/f", "2")]).unwrap();
        assert_eq!((read(dir.join("d/f")), count_entries(&dir)), ("2".into(), 3));
    }
}
