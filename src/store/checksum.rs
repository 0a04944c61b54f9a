//! Computes the checksums of stored rows and files: the first 128 bits of a SHA-256 hash, as 32 hex
//! digits.

use sha2::{Digest, Sha256};

use crate::util::text::hex;

/// Length of a checksum in hex digits.
pub const DIGITS: usize = 32;

/// An incrementally computed checksum.
#[derive(Clone, Debug, Default)]
pub struct Checksum(Sha256);

impl Checksum {
    /// Returns the checksum of `parts`. Each part is prefixed with its length, so different lists
    /// of parts never hash the same bytes.
    pub fn of(parts: &[&[u8]]) -> String {
        let mut sum = Self::default();
        for part in parts {
            sum.update(&(part.len() as u64).to_be_bytes());
            sum.update(part);
        }
        sum.finish()
    }

    /// Feeds more bytes into the checksum.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of all bytes fed so far, as hex digits.
    pub fn finish(self) -> String {
        hex(&self.0.finalize()[..DIGITS / 2])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_depends_on_part_boundaries() {
        assert_ne!(Checksum::of(&[b"ab", b"c"]), Checksum::of(&[b"a", b"bc"]));
        assert_ne!(Checksum::of(&[b"a"]), Checksum::of(&[b"a", b""]));
        assert_eq!(Checksum::of(&[b"a"]).len(), DIGITS);
    }

    #[test]
    fn checksum_is_truncated_sha256() {
        let mut sum = Checksum::default();
        sum.update(b"a");
        sum.update(b"bc");
        assert_eq!(sum.finish(), "ba7816bf8f01cfea414140de5dae2223");
    }
}
