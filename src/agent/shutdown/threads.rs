//! Stops the agent's threads in order, with a deadline for each thread.

use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::Sender;

use crate::agent::engine::detect::EngineHandle;
use crate::agent::monitor::message::Message;
use crate::agent::stats::usage::UsageSamples;
use crate::limits;
use crate::os::{clock, thread};

/// The handles of all agent threads except those of the API server.
#[derive(Default)]
pub struct Threads {
    /// Dropping this sender stops the event watcher and the stats sampler.
    pub stop: Option<Sender<()>>,
    /// The thread that watches the manifests directory.
    pub manifests: Option<JoinHandle<()>>,
    /// The thread that owns the reconciler.
    pub monitor: Option<JoinHandle<()>>,
    /// The thread that owns the store.
    pub writer: Option<JoinHandle<()>>,
    /// The threads that make engine calls and pull images.
    pub workers: Vec<JoinHandle<()>>,
    /// The thread that runs health checks.
    pub prober: Option<JoinHandle<()>>,
    /// The thread that reads the engine's event stream.
    pub watcher: Option<JoinHandle<()>>,
    /// The stats sampler thread.
    pub stats: Option<JoinHandle<()>>,
    /// The CPU and memory samples that the stats sampler writes.
    pub usage: UsageSamples,
}

/// Stops all threads by `deadline_ms` on the boot clock. No new work starts, in-flight work may
/// finish, unsaved state is written, and calls still waiting for the engine are aborted. Returns
/// true if the monitor and the store writer both finished in time, so that no write is outstanding.
pub fn stop(
    mut threads: Threads,
    engine: &EngineHandle,
    inbox: &Sender<Message>,
    deadline_ms: u64,
) -> bool {
    drop(threads.stop.take());
    engine.close_events();
    let _ = inbox.send_timeout(Message::Stop, Duration::from_millis(100));
    // When the monitor thread exits, it closes the channels of the workers, the pullers and the
    // store writer, which makes them exit too.
    let monitor_finished = join(threads.monitor.take(), deadline_ms, "monitor");
    // Join the prober before closing the engine connections, because it needs the engine to
    // terminate its running health checks.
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

/// Waits for a thread until `deadline_ms` on the boot clock and returns true if it exited. A thread
/// that misses the deadline is logged and abandoned, since the process is exiting anyway.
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
