//! Rotates the log files of containerd containers, which the CRI leaves to its client. The size of
//! each log is checked whenever containers are listed, which is at least once a minute.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::annotations::Annotations;
use super::client::{Client, Rpc};
use super::config::LOG_FILE;
use super::state_dirs::StateDirs;
use super::wire::cri;
use crate::domain::runtime::EngineErrorKind;

const REOPEN: &str = "/runtime.v1.RuntimeService/ReopenContainerLog";

/// A lock that is held while container log files are rotated or opened, so that a reader sees each
/// file exactly once.
static RENAME_LOCK: Mutex<()> = Mutex::new(());

/// Rotates the log of each running container that has reached its size limit. A failed rotation is
/// retried on the next call.
pub(super) fn rotate(client: &Client, dirs: &StateDirs, containers: &[cri::Container]) {
    for container in containers.iter().filter(|item| item.state == cri::state::RUNNING) {
        let Some((limit, files)) = Annotations::decode(&container.annotations).log_limits else {
            continue;
        };
        let name = container.metadata.as_ref().map_or("", |metadata| metadata.name.as_str());
        let Some(dir) = dirs.log_dir(name) else { continue };
        let size = fs::metadata(dir.join(LOG_FILE)).map_or(0, |file| file.len());
        if size >= limit {
            let reopen = || {
                // Reopening a container's log involves only containerd itself, so the short timeout
                // for read-only calls is enough.
                let rpc = Rpc::read("reopen the log of", &container.id, REOPEN);
                client.call_by_id(&rpc, |_| EngineErrorKind::Transient).is_ok()
            };
            // Ignore disk errors during log rotation. They are reported by the operations that need
            // the disk.
            let _ = rotate_files(&dir, files, reopen);
        }
    }
}

/// Opens the existing files of a container's log, newest first. The current file may be missing if
/// an agent crashed during a rotation.
pub(super) fn open_files(dir: &Path) -> Vec<File> {
    let _guard = RENAME_LOCK.lock();
    let open = |age| File::open(log_path(dir, age)).ok();
    open(0).into_iter().chain((1..).map_while(open)).collect()
}

/// Returns the path of the log file that has been rotated `age` times.
pub(super) fn log_path(dir: &Path, age: u32) -> PathBuf {
    match age {
        0 => dir.join(LOG_FILE),
        _ => dir.join(format!("{LOG_FILE}.{age}")),
    }
}

/// Renames each log file to the next older name, keeping `max_files` files in total, and calls
/// `reopen` to have containerd start a new one. If that fails, the previous file becomes the
/// current one again.
fn rotate_files(dir: &Path, max_files: u32, reopen: impl FnOnce() -> bool) -> io::Result<()> {
    let _guard = RENAME_LOCK.lock();
    for age in (1..max_files.max(2)).rev() {
        let (from, to) = (log_path(dir, age - 1), log_path(dir, age));
        match fs::rename(&from, &to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    if !reopen() && !log_path(dir, 0).exists() {
        return fs::rename(log_path(dir, 1), log_path(dir, 0));
    }
    if max_files < 2 {
        return fs::remove_file(log_path(dir, 1));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn dir_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let mut file = fs::File::create(dir.path().join(name)).unwrap();
            file.write_all(text.as_bytes()).unwrap();
        }
        dir
    }

    /// Returns the name and contents of each file in the temporary log directory, sorted by name.
    fn read_files(dir: &tempfile::TempDir) -> Vec<(String, String)> {
        let entries = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap());
        let mut files: Vec<_> = entries
            .map(|entry| {
                let text = fs::read_to_string(entry.path()).unwrap();
                (entry.file_name().into_string().unwrap(), text)
            })
            .collect();
        files.sort();
        files
    }

    fn create_log(dir: &tempfile::TempDir) -> bool {
        fs::File::create(dir.path().join("log")).is_ok()
    }

    #[test]
    fn keeps_configured_number_of_files() {
        let dir = dir_with(&[("log", "a")]);
        for _ in 0..4 {
            rotate_files(dir.path(), 3, || create_log(&dir)).unwrap();
        }
        let files = read_files(&dir);
        assert_eq!(
            files.iter().map(|file| file.0.as_str()).collect::<Vec<_>>(),
            ["log", "log.1", "log.2"]
        );
        assert_eq!(open_files(dir.path()).len(), 3);
    }

    #[test]
    fn keeps_file_order_and_empties_single_file_log() {
        let several = dir_with(&[("log", "b"), ("log.1", "a")]);
        rotate_files(several.path(), 3, || create_log(&several)).unwrap();
        let texts: Vec<String> = read_files(&several).into_iter().map(|file| file.1).collect();
        assert_eq!(texts, ["", "b", "a"]);
        let single = dir_with(&[("log", "a")]);
        rotate_files(single.path(), 1, || create_log(&single)).unwrap();
        assert_eq!(read_files(&single), [("log".into(), String::new())]);
    }

    #[test]
    fn restores_current_file_if_reopen_fails() {
        let dir = dir_with(&[("log", "a")]);
        rotate_files(dir.path(), 2, || false).unwrap();
        assert_eq!(read_files(&dir), [("log".into(), "a".into())]);
    }
}
