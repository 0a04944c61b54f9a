//! Runs the health checks that the engine does not run: one thread for all of them, which sleeps
//! until the next probe is due. What a probe means is decided in `domain/probes.rs`.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use parking_lot::Mutex;

use super::inbox::Mail;
use super::worker::guarded;
use super::{Rooms, now};
use crate::domain::event::Event;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::Uid;
use crate::domain::output::Output;
use crate::domain::probes::{Probe, ProbeEnd, Probes, Target};
use crate::domain::time::Span;
use crate::engine::exec::Exec;
use crate::limits;
use crate::os::{clock, thread};

/// Where the monitor says what is to be probed. The thread ends when this is dropped.
#[derive(Debug)]
pub struct Board {
    probes: Arc<Mutex<Probes>>,
    bell: Sender<()>,
}

impl Board {
    /// From now on `target` is what is probed of a workload; `None`: nothing.
    pub fn watch(&self, uid: Uid, target: Option<Target>) {
        self.probes.lock().watch(uid, target, now().tick);
        // One that has rung already will do.
        let _ = self.bell.try_send(());
    }
}

/// Starts the prober.
///
/// # Errors
/// The system has no more threads.
pub fn start(rooms: &Rooms) -> io::Result<(Board, JoinHandle<()>)> {
    let probes = Arc::<Mutex<Probes>>::default();
    let (bell, rung) = bounded(1);
    let board = Board { probes: probes.clone(), bell };
    let rooms = rooms.clone();
    let handle = thread::spawn("probes", move || {
        let mut prober = Prober { rooms, probes, running: Vec::new() };
        while prober.wait(&rung) {
            prober.turn();
        }
    })?;
    Ok((board, handle))
}

struct Prober {
    rooms: Rooms,
    probes: Arc<Mutex<Probes>>,
    running: Vec<Running>,
}

/// A probe under way.
struct Running {
    probe: Probe,
    exec: Box<dyn Exec>,
    /// The beginning of what it said.
    said: Vec<u8>,
    /// On the boot clock.
    late_at_ms: u64,
    /// What it took to begin it.
    wait: Span,
}

impl Prober {
    /// Waits until there is something to do; `false`: the agent ends.
    fn wait(&self, rung: &Receiver<()>) -> bool {
        if !self.running.is_empty() {
            return rung.try_recv() != Err(TryRecvError::Disconnected);
        }
        let next = self.probes.lock().next_at();
        let Some(at) = next else { return rung.recv().is_ok() };
        let left = Duration::from_millis(at.since(now().tick).0);
        !rung.recv_timeout(left).is_err_and(|error| error.is_disconnected())
    }

    /// Begins what is due, and listens to each probe under way for a moment.
    fn turn(&mut self) {
        while self.running.len() < limits::PROBES {
            let Some(probe) = self.probes.lock().begin(now().tick) else { break };
            self.begin(probe);
        }
        // One alone is waited for; of several each gets its turn soon.
        let alone = self.running.len() == 1;
        let ms = if alone { limits::PROBE_TICK_MS } else { limits::PROBE_TURN_MS };
        let next = self.probes.lock().next_at();
        let left = next.map_or(u64::MAX, |at| at.since(now().tick).0);
        let has_room = self.running.len() < limits::PROBES;
        let wait = Duration::from_millis(if has_room { ms.min(left) } else { ms });
        for mut one in std::mem::take(&mut self.running) {
            let heard = guarded("run a health check", || Ok(one.listen(wait)));
            match heard.unwrap_or_else(|fault| Some(end_of(fault))) {
                Some(end) => self.end(one, end),
                None if self.probes.lock().is_wanted(&one.probe) => self.running.push(one),
                // Its run is over, and it is dropped.
                None => {}
            }
        }
    }

    fn begin(&mut self, probe: Probe) {
        let began = clock::boot_ms();
        let exec = guarded("begin a health check", || {
            self.rooms.engine.get()?.exec(&probe.container, &probe.command)
        });
        let wait = Span(clock::boot_ms().saturating_sub(began));
        match exec {
            Ok(exec) => {
                let late_at_ms = clock::boot_ms() + probe.timeout.0;
                self.running.push(Running { probe, exec, said: Vec::new(), late_at_ms, wait });
            }
            Err(fault) => self.tell(&probe, end_of(fault), wait),
        }
    }

    fn end(&mut self, mut one: Running, end: ProbeEnd) {
        if let Err(fault) = one.exec.end() {
            log::warn!("a health check goes on in its container: {fault}");
        }
        self.tell(&one.probe, end, one.wait);
    }

    fn tell(&self, probe: &Probe, end: ProbeEnd, wait: Span) {
        let judged = self.probes.lock().end(probe, end, wait, now().tick);
        if let Some(mut judged) = judged {
            super::last_output::hide_secrets(
                &self.rooms,
                &probe.uid,
                &probe.container,
                &mut judged.verdict,
            );
            // The monitor never waits for this thread.
            let event = Event::Judged(probe.uid.clone(), judged);
            let _ = self.rooms.inbox.send(Mail::Event(event));
        }
    }
}

impl Running {
    /// Listens for so long, or until it has ended.
    fn listen(&mut self, wait: Duration) -> Option<ProbeEnd> {
        let until_ms = clock::boot_ms_after(wait).min(self.late_at_ms);
        let mut pieces = 0;
        loop {
            let left = until_ms.saturating_sub(clock::boot_ms());
            match self.exec.next(Duration::from_millis(left)) {
                Ok(Some(Output::Out(bytes) | Output::Err(bytes))) => {
                    let room = limits::ENGINE_WORDS_BYTES.saturating_sub(self.said.len());
                    self.said.extend(bytes.iter().take(room));
                    // It may have ended in time, and only be heard of now.
                    pieces += 1;
                    if pieces < limits::PROBE_PIECES {
                        continue;
                    }
                }
                Ok(Some(Output::Ended(code))) => {
                    return Some(ProbeEnd::Exited(
                        code,
                        String::from_utf8_lossy(&self.said).into(),
                    ));
                }
                Ok(None) => {}
                Err(fault) => return Some(end_of(fault)),
            }
            let now = clock::boot_ms();
            if now >= self.late_at_ms {
                return Some(ProbeEnd::Late);
            }
            if now >= until_ms {
                return None;
            }
        }
    }
}

/// What a call that failed says of the container.
fn end_of(fault: Fault) -> ProbeEnd {
    match fault.kind {
        FaultKind::NoContainer | FaultKind::Conflict => ProbeEnd::Untold,
        kind if kind.is_unknown() => ProbeEnd::Untold,
        _ => ProbeEnd::Failed(fault.message),
    }
}
