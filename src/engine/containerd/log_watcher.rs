//! Checks the size of a containerd container's log whenever the container writes to it.
//!
//! One thread waits for writes with inotify, so silent containers cause no wake-ups and a sudden
//! flood is noticed at once. While containers keep writing, the thread pauses between checks for as
//! long as the smallest log limit allows.

use std::collections::BTreeMap;
use std::io::{self, PipeWriter};
use std::sync::Arc;

use parking_lot::Mutex;

use super::log_rotation::{LogFiles, Reopen};
use crate::os::write_watch::{WatchDescriptor, WriteWatch};
use crate::os::{clock, thread};

/// The rate of container output that is assumed when computing the pause between two checks of the
/// log sizes: 100 MB per second.
const MAX_LOG_BYTES_PER_MS: u64 = 100_000;
/// The shortest pause between two checks of the log sizes, which bounds the agent's CPU usage.
const MIN_PAUSE_MS: u64 = 10;
/// The longest pause between two checks of the log sizes. This pause also follows a failed
/// rotation.
const MAX_PAUSE_MS: u64 = 500;

/// A function that has containerd start a new log file for the container with the given ID.
type ReopenLog = Arc<dyn Fn(&str) -> Reopen + Send + Sync>;

/// Keeps the logs of containers within their limits. Its thread starts with the first log, and
/// exits when the watcher is dropped.
pub(super) struct LogWatcher {
    reopen: ReopenLog,
    /// The state shared with the watcher thread, and the handle that stops that thread on drop.
    running: Mutex<Option<(Arc<Watches>, PipeWriter)>>,
}

struct Watches {
    writes: WriteWatch,
    /// The watched logs by container ID. A log is dropped once its directory has been deleted.
    logs: Mutex<BTreeMap<String, (WatchDescriptor, LogFiles)>>,
}

impl std::fmt::Debug for LogWatcher {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LogWatcher").finish_non_exhaustive()
    }
}

impl LogWatcher {
    /// Creates a watcher without logs. `reopen` has containerd start a new log file for the
    /// container with the given ID.
    pub fn new(reopen: impl Fn(&str) -> Reopen + Send + Sync + 'static) -> Self {
        Self { reopen: Arc::new(reopen), running: Mutex::default() }
    }

    /// Enforces the limits of a container's log now and after future writes. Does nothing if the
    /// log is already watched. If the system is out of inotify watches, each call checks the log
    /// once.
    pub fn watch(&self, id: &str, log: &LogFiles) {
        if !log.dir.is_dir() {
            return;
        }
        if let Ok(watches) = self.start() {
            let mut logs = watches.logs.lock();
            if logs.contains_key(id) {
                return;
            }
            if let Ok(watch) = watches.writes.add(&log.dir) {
                logs.insert(id.to_owned(), (watch, log.clone()));
            }
        }
        enforce_limits(id, log, &self.reopen);
    }

    /// Starts the watcher thread unless it is running.
    fn start(&self) -> io::Result<Arc<Watches>> {
        let mut running = self.running.lock();
        if let Some((watches, _)) = &*running {
            return Ok(Arc::clone(watches));
        }
        let (writes, stopper) = WriteWatch::new()?;
        let watches = Arc::new(Watches { writes, logs: Mutex::default() });
        let (shared, reopen) = (Arc::clone(&watches), Arc::clone(&self.reopen));
        thread::spawn("log-rotation", move || {
            if let Err(error) = shared.run(&reopen) {
                log::error!("failed to watch container logs, which are no longer rotated: {error}");
            }
        })?;
        *running = Some((Arc::clone(&watches), stopper));
        Ok(watches)
    }
}

impl Watches {
    fn run(&self, reopen: &ReopenLog) -> io::Result<()> {
        let mut next_check_ms = 0;
        while let Some(fired) = self.writes.wait(next_check_ms)? {
            next_check_ms = clock::boot_ms() + self.pause_ms();
            for (id, log) in self.renew(&fired) {
                if !enforce_limits(&id, &log, reopen) {
                    next_check_ms = clock::boot_ms() + MAX_PAUSE_MS;
                }
            }
        }
        Ok(())
    }

    /// Returns how long the next check of the log sizes can wait, in milliseconds, before a log
    /// could exceed its limit by more than is allowed.
    fn pause_ms(&self) -> u64 {
        let bytes = self.logs.lock().values().map(|(_, log)| log.allowed_overshoot_bytes()).min();
        (bytes.unwrap_or(0) / MAX_LOG_BYTES_PER_MS).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS)
    }

    /// Re-adds the one-shot inotify watches that have fired, and returns their logs with the
    /// container IDs. The log sizes must be checked after this call, so that no write is missed.
    fn renew(&self, fired: &[WatchDescriptor]) -> Vec<(String, LogFiles)> {
        let mut written = Vec::new();
        self.logs.lock().retain(|id, (watch, log)| {
            if fired.contains(watch) {
                let Ok(renewed) = self.writes.add(&log.dir) else { return false };
                *watch = renewed;
                written.push((id.clone(), log.clone()));
            }
            true
        });
        written
    }
}

/// Rotates a container's log if it is full. Returns false if that failed, in which case the next
/// write to the log causes another attempt.
fn enforce_limits(id: &str, log: &LogFiles, reopen: &ReopenLog) -> bool {
    let result = log.enforce_limits(|| reopen(id));
    result
        .inspect_err(|error| log::debug!("failed to rotate {}: {error}", log.dir.display()))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::time::Duration;

    use super::super::log_rotation::log_path;
    use super::*;

    #[test]
    fn every_write_that_fills_the_log_causes_a_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let path = log_path(dir.path(), 0);
        let mut file = File::create(&path).unwrap();
        let (sender, reopened) = crossbeam_channel::unbounded();
        let watcher = LogWatcher::new(move |_| {
            sender.send(File::create(&path).unwrap()).unwrap();
            Reopen::Done
        });
        watcher.watch("id", &LogFiles { dir: dir.path().into(), max_file_bytes: 4, max_files: 2 });
        let timeout = Duration::from_secs(20);
        for _ in 0..3 {
            file.write_all(b"full\n").unwrap();
            file = reopened.recv_timeout(timeout).unwrap();
        }
        // The watcher thread owns the sender, so the channel closes when the thread exits.
        drop(watcher);
        assert!(reopened.recv_timeout(timeout).unwrap_err().is_disconnected());
    }
}
