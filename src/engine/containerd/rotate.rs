//! Keeps logs within their limits, which the CRI leaves to its client. With every listing, so at
//! least once a minute: one look at the size of each log.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::calls::Calls;
use super::create::LOG_FILE;
use super::folders::Folders;
use super::notes::Notes;
use super::transport::Ask;
use super::wire::cri;
use crate::domain::fault::FaultKind;

const REOPEN: &str = "/runtime.v1.RuntimeService/ReopenContainerLog";

/// Held while files change their names, so that a reader finds all of them, each once.
static NAMES: Mutex<()> = Mutex::new(());

/// Rotates the logs that are due. What fails is due again the next time.
pub(super) fn rotate(calls: &Calls, folders: &Folders, containers: &[cri::Container]) {
    for container in containers.iter().filter(|one| one.state == cri::state::RUNNING) {
        let Some((limit, files)) = Notes::read(&container.annotations).log else { continue };
        let name = container.metadata.as_ref().map_or("", |metadata| metadata.name.as_str());
        let Some(folder) = folders.log(name) else { continue };
        let size = fs::metadata(folder.join(LOG_FILE)).map_or(0, |file| file.len());
        if size >= limit {
            let reopen = || {
                // Nobody but containerd itself is asked, so no more patience than for a read.
                let ask = Ask::read("reopen the log of", &container.id, REOPEN);
                calls.end(&ask, |_| FaultKind::Trouble).is_ok()
            };
            // A disk that refuses is told by whoever needs it.
            let _ = shift(&folder, files, reopen);
        }
    }
}

/// The files of a log, the newest first, as far as there are any. The very newest is missing
/// where an agent died amid a rotation.
pub(super) fn series(folder: &Path) -> Vec<File> {
    let _names = NAMES.lock();
    let open = |age| File::open(file(folder, age)).ok();
    open(0).into_iter().chain((1..).map_while(open)).collect()
}

/// The file of a log that was rotated so often.
pub(super) fn file(folder: &Path, age: u32) -> PathBuf {
    match age {
        0 => folder.join(LOG_FILE),
        _ => folder.join(format!("{LOG_FILE}.{age}")),
    }
}

/// Makes place for a new file, and has it begun; of all `files` stay. If it is not begun, the old
/// one goes on.
fn shift(folder: &Path, files: u32, reopen: impl FnOnce() -> bool) -> io::Result<()> {
    let _names = NAMES.lock();
    for age in (1..files.max(2)).rev() {
        let (from, to) = (file(folder, age - 1), file(folder, age));
        match fs::rename(&from, &to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    if !reopen() && !file(folder, 0).exists() {
        return fs::rename(file(folder, 1), file(folder, 0));
    }
    if files < 2 {
        return fs::remove_file(file(folder, 1));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let mut file = fs::File::create(folder.path().join(name)).unwrap();
            file.write_all(text.as_bytes()).unwrap();
        }
        folder
    }

    /// Names and contents, in order.
    fn kept(folder: &tempfile::TempDir) -> Vec<(String, String)> {
        let entries = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap());
        let mut files: Vec<_> = entries
            .map(|entry| {
                let text = fs::read_to_string(entry.path()).unwrap();
                (entry.file_name().into_string().unwrap(), text)
            })
            .collect();
        files.sort();
        files
    }

    fn begin(folder: &tempfile::TempDir) -> bool {
        fs::File::create(folder.path().join("log")).is_ok()
    }

    #[test]
    fn so_many_files_are_kept() {
        let folder = folder(&[("log", "a")]);
        for _ in 0..4 {
            shift(folder.path(), 3, || begin(&folder)).unwrap();
        }
        let files = kept(&folder);
        assert_eq!(
            files.iter().map(|file| file.0.as_str()).collect::<Vec<_>>(),
            ["log", "log.1", "log.2"]
        );
        assert_eq!(series(folder.path()).len(), 3);
    }

    #[test]
    fn order_is_kept_and_one_alone_begins_anew() {
        let one = folder(&[("log", "b"), ("log.1", "a")]);
        shift(one.path(), 3, || begin(&one)).unwrap();
        let texts: Vec<String> = kept(&one).into_iter().map(|file| file.1).collect();
        assert_eq!(texts, ["", "b", "a"]);
        let alone = folder(&[("log", "a")]);
        shift(alone.path(), 1, || begin(&alone)).unwrap();
        assert_eq!(kept(&alone), [("log".into(), String::new())]);
    }

    #[test]
    fn a_log_that_is_not_begun_anew_goes_on() {
        let folder = folder(&[("log", "a")]);
        shift(folder.path(), 2, || false).unwrap();
        assert_eq!(kept(&folder), [("log".into(), "a".into())]);
    }
}
