//! The parts of the tar-diff format that creating and applying a delta share.
//!
//! A delta is [`MAGIC`] and a zstd stream of operations. Each operation is a code, a number as a
//! varint, and for some codes that many bytes.

use std::fs::File;
use std::io::{self, Seek};
use std::os::unix::fs::FileExt;

pub(super) const MAGIC: [u8; 8] = *b"tardf1\n\0";

/// The largest zstd window, 8 MiB, which is most of the memory that applying a delta needs.
pub(super) const WINDOW_LOG: u32 = 23;

/// Writes the bytes that follow.
pub(super) const DATA: u8 = 0;
/// Selects the file of the old layer whose path follows, at position 0.
pub(super) const OPEN: u8 = 1;
/// Writes the next bytes of the selected file.
pub(super) const COPY: u8 = 2;
/// Writes the sums of the bytes that follow and the next bytes of the selected file.
pub(super) const ADD: u8 = 3;
/// Sets the position in the selected file.
pub(super) const SEEK: u8 = 4;

/// A range of bytes in a layer's tar.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    pub offset: u64,
    pub size: u64,
}

impl Extent {
    /// Returns the part of this range that begins `start` bytes in and has at most `size` bytes.
    pub fn part(self, start: u64, size: u64) -> Self {
        let start = start.min(self.size);
        Self { offset: self.offset + start, size: size.min(self.size - start) }
    }

    /// Splits this range into consecutive parts of at most `size` bytes.
    pub fn split(self, size: u64) -> impl Iterator<Item = Self> {
        (0..self.size.div_ceil(size)).map(move |index| self.part(index * size, size))
    }

    /// Reads this range into memory, so the caller must have limited its size.
    pub fn read(self, layer: &File) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.size).map_err(io::Error::other)?];
        layer.read_exact_at(&mut bytes, self.offset)?;
        Ok(bytes)
    }
}

/// Calls `visit` with the normalized path and the content's place for each regular file in the tar
/// `layer` that is not empty. Nothing is extracted, so no path can lead outside the layer.
pub(super) fn for_each_file(
    mut layer: &File,
    mut visit: impl FnMut(Vec<u8>, Extent) -> io::Result<()>,
) -> io::Result<()> {
    layer.rewind()?;
    for entry in tar::Archive::new(layer).entries_with_seek()? {
        let entry = entry?;
        if entry.header().entry_type().is_file()
            && entry.size() > 0
            && let Some(path) = normalize(&entry.path_bytes())
        {
            visit(path, Extent { offset: entry.raw_file_position(), size: entry.size() })?;
        }
    }
    Ok(())
}

/// Returns `path` without empty and `.` components, or `None` if it has a `..` component.
pub(super) fn normalize(path: &[u8]) -> Option<Vec<u8>> {
    let components = path.split(|byte| *byte == b'/');
    let components: Vec<&[u8]> = components.filter(|name| !matches!(name, [] | [b'.'])).collect();
    (!components.contains(&b"..".as_slice())).then(|| components.join(&b'/'))
}
