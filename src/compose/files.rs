//! Finds and reads the files of a Compose project on disk.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use crate::limits::BODY_BYTES;
use crate::os::links::ResolvedPath;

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

/// Returns the paths in the variable `COMPOSE_FILE`, split at `COMPOSE_PATH_SEPARATOR`.
pub fn listed_in(variables: &BTreeMap<String, String>) -> Vec<PathBuf> {
    let get = |name: &str| variables.get(name).map(String::as_str).filter(|it| !it.is_empty());
    let (list, separator) = (get("COMPOSE_FILE"), get("COMPOSE_PATH_SEPARATOR").unwrap_or(":"));
    list.unwrap_or_default().split(separator).filter(|it| !it.is_empty()).map(Into::into).collect()
}

/// Reads a regular file. Reads at most one byte past the size limit, so that the caller can detect
/// an oversized file. Also accepts `/dev/null`, which is the usual way to disable `.env`.
///
/// Rejects pipes, because one without a writer would block the agent's scan of its manifests
/// directory forever.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    read_resolved(path, &ResolvedPath::new(path))
}

/// Like [`read_file`], but follows only the links that were found when `path` was resolved.
pub fn read_resolved(path: &Path, resolved: &ResolvedPath) -> io::Result<Vec<u8>> {
    match fs::metadata(path) {
        Ok(meta) if meta.is_file() => {
            let changed = || io::Error::other("the file was replaced while it was read");
            read_bounded(resolved.open_regular_file()?.ok_or_else(changed)?)
        }
        Ok(_) if path == Path::new("/dev/null") => Ok(Vec::new()),
        Ok(meta) if meta.is_dir() => Err(ErrorKind::IsADirectory.into()),
        Ok(_) => Err(io::Error::other("not a regular file")),
        // Report a broken symlink as an error, so that an optional file is not silently skipped.
        Err(error) if error.kind() == ErrorKind::NotFound && path.is_symlink() => {
            Err(io::Error::other("the target of the symbolic link does not exist"))
        }
        Err(error) => Err(error),
    }
}

/// Like [`read_file`], but also reads a pipe that is one of `named_by_user`, as in
/// `--env-file <(command)`. Blocks until the writer closes the pipe or exceeds the size limit.
pub fn read_file_or_pipe(path: &Path, named_by_user: &[PathBuf]) -> io::Result<Vec<u8>> {
    let is_named = named_by_user.iter().any(|named| named.as_path() == path);
    // A regular file is opened directly too, because `/dev/stdin` may link to a deleted file.
    let is_readable = |meta: fs::Metadata| meta.is_file() || meta.file_type().is_fifo();
    if is_named && fs::metadata(path).is_ok_and(is_readable) {
        return read_bounded(fs::File::open(path)?);
    }
    read_file(path)
}

fn read_bounded(file: fs::File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(BODY_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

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

    #[test]
    fn env_file_is_not_read_through_a_link_that_leaves_a_writable_mount() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::create_dir(path("data")).unwrap();
        fs::File::create(path("other.env")).unwrap();
        std::os::unix::fs::symlink("../other.env", path("data/env")).unwrap();
        let read = |volume: &str, extra: &str| {
            let service = format!("{{image: i, env_file: data/env, volumes: ['{volume}']}}");
            let text = format!("name: shop\nservices: {{web: {service}}}\n{extra}");
            let (files, directory) = (vec![("compose.yaml".to_owned(), text)], path(""));
            crate::compose::read(&crate::compose::Input { files, directory, ..Default::default() })
        };
        for extra in ["", "x-bargee: {rollout: {batch: 1}}"] {
            let errors = read("./data:/data", extra).unwrap_err();
            assert!(errors[0].message.contains("is a symbolic link"), "{errors:?}");
        }
        read("./data:/data:ro", "").unwrap();
    }

    #[test]
    fn reads_a_pipe_up_to_the_size_limit_only_if_the_user_named_it() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(read_file_or_pipe(&pipe, &[]).is_err());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let written = fs::File::create(&pipe).unwrap().write_all(&vec![0; 4 * BODY_BYTES]);
                assert_eq!(written.unwrap_err().kind(), ErrorKind::BrokenPipe);
            });
            let bytes = read_file_or_pipe(&pipe, std::slice::from_ref(&pipe)).unwrap();
            assert_eq!(bytes.len(), BODY_BYTES + 1);
        });
    }
}
