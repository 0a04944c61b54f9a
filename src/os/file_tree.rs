//! Measures, copies, moves and deletes directory trees whose content is not trusted.
//!
//! Every file is reached from an open descriptor of its directory, one name at a time, so a
//! symbolic link is never followed, even if it replaces a directory during the walk. Devices and
//! FIFOs are never opened, and no walk enters another mount.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, SeekFrom, Timespec, Timestamps};
use rustix::io::Errno;

use super::user_namespace::Owner;
use super::{mount, sync};
use crate::limits::{COPY_CHUNK_BYTES, MAX_TREE_DEPTH};
use crate::util::text::quoted;

/// The kernel's limit on the size of an extended attribute, and on the list of a file's attributes.
const XATTR_MAX_BYTES: usize = 64 << 10;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
const HANDLE: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// A handle to a file of any type, which may be a symbolic link.
#[derive(Debug)]
pub struct Node {
    handle: File,
    /// The file's metadata when it was opened.
    pub metadata: Metadata,
}

impl Node {
    /// Opens the absolute `path`. Fails if one of its directories is a symbolic link.
    pub fn open(path: &Path) -> io::Result<Self> {
        let root = Self::new(rustix::fs::open("/", HANDLE, Mode::empty())?)?;
        path.iter().skip(1).try_fold(root, |directory, name| directory.child(name))
    }

    fn new(descriptor: OwnedFd) -> io::Result<Self> {
        let handle = File::from(descriptor);
        Ok(Self { metadata: handle.metadata()?, handle })
    }

    /// Opens the entry `name` of this directory.
    pub fn child(&self, name: &OsStr) -> io::Result<Self> {
        Self::new(rustix::fs::openat(&self.handle, name, HANDLE, Mode::empty())?)
    }

    /// Opens the entry `name`, and fails if something is mounted there. Returns `None` if the entry
    /// does not exist.
    fn child_in_mount(&self, name: &OsStr) -> io::Result<Option<Self>> {
        let child = match self.child(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            child => child?,
        };
        if child.metadata.is_dir() && child.mount_id() != self.mount_id() {
            let name = quoted(&name.to_string_lossy());
            return Err(io::Error::other(format!("a file system is mounted inside it, at {name}")));
        }
        Ok(Some(child))
    }

    /// Opens the subdirectory `name`, after creating it with mode 0700 if it is missing.
    pub fn create_directory(&self, name: &OsStr) -> io::Result<Self> {
        match DirBuilder::new().mode(0o700).create(self.path().join(name)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => self.child(name),
        }
    }

    /// Returns a path that refers to this very file for as long as the handle is open.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    /// Returns the ID of the file's mount. A file can only be renamed within its mount.
    pub fn mount_id(&self) -> Option<String> {
        mount::id(&self.handle)
    }

    /// Returns the names in this directory.
    pub fn names(&self) -> io::Result<Vec<OsString>> {
        fs::read_dir(self.path())?.map(|entry| Ok(entry?.file_name())).collect()
    }

    /// Makes all writes to the file system of this directory durable.
    pub fn sync_file_system(&self) -> io::Result<()> {
        sync::sync_file_system(&self.path())
    }

    /// Deletes the entry `name` and everything below it. Succeeds if it does not exist.
    pub fn remove(&self, name: &OsStr) -> io::Result<()> {
        self.remove_at_depth(name, 0)
    }

    fn remove_at_depth(&self, name: &OsStr, depth: usize) -> io::Result<()> {
        let Some(child) = self.child_in_mount(name)? else { return Ok(()) };
        if !child.metadata.is_dir() {
            return fs::remove_file(self.path().join(name));
        }
        check_depth(depth)?;
        child.names()?.iter().try_for_each(|inner| child.remove_at_depth(inner, depth + 1))?;
        fs::remove_dir(self.path().join(name))
    }

    /// Gives `owner` the files in this tree that belong to the host's root, except for those that
    /// have several names. Enters no subdirectory that has another owner.
    pub fn hand_over(&self, owner: Owner) -> io::Result<()> {
        self.hand_over_at_depth(owner, 0)
    }

    fn hand_over_at_depth(&self, owner: Owner, depth: usize) -> io::Result<()> {
        let is_roots = self.metadata.uid() == 0 && self.hard_link_key().is_none();
        if self.metadata.is_dir() && (is_roots || depth == 0) {
            check_depth(depth)?;
            for name in self.names()? {
                let child = self.child_in_mount(&name)?;
                child.map_or(Ok(()), |child| child.hand_over_at_depth(owner, depth + 1))?;
            }
        }
        if !is_roots {
            return Ok(());
        }
        std::os::unix::fs::chown(self.path(), Some(owner.0), Some(owner.1))
    }

    /// Gives this file the owner, mode and extended attributes of `source`.
    pub fn copy_attributes_from(&self, source: &Self) -> io::Result<()> {
        let (path, wanted) = (self.path(), &source.metadata);
        // A change of owner clears the set-user-ID bit and file capabilities, so it comes first.
        if (self.metadata.uid(), self.metadata.gid()) != (wanted.uid(), wanted.gid()) {
            std::os::unix::fs::chown(&path, Some(wanted.uid()), Some(wanted.gid()))?;
        }
        let names = source.xattr_names()?;
        for extra in self.xattr_names()?.iter().filter(|name| !names.contains(name)) {
            // A new file inherits ACLs. It may also get an SELinux label, which cannot be removed.
            let _ = rustix::fs::removexattr(&path, extra.as_os_str());
        }
        for name in &names {
            let mut value = vec![0_u8; XATTR_MAX_BYTES];
            let length = rustix::fs::getxattr(source.path(), name.as_os_str(), &mut value[..])?;
            let flags = rustix::fs::XattrFlags::empty();
            rustix::fs::setxattr(&path, name.as_os_str(), &value[..length], flags)?;
        }
        if wanted.is_symlink() {
            return Ok(());
        }
        fs::set_permissions(&path, Permissions::from_mode(wanted.mode() & 0o7777))
    }

    fn xattr_names(&self) -> io::Result<Vec<OsString>> {
        let mut list = vec![0_u8; XATTR_MAX_BYTES];
        let length = match rustix::fs::listxattr(self.path(), &mut list[..]) {
            Err(Errno::OPNOTSUPP) => 0,
            length => length?,
        };
        let names = list[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty());
        Ok(names.map(|name| OsStr::from_bytes(name).to_owned()).collect())
    }

    /// Returns the file's access and modification times when it was opened.
    pub fn times(&self) -> Times {
        let metadata = &self.metadata;
        [(metadata.atime(), metadata.atime_nsec()), (metadata.mtime(), metadata.mtime_nsec())]
    }

    /// Sets the file's access and modification times.
    pub fn set_times(&self, times: Times) -> io::Result<()> {
        let [last_access, last_modification] =
            times.map(|(tv_sec, nanoseconds)| Timespec { tv_sec, tv_nsec: nanoseconds as _ });
        let times = Timestamps { last_access, last_modification };
        Ok(rustix::fs::utimensat(CWD, self.path(), &times, AtFlags::empty())?)
    }

    /// Returns what identifies a file that has several names.
    fn hard_link_key(&self) -> Option<(u64, u64)> {
        let metadata = &self.metadata;
        (metadata.nlink() > 1 && !metadata.is_dir()).then(|| (metadata.dev(), metadata.ino()))
    }
}

/// A file's access and modification times, each in Unix seconds and nanoseconds.
pub type Times = [(i64, i64); 2];

fn check_depth(depth: usize) -> io::Result<()> {
    if depth < MAX_TREE_DEPTH {
        return Ok(());
    }
    Err(io::Error::other(format!("directories are nested more than {MAX_TREE_DEPTH} deep")))
}

/// The disk space that a tree uses.
#[derive(Debug, Default)]
pub struct Usage {
    /// The allocated bytes, which do not include the holes of sparse files.
    pub bytes: u64,
    /// The number of files and directories.
    pub inodes: u64,
    hard_links: HashSet<(u64, u64)>,
    /// The smallest regular file that is not empty.
    sample: Option<Node>,
}

impl Usage {
    /// Measures the tree at `root`, which may be in use. Fails if it could not be copied because of
    /// its depth or a mount inside it.
    pub fn measure(root: Node) -> io::Result<Self> {
        let mut usage = Self::default();
        usage.add(root, 0).map(|()| usage)
    }

    fn add(&mut self, node: Node, depth: usize) -> io::Result<()> {
        if node.hard_link_key().is_some_and(|key| !self.hard_links.insert(key)) {
            return Ok(());
        }
        self.bytes = self.bytes.saturating_add(node.metadata.blocks().saturating_mul(BLOCK_BYTES));
        self.inodes += 1;
        if node.metadata.is_dir() {
            check_depth(depth)?;
            for name in node.names()? {
                node.child_in_mount(&name)?.map_or(Ok(()), |child| self.add(child, depth + 1))?;
            }
        } else if node.metadata.is_file() {
            let smallest = self.sample.as_ref().map_or(u64::MAX, |sample| sample.metadata.len());
            if (1..smallest).contains(&node.metadata.len()) {
                self.sample = Some(node);
            }
        }
        Ok(())
    }

    /// Returns true if a copy of the tree in `directory` would share its blocks with the original.
    pub fn can_reflink_into(&self, directory: &Node) -> bool {
        let try_clone = |sample: &Node| -> io::Result<()> {
            let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
            let unnamed = rustix::fs::open(directory.path(), flags, Mode::RUSR)?;
            Ok(rustix::fs::ioctl_ficlone(unnamed, File::open(sample.path())?)?)
        };
        self.sample.as_ref().is_some_and(|sample| try_clone(sample).is_ok())
    }
}

/// Copies or moves trees into one directory, with their attributes, holes and hard links. Nothing
/// is synced to disk.
pub struct Copier<'a> {
    destination: &'a Node,
    /// Called before each file and each chunk of data. An error ends the copy.
    proceed: &'a dyn Fn() -> io::Result<()>,
    /// The path of the file that is being copied, relative to `destination`.
    position: PathBuf,
    /// The path of the first copy of each file that has several names.
    hard_links: HashMap<(u64, u64), PathBuf>,
}

impl<'a> Copier<'a> {
    /// Creates a copier into the directory `destination`. `proceed` can interrupt it.
    pub fn new(destination: &'a Node, proceed: &'a dyn Fn() -> io::Result<()>) -> Self {
        Self { destination, proceed, position: PathBuf::new(), hard_links: HashMap::new() }
    }

    /// Copies the tree at `source` to the entry `name`, which it replaces. A failed copy is
    /// deleted.
    pub fn copy(&mut self, source: &Node, name: &OsStr) -> io::Result<()> {
        let destination = self.destination;
        destination.remove(name)?;
        self.position.clear();
        self.copy_into(source, destination, name).map_err(|error| {
            // The partial copy may have filled the disk. The next attempt deletes it as well.
            let _ = destination.remove(name);
            let file = self.position.file_name().unwrap_or(name).to_string_lossy();
            io::Error::new(error.kind(), format!("failed to copy {}: {error}", quoted(&file)))
        })
    }

    /// Moves the entry `name` of the directory `source`, replacing an entry of that name. Across
    /// mounts, the entry is copied instead and stays in `source`. Can be repeated after a crash.
    pub fn move_or_copy(&mut self, source: &Node, name: &OsStr) -> io::Result<()> {
        let Some(entry) = source.child_in_mount(name)? else { return Ok(()) };
        self.destination.remove(name)?;
        match fs::rename(source.path().join(name), self.destination.path().join(name)) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => self.copy(&entry, name),
            result => result,
        }
    }

    fn copy_into(&mut self, source: &Node, directory: &Node, name: &OsStr) -> io::Result<()> {
        (self.proceed)()?;
        self.position.push(name);
        let key = source.hard_link_key();
        if let Some(first) = key.and_then(|key| self.hard_links.get(&key)) {
            self.link(first, &directory.path().join(name))?;
        } else {
            self.create(source, &directory.path().join(name))?;
            let copy = directory.child(name)?;
            if source.metadata.is_dir() {
                for inner in source.names()? {
                    let child = source.child_in_mount(&inner)?;
                    child.map_or(Ok(()), |child| self.copy_into(&child, &copy, &inner))?;
                }
            }
            copy.copy_attributes_from(source)?;
            copy.set_times(source.times())?;
            self.hard_links.extend(key.map(|key| (key, self.position.clone())));
        }
        self.position.pop();
        Ok(())
    }

    /// Makes `path` another name of the copied file `first`.
    fn link(&self, first: &Path, path: &Path) -> io::Result<()> {
        let mut names = first.iter();
        let name = names.next_back().ok_or(ErrorKind::InvalidInput)?;
        let top = self.destination.child(OsStr::new("."))?;
        let directory = names.try_fold(top, |directory, name| directory.child(name))?;
        fs::hard_link(directory.path().join(name), path)
    }

    /// Creates a file with the type and content of `source`. A directory is created empty.
    fn create(&self, source: &Node, path: &Path) -> io::Result<()> {
        match FileType::from_raw_mode(source.metadata.mode()) {
            FileType::Directory => {
                check_depth(self.position.iter().count() - 1)?;
                DirBuilder::new().mode(0o700).create(path)
            }
            FileType::RegularFile => {
                let copy =
                    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
                self.copy_data(&File::open(source.path())?, &copy, source.metadata.len())
            }
            FileType::Symlink => {
                let target = rustix::fs::readlinkat(&source.handle, "", Vec::new())?;
                symlink(OsStr::from_bytes(target.as_bytes()), path)
            }
            kind => Ok(rustix::fs::mknodat(CWD, path, kind, Mode::RUSR, source.metadata.rdev())?),
        }
    }

    fn copy_data(&self, source: &File, mut copy: &File, length: u64) -> io::Result<()> {
        if rustix::fs::ioctl_ficlone(copy, source).is_ok() {
            return Ok(());
        }
        let mut offset = 0;
        while offset < length {
            (self.proceed)()?;
            let start = match rustix::fs::seek(source, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => break,
                start => start?,
            };
            offset = rustix::fs::seek(source, SeekFrom::Hole(start))?
                .clamp(start + 1, start + COPY_CHUNK_BYTES);
            rustix::fs::seek(source, SeekFrom::Start(start))?;
            rustix::fs::seek(copy, SeekFrom::Start(start))?;
            io::copy(&mut source.take(offset - start), &mut copy)?;
        }
        copy.set_len(length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    fn temporary() -> (tempfile::TempDir, PathBuf, Node) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().canonicalize().unwrap();
        let node = Node::open(&path).unwrap();
        (directory, path, node)
    }

    fn copy(top: &Node, from: &str, to: &str) -> io::Result<()> {
        Copier::new(top, &|| Ok(())).copy(&top.child(from.as_ref())?, to.as_ref())
    }

    #[test]
    fn copy_keeps_attributes_holes_links_and_special_files() {
        let (_guard, path, top) = temporary();
        fs::create_dir_all(path.join("a/dir")).unwrap();
        let sparse = File::create(path.join("a/dir/sparse")).unwrap();
        sparse.write_all_at(b"middle", 100 << 20).unwrap();
        sparse.set_len(200 << 20).unwrap();
        fs::hard_link(path.join("a/dir/sparse"), path.join("a/hard")).unwrap();
        symlink("/nowhere", path.join("a/link")).unwrap();
        nix::unistd::mkfifo(&path.join("a/fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let names = ["", "dir", "dir/sparse", "link", "fifo"];
        for name in names.iter().filter(|_| nix::unistd::geteuid().is_root()) {
            std::os::unix::fs::lchown(path.join("a").join(name), Some(12), Some(34)).unwrap();
        }
        for (name, mode) in [("a/dir", 0o3750), ("a/hard", 0o4751)] {
            fs::set_permissions(path.join(name), Permissions::from_mode(mode)).unwrap();
        }
        let flags = rustix::fs::XattrFlags::empty();
        let has_xattrs = rustix::fs::setxattr(path.join("a/hard"), "user.k", b"v", flags).is_ok();
        let open = |tree: &str, name: &str| Node::open(&path.join(tree).join(name)).unwrap();
        names.iter().for_each(|name| open("a", name).set_times([(1, 2), (3, 4)]).unwrap());

        copy(&top, "a", "b").unwrap();
        for name in names {
            let [original, copy] = ["a", "b"].map(|tree| open(tree, name).metadata).map(|file| {
                (file.mode(), file.uid(), file.gid(), file.mtime(), file.mtime_nsec(), file.nlink())
            });
            assert_eq!(copy, original, "{name}");
        }
        let hard = open("b", "hard");
        assert_eq!(hard.metadata.ino(), open("b", "dir/sparse").metadata.ino());
        assert_eq!(hard.metadata.len(), 200 << 20);
        assert_eq!(hard.xattr_names().unwrap().contains(&"user.k".into()), has_xattrs);
        let mut text = [0; 6];
        File::open(hard.path()).unwrap().read_exact_at(&mut text, 100 << 20).unwrap();
        assert_eq!(&text, b"middle");
        assert_eq!(fs::read_link(path.join("b/link")).unwrap(), Path::new("/nowhere"));
        let usage = Usage::measure(open("b", "")).unwrap();
        assert!(usage.inodes == 5 && usage.bytes < 10 << 20, "{usage:?}");
    }

    #[test]
    #[ignore = "test.sh system"]
    fn hand_over_changes_no_file_outside_the_tree() {
        let (_guard, path, top) = temporary();
        fs::create_dir_all(path.join("tree/dir")).unwrap();
        for name in ["shared", "outside", "tree/dir/file"] {
            File::create(path.join(name)).unwrap();
        }
        fs::hard_link(path.join("shared"), path.join("tree/hard")).unwrap();
        symlink(path.join("outside"), path.join("tree/link")).unwrap();
        top.child("tree".as_ref()).unwrap().hand_over((12, 34)).unwrap();
        let uid = |name: &str| path.join(name).metadata().unwrap().uid();
        assert_eq!(["tree", "tree/dir/file", "shared", "outside"].map(uid), [12, 12, 0, 0]);
    }

    #[test]
    fn links_are_never_followed() {
        let (_guard, path, top) = temporary();
        fs::create_dir_all(path.join("outside/secret")).unwrap();
        fs::create_dir(path.join("data")).unwrap();
        for link in ["data/link", "copy"] {
            symlink(path.join("outside"), path.join(link)).unwrap();
        }
        let before = top.child("outside".as_ref()).unwrap().metadata;
        copy(&top, "data", "copy").unwrap();
        assert!(path.join("copy/link").is_symlink());
        assert!(Node::open(&path.join("copy/link/secret")).is_err());
        assert!(Node::open(&path.join("copy/link")).unwrap().names().is_err());
        top.remove("copy".as_ref()).unwrap();
        let outside = top.child("outside".as_ref()).unwrap();
        assert_eq!(outside.names().unwrap(), ["secret"]);
        let changed = |file: &Metadata| (file.ctime(), file.ctime_nsec());
        assert_eq!(changed(&outside.metadata), changed(&before));
    }

    #[test]
    fn tree_that_is_too_deep_is_rejected_and_leaves_no_partial_copy() {
        let (_guard, path, top) = temporary();
        let deepest = path.join("d/".repeat(MAX_TREE_DEPTH));
        fs::create_dir_all(&deepest).unwrap();
        copy(&top, "d", "copy").unwrap();
        fs::create_dir(deepest.join("d")).unwrap();
        assert!(Usage::measure(top.child("d".as_ref()).unwrap()).is_err());
        assert!(copy(&top, "d", "copy").is_err());
        assert_eq!(top.names().unwrap(), ["d"]);
    }
}
