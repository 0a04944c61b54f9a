//! The list of files in one revision of a model or knowledge base, in a form that is the same for
//! OCI registries and Hugging Face.

use std::collections::BTreeSet;
use std::fmt;

use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use serde::de::{Deserialize, Deserializer, IgnoredAny, SeqAccess, Visitor};

use super::error::{self, Result};
use crate::domain::ids::ContentDigest;
use crate::limits::ITEM_FILES;
use crate::registry::transfer::Checksum;
use crate::util::relative_path;
use crate::util::text::{hex, quoted};

/// The files to download for one revision of a model or knowledge base.
pub(super) struct Listing {
    /// The OCI manifest digest or the Hugging Face commit.
    pub revision: String,
    /// True if the declared revision is a tag or a branch.
    pub is_floating: bool,
    pub parts: Vec<Part>,
}

/// One file to download: an OCI layer, or a file in a Hugging Face repository.
pub(super) struct Part {
    /// The file's URL, relative to the registry's.
    pub source: String,
    pub hash: Hash,
    pub size: u64,
    pub placement: Placement,
}

/// How a downloaded file is added to the directory of its model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    /// The file is stored under this relative path.
    File(String),
    /// The file is a tar archive, which is unpacked.
    Archive,
}

/// The expected hash of a file, in lowercase hexadecimal digits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Hash {
    Sha256(String),
    /// The SHA-1 of a header and the content, which is how Git identifies a file.
    GitBlob(String),
}

impl Listing {
    /// Checks the number and the names of the files, before any of them is downloaded.
    pub fn check(&self) -> Result<()> {
        if self.parts.is_empty() {
            return Err(error::invalid("the repository contains no files at this revision"));
        }
        check_file_count(self.parts.len())?;
        let paths = self.parts.iter().filter_map(Part::path);
        paths.clone().try_for_each(relative_path::check).map_err(error::unsafe_path)?;
        self.count_entries()?;
        relative_path::check_all(paths).map_err(error::invalid)
    }

    /// Returns the number of files outside of archives, plus their parent directories. Fails if
    /// there are too many.
    pub fn count_entries(&self) -> Result<usize> {
        let mut entries = BTreeSet::new();
        for path in self.parts.iter().filter_map(Part::path) {
            entries.extend(path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]));
            check_file_count(entries.len())?;
        }
        Ok(entries.len())
    }

    /// Returns a digest of the files' hashes and paths. The same files give the same digest,
    /// whichever revision or registry they come from.
    pub fn content_digest(&self) -> ContentDigest {
        let line = |part: &Part| format!("{} {}\n", part.name(), part.path().unwrap_or_default());
        let mut lines: Vec<String> = self.parts.iter().map(line).collect();
        lines.sort();
        ContentDigest::new(sha256_digest(lines.concat().as_bytes()))
    }
}

impl Part {
    /// Returns the name under which the downloaded file or the unpacked archive is stored.
    pub fn name(&self) -> String {
        let (Hash::Sha256(digits) | Hash::GitBlob(digits)) = &self.hash;
        match self.placement {
            Placement::File(_) => digits.clone(),
            Placement::Archive => format!("{digits}.archive"),
        }
    }

    /// Returns the file's path within its model or knowledge base, or `None` for an archive.
    pub fn path(&self) -> Option<&str> {
        match &self.placement {
            Placement::File(path) => Some(path),
            Placement::Archive => None,
        }
    }

    /// Returns a description of the file for error messages.
    pub fn describe(&self) -> String {
        match self.path() {
            Some(path) => format!("file {}", quoted(path)),
            None => format!("layer {:.12}", self.name()),
        }
    }

    /// Returns the checksum into which the file's content is fed.
    pub fn checksum(&self) -> (Context, &Hash) {
        let Hash::GitBlob(_) = self.hash else { return (Context::new(&SHA256), &self.hash) };
        let mut hasher = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
        hasher.update(format!("blob {}\0", self.size).as_bytes());
        (hasher, &self.hash)
    }
}

impl Checksum for (Context, &Hash) {
    fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn matches(self) -> bool {
        let (Hash::Sha256(digits) | Hash::GitBlob(digits)) = self.1;
        hex(self.0.finish().as_ref()) == *digits
    }
}

/// A JSON array from a registry. Elements beyond the limit on files are not kept, because tiny
/// elements take many times their size in memory.
pub(super) struct BoundedList<T>(Vec<T>);

impl<T> BoundedList<T> {
    /// Returns the elements, or fails if there were too many.
    pub fn into_vec(self) -> Result<Vec<T>> {
        check_file_count(self.0.len()).map(|()| self.0)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for BoundedList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedList<T> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut array: A) -> std::result::Result<Self, A::Error> {
        while self.0.len() <= ITEM_FILES {
            let Some(element) = array.next_element()? else { return Ok(self) };
            self.0.push(element);
        }
        while array.next_element::<IgnoredAny>()?.is_some() {}
        Ok(self)
    }
}

pub(super) fn check_file_count(count: usize) -> Result<()> {
    if count > ITEM_FILES {
        return Err(error::invalid(format_args!(
            "the download exceeds the limit of {ITEM_FILES} files and directories"
        )));
    }
    Ok(())
}

/// Returns `text` if it consists of `count` lowercase hexadecimal digits, which makes it safe to
/// use in a file name or a URL.
pub(super) fn hex_digits(text: &str, count: usize) -> Result<String> {
    if text.len() != count || !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(error::invalid(format_args!("{} is not a supported hash", quoted(text))));
    }
    Ok(text.to_owned())
}

/// Returns `sha256:` and the hash of `bytes`.
pub(super) fn sha256_digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex(ring::digest::digest(&SHA256, bytes).as_ref()))
}
