//! Finds, for each file of a new layer, the file of an old layer that it most likely came from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;

use sha2::{Digest as _, Sha256};

use super::format::{self, Extent};

const READ_BYTES: u64 = 1 << 20;

/// A regular file in a layer.
pub(super) struct LayerFile {
    pub path: Vec<u8>,
    pub content: Extent,
    hash: Vec<u8>,
}

/// The evidence that two files are related, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Likeness {
    /// The name up to the first `.` or `-`, and the extension without digits: `main.3f2a.js`.
    Stem = 1,
    Name,
    /// The path without digits, which often are a version: `lib/python3.11/os.py`.
    UnversionedPath,
    Path,
    Content,
}

impl LayerFile {
    /// Returns the keys under which related files are found, the strongest first.
    fn keys(&self) -> [(Likeness, Vec<u8>); 5] {
        let unversioned = |text: &[u8]| -> Vec<u8> {
            text.iter().copied().filter(|byte| !byte.is_ascii_digit()).collect()
        };
        let name = self.path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let stem = name.split(|byte| b".-".contains(byte)).next().unwrap_or_default();
        let extension = name[stem.len()..].rsplit(|byte| *byte == b'.').next().unwrap_or_default();
        [
            (Likeness::Content, self.hash.clone()),
            (Likeness::Path, self.path.clone()),
            (Likeness::UnversionedPath, unversioned(&self.path)),
            (Likeness::Name, name.to_vec()),
            (Likeness::Stem, [stem, &unversioned(extension)].join(&b'.')),
        ]
    }
}

/// An uncompressed layer with an index of its files.
pub(super) struct Layer {
    pub tar: File,
    /// In the order of the tar.
    pub files: Vec<LayerFile>,
    /// Indexes into `files`, by key and then by size.
    by_key: BTreeMap<(Likeness, Vec<u8>), BTreeMap<u64, usize>>,
}

impl Layer {
    pub fn index(tar: File) -> io::Result<Self> {
        let mut files = Vec::new();
        format::for_each_file(&tar, |path, content| {
            let mut hasher = Sha256::new();
            for part in content.split(READ_BYTES) {
                hasher.update(part.read(&tar)?);
            }
            files.push(LayerFile { path, content, hash: hasher.finalize().to_vec() });
            Ok(())
        })?;
        let mut by_key: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        let mut paths = BTreeSet::new();
        // If a tar has a path twice, a delta can name only the last file.
        for (index, file) in files.iter().enumerate().rev() {
            if paths.insert(file.path.clone()) {
                for key in file.keys() {
                    by_key.entry(key).or_default().insert(file.content.size, index);
                }
            }
        }
        Ok(Self { tar, files, by_key })
    }

    /// Returns the file of this layer that is most like `file`. Among equals, the closest in size.
    pub fn source_of(&self, file: &LayerFile) -> Option<(Likeness, &LayerFile)> {
        let size = file.content.size;
        file.keys().into_iter().find_map(|key| {
            let by_size = self.by_key.get(&key)?;
            let neighbors = by_size.range(..size).next_back().into_iter();
            let neighbors = neighbors.chain(by_size.range(size..).next());
            let (_, index) = neighbors.min_by_key(|(other, _)| other.abs_diff(size))?;
            Some((key.0, &self.files[*index]))
        })
    }

    /// Returns a score for how much of `new` a delta could take from this layer; 0 for nothing.
    pub fn overlap(&self, new: &Self) -> u64 {
        let scores = new.files.iter().filter_map(|file| {
            let (likeness, source) = self.source_of(file)?;
            Some(file.content.size.min(source.content.size) * likeness as u64)
        });
        scores.sum()
    }
}
