//! Fails a response that a registry sends so slowly that the download of a model or knowledge base
//! would keep other downloads waiting for hours.

use std::io::{self, Read};
use std::time::Duration;

use ureq::Timeout;

use crate::limits::ITEM_MIN_PROGRESS_BYTES;
use crate::os::clock;

/// A reader that fails if [`ITEM_MIN_PROGRESS_BYTES`] take longer than `timeout` to arrive. Only
/// the time spent in `read` counts, so a slow disk does not cause a failure.
pub(super) struct MinimumRate<R> {
    inner: R,
    timeout: Duration,
    bytes: usize,
    waited: Duration,
}

impl<R> MinimumRate<R> {
    pub fn new(inner: R, timeout: Duration) -> Self {
        Self { inner, timeout, bytes: 0, waited: Duration::ZERO }
    }

    /// Records one read, and returns true if the response is too slow.
    fn record(&mut self, bytes: usize, waited: Duration) -> bool {
        (self.bytes, self.waited) = (self.bytes + bytes, self.waited + waited);
        if self.bytes >= ITEM_MIN_PROGRESS_BYTES {
            (self.bytes, self.waited) = (0, Duration::ZERO);
        }
        self.waited > self.timeout
    }
}

impl<R: Read> Read for MinimumRate<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let start_ms = clock::boot_ms();
        let count = self.inner.read(buffer)?;
        let waited = Duration::from_millis(clock::boot_ms().saturating_sub(start_ms));
        if count > 0 && self.record(count, waited) {
            return Err(ureq::Error::Timeout(Timeout::RecvBody).into_io());
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::DOWNLOAD_STALL_MS;

    #[test]
    fn trickle_fails_but_a_slow_link_does_not() {
        let first_failure = |bytes, seconds| {
            let mut rate = MinimumRate::new((), Duration::from_millis(DOWNLOAD_STALL_MS));
            (1..1000).find(|_| rate.record(bytes, Duration::from_secs(seconds)))
        };
        assert_eq!(first_failure(1, 10), Some(7));
        assert_eq!(first_failure(1000, 1), None);
        // TLS delivers data in records of 16 KiB.
        assert_eq!(first_failure(16 << 10, 30), None);
    }
}
