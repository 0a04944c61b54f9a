//! Creates a delta between two layers.

use std::fs::File;
use std::io::{self, Write};

#[cfg(feature = "delta")]
use bsdiff::diff as bsdiff;

use super::format::{ADD, COPY, DATA, Extent, MAGIC, OPEN, SEEK, WINDOW_LOG};
use super::matching::{Layer, Likeness};

/// A delta is compressed once and downloaded by every device.
const ZSTD_LEVEL: i32 = 19;
/// bsdiff needs 17 times the old file's size in memory, so a large file is compared in pieces.
pub(super) const PIECE_BYTES: u64 = 48 << 20;
/// The longest exact match that bsdiff gets to see.
const MAX_MATCH_BYTES: usize = 4096;
/// An unchanged run of this length is copied instead of being added to zeros.
const MIN_COPY_BYTES: usize = 1024;

/// Writes a delta that turns the uncompressed tar `old_layer` into `new_layer`, byte for byte.
pub fn create(old_layer: &File, new_layer: &File, out: &mut dyn Write) -> io::Result<()> {
    let (old, new) = (Layer::index(old_layer.try_clone()?)?, Layer::index(new_layer.try_clone()?)?);
    write_delta(&old, &new, out, PIECE_BYTES)
}

pub(super) fn write_delta(
    old: &Layer,
    new: &Layer,
    out: &mut dyn Write,
    piece_bytes: u64,
) -> io::Result<()> {
    out.write_all(&MAGIC)?;
    let mut encoder = zstd::Encoder::new(out, ZSTD_LEVEL)?;
    encoder.window_log(WINDOW_LOG)?;
    let mut writer = Writer { out: &mut encoder, old: &old.tar, new: &new.tar, position: 0 };
    let mut done = 0;
    for file in &new.files {
        let Some((likeness, source)) = old.source_of(file) else { continue };
        writer.literal(done, file.content.offset)?;
        writer.operation(OPEN, source.path.len() as u64, &source.path)?;
        writer.position = 0;
        if likeness == Likeness::Content {
            writer.take(COPY, 0, file.content.size, &[])?;
        } else {
            writer.changed_file(source.content, file.content, piece_bytes)?;
        }
        done = file.content.offset + file.content.size;
    }
    writer.literal(done, new.tar.metadata()?.len())?;
    encoder.finish()?.flush()
}

/// Writes the operations of a delta.
struct Writer<'a> {
    out: &'a mut dyn Write,
    old: &'a File,
    new: &'a File,
    /// The position in the selected file of the old layer.
    position: u64,
}

impl Writer<'_> {
    fn operation(&mut self, code: u8, mut number: u64, bytes: &[u8]) -> io::Result<()> {
        let mut head = vec![code];
        while number >= 0x80 {
            head.push(number as u8 | 0x80);
            number >>= 7;
        }
        head.push(number as u8);
        self.out.write_all(&head)?;
        self.out.write_all(bytes)
    }

    /// Writes a range of the new layer as it is: headers, padding and files without a source.
    fn literal(&mut self, start: u64, end: u64) -> io::Result<()> {
        for part in (Extent { offset: start, size: end - start }).split(PIECE_BYTES) {
            self.operation(DATA, part.size, &part.read(self.new)?)?;
        }
        Ok(())
    }

    /// Writes an operation that reads `size` bytes at `position` of the selected file.
    fn take(&mut self, code: u8, position: u64, size: u64, bytes: &[u8]) -> io::Result<()> {
        if size == 0 {
            return Ok(());
        }
        if position != self.position {
            self.operation(SEEK, position, &[])?;
        }
        self.position = position + size;
        self.operation(code, size, bytes)
    }

    /// Writes the file `new` as changes to the selected file, whose content is `old`.
    fn changed_file(&mut self, old: Extent, new: Extent, piece_bytes: u64) -> io::Result<()> {
        // How far content may have moved across the edge of a piece and still be found.
        let margin = piece_bytes / 6;
        for piece in new.split(piece_bytes) {
            let start = piece.offset - new.offset;
            let bytes = piece.read(self.new)?;
            if old.part(start, piece.size).read(self.old)? == bytes {
                self.take(COPY, start, piece.size, &[])?;
                continue;
            }
            // Assume that the file grew or shrank evenly.
            let expected = u128::from(start) * u128::from(old.size) / u128::from(new.size);
            let window_start = (expected as u64).saturating_sub(margin);
            let window = old.part(window_start, piece_bytes + 2 * margin).read(self.old)?;
            self.changed_piece(&window, window_start, &bytes)?;
        }
        Ok(())
    }

    /// Writes `new` as changes to `old`, which begins at `old_start` in the selected file.
    fn changed_piece(&mut self, old: &[u8], old_start: u64, mut new: &[u8]) -> io::Result<()> {
        const SIGN: u64 = 1 << 63;
        // bsdiff can take time quadratic in the length of a repetition, such as a run of zeros. It
        // gets copies in which those are broken up, and only the alignment that it finds is used.
        let marked = |bytes: &[u8], mark: u8| {
            let mut copy = bytes.to_vec();
            copy.chunks_exact_mut(MAX_MATCH_BYTES).for_each(|chunk| chunk[0] ^= mark);
            copy
        };
        let mut patch = Vec::new();
        bsdiff(&marked(old, 0x5a), &marked(new, 0xa5), &mut patch)?;

        // Each record has three numbers: how many bytes to add to the old ones, how many to insert,
        // and how far to move in `old`. The bytes to add and to insert follow.
        let (mut patch, mut position) = (patch.as_slice(), 0);
        while let Some((head, rest)) = patch.split_first_chunk::<24>() {
            let numbers = head.as_chunks::<8>().0;
            let [added, inserted, jump] = [0, 1, 2].map(|at| u64::from_le_bytes(numbers[at]));
            let length = (added + inserted) as usize;
            let (similar, insertion) = new[..length].split_at(added as usize);
            let pairs = similar.iter().zip(&old[position as usize..]);
            let addends: Vec<u8> = pairs.map(|(new, old)| new.wrapping_sub(*old)).collect();
            self.add(old_start + position, &addends)?;
            if inserted > 0 {
                self.operation(DATA, inserted, insertion)?;
            }
            position += added;
            position = if jump & SIGN == 0 { position + jump } else { position - (jump ^ SIGN) };
            (patch, new) = (&rest[length..], &new[length..]);
        }
        Ok(())
    }

    /// Adds `addends` to the bytes at `position` of the selected file.
    fn add(&mut self, position: u64, addends: &[u8]) -> io::Result<()> {
        let (mut done, mut end) = (0, 0);
        for run in addends.chunk_by(|a, b| (*a == 0) == (*b == 0)) {
            let start = end;
            end += run.len();
            if run[0] == 0 && (run.len() >= MIN_COPY_BYTES || run.len() == addends.len()) {
                let changed = &addends[done..start];
                self.take(ADD, position + done as u64, changed.len() as u64, changed)?;
                self.take(COPY, position + start as u64, run.len() as u64, &[])?;
                done = end;
            }
        }
        self.take(ADD, position + done as u64, (end - done) as u64, &addends[done..])
    }
}

#[cfg(not(feature = "delta"))]
fn bsdiff(_old: &[u8], _new: &[u8], _patch: &mut Vec<u8>) -> io::Result<()> {
    use crate::util::feature::{Feature, NotCompiledIn};
    Err(io::Error::other(NotCompiledIn(Feature::Delta)))
}
