//! Finds and reads the files of a Compose project on disk.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use crate::limits::BODY_BYTES;
use crate::os::open;

/// The default names of a Compose file, in Docker Compose's order of preference.
const MAIN_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The default names of a Compose override file, in Docker Compose's order of preference.
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// A function that returns the contents of a file that a Compose project refers to.
pub type ReadFile<'a> = &'a mut dyn FnMut(&Path) -> io::Result<Vec<u8>>;

/// Returns the file names that Compose looks for by default, such as `compose.yaml` and `.env`.
pub fn default_file_names() -> impl Iterator<Item = &'static str> {
    MAIN_FILES.into_iter().chain(OVERRIDE_FILES).chain([".env"])
}

/// Returns the Compose file in `directory` followed by its override file, if there is one. Returns
/// nothing if there is no Compose file. A file whose existence cannot be checked is returned, so
/// that reading it reports the cause.
pub fn default_files(directory: &Path) -> Vec<PathBuf> {
    let may_exist = |path: &PathBuf| match fs::symlink_metadata(path) {
        Ok(_) => true,
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    };
    let find =
        |names: [&str; 4]| names.into_iter().map(|name| directory.join(name)).find(may_exist);
    let Some(main) = find(MAIN_FILES) else { return Vec::new() };
    [main].into_iter().chain(find(OVERRIDE_FILES)).collect()
}

/// Reads a regular file. Reads at most one byte past the size limit, so that the caller can detect
/// an oversized file. Also accepts `/dev/null`, which is the usual way to disable `.env`.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Check the file type before opening the file, because opening a device can have side effects.
    match fs::metadata(path) {
        Ok(meta) if meta.is_file() => {
            open::file(path)?.take(BODY_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        }
        Ok(_) if path == Path::new("/dev/null") => {}
        Ok(meta) if meta.is_dir() => return Err(ErrorKind::IsADirectory.into()),
        Ok(_) => return Err(io::Error::other("not a regular file")),
        // Report a broken symlink as an error, so that an optional file is not silently skipped.
        Err(error) if error.kind() == ErrorKind::NotFound && path.is_symlink() => {
            return Err(io::Error::other("the target of the symbolic link does not exist"));
        }
        Err(error) => return Err(error),
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_only_regular_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        nix::unistd::mkfifo(&path("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        std::os::unix::fs::symlink("missing", path("link")).unwrap();
        let kinds = ["fifo", "/dev/zero", "link", "missing"]
            .map(|name| read_file(&path(name)).unwrap_err().kind());
        assert_eq!(
            kinds,
            [ErrorKind::Other, ErrorKind::Other, ErrorKind::Other, ErrorKind::NotFound]
        );
        assert!(read_file(Path::new("/dev/null")).unwrap().is_empty());
    }
}
