//! The ordered stop, with a deadline for each thread.

use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::Sender;

use super::engine::Chosen;
use super::inbox::Mail;
use super::stats::Usages;
use crate::limits;
use crate::os::{clock, thread};

/// All threads of the agent but the API's.
#[derive(Default)]
pub struct Threads {
    /// Ends the watcher and the sampler when dropped.
    pub stop: Option<Sender<()>>,
    /// The reader of the manifests directory.
    pub manifests: Option<JoinHandle<()>>,
    /// The owner of the machine.
    pub monitor: Option<JoinHandle<()>>,
    /// The owner of the store.
    pub writer: Option<JoinHandle<()>>,
    /// Workers and pullers.
    pub workers: Vec<JoinHandle<()>>,
    /// What runs health checks.
    pub prober: Option<JoinHandle<()>>,
    /// The reader of the event stream.
    pub watcher: Option<JoinHandle<()>>,
    /// The sampler.
    pub stats: Option<JoinHandle<()>>,
    /// What the sampler writes.
    pub usage: Usages,
}

/// Stops all threads: no new work, what is in flight may end, the rest is written, and whoever
/// still waits for the engine is cut off. It is over at `by` on the boot clock. Whether the store
/// has all that it was to have.
pub fn stop(mut threads: Threads, engine: &Chosen, inbox: &Sender<Mail>, by: u64) -> bool {
    drop(threads.stop.take());
    engine.close_events();
    let _ = inbox.send_timeout(Mail::Stop, Duration::from_millis(100));
    // The monitor closes the channels of workers, pullers and writer when it ends.
    let decided = join(threads.monitor.take(), by, "monitor");
    // It ends what it runs in containers, for which it needs the engine.
    let soon = clock::boot_ms() + limits::PROBES_STOP_MS;
    join(threads.prober.take(), by.min(soon), "probes");
    engine.shutdown();
    let written = join(threads.writer.take(), by, "store");
    for worker in threads.workers {
        join(Some(worker), by, "worker");
    }
    join(threads.watcher.take(), by, "events");
    join(threads.stats.take(), by, "stats");
    join(threads.manifests.take(), by, "manifests");
    decided && written
}

/// Waits for a thread until `by` on the boot clock; one that misses it is named and left behind,
/// since the process ends anyway. Whether it ended.
fn join(handle: Option<JoinHandle<()>>, by: u64, name: &str) -> bool {
    let Some(handle) = handle else { return true };
    let ended = thread::join_until(handle, by).is_ok();
    if !ended {
        log::warn!("the {name} thread did not end in time");
    }
    ended
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::bounded;

    use super::*;

    #[test]
    fn a_store_that_is_still_written_is_told() {
        for ends in [true, false] {
            let (release, released) = bounded::<()>(1);
            let writer = thread::spawn("store", move || {
                let _ = released.recv();
            })
            .unwrap();
            let release = (!ends).then_some(release);
            let threads = Threads { writer: Some(writer), ..Threads::default() };
            let (inbox, _mails) = bounded(1);
            let by = clock::boot_ms() + if ends { 60_000 } else { 0 };
            assert_eq!(stop(threads, &Chosen::default(), &inbox, by), ends);
            drop(release);
        }
    }
}
