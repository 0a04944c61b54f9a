//! Random bytes from the kernel.

use std::fs::File;
use std::io::{self, Read};

use crate::limits::TOKEN_BYTES;

/// Fills `bytes` with random data. Fails if `/dev/urandom` is unavailable.
pub fn fill(bytes: &mut [u8]) -> io::Result<()> {
    File::open("/dev/urandom")?.read_exact(bytes)
}

/// Returns a random secret in hexadecimal. Fails if `/dev/urandom` is unavailable.
pub fn token() -> io::Result<String> {
    let mut bytes = [0; TOKEN_BYTES];
    fill(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Returns a random number. Fails if `/dev/urandom` is unavailable.
pub fn number() -> io::Result<u64> {
    let mut bytes = [0; 8];
    fill(&mut bytes)?;
    Ok(u64::from_ne_bytes(bytes))
}
