//! Resolves the symbolic links in a path one at a time, so that the caller can decide whether to
//! trust them. See [`super::writable_mounts`].

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, open, openat};
use nix::sys::stat::Mode;

use super::mount_table::{Mount, MountTable};
use super::path_guard;
use crate::limits::MAX_SYMBOLIC_LINKS;

/// The prefixes of the types of file systems that wait for a server or a daemon.
const REMOTE_FILE_SYSTEMS: [&str; 9] =
    ["nfs", "cifs", "smb", "fuse", "9p", "ceph", "afs", "autofs", "virtiofs"];

/// A path and the symbolic links that it passes through.
#[derive(Debug)]
pub struct ResolvedPath {
    /// The absolute path without links. It need not exist.
    pub(super) target: PathBuf,
    /// The location of each link that was followed.
    pub(super) links: Vec<PathBuf>,
    /// The location at which the resolution failed. The rest of `target` may then contain links.
    pub(super) failure: Option<(PathBuf, io::Error)>,
    /// The whole path as it was spelled before each link was replaced.
    spellings: Vec<PathBuf>,
}

impl ResolvedPath {
    /// Follows all links in `path`. Blocks if the path is on a file system that hangs.
    pub fn new(path: &Path) -> Self {
        Self::following(path, |_| true)
    }

    /// Like [`Self::new`], but fails like [`path_guard::run`] if a file system hangs.
    pub fn with_timeout(path: impl AsRef<Path>) -> io::Result<Self> {
        path_guard::run(path, |path| Ok(Self::new(path)))
    }

    /// Follows the links in `path` whose location `may_follow` accepts. Other locations are not
    /// accessed.
    pub fn following(path: &Path, may_follow: impl Fn(&Path) -> bool) -> Self {
        let reversed = |path: &Path| path.iter().rev().map(OsString::from).collect::<Vec<_>>();
        let mut rest = reversed(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        let (mut target, mut failure) = (PathBuf::new(), None);
        let (mut links, mut spellings) = (Vec::new(), Vec::new());
        while let Some(name) = rest.pop() {
            if name == ".." {
                target.pop();
                continue;
            }
            if name == "." {
                continue;
            }
            // If `name` is `/`, it replaces the whole path.
            target.push(name);
            if failure.is_some() || !may_follow(&target) {
                continue;
            }
            match fs::read_link(&target) {
                Ok(content) if links.len() < MAX_SYMBOLIC_LINKS => {
                    links.push(target.clone());
                    spellings.push(target.join(rest.iter().rev().collect::<PathBuf>()));
                    rest.extend(reversed(&content));
                    target.pop();
                }
                Ok(_) => failure = Some((target.clone(), nix::Error::ELOOP.into())),
                Err(error) if is_no_link(&error) => {}
                Err(error) => failure = Some((target.clone(), error)),
            }
        }
        Self { target, links, failure, spellings }
    }

    /// Returns the absolute path without links.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the error that ended the resolution, if any. The target may then contain links.
    pub fn failure(&self) -> Option<&io::Error> {
        self.failure.as_ref().map(|(_, error)| error)
    }

    /// Returns the path as it was spelled before each link was replaced, followed by its target.
    /// A process that can write to a prefix of one of them controls what the path leads to.
    pub fn spellings(&self) -> impl Iterator<Item = &Path> {
        self.spellings.iter().chain([&self.target]).map(PathBuf::as_path)
    }

    /// Opens the target for reading, or returns `None` if it is not a regular file. Follows no link
    /// that has appeared since the path was resolved.
    pub fn open_regular_file(&self) -> io::Result<Option<File>> {
        if let Some((_, error)) = &self.failure {
            return Err(io::Error::new(error.kind(), error.to_string()));
        }
        let (Some(parent), Some(name)) = (self.target.parent(), self.target.file_name()) else {
            return Ok(None);
        };
        let (flags, mode) = (OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty());
        let mut directory: OwnedFd = open("/", flags | OFlag::O_PATH, mode)?;
        for name in parent.iter().skip(1) {
            let flags = flags | OFlag::O_PATH | OFlag::O_DIRECTORY;
            directory = openat(&directory, name, flags, mode)?;
        }
        let open_as = |access: OFlag| -> io::Result<Option<File>> {
            let file = File::from(openat(&directory, name, flags | access, mode)?);
            Ok(file.metadata()?.is_file().then_some(file))
        };
        // Check the file type first, because opening a device can have side effects.
        if open_as(OFlag::O_PATH)?.is_none() {
            return Ok(None);
        }
        open_as(OFlag::O_RDONLY | OFlag::O_NONBLOCK)
    }
}

fn is_no_link(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// The mount points of the file systems that can hang, such as NFS and FUSE.
#[derive(Debug)]
pub struct RemoteMounts(Vec<PathBuf>);

impl RemoteMounts {
    /// Reads the mount table.
    pub fn read() -> Self {
        let is_remote = |mount: &&Mount| {
            !mount.is_root() && REMOTE_FILE_SYSTEMS.iter().any(|kind| mount.kind.starts_with(kind))
        };
        let table = MountTable::own();
        Self(table.iter().filter(is_remote).map(|mount| mount.point.clone()).collect())
    }

    /// Returns true if `path` can be accessed without waiting for a server.
    pub fn is_local(&self, path: &Path) -> bool {
        !self.0.iter().any(|mount_point| path.starts_with(mount_point))
    }

    /// Follows the links in `path` that are on local file systems.
    pub fn resolve_local(&self, path: &Path) -> ResolvedPath {
        ResolvedPath::following(path, |location| self.is_local(location))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn link_that_appears_after_resolving_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("dir")).unwrap();
        File::create(path("dir/file")).unwrap();
        let resolved = ["dir/file", "new/file", "link"].map(|name| ResolvedPath::new(&path(name)));
        symlink("dir", path("new")).unwrap();
        symlink("dir/file", path("link")).unwrap();
        let is_opened = resolved.map(|path| matches!(path.open_regular_file(), Ok(Some(_))));
        assert_eq!(is_opened, [true, false, false]);
    }

    #[test]
    fn links_on_remote_file_systems_are_not_read() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().canonicalize().unwrap().join(name);
        fs::create_dir(path("nfs")).unwrap();
        symlink("./nfs", path("alias")).unwrap();
        symlink("../other", path("nfs/link")).unwrap();
        let remote = RemoteMounts(vec![path("nfs")]);
        assert_eq!(remote.resolve_local(&path("alias/link/a")).target, path("nfs/link/a"));
        assert_eq!(ResolvedPath::new(&path("alias/link/a")).target, path("other/a"));
    }
}
