//! The ordered stop, with a deadline for each thread.

use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::Sender;

use super::engine::EngineHandle;
use super::inbox::Message;
use super::stats::UsageSamples;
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
    pub usage: UsageSamples,
}

/// Stops all threads: no new work, what is in flight may end, the rest is written, and whoever
/// still waits for the engine is cut off. It is over at `by` on the boot clock. Whether the store
/// has all that it was to have.
pub fn stop(
    mut threads: Threads,
    engine: &EngineHandle,
    inbox: &Sender<Message>,
    deadline_ms: u64,
) -> bool {
    drop(threads.stop.take());
    engine.close_events();
    let _ = inbox.send_timeout(Message::Stop, Duration::from_millis(100));
    // The monitor closes the channels of workers, pullers and writer when it ends.
    let monitor_finished = join(threads.monitor.take(), deadline_ms, "monitor");
    // It ends what it runs in containers, for which it needs the engine.
    let prober_deadline_ms = clock::boot_ms() + limits::PROBES_STOP_MS;
    join(threads.prober.take(), deadline_ms.min(prober_deadline_ms), "probes");
    engine.shutdown();
    let writer_finished = join(threads.writer.take(), deadline_ms, "store");
    for worker in threads.workers {
        join(Some(worker), deadline_ms, "worker");
    }
    join(threads.watcher.take(), deadline_ms, "events");
    join(threads.stats.take(), deadline_ms, "stats");
    join(threads.manifests.take(), deadline_ms, "manifests");
    monitor_finished && writer_finished
}

/// Waits for a thread until `by` on the boot clock; one that misses it is named and left behind,
/// since the process ends anyway. Whether it ended.
fn join(handle: Option<JoinHandle<()>>, deadline_ms: u64, name: &str) -> bool {
    let Some(handle) = handle else { return true };
    let exited = thread::join_until(handle, deadline_ms).is_ok();
    if !exited {
        log::warn!("timed out waiting for the {name} thread to exit");
    }
    exited
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::bounded;

    use super::*;

    #[test]
    fn stop_reports_whether_store_writer_finished_in_time() {
        for writer_exits in [true, false] {
            let (release, released) = bounded::<()>(1);
            let writer = thread::spawn("store", move || {
                let _ = released.recv();
            })
            .unwrap();
            let release = (!writer_exits).then_some(release);
            let threads = Threads { writer: Some(writer), ..Threads::default() };
            let (inbox, _messages) = bounded(1);
            let deadline_ms = clock::boot_ms() + if writer_exits { 60_000 } else { 0 };
            assert_eq!(stop(threads, &EngineHandle::default(), &inbox, deadline_ms), writer_exits);
            drop(release);
        }
    }
}
