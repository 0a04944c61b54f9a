//! Reads untrusted tar archives and writes image archives, as streams and with bounded memory.

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};

use serde::Deserialize;
use tar::EntryType;

use crate::limits::MAX_ARCHIVE_METADATA_BYTES;

const BLOCK_BYTES: u64 = 512;

/// The entry for one image in the `manifest.json` of a `docker save` archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ArchiveManifest {
    pub config: String,
    pub repo_tags: Option<Vec<String>>,
    pub layers: Vec<String>,
}

/// A tar archive whose files are read only when the archive is.
pub(super) struct StreamedArchive(Box<dyn Read>);

impl Default for StreamedArchive {
    fn default() -> Self {
        Self(Box::new(io::empty()))
    }
}

impl StreamedArchive {
    /// Appends a file. `name` must be at most 100 bytes long.
    pub fn add(&mut self, name: &str, size: u64, content: impl Read + 'static) {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(size);
        header.set_cksum();
        let padding = io::repeat(0).take(size.next_multiple_of(BLOCK_BYTES) - size);
        let entry = io::Cursor::new(*header.as_bytes()).chain(content.take(size)).chain(padding);
        self.0 = Box::new(std::mem::take(self).0.chain(entry));
    }

    pub fn add_bytes(&mut self, name: &str, content: &[u8]) {
        self.add(name, content.len() as u64, io::Cursor::new(content.to_vec()));
    }

    pub fn finish(self) -> impl Read {
        self.0.chain(io::repeat(0).take(2 * BLOCK_BYTES))
    }
}

/// The type of an archive entry.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// A tar entry that is a regular file, with its size in bytes.
    File(u64),
    /// A hard or symbolic link, with its target as a path from the root of the archive.
    Link(String),
    /// A tar entry that is a directory or special file.
    Other,
}

/// Calls `visit` with the normalized path, type and content of each entry of the tar archive
/// `source`.
///
/// `to_error` converts a read failure: `InvalidData` if `source` is not a tar archive,
/// `UnexpectedEof` if it is truncated, or an error of `source` itself.
pub(super) fn for_each_entry<E>(
    source: &mut dyn Read,
    to_error: impl Fn(io::Error) -> E,
    mut visit: impl FnMut(String, Kind, &mut dyn Read) -> Result<(), E>,
) -> Result<(), E> {
    let (budget, failed) = (Cell::new(MAX_ARCHIVE_METADATA_BYTES), Cell::new(false));
    let to_error =
        |error| to_error(if failed.get() { error } else { ErrorKind::InvalidData.into() });
    let mut archive = tar::Archive::new(BoundedReader { source, budget: &budget, failed: &failed });
    for entry in archive.entries().map_err(to_error)? {
        let mut entry = entry.map_err(to_error)?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let target =
            String::from_utf8_lossy(&entry.link_name_bytes().unwrap_or_default()).into_owned();
        let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        let kind = match entry.header().entry_type() {
            EntryType::Regular => Kind::File(entry.size()),
            EntryType::Link => Kind::Link(target),
            EntryType::Symlink => Kind::Link(normalize(&format!("{dir}/{target}"))),
            _ => Kind::Other,
        };
        let size = if let Kind::File(size) = kind { size } else { 0 };
        budget.set(size.saturating_add(MAX_ARCHIVE_METADATA_BYTES));
        visit(normalize(&path), kind, &mut entry)?;
    }
    Ok(())
}

/// Closes two gaps in the `tar` crate, which reads long names and PAX headers into memory without a
/// limit, and accepts an archive that is cut off between two entries.
struct BoundedReader<'a> {
    source: &'a mut dyn Read,
    /// The number of bytes that may still be read before the next tar entry must begin.
    budget: &'a Cell<u64>,
    /// Set if reading the underlying stream failed or reached its end, to tell that apart from a
    /// tar format error.
    failed: &'a Cell<bool>,
}

impl Read for BoundedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = match self.source.read(buffer) {
            Ok(0) if !buffer.is_empty() => Err(ErrorKind::UnexpectedEof.into()),
            result => result,
        };
        self.failed.set(count.is_err());
        let count = count?;
        self.budget.set(self.budget.get().checked_sub(count as u64).ok_or(ErrorKind::InvalidData)?);
        Ok(count)
    }
}

/// Resolves the `.` and `..` components of a path.
fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: usize = 512;

    /// Returns a ustar header block with a valid checksum.
    fn head(name: &str, kind: u8, size: &[u8], link: &str) -> Vec<u8> {
        let mut block = vec![0; BLOCK];
        let mut put = |at: usize, bytes: &[u8]| block[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, name.as_bytes());
        put(124, size);
        put(148, b"        ");
        put(156, &[kind]);
        put(157, link.as_bytes());
        put(257, b"ustar\x0000");
        let sum: u64 = block.iter().map(|byte| u64::from(*byte)).sum();
        block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        block
    }

    fn file(name: &str, kind: u8, content: &str) -> Vec<u8> {
        let size = format!("{:011o}", content.len());
        let mut bytes = head(name, kind, size.as_bytes(), "");
        bytes.extend(content.as_bytes());
        bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
        bytes
    }

    /// Lists the entries of a tar archive, and reads the content of only every second one, so that
    /// skipping is tested too.
    fn all(mut bytes: &[u8]) -> io::Result<Vec<(String, Kind, String)>> {
        let mut all = Vec::new();
        for_each_entry(
            &mut bytes,
            |error| error,
            |name, kind, content| {
                let mut text = String::new();
                if all.len() % 2 == 0 {
                    content.read_to_string(&mut text)?;
                }
                all.push((name, kind, text));
                Ok(())
            },
        )?;
        Ok(all)
    }

    #[test]
    fn files_links_and_long_names_are_found() {
        let long = "l".repeat(150);
        let end = [0; 2 * BLOCK];
        let bytes = [
            file("./a/layer.tar", b'0', "first"),
            file("skipped", 0, &"x".repeat(700)),
            head("b/layer.tar", b'2', b"0", "../a/layer.tar"),
            file("c", b'5', ""),
            file("@", b'L', &format!("{long}\0")),
            file("short", b'0', "named by GNU"),
            file("@", b'x', &format!("{} path={long}\n", long.len() + 10)),
            file("short", b'0', "named by POSIX"),
            end.to_vec(),
        ];
        let found = all(&bytes.concat()).unwrap();
        let of = |name: &str, kind, text: &str| (name.to_owned(), kind, text.to_owned());
        let expected = [
            of("a/layer.tar", Kind::File(5), "first"),
            of("skipped", Kind::File(700), ""),
            of("b/layer.tar", Kind::Link("a/layer.tar".to_owned()), ""),
            of("c", Kind::Other, ""),
            of(&long, Kind::File(12), "named by GNU"),
            of(&long, Kind::File(14), ""),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn truncated_archive_differs_from_invalid_archive() {
        let whole = file("a", b'0', &"x".repeat(700));
        let kind = |bytes: &[u8]| all(bytes).unwrap_err().kind();
        for length in [0, 100, BLOCK, BLOCK + 600, whole.len()] {
            assert_eq!(kind(&whole[..length]), io::ErrorKind::UnexpectedEof, "{length}");
        }
        assert_eq!(kind(&[b'x'; BLOCK]), io::ErrorKind::InvalidData);
        // A tar entry whose size overflows when it is rounded up to a whole block is rejected as
        // invalid.
        let absurd = [[0x80, 0, 0, 0].as_slice(), &[0xff; 8]].concat();
        assert_eq!(kind(&head("a", b'0', &absurd, "")), io::ErrorKind::InvalidData);
        let absurd = file("@", b'x', &format!("29 size={}\n", u64::MAX));
        assert_eq!(kind(&[absurd, whole].concat()), io::ErrorKind::InvalidData);
    }

    #[test]
    fn metadata_is_bounded_but_content_is_not() {
        let large = "x".repeat(2 * MAX_ARCHIVE_METADATA_BYTES as usize);
        let (content, end) = (file("a", b'0', &large), vec![0; BLOCK]);
        assert_eq!(all(&[&content[..], &content, &end].concat()).unwrap().len(), 2);
        let long_name = [content, file("@", b'L', &large), file("b", b'0', ""), end].concat();
        assert_eq!(all(&long_name).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
