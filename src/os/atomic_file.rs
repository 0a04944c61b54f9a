//! Atomic file replacement. Files are never edited in place, so a reader sees either the old or the
//! new content, even after a power cut.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Atomically replaces the file at `path` with whatever `fill` writes to the buffered writer it is
/// given. The file gets exactly the permissions `mode` and is durable when this function returns.
///
/// Only one process may replace a given path at a time; the lock on the agent's data directory
/// guarantees that.
///
/// # Errors
/// Returns the first error, including one from `fill`. The temporary file is removed and the old
/// file stays in place, unless only the final sync of the directory failed.
pub fn replace(
    path: &Path,
    mode: u32,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_path(path)?;
    remove_if_exists(&temporary)?;
    let written =
        write_temporary(&temporary, mode, fill).and_then(|()| fs::rename(&temporary, path));
    if let Err(error) = written {
        // Report why writing or renaming the temporary file failed, not why removing it failed. A
        // leftover temporary file is removed the next time the target file is replaced.
        let _ = remove_if_exists(&temporary);
        return Err(error);
    }
    sync_directory(parent_directory(path))
}

/// Removes the temporary file that an interrupted [`replace`] of `path` left behind, if there is
/// one.
pub fn remove_leftover(path: &Path) -> io::Result<()> {
    remove_if_exists(&temporary_path(path)?)
}

/// Durably creates `directory` and its missing parents with mode 0700, unless it exists.
pub fn create_private_directory(directory: &Path) -> io::Result<()> {
    let missing = directory.ancestors().position(Path::exists).unwrap_or(0);
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    directory.ancestors().skip(1).take(missing).try_for_each(sync_directory)
}

/// Syncs `directory` to disk, so that the creation, renaming and removal of its entries survive a
/// power cut.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory)?.sync_all() {
        // File systems that do not support syncing a directory return `EINVAL`, which is ignored.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        other => other,
    }
}

fn write_temporary(
    temporary: &Path,
    mode: u32,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    // `create_new` never follows a symlink that another process placed at the temporary path.
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(temporary)?;
    // The mode passed to `open` is restricted by the umask, so set the permissions explicitly.
    file.set_permissions(Permissions::from_mode(mode))?;
    let mut writer = BufWriter::new(file);
    fill(&mut writer)?;
    writer.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
}

/// Returns the path of the temporary file used to replace `path`. It is in the same directory,
/// because a rename cannot cross file systems, and its name is fixed, so that leftovers cannot
/// accumulate.
fn temporary_path(path: &Path) -> io::Result<PathBuf> {
    let name = path
        .file_name()
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "path has no file name"))?;
    let mut hidden = OsString::from(".");
    hidden.push(name);
    hidden.push(".tmp");
    Ok(path.with_file_name(hidden))
}

fn parent_directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace_with_text(path: &Path, mode: u32, text: &str) -> io::Result<()> {
        replace(path, mode, &mut |out| out.write_all(text.as_bytes()))
    }

    fn file_names(directory: &Path) -> Vec<OsString> {
        let mut names: Vec<_> =
            fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    }

    #[test]
    fn replaces_content_and_mode_without_leaving_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace_with_text(&path, 0o644, "one").unwrap();
        replace_with_text(&path, 0o600, "two").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "two");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        replace_with_text(&path, 0o666, "three").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o666);
        assert_eq!(file_names(dir.path()), ["a"]);
    }

    #[test]
    fn failed_write_keeps_old_content_and_removes_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace_with_text(&path, 0o600, "old").unwrap();
        let failed = replace(&path, 0o600, &mut |out| {
            out.write_all(b"half")?;
            Err(io::Error::other("the disk is full"))
        });
        assert_eq!(failed.unwrap_err().to_string(), "the disk is full");
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        assert_eq!(file_names(dir.path()), ["a"]);
    }

    #[test]
    fn removes_leftover_and_does_not_follow_symlink_at_temporary_path() {
        let dir = tempfile::tempdir().unwrap();
        let (path, leftover) = (dir.path().join("a"), dir.path().join(".a.tmp"));
        File::create(&leftover).unwrap();
        remove_leftover(&path).unwrap();
        remove_leftover(&path).unwrap();
        assert!(file_names(dir.path()).is_empty());
        let victim = dir.path().join("victim");
        replace_with_text(&victim, 0o600, "kept").unwrap();
        std::os::unix::fs::symlink(&victim, &leftover).unwrap();
        replace_with_text(&path, 0o600, "new").unwrap();
        assert_eq!(fs::read_to_string(&victim).unwrap(), "kept");
        assert_eq!(file_names(dir.path()), ["a", "victim"]);
    }

    #[test]
    fn fails_when_directory_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        assert!(replace_with_text(&dir.path().join("none/a"), 0o600, "x").is_err());
        assert!(replace_with_text(Path::new("/"), 0o600, "x").is_err());
    }
}
