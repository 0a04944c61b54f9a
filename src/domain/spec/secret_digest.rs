//! Keyed hashes that detect when a secret value changes, without storing the value. Without the
//! key, a hash cannot be used to test guesses of the secret.

use sha2::{Digest, Sha256};

/// Length of the HMAC key in bytes.
pub const KEY_BYTES: usize = 32;

/// Block size of SHA-256 in bytes. The HMAC key is padded to this size.
const BLOCK_BYTES: usize = 64;

/// Returns the first half of the HMAC-SHA256 (RFC 2104) of `parts`, in hex. Each part is prefixed
/// with its length.
pub fn secret_digest(key: &[u8; KEY_BYTES], parts: &[&str]) -> String {
    hmac(key, parts).iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

fn hmac(key: &[u8; KEY_BYTES], parts: &[&str]) -> [u8; 32] {
    let pad = |with: u8| {
        let mut block = [with; BLOCK_BYTES];
        for (byte, key) in block.iter_mut().zip(key) {
            *byte ^= key;
        }
        block
    };
    let mut inner = Sha256::new_with_prefix(pad(0x36));
    for part in parts {
        inner.update((part.len() as u64).to_be_bytes());
        inner.update(part.as_bytes());
    }
    let mut outer = Sha256::new_with_prefix(pad(0x5c));
    outer.update(inner.finalize());
    outer.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected HMAC value was computed with an independent implementation of RFC 2104.
    #[test]
    fn hmac_matches_reference_implementation() {
        let mut key = [0; KEY_BYTES];
        key[..4].copy_from_slice(b"Jefe");
        let mac = hmac(&key, &["what do "]);
        let hex: String = mac.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "4751eb1823a3e57d5a7f83f84db18fad27eb960924531ecec5cdd5c282935b3c");
    }
}
