//! The audit log on the device: one JSON object per line, in a file that is rotated once.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::api::wire::AuditEntry;
use crate::os::atomic_file;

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

/// Returns the entries of the file at `path` and of its predecessor, without damaged lines.
pub fn read(path: &Path) -> io::Result<Vec<AuditEntry>> {
    let mut entries = Vec::new();
    for path in [rotated(path), path.to_owned()] {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            result => result?,
        };
        let lines = bytes.split(|byte| *byte == b'\n');
        entries.extend(lines.filter_map(|line| serde_json::from_slice::<AuditEntry>(line).ok()));
    }
    Ok(entries)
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
        assert_eq!(read(&path).unwrap().iter().map(|it| it.at).collect::<Vec<_>>(), [2, 3, 4]);
    }
}
