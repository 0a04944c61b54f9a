//! Runs health checks for engines that do not run them. A single thread runs all health check
//! commands and sleeps between their scheduled times. `ProbeScheduler` schedules the commands and
//! evaluates their results.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use parking_lot::Mutex;

use super::failure_output::redact_health_output;
use crate::agent::panic::catch_panic;
use crate::agent::{AgentContext, now};
use crate::domain::ids::Uid;
use crate::domain::protocol::Event;
use crate::domain::runtime::{
    EngineError, EngineErrorKind, Output, Probe, ProbeOutcome, ProbeTarget,
};
use crate::domain::time::Millis;
use crate::domain::workload::health::scheduler::ProbeScheduler;
use crate::engine::exec::Exec;
use crate::limits;
use crate::os::clock;

/// The handle through which the monitor thread sets which containers to health check. Dropping it
/// stops the prober thread.
#[derive(Debug)]
pub struct ProberHandle {
    probes: Arc<Mutex<ProbeScheduler>>,
    wake_sender: Sender<()>,
}

impl ProberHandle {
    /// Sets the container to health check for workload `uid`. `None` stops probing that workload.
    pub fn set_target(&self, uid: Uid, target: Option<ProbeTarget>) {
        self.probes.lock().watch(uid, target, now().instant);
        // If the wake-up channel is full, the health check thread already has a wake-up pending.
        let _ = self.wake_sender.try_send(());
    }
}

/// Starts the prober thread, which runs health checks.
pub fn start(context: &AgentContext) -> io::Result<(ProberHandle, JoinHandle<()>)> {
    let probes = Arc::<Mutex<ProbeScheduler>>::default();
    let (wake_sender, wake_receiver) = bounded(1);
    let prober_handle = ProberHandle { probes: probes.clone(), wake_sender };
    let handle = context.spawn("prober", move |context| {
        let mut prober = Prober { context, probes, running: Vec::new() };
        while prober.wait(&wake_receiver) {
            prober.run_once();
        }
    })?;
    Ok((prober_handle, handle))
}

struct Prober {
    context: AgentContext,
    probes: Arc<Mutex<ProbeScheduler>>,
    running: Vec<RunningProbe>,
}

/// A health check command that is currently running in a container.
struct RunningProbe {
    probe: Probe,
    exec: Box<dyn Exec>,
    /// The first bytes of the health check command's output.
    output: Vec<u8>,
    /// When the probe times out, in milliseconds on the boot clock.
    deadline_ms: u64,
    /// How long the engine took to start the probe command.
    start_delay: Millis,
}

impl Prober {
    /// Waits until there is a probe to start or to poll. Returns false if the agent is shutting
    /// down.
    fn wait(&self, wake_receiver: &Receiver<()>) -> bool {
        if !self.running.is_empty() {
            return wake_receiver.try_recv() != Err(TryRecvError::Disconnected);
        }
        let next = self.probes.lock().next_at();
        let Some(at) = next else { return wake_receiver.recv().is_ok() };
        let remaining = Duration::from_millis(at.since(now().instant).0);
        !wake_receiver.recv_timeout(remaining).is_err_and(|error| error.is_disconnected())
    }

    /// Starts the health check probes whose scheduled time has come, then polls each running probe
    /// briefly.
    fn run_once(&mut self) {
        while self.running.len() < limits::MAX_CONCURRENT_PROBES {
            let Some(probe) = self.probes.lock().begin(now().instant) else { break };
            self.start_probe(probe);
        }
        // If only one health check is running, wait longer for its output. If several are running,
        // poll each one briefly so that none is delayed by the others.
        let is_single = self.running.len() == 1;
        let ms =
            if is_single { limits::SINGLE_PROBE_WAIT_MS } else { limits::CONCURRENT_PROBE_WAIT_MS };
        let next = self.probes.lock().next_at();
        let remaining = next.map_or(u64::MAX, |at| at.since(now().instant).0);
        let has_free_slot = self.running.len() < limits::MAX_CONCURRENT_PROBES;
        let wait = Duration::from_millis(if has_free_slot { ms.min(remaining) } else { ms });
        for mut running_probe in std::mem::take(&mut self.running) {
            let result = catch_panic("run a health check", || Ok(running_probe.poll(wait)));
            match result.unwrap_or_else(|error| Some(outcome_from_error(error))) {
                Some(outcome) => self.finish_probe(running_probe, outcome),
                None if self.probes.lock().is_wanted(&running_probe.probe) => {
                    self.running.push(running_probe)
                }
                // The container has exited or restarted since this health check began, so the check
                // is dropped.
                None => {}
            }
        }
    }

    fn start_probe(&mut self, probe: Probe) {
        let started_at = clock::boot_ms();
        let exec = catch_panic("start a health check", || {
            self.context.engine.get()?.exec(&probe.container, &probe.command)
        });
        let start_delay = Millis(clock::boot_ms().saturating_sub(started_at));
        match exec {
            Ok(exec) => {
                let deadline_ms = clock::boot_ms() + probe.timeout.0;
                let output = Vec::new();
                self.running.push(RunningProbe { probe, exec, output, deadline_ms, start_delay });
            }
            Err(error) => self.report_outcome(&probe, outcome_from_error(error), start_delay),
        }
    }

    fn finish_probe(&mut self, mut running_probe: RunningProbe, end: ProbeOutcome) {
        if let Err(error) = running_probe.exec.kill() {
            log::warn!(
                "failed to stop a health check, which is still running in its container: {error}"
            );
        }
        self.report_outcome(&running_probe.probe, end, running_probe.start_delay);
    }

    fn report_outcome(&self, probe: &Probe, outcome: ProbeOutcome, start_delay: Millis) {
        let result = self.probes.lock().finish(probe, outcome, start_delay, now().instant);
        if let Some(mut result) = result {
            redact_health_output(&self.context, &probe.uid, &probe.container, &mut result.health);
            self.context.send(Event::ProbeResult(probe.uid.clone(), result));
        }
    }
}

impl RunningProbe {
    /// Reads the probe's output for up to `wait`. Returns the outcome if the probe has finished or
    /// timed out.
    fn poll(&mut self, wait: Duration) -> Option<ProbeOutcome> {
        let until_ms = clock::boot_ms_after(wait).min(self.deadline_ms);
        let mut chunks_read = 0;
        loop {
            let remaining = until_ms.saturating_sub(clock::boot_ms());
            match self.exec.next(Duration::from_millis(remaining)) {
                Ok(Some(Output::Out(bytes) | Output::Err(bytes))) => {
                    let free_bytes =
                        limits::MAX_ENGINE_MESSAGE_BYTES.saturating_sub(self.output.len());
                    self.output.extend(bytes.iter().take(free_bytes));
                    // Keep reading buffered output before checking the timeout, because the health
                    // check command may have exited in time even though its exit is only read now.
                    chunks_read += 1;
                    if chunks_read < limits::MAX_PROBE_CHUNKS_PER_POLL {
                        continue;
                    }
                }
                Ok(Some(Output::Exited(code))) => {
                    let output = String::from_utf8_lossy(&self.output).into();
                    return Some(ProbeOutcome::Exited(code, output));
                }
                Ok(None) => {}
                Err(error) => return Some(outcome_from_error(error)),
            }
            let now = clock::boot_ms();
            if now >= self.deadline_ms {
                return Some(ProbeOutcome::TimedOut);
            }
            if now >= until_ms {
                return None;
            }
        }
    }
}

/// Maps a failed engine call to a probe outcome. Errors that say nothing about the container's
/// health give an unknown outcome.
fn outcome_from_error(error: EngineError) -> ProbeOutcome {
    match error.kind {
        EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict => ProbeOutcome::Unknown,
        kind if kind.is_result_unknown() => ProbeOutcome::Unknown,
        _ => ProbeOutcome::Failed(error.message),
    }
}
