//! Bounds the speed of downloads: from above by the user's limit, and from below so that a trickle
//! cannot keep other downloads waiting for hours.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use parking_lot::Mutex;
use ureq::Timeout;

use crate::limits::{DOWNLOAD_MIN_PROGRESS_BYTES, REGISTRY_RETRY_AFTER_MAX_MS};
use crate::os::clock;

/// How much unused time a download may catch up on, such as that of a sync.
const BURST_US: u64 = 200_000;

/// Paces the downloads that share it: it limits their combined rate, and remembers which registries
/// have asked for a pause.
#[derive(Default, Debug)]
pub struct Meter {
    bucket: Mutex<Bucket>,
    /// The boot time in milliseconds until which each host wants no request.
    pauses: Mutex<BTreeMap<String, u64>>,
}

/// A token bucket.
#[derive(Default, Debug)]
struct Bucket {
    bytes_per_second: Option<u64>,
    /// The boot time at which the bytes so far are within the limit.
    paid_at_us: u64,
}

impl Meter {
    /// Sets or removes the limit, also for downloads in progress.
    pub fn set_rate(&self, bytes_per_second: Option<u64>) {
        self.bucket.lock().bytes_per_second = bytes_per_second.map(|rate| rate.max(1));
    }

    /// Returns the most that one read should take, so that each wait is a tenth of a second.
    pub(super) fn read_size(&self) -> usize {
        let size = self.bucket.lock().bytes_per_second.map(|rate| rate.div_ceil(10));
        size.and_then(|size| size.try_into().ok()).unwrap_or(usize::MAX)
    }

    /// Records that `bytes` were read, and returns how long the reader must wait.
    pub(super) fn charge(&self, bytes: usize, now_us: u64) -> Duration {
        let mut bucket = self.bucket.lock();
        let Some(rate) = bucket.bytes_per_second else { return Duration::ZERO };
        let start_us = bucket.paid_at_us.max(now_us.saturating_sub(BURST_US));
        bucket.paid_at_us = start_us + (bytes as u64 * 1_000_000).div_ceil(rate);
        Duration::from_micros(bucket.paid_at_us.saturating_sub(now_us))
    }

    /// Records that `host` wants no request for `duration`.
    pub(super) fn pause(&self, host: &str, duration: Duration) {
        let duration = duration.min(Duration::from_millis(REGISTRY_RETRY_AFTER_MAX_MS));
        let (mut pauses, now_ms) = (self.pauses.lock(), clock::boot_ms());
        pauses.retain(|_, until_ms| *until_ms > now_ms);
        pauses.insert(host.to_owned(), clock::boot_ms_after(duration));
    }

    /// Returns what is left of the pause that `host` has asked for.
    pub(super) fn remaining_pause(&self, host: &str) -> Duration {
        let until_ms = self.pauses.lock().get(host).copied().unwrap_or(0);
        Duration::from_millis(until_ms.saturating_sub(clock::boot_ms()))
    }
}

/// A reader that fails if [`DOWNLOAD_MIN_PROGRESS_BYTES`] take longer than `timeout` to arrive.
/// Only the time spent in `read` counts, so neither a slow disk nor the [`Meter`] causes a failure.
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
        if self.bytes >= DOWNLOAD_MIN_PROGRESS_BYTES {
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
    fn readers_share_the_rate_and_idle_time_is_not_saved_up() {
        let meter = Meter::default();
        let wait_ms = |bytes, now_s: u64| meter.charge(bytes, now_s * 1_000_000).as_millis();
        assert_eq!(wait_ms(1 << 20, 10), 0);
        meter.set_rate(Some(1_000));
        assert_eq!([wait_ms(200, 10), wait_ms(100, 10), wait_ms(100, 10)], [0, 100, 200]);
        assert_eq!(wait_ms(1_000, 3_600), 800);
    }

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
