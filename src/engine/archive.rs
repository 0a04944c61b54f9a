//! Files in a tar archive, one after the other as they come: those of `ustar`, with the long names
//! of GNU and of POSIX. Pure but for its source.

use std::collections::BTreeMap;
use std::io::{self, Read};

use crate::limits::MAX_ARCHIVE_METADATA_BYTES;

const BLOCK: usize = 512;

/// An archive, of which one file at a time can be read.
pub struct Archive<'a> {
    source: &'a mut dyn Read,
    /// What is left of the present file, and behind it up to the next block.
    left: u64,
    padding: u64,
}

/// Something in the archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its path.
    pub name: String,
    /// What it is.
    pub kind: Kind,
}

/// What can be in an archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A file of so many bytes.
    File(u64),
    /// A link to another path.
    Link(String),
    /// Folders, devices.
    Other,
}

impl<'a> Archive<'a> {
    /// The archive that `source` gives.
    pub fn new(source: &'a mut dyn Read) -> Self {
        Self { source, left: 0, padding: 0 }
    }

    /// The next thing in it; what was not read of the one before is left out. `None`: that was all.
    ///
    /// # Errors
    /// `InvalidData`: it is no archive; `UnexpectedEof`: it broke off; and those of the source.
    pub fn next(&mut self) -> io::Result<Option<Entry>> {
        let mut long = BTreeMap::new();
        loop {
            self.skip()?;
            let mut head = [0; BLOCK];
            self.source.read_exact(&mut head)?;
            if head.iter().all(|byte| *byte == 0) {
                // Another one follows, and then nothing that counts.
                return Ok(None);
            }
            let head = Head::read(&head).ok_or(io::ErrorKind::InvalidData)?;
            self.begin(head.size)?;
            match head.kind {
                b'L' => drop(long.insert("path".to_owned(), self.words()?)),
                b'K' => drop(long.insert("linkpath".to_owned(), self.words()?)),
                b'x' => long.extend(records(&self.words()?)),
                b'g' => {}
                _ => return self.entry(head, long).map(Some),
            }
        }
    }

    fn entry(&mut self, head: Head, mut long: BTreeMap<String, String>) -> io::Result<Entry> {
        if let Some(size) = long.get("size") {
            self.begin(size.parse().map_err(|_| io::ErrorKind::InvalidData)?)?;
        }
        let name = long.remove("path").unwrap_or(head.name);
        let kind = match head.kind {
            b'0' | 0 => Kind::File(self.left),
            b'1' => Kind::Link(long.remove("linkpath").unwrap_or(head.link)),
            b'2' => {
                let target = long.remove("linkpath").unwrap_or(head.link);
                Kind::Link(beside(&name, &target))
            }
            _ => Kind::Other,
        };
        Ok(Entry { name: plain(&name), kind })
    }

    /// A file of `size` bytes comes.
    fn begin(&mut self, size: u64) -> io::Result<()> {
        let end = size.checked_next_multiple_of(BLOCK as u64).ok_or(io::ErrorKind::InvalidData)?;
        (self.left, self.padding) = (size, end - size);
        Ok(())
    }

    /// The rest of the present file as text.
    fn words(&mut self) -> io::Result<String> {
        if self.left > MAX_ARCHIVE_METADATA_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut text = String::new();
        self.read_to_string(&mut text)?;
        Ok(text.trim_end_matches('\0').to_owned())
    }

    fn skip(&mut self) -> io::Result<()> {
        let rest = std::mem::take(&mut self.left) + std::mem::take(&mut self.padding);
        let skipped = io::copy(&mut (&mut *self.source).take(rest), &mut io::sink())?;
        if skipped == rest { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

/// The present file.
impl Read for Archive<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let wanted = room.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let length = self.source.read(&mut room[..wanted])?;
        if length == 0 && wanted > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.left -= length as u64;
        Ok(length)
    }
}

/// What stands in the block before a file.
struct Head {
    name: String,
    size: u64,
    kind: u8,
    link: String,
}

impl Head {
    /// `None`: it is none.
    fn read(block: &[u8; BLOCK]) -> Option<Self> {
        let text = |from: usize, length: usize| {
            let field = &block[from..from + length];
            let end = field.iter().position(|byte| *byte == 0).unwrap_or(length);
            String::from_utf8_lossy(&field[..end]).into_owned()
        };
        let sum = |at: usize| if (148..156).contains(&at) { b' ' } else { block[at] };
        let sum: u64 = (0..BLOCK).map(|at| u64::from(sum(at))).sum();
        if number(&block[148..156])? != sum {
            return None;
        }
        let (name, before) = (text(0, 100), text(345, 155));
        let is_posix = &block[257..263] == b"ustar\0";
        let name = if is_posix && !before.is_empty() { format!("{before}/{name}") } else { name };
        Some(Self { name, size: number(&block[124..136])?, kind: block[156], link: text(157, 100) })
    }
}

/// A number in octal digits, or, with the first bit set, as it is.
fn number(field: &[u8]) -> Option<u64> {
    if field.first()? & 0x80 != 0 {
        let (high, low) = field.split_at(field.len() - 8);
        let is_small = high[0] == 0x80 && high[1..].iter().all(|byte| *byte == 0);
        return is_small.then_some(u64::from_be_bytes(low.try_into().ok()?));
    }
    let text = std::str::from_utf8(field).ok()?;
    u64::from_str_radix(text.trim_matches([' ', '\0']), 8).ok()
}

/// `LENGTH KEY=VALUE` lines, as POSIX has them.
fn records(text: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = text.lines().filter_map(|line| line.split_once(' ')?.1.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned()))
}

/// Where a link leads that is `at` a path and names `target`.
fn beside(at: &str, target: &str) -> String {
    let folder = at.rsplit_once('/').map_or("", |(folder, _)| folder);
    plain(&format!("{folder}/{target}"))
}

/// A path without detours.
fn plain(path: &str) -> String {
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

    /// A block, with its checksum.
    fn head(name: &str, kind: u8, size: &[u8], link: &str) -> Vec<u8> {
        let mut block = vec![0; BLOCK];
        let mut put = |at: usize, bytes: &[u8]| block[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, name.as_bytes());
        put(124, size);
        put(148, b"        ");
        put(156, &[kind]);
        put(157, link.as_bytes());
        put(257, b"ustar\0");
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

    fn all(mut bytes: &[u8]) -> io::Result<Vec<(Entry, String)>> {
        let (mut archive, mut all) = (Archive::new(&mut bytes), Vec::new());
        while let Some(entry) = archive.next()? {
            let mut text = String::new();
            // Of every second one nothing is read.
            if all.len() % 2 == 0 {
                archive.read_to_string(&mut text)?;
            }
            all.push((entry, text));
        }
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
        let of =
            |name: &str, kind, text: &str| (Entry { name: name.to_owned(), kind }, text.to_owned());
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
    fn what_is_cut_or_no_archive_is_told_apart() {
        let whole = file("a", b'0', &"x".repeat(700));
        let kind = |bytes: &[u8]| all(bytes).unwrap_err().kind();
        for length in [0, 100, BLOCK, BLOCK + 600, whole.len()] {
            assert_eq!(kind(&whole[..length]), io::ErrorKind::UnexpectedEof, "{length}");
        }
        assert_eq!(kind(&[b'x'; BLOCK]), io::ErrorKind::InvalidData);
        // No file ends where no number leads.
        let absurd = [[0x80, 0, 0, 0].as_slice(), &[0xff; 8]].concat();
        assert_eq!(kind(&head("a", b'0', &absurd, "")), io::ErrorKind::InvalidData);
        let absurd = file("@", b'x', &format!("29 size={}\n", u64::MAX));
        assert_eq!(kind(&[absurd, whole].concat()), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_size_may_be_a_number_as_it_is() {
        let large = [0x80, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1];
        assert_eq!(number(&large), Some((3 << 32) + 1));
        assert_eq!(number(b"0000644\0"), Some(0o644));
        assert_eq!(number(b"junk"), None);
    }
}
