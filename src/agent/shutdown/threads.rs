//! Stops the agent's threads in order, with a deadline for each thread.

use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::Sender;

use crate::agent::engine::detect::EngineHandle;
use crate::agent::monitor::message::Message;
use crate::limits;
use crate::os::{clock, thread};

/// The handles of the threads that are joined at shutdown, except those of the API server.
pub struct Threads {
    /// Dropping this sender stops the event watcher and the stats sampler.
    pub stop: Sender<()>,
    pub monitor: JoinHandle<()>,
    pub prober: JoinHandle<()>,
    pub writer: JoinHandle<()>,
    /// The agent's remaining threads, which may exit in any order at shutdown.
    pub others: Vec<JoinHandle<()>>,
}

impl Threads {
    /// Stops all threads by `deadline_ms` on the boot clock. No new work starts, in-flight work may
    /// finish, unsaved state is written, and calls still waiting for the engine are aborted.
    /// Returns true if the monitor and the store writer both finished, so no write is outstanding.
    pub fn stop(self, engine: &EngineHandle, inbox: &Sender<Message>, deadline_ms: u64) -> bool {
        drop(self.stop);
        engine.close_events();
        let _ = inbox.send_timeout(Message::Stop, Duration::from_millis(100));
        // When the monitor thread exits, it closes the channels of the workers, the pullers and the
        // store writer, which makes them exit too.
        let monitor_finished = join(self.monitor, deadline_ms);
        // Join the prober before closing the engine connections, because it needs the engine to
        // terminate its running health checks.
        join(self.prober, deadline_ms.min(clock::boot_ms() + limits::PROBES_STOP_MS));
        engine.shutdown();
        let writer_finished = join(self.writer, deadline_ms);
        for handle in self.others {
            join(handle, deadline_ms);
        }
        monitor_finished && writer_finished
    }
}

/// Waits for a thread until `deadline_ms` on the boot clock and returns true if it exited. A thread
/// that misses the deadline is logged and abandoned, since the process is exiting anyway.
fn join(handle: JoinHandle<()>, deadline_ms: u64) -> bool {
    let Err(handle) = thread::join_until(handle, deadline_ms) else { return true };
    let name = handle.thread().name().unwrap_or_default();
    log::warn!("timed out waiting for the {name} thread to exit");
    false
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
            let [monitor, prober] =
                ["monitor", "prober"].map(|name| thread::spawn(name, || {}).unwrap());
            while !monitor.is_finished() {
                std::thread::yield_now();
            }
            let threads = Threads { stop: bounded(0).0, monitor, prober, writer, others: vec![] };
            let (inbox, _messages) = bounded(1);
            let deadline_ms = clock::boot_ms() + if writer_exits { 60_000 } else { 0 };
            assert_eq!(threads.stop(&EngineHandle::default(), &inbox, deadline_ms), writer_exits);
            drop(release);
        }
    }
}
