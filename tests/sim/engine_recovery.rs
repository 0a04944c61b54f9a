//! Simulates the command with which the agent restarts an engine that starts no container.

use bargee::domain::engine::recovery::RecoveryRateLimit;
use bargee::domain::protocol::Event;
use bargee::domain::runtime::EngineErrorKind;
use bargee::domain::time::{BootInstant, Millis};

use crate::script::CallKind;
use crate::world::{SimEvent, World};

pub const RATE_LIMIT: RecoveryRateLimit =
    RecoveryRateLimit { min_interval: Millis(60_000), last_run: None };

/// The longest time that the engine takes to shut down, and to start again.
const MAX_PHASE_MS: u64 = 10_000;

impl World {
    /// Starts the engine restart command. An engine that is shutting down creates no container.
    pub fn begin_engine_restart(&mut self, agent_id: u64, requested_at: BootInstant) {
        let ms = self.random.below(MAX_PHASE_MS);
        let until = self.now + ms;
        self.faults.failing_calls = Some((CallKind::Create, EngineErrorKind::Transient, until));
        self.schedule_after(ms, SimEvent::RestartEngine(agent_id, requested_at));
    }

    /// Stops the engine, and ends the command once the engine has started again.
    pub fn restart_engine(&mut self, agent_id: u64, requested_at: BootInstant) {
        self.kill_engine();
        let ms = self.random.below(MAX_PHASE_MS);
        self.schedule_after(ms, SimEvent::StartEngine);
        self.deliver_after(agent_id, ms, Event::EngineRecoveryDone(requested_at, Ok(())));
    }
}
