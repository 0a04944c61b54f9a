//! Rebuilds a layer from an older layer and an untrusted delta.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;

use super::format::{self, ADD, COPY, DATA, Extent, MAGIC, OPEN, SEEK, WINDOW_LOG};

const BUFFER_BYTES: usize = 64 << 10;
/// Linux's `PATH_MAX`.
const MAX_PATH_BYTES: u64 = 4096;
/// A delta may have this many operations, and one more for each byte that it has written.
const FREE_OPERATIONS: u64 = 1024;
/// Each time that a path has this many bytes, it counts as another operation.
const PATH_BYTES_PER_OPERATION: u64 = 16;

/// Why a delta could not be applied.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The delta is damaged, or was not made for this old layer.
    #[error("invalid delta: {0}")]
    Invalid(String),
    /// The delta's output exceeds the limit.
    #[error("the delta's output exceeds the size limit")]
    TooLarge,
    /// A file could not be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Writes the tar that `delta` makes of the uncompressed tar `old_layer` to `out`, and flushes it.
///
/// The output has at most `max_bytes`, and the work is proportional to the output. Memory use is
/// zstd's window and about 50 bytes for each file of the old layer. Success does not mean that the
/// output is right: the caller must compare its digest with the layer's diff ID.
pub fn apply(
    mut delta: impl Read,
    old_layer: &File,
    out: &mut dyn Write,
    max_bytes: u64,
) -> Result<(), ApplyError> {
    if read_array(&mut delta)? != MAGIC {
        return Err(invalid("not in the tar-diff format"));
    }
    let mut decoder = zstd::Decoder::new(delta)?;
    decoder.window_log_max(WINDOW_LOG)?;
    let mut delta = BufReader::with_capacity(BUFFER_BYTES, decoder);
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let mut source = Source::index(old_layer)?;
    let (mut buffer, mut addends) = (vec![0; BUFFER_BYTES], vec![0; BUFFER_BYTES]);
    let (mut written, mut operations) = (0, 0);

    while !delta.fill_buf().map_err(read_error)?.is_empty() {
        let [code] = read_array(&mut delta)?;
        let number = read_varint(&mut delta)?;
        match code {
            OPEN if number > MAX_PATH_BYTES => return Err(invalid("a path is too long")),
            OPEN => {
                let path = &mut buffer[..number as usize];
                delta.read_exact(path).map_err(read_error)?;
                source.open(path)?;
                operations += number / PATH_BYTES_PER_OPERATION;
            }
            SEEK => source.position = number,
            DATA | COPY | ADD if number > max_bytes - written => return Err(ApplyError::TooLarge),
            DATA | COPY | ADD => {
                for part in (Extent { offset: 0, size: number }).split(BUFFER_BYTES as u64) {
                    let bytes = &mut buffer[..part.size as usize];
                    if code == DATA {
                        delta.read_exact(bytes).map_err(read_error)?;
                    } else {
                        source.read(bytes)?;
                    }
                    if code == ADD {
                        delta.read_exact(&mut addends[..bytes.len()]).map_err(read_error)?;
                        for (byte, addend) in bytes.iter_mut().zip(&addends) {
                            *byte = byte.wrapping_add(*addend);
                        }
                    }
                    out.write_all(bytes)?;
                }
                written += number;
            }
            _ => return Err(invalid(format!("unknown operation {code}"))),
        }
        // A few kilobytes of zstd can hold billions of operations that write nothing.
        operations += 1;
        if operations > written.saturating_add(FREE_OPERATIONS) {
            return Err(invalid("too many operations for its output"));
        }
    }
    Ok(out.flush()?)
}

/// The files of the old layer, and the position in the selected one.
struct Source<'a> {
    layer: &'a File,
    /// Keyed by a hash of the path, to save memory. A collision only gives a wrong output.
    files: BTreeMap<u64, Extent>,
    selected: Extent,
    position: u64,
}

impl<'a> Source<'a> {
    fn index(layer: &'a File) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        format::for_each_file(layer, |path, content| {
            files.insert(hash(&path), content);
            Ok(())
        })?;
        Ok(Self { layer, files, selected: Extent::default(), position: 0 })
    }

    fn open(&mut self, path: &[u8]) -> Result<(), ApplyError> {
        let file = format::normalize(path).and_then(|path| self.files.get(&hash(&path)));
        self.selected = *file.ok_or_else(|| {
            invalid(format!("the old layer has no file {:.200}", path.escape_ascii().to_string()))
        })?;
        self.position = 0;
        Ok(())
    }

    fn read(&mut self, bytes: &mut [u8]) -> Result<(), ApplyError> {
        let part = self.selected.part(self.position, bytes.len() as u64);
        if part.size < bytes.len() as u64 {
            return Err(invalid("it reads past the end of a file of the old layer"));
        }
        self.position += part.size;
        Ok(self.layer.read_exact_at(bytes, part.offset)?)
    }
}

fn hash(path: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(path);
    hasher.finish()
}

fn read_array<const N: usize>(delta: &mut impl Read) -> Result<[u8; N], ApplyError> {
    let mut bytes = [0; N];
    delta.read_exact(&mut bytes).map_err(read_error)?;
    Ok(bytes)
}

fn read_varint(delta: &mut impl Read) -> Result<u64, ApplyError> {
    let mut number = 0;
    // Nine bytes hold 63 bits, which is enough for the size of any file.
    for shift in (0..63).step_by(7) {
        let [byte] = read_array(delta)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(invalid("a number is too large"))
}

fn invalid(reason: impl Into<String>) -> ApplyError {
    ApplyError::Invalid(reason.into())
}

/// Tells a failure of the disk from a delta that is truncated or that zstd rejects.
fn read_error(error: io::Error) -> ApplyError {
    if error.raw_os_error().is_some() { error.into() } else { invalid(error.to_string()) }
}
