//! The real clock and random numbers of the cluster roles.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_channel::never;
use sha2::{Digest, Sha256};

use crate::cluster::Platform;
use crate::domain::time::{Millis, Now};
use crate::os::random;

/// Derives random bytes from a secret seed and a counter. Unlike opening `/dev/urandom`, that
/// cannot fail when the agent runs out of file descriptors.
pub struct SystemPlatform {
    seed: [u8; 32],
    counter: AtomicU64,
}

impl SystemPlatform {
    /// Reads the seed from `/dev/urandom`, and fails if that is unavailable.
    pub fn new() -> io::Result<Self> {
        let mut seed = [0; 32];
        random::fill(&mut seed)?;
        Ok(Self { seed, counter: AtomicU64::new(0) })
    }
}

impl Platform for SystemPlatform {
    fn now(&self) -> Now {
        crate::agent::now()
    }

    fn random(&self) -> [u8; 16] {
        let count = self.counter.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let hash = Sha256::new().chain_update(self.seed).chain_update(count).finalize();
        std::array::from_fn(|index| hash[index])
    }

    fn sleep(&self, duration: Millis) {
        let _ = never::<()>().recv_timeout(duration.into());
    }
}
