//! Checks that the stored files of a model or knowledge base are undamaged before a download reuses
//! them. A file that cannot be read counts as damaged.
//!
//! An archive is deleted after it is unpacked, so its digest cannot be checked again. Its directory
//! in `parts/` therefore holds a checksum of the unpacked files next to their `files/` directory.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use ring::digest::{Context, SHA256};

use super::error::{self, Result};
use super::listing::{Part, Placement, sha256_digest};
use super::{FILES, PARTS, tree};
use crate::domain::status::ItemError;
use crate::os::cancel::Cancel;
use crate::registry::transfer::{Checksum, for_each_chunk};
use crate::util::text::hex;

const CHECKSUM: &str = "checksum";

/// Returns true if the completed download in `content` has all of `parts`, undamaged. Fails only if
/// the download is canceled.
pub(super) fn is_content_intact(content: &Path, parts: &[Part], cancel: &Cancel) -> Result<bool> {
    let files = content.join(FILES);
    let mut verified = BTreeSet::new();
    for part in parts {
        let stored = content.join(PARTS).join(part.name());
        let is_linked = match part.path() {
            Some(path) => {
                stored.metadata().is_ok_and(|at| tree::is_link_of(&files.join(path), &at))
            }
            None => tree::is_linked(&stored.join(FILES), &files).unwrap_or(false),
        };
        if !is_linked || (verified.insert(part.name()) && !is_part_intact(&stored, part, cancel)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns true if `stored` is an undamaged copy of the file or unpacked archive `part`. Fails only
/// if the download is canceled.
pub(super) fn is_part_intact(stored: &Path, part: &Part, cancel: &Cancel) -> Result<bool> {
    let is_intact = if part.placement == Placement::Archive {
        let expected = fs::read(stored.join(CHECKSUM)).unwrap_or_default();
        checksum(stored, cancel).is_ok_and(|actual| actual.as_bytes() == expected)
    } else {
        let mut checksum = part.checksum();
        hash_file(stored, &mut checksum.0, cancel).is_ok() && checksum.matches()
    };
    if cancel.is_cancelled() { Err(error::canceled()) } else { Ok(is_intact) }
}

/// Records the checksum of the archive that was just unpacked into `files/` below `stored`.
pub(super) fn write_checksum(stored: &Path, cancel: &Cancel) -> Result<()> {
    let checksum = checksum(stored, cancel)?;
    Ok(File::create_new(stored.join(CHECKSUM))?.write_all(checksum.as_bytes())?)
}

fn checksum(stored: &Path, cancel: &Cancel) -> Result<String> {
    let root = stored.join(FILES);
    let mut hashes = Vec::new();
    tree::walk(&root, Path::new(""), &mut |relative, metadata| {
        let mut hasher = Context::new(&SHA256);
        hasher.update(relative.as_os_str().as_bytes());
        if metadata.is_file() {
            hasher.update(b"\0file");
            hash_file(&root.join(relative), &mut hasher, cancel)?;
        } else if metadata.is_symlink() {
            hasher.update(b"\0link");
            hasher.update(fs::read_link(root.join(relative))?.as_os_str().as_bytes());
        }
        hashes.push(hex(hasher.finish().as_ref()));
        Ok(())
    })?;
    hashes.sort();
    Ok(sha256_digest(hashes.concat().as_bytes()))
}

/// Feeds the content of the file at `path` into `hasher`.
fn hash_file(path: &Path, hasher: &mut Context, cancel: &Cancel) -> Result<()> {
    for_each_chunk(&mut File::open(path)?, cancel, ItemError::from, |chunk| {
        hasher.update(chunk);
        Ok(())
    })
}
