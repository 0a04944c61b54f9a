//! Mounts file systems for tests, including one that hangs. Needs root.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A mount that is detached when this value is dropped.
pub struct TestMount {
    point: PathBuf,
    /// The server's end of a FUSE connection. Closing it ends the calls that hang.
    _server: Option<File>,
}

impl TestMount {
    /// Mounts an empty tmpfs, below which mounts propagate to engines that are started later.
    pub fn tmpfs(point: &Path) -> Self {
        Self::mount(point, &["-t", "tmpfs", "--make-shared"], None)
    }

    /// Mounts a FUSE file system whose server never answers, so that every access blocks.
    pub fn hung(point: &Path) -> Self {
        let server = File::options().read(true).write(true).open("/dev/fuse").unwrap();
        let options = "fd=0,rootmode=40000,user_id=0,group_id=0";
        Self::mount(point, &["-i", "-t", "fuse", "-o", options], Some(server))
    }

    fn mount(point: &Path, args: &[&str], server: Option<File>) -> Self {
        fs::create_dir_all(point).unwrap();
        let stdin = server.as_ref().map_or_else(Stdio::null, |it| it.try_clone().unwrap().into());
        let mut command = Command::new("mount");
        command.arg("--no-canonicalize").args(args).arg("test").arg(point).stdin(stdin);
        assert!(command.status().unwrap().success(), "failed to mount {}", point.display());
        Self { point: point.to_owned(), _server: server }
    }

    /// Detaches the mount. Calls that hang on it keep hanging.
    pub fn detach(&self) {
        let mut command = Command::new("umount");
        command.args(["--no-canonicalize", "-i", "--lazy"]).arg(&self.point);
        let _ = command.stderr(Stdio::null()).status();
    }
}

impl Drop for TestMount {
    fn drop(&mut self) {
        self.detach();
    }
}
