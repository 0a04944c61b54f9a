//! The audit log on the device: one JSON object per line, in files that are rotated once.

use std::cmp::Reverse;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::api::wire::AuditEntry;
use crate::os::atomic_file;

/// The unit in which a file takes up space.
const BLOCK_BYTES: u64 = 4 << 10;

/// Appends `entry` to the file at `path`. First rotates a file that has reached `max_bytes`.
pub fn append(path: &Path, max_bytes: u64, entry: &AuditEntry) -> io::Result<()> {
    path.parent().map_or(Ok(()), atomic_file::create_private_directory)?;
    if fs::metadata(path).is_ok_and(|metadata| metadata.len() >= max_bytes) {
        fs::rename(path, rotated(path))?;
    }
    let mut file =
        OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
    let separator = if has_partial_line(&file)? { "\n" } else { "" };
    file.write_all(format!("{separator}{}\n", serde_json::to_string(entry)?).as_bytes())
}

/// Deletes the least recently written files in `directory`, except `kept`, until the others fit in
/// `max_bytes`.
pub fn trim(directory: &Path, max_bytes: u64, kept: &Path) -> io::Result<()> {
    let mut total_bytes = 0;
    for (path, bytes) in list(directory)?.into_iter().rev() {
        total_bytes += bytes.next_multiple_of(BLOCK_BYTES);
        if total_bytes > max_bytes && path != kept {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Returns the entries of all files in `directory`, without damaged lines.
pub fn read(directory: &Path) -> io::Result<Vec<AuditEntry>> {
    let mut entries = Vec::new();
    for (path, _) in list(directory)? {
        let bytes = fs::read(path)?;
        let lines = bytes.split(|byte| *byte == b'\n');
        entries.extend(lines.filter_map(|line| serde_json::from_slice::<AuditEntry>(line).ok()));
    }
    Ok(entries)
}

/// Returns the path and size of each file in `directory`, least recently written first.
fn list(directory: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        result => result?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let metadata = fs::metadata(&path)?;
        // A rotated file can have the same time as its successor, whose name is shorter.
        files.push((metadata.modified()?, Reverse(path), metadata.len()));
    }
    files.sort();
    Ok(files.into_iter().map(|(_, Reverse(path), bytes)| (path, bytes)).collect())
}

/// Returns true if a power cut or a full disk has interrupted the last write.
fn has_partial_line(file: &File) -> io::Result<bool> {
    let Some(offset) = file.metadata()?.len().checked_sub(1) else { return Ok(false) };
    let mut last = [0];
    file.read_exact_at(&mut last, offset)?;
    Ok(last != *b"\n")
}

fn rotated(path: &Path) -> PathBuf {
    path.with_extension("log.1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_newest_entries_and_survives_a_partial_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit/requests.log");
        let add = |at, max_bytes| {
            append(&path, max_bytes, &AuditEntry { at, ..AuditEntry::default() }).unwrap();
        };
        (1..=3).for_each(|at| add(at, 1));
        OpenOptions::new().append(true).open(&path).unwrap().write_all(b"{\"at\":").unwrap();
        add(4, u64::MAX);
        let directory = path.parent().unwrap();
        let times = || read(directory).unwrap().iter().map(|it| it.at).collect::<Vec<_>>();
        assert_eq!(times(), [2, 3, 4]);
        trim(directory, 2 * BLOCK_BYTES, &path).unwrap();
        assert_eq!(times(), [2, 3, 4]);
        trim(directory, 0, &path).unwrap();
        assert_eq!(times(), [3, 4]);
    }
}
