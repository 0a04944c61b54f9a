//! Unpacks a tar archive from a registry. Only directories, regular files and symbolic links that
//! stay inside the archive are accepted. Owners and modes, including setuid bits, are dropped.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::symlink;
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use tar::{Archive, Entry, EntryType};

use super::error::{self, Result};
use super::listing::check_file_count;
use super::tree;
use crate::domain::status::ItemError;
use crate::limits::{ITEM_UNPACK_MIN_BYTES, ITEM_UNPACK_RATIO};
use crate::os::cancel::Cancel;
use crate::registry::require_space;
use crate::registry::transfer::for_each_chunk;
use crate::util::relative_path;
use crate::util::text::{quoted, truncate};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Bounds the headers of one entry, because the `tar` crate reads long names into memory.
const MAX_HEADER_BYTES: u64 = 256 << 10;

/// Limits what all archives of one model or knowledge base together may expand to.
pub(super) struct Budget {
    entries: usize,
    bytes_left: u64,
}

impl Budget {
    /// Returns the budget for archives with a combined size of `archive_bytes`. `entries` is the
    /// number of files and directories that do not come from an archive.
    pub fn new(archive_bytes: u64, entries: usize) -> Self {
        let bytes_left = archive_bytes.saturating_mul(ITEM_UNPACK_RATIO).max(ITEM_UNPACK_MIN_BYTES);
        Self { entries, bytes_left }
    }

    /// Counts unpacked entries and bytes, and fails if there are too many of either.
    pub fn spend(&mut self, entries: usize, bytes: u64) -> Result<()> {
        self.entries += entries;
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| {
            error::invalid(format_args!(
                "the archives expand to more than {ITEM_UNPACK_RATIO} times their size; push them \
                 without compression"
            ))
        })?;
        check_file_count(self.entries)
    }
}

/// Unpacks the tar or tar+gzip file `archive` into the empty directory `root`.
pub(super) fn unpack(
    archive: &Path,
    root: &Path,
    budget: &mut Budget,
    cancel: &Cancel,
) -> Result<()> {
    let mut file = BufReader::new(File::open(archive)?);
    let inner: Box<dyn Read> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
        Box::new(MultiGzDecoder::new(file))
    } else {
        Box::new(file)
    };
    let allowance = Cell::new(MAX_HEADER_BYTES);
    let mut archive = Archive::new(LimitedReader { inner, allowance: &allowance });
    for entry in archive.entries().map_err(malformed)? {
        if cancel.is_cancelled() {
            return Err(error::canceled());
        }
        let mut entry = entry.map_err(malformed)?;
        let header_bytes = MAX_HEADER_BYTES - allowance.get();
        budget.spend(1, entry.size().saturating_add(header_bytes))?;
        require_space(root, entry.size())?;
        allowance.set(entry.size());
        unpack_entry(&mut entry, root, budget, cancel)?;
        allowance.set(MAX_HEADER_BYTES);
    }
    Ok(())
}

fn unpack_entry(
    entry: &mut Entry<impl Read>,
    root: &Path,
    budget: &mut Budget,
    cancel: &Cancel,
) -> Result<()> {
    let kind = entry.header().entry_type();
    let name = text(&entry.path_bytes())?;
    let name = name.trim_start_matches("./");
    if kind == EntryType::XGlobalHeader || (kind.is_dir() && matches!(name, "" | ".")) {
        return Ok(());
    }
    let name = name.strip_suffix('/').filter(|_| kind.is_dir()).unwrap_or(name);
    relative_path::check(name).map_err(error::unsafe_path)?;
    // Parent directories that the archive does not list are created too.
    let parents = Path::new(name).ancestors().skip(1);
    budget.spend(parents.take_while(|parent| !root.join(parent).exists()).count(), 0)?;
    match kind {
        EntryType::Directory => tree::add_directory(root, Path::new(name)),
        EntryType::Regular | EntryType::Continuous => {
            let mut file = tree::add_entry(root, Path::new(name), |path| File::create_new(path))?;
            for_each_chunk(entry, cancel, malformed, |chunk| Ok(file.write_all(chunk)?))?;
            if file.metadata()?.len() != entry.size() {
                return Err(malformed(io::ErrorKind::UnexpectedEof.into()));
            }
            Ok(())
        }
        EntryType::Symlink => {
            let target = text(&entry.link_name_bytes().unwrap_or_default())?;
            if !stays_inside(name, &target) {
                return Err(error::unsafe_path(format_args!(
                    "the symbolic link {} points to {}, which may be outside of the archive",
                    quoted(name),
                    quoted(&target)
                )));
            }
            tree::add_entry(root, Path::new(name), |path| symlink(&target, path))
        }
        _ => Err(error::unsafe_path(format_args!(
            "{} is a hard link, a sparse file, a device or another special file; only regular \
             files, directories and symbolic links are allowed",
            quoted(name)
        ))),
    }
}

/// Returns true if a symbolic link at `link` cannot lead out of the archive, whatever other links
/// exist. `..` is allowed only at the start of `target`, where it refers to the link's parents,
/// which are real directories. A later `..` could follow another link and escape from there.
fn stays_inside(link: &str, target: &str) -> bool {
    let names = target.split('/').filter(|name| !matches!(*name, "" | "."));
    let levels_up = names.clone().take_while(|name| *name == "..").count();
    !target.is_empty()
        && !target.starts_with('/')
        && levels_up <= link.matches('/').count()
        && names.skip(levels_up).all(|name| name != "..")
}

fn text(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec())
        .map_err(|_| error::invalid("the archive contains a file name that is not valid UTF-8"))
}

fn malformed(cause: io::Error) -> ItemError {
    let cause = cause.to_string();
    error::invalid(format_args!("invalid tar or tar+gzip archive: {}", truncate(&cause, 200)))
}

/// A reader that fails instead of reading more than `allowance` further bytes.
struct LimitedReader<'a> {
    inner: Box<dyn Read>,
    allowance: &'a Cell<u64>,
}

impl Read for LimitedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        let left = self.allowance.get().checked_sub(count as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other("a header is too large"))?);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tar::EntryType::{Char, Directory, Fifo, GNULongName, Link, Regular, Symlink};

    use super::*;
    use crate::domain::status::ItemErrorReason::{self, InvalidContent, UnsafePath};
    use crate::limits::ITEM_FILES;

    /// The type, name and link target of an archive entry without content.
    type TestEntry<'a> = (EntryType, &'a str, &'a str);

    /// Builds a header by hand, because the `tar` crate refuses to write unsafe names.
    fn header((kind, name, target): TestEntry, size: u64) -> Vec<u8> {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();
        header.as_bytes().to_vec()
    }

    fn pack(entries: &[TestEntry]) -> Vec<u8> {
        entries.iter().flat_map(|entry| header(*entry, 0)).collect()
    }

    /// Unpacks `archive`, and asserts that nothing was written next to the target directory.
    fn failure(archive: &[u8], budget: &mut Budget) -> Option<ItemErrorReason> {
        let dir = tempfile::tempdir().unwrap();
        let (file, root) = (dir.path().join("archive"), dir.path().join("root"));
        File::create(&file).unwrap().write_all(archive).unwrap();
        fs::create_dir(&root).unwrap();
        let result = unpack(&file, &root, budget, &Cancel::default());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        result.err().map(|error| error.reason)
    }

    #[test]
    fn accepts_links_that_stay_inside() {
        let entries = [
            (Directory, "./", ""),
            (Regular, "./d/f", ""),
            (Directory, "d/", ""),
            (Symlink, "d/e/up", "../../d/./f"),
        ];
        assert_eq!(failure(&pack(&entries), &mut Budget::new(0, 0)), None);
    }

    #[test]
    fn refuses_entries_that_could_reach_outside() {
        let cases: [&[TestEntry]; 10] = [
            &[(Regular, "../evil", "")],
            &[(Regular, "/evil", "")],
            &[(Directory, "d/../../evil/", "")],
            &[(Symlink, "l", "/etc")],
            &[(Symlink, "d/l", "../..")],
            &[(Symlink, "d/up", ".."), (Symlink, "l", "d/up/..")],
            &[(Symlink, "here", "."), (Symlink, "here/l", "..")],
            &[(Link, "l", "../archive")],
            &[(Char, "null", "")],
            &[(Fifo, "pipe", "")],
        ];
        for entries in cases {
            let reason = failure(&pack(entries), &mut Budget::new(0, 0));
            assert_eq!(reason, Some(UnsafePath), "{entries:?}");
        }
    }

    #[test]
    fn refuses_duplicate_truncated_and_oversized_entries() {
        let file = (Regular, "f", "");
        let long_name = [header((GNULongName, "n", ""), 1 << 20), vec![b'n'; 1 << 20]].concat();
        let archives = [
            pack(&[file, file]),
            pack(&[(Symlink, "f", "g"), file]),
            pack(&[file, (Regular, "f/g", "")]),
            header(file, 1),
            header(file, 1 << 62),
            [long_name, pack(&[file])].concat(),
            vec![b'x'; 512],
        ];
        for (index, archive) in archives.iter().enumerate() {
            let reason = failure(archive, &mut Budget::new(0, 0));
            assert_eq!(reason, Some(InvalidContent), "archive {index}");
        }
    }

    #[test]
    fn budget_covers_all_archives_and_implicit_directories() {
        let archive = pack(&[(Regular, "a/b/f", "")]);
        for mut budget in [Budget::new(0, ITEM_FILES - 5), Budget { entries: 0, bytes_left: 1000 }]
        {
            assert_eq!(failure(&archive, &mut budget), None);
            assert_eq!(failure(&archive, &mut budget), Some(InvalidContent));
        }
    }
}
