//! Raises the `EngineRestartRequired` condition while workloads cannot start until the engine is
//! restarted, and decides when to run the configured command that restarts it.

use std::collections::BTreeSet;

use crate::domain::ids::Uid;
use crate::domain::protocol::Effect;
use crate::domain::reconcile::decision::{self, Decision};
use crate::domain::runtime::{ContainerDetails, EngineError, EngineErrorKind};
use crate::domain::state::Cx;
use crate::domain::status::{Blocker, ConditionType};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{InFlightKind, Slot, Workload};
use crate::limits::{ENGINE_RECOVERY_RESULT_WAIT_MS, ENGINE_RESTART_WAIT_MS};

/// Limits how often the command that restarts the engine may run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryRateLimit {
    /// The minimum time between two runs of the command that restarts the engine.
    pub min_interval: Millis,
    /// When this or an earlier agent process last ran the engine restart command in this boot.
    pub last_run: Option<BootInstant>,
}

/// Tracks the workloads that cannot start until the container engine is restarted, and when the
/// configured restart command may run.
#[derive(Debug, Default)]
pub(crate) struct EngineRecovery {
    /// The rate limit of the command that restarts the engine, or `None` if none is configured.
    rate_limit: Option<RecoveryRateLimit>,
    blocked: BTreeSet<Uid>,
    /// The workloads for which the engine restart command was started, or `None` if the command is
    /// not running.
    running_for: Option<BTreeSet<Uid>>,
    /// The workloads that still wait for an engine call or an image pull that was in progress when
    /// the command ended.
    overlapping: BTreeSet<Uid>,
}

impl EngineRecovery {
    pub fn new(rate_limit: Option<RecoveryRateLimit>) -> Self {
        Self { rate_limit, ..Self::default() }
    }

    /// Records whether a workload cannot start until the engine is restarted. Once that ends, a
    /// failed update of the workload is retried, because the broken engine may have caused that
    /// failure too. Also drops the error of a pull that the restart command may have broken.
    pub fn track(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        if self.may_have_caused_error(uid) {
            workload.discard_pull_error(cx.env.context());
        }
        if !workload.is_busy() && !workload.is_pulling() {
            self.overlapping.remove(uid);
        }
        if workload.engine_restart_cause().is_some() {
            self.blocked.insert(uid.clone());
        } else if self.blocked.remove(uid) {
            workload.retry_update_now(cx.env.context());
        }
    }

    fn may_have_caused_error(&self, uid: &Uid) -> bool {
        self.is_command_running() || self.overlapping.contains(uid)
    }

    /// Corrects the kind of the error of a workload's `call`. An engine that shuts down or starts
    /// up fails calls with arbitrary errors, so a call that overlapped with the restart command is
    /// repeated like one that could not reach the engine.
    pub fn reclassify(
        &mut self,
        cx: &mut Cx,
        uid: &Uid,
        call: InFlightKind,
        error: &mut EngineError,
    ) {
        use EngineErrorKind::{Conflict, InvalidSpec, NameConflict, Transient, Unreachable};
        if !self.may_have_caused_error(uid) {
            self.limit_wait(cx, uid, call, error);
        } else if matches!(error.kind, Conflict | InvalidSpec | NameConflict | Transient) {
            error.kind = Unreachable;
        }
    }

    /// Turns a `RestartRequired` error of a workload's `call` into a `Transient` one if the
    /// workload must not wait for a restart any longer. A permanent fault, such as a missing kernel
    /// module, can have the same message as stale state.
    fn limit_wait(&mut self, cx: &mut Cx, uid: &Uid, call: InFlightKind, error: &mut EngineError) {
        let interval = self.rate_limit.map_or(0, |limit| limit.min_interval.0);
        let (max_wait, now) = (Millis(interval.saturating_add(ENGINE_RESTART_WAIT_MS)), cx.now());
        if error.kind == EngineErrorKind::RestartRequired
            && let Some(workload) = cx.workloads.get_mut(uid)
            && !workload.wait_for_engine_restart(call, max_wait, now)
        {
            error.kind = EngineErrorKind::Transient;
            // The fault persists, so `track` must not retry the update that fails now.
            self.blocked.remove(uid);
        }
    }

    fn is_command_running(&self) -> bool {
        self.running_for.is_some()
    }

    /// Returns when the running engine restart command was started, which identifies that run.
    fn running_since(&self) -> Option<BootInstant> {
        self.rate_limit?.last_run.filter(|_| self.is_command_running())
    }

    /// Returns true if a workload's next step must wait for the running engine restart command.
    /// Docker can leak the host ports of a container that starts while the daemon shuts down, and
    /// a health check may fail only because the restart has stopped a dependency.
    pub fn defers(&self, workload: &Workload, step: &Decision) -> bool {
        self.is_command_running()
            && (decision::leads_to_start(workload, step)
                || *step == Decision::Stop(Slot::Current) && workload.must_stop_for_health())
    }

    /// Returns true if an inspect shows a new exit that the running engine restart command may have
    /// caused. Docker stops its containers before it exits, so the agent can see such an exit
    /// before it notices the outage.
    pub fn may_have_caused_exit(
        &self,
        workload: &Workload,
        details: &ContainerDetails,
        context: Context,
    ) -> bool {
        self.is_command_running()
            && !context.engine.live_restore
            && workload.is_unhandled_exit(details)
    }

    /// Returns when the reconciler stops waiting for the running engine restart command.
    pub fn command_deadline(&self) -> Option<BootInstant> {
        Some(self.running_since()? + Millis(ENGINE_RECOVERY_RESULT_WAIT_MS))
    }

    /// Treats the engine restart command as failed if its result is overdue, so that a command that
    /// cannot be killed does not block container starts forever.
    pub fn abandon_overdue_command(&mut self, cx: &mut Cx) {
        if self.command_deadline().is_some_and(|at| at <= cx.now()) {
            let wait = Millis(ENGINE_RECOVERY_RESULT_WAIT_MS).to_compact_string();
            let error = format!("no result after {wait}; containers start without waiting for it");
            self.end_run(cx, &Err(error));
        }
    }

    /// Returns when the engine restart command is due, if it is configured and needed.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let is_needed = !self.blocked.is_empty() && !self.is_command_running();
        let limit = self.rate_limit.filter(|_| is_needed)?;
        Some(limit.last_run.map_or(BootInstant(0), |at| at + limit.min_interval))
    }

    /// Updates the `EngineRestartRequired` node condition, and starts the command that restarts the
    /// engine if it is due and `may_run` is true.
    pub fn advance(&mut self, cx: &mut Cx, may_run: bool) {
        self.blocked
            .retain(|uid| cx.workloads.get(uid).and_then(Workload::engine_restart_cause).is_some());
        let cause = cx.workloads.select(&self.blocked).find_map(Workload::engine_restart_cause);
        let Some(cause) = cause else {
            cx.out.conditions.clear(ConditionType::EngineRestartRequired);
            return;
        };
        let remedy = match self.rate_limit {
            Some(limit) => format!(
                "engineRecovery.command runs at most once in {}",
                limit.min_interval.to_compact_string()
            ),
            None => "restart the engine, or set engineRecovery.command".to_owned(),
        };
        let keys = cx.workloads.format_keys(&self.blocked);
        let text = format!(
            "{keys} cannot start until the container engine is restarted: {cause}; {remedy}"
        );
        cx.warn_condition(ConditionType::EngineRestartRequired, text);
        let now = cx.now();
        if may_run && self.next_deadline().is_some_and(|at| at <= now) {
            self.rate_limit.iter_mut().for_each(|limit| limit.last_run = Some(now));
            self.running_for = Some(self.blocked.clone());
            cx.out.warn("running engineRecovery.command to restart the container engine");
            cx.out.emit(Effect::RecoverEngine(now));
        }
    }

    /// Handles the result of the engine restart command that was started at `started`. The late
    /// result of an abandoned run says nothing about a later run, so it is only logged.
    pub fn on_command_done(
        &mut self,
        cx: &mut Cx,
        started: BootInstant,
        result: &Result<(), String>,
    ) {
        if self.running_since() == Some(started) {
            self.end_run(cx, result);
        } else {
            let outcome = result.as_ref().err().map_or("succeeded", String::as_str);
            cx.out.info(format!("an abandoned run of engineRecovery.command ended: {outcome}"));
        }
    }

    /// Reports the result of the engine restart command in the log and as an event of each workload
    /// that waited for it. After a success, those workloads are retried at once.
    fn end_run(&mut self, cx: &mut Cx, result: &Result<(), String>) {
        let text = match result {
            Ok(()) => "engineRecovery.command succeeded".to_owned(),
            Err(error) => format!("engineRecovery.command failed: {error}"),
        };
        for uid in self.running_for.take().unwrap_or_default() {
            cx.emit_event(&uid, &text, None);
            if result.is_ok() {
                cx.update_and_mark(&uid, |workload, _| workload.on_engine_restarted());
            }
        }
        let may_have_stopped_containers = !cx.env.capabilities.live_restore;
        self.overlapping.clear();
        cx.workloads.mark_if(|workload| {
            if may_have_stopped_containers {
                workload.recheck_dependencies();
            }
            if workload.is_busy() || workload.is_pulling() {
                self.overlapping.insert(workload.uid().clone());
            }
            workload.deferral() == Some(&Blocker::EngineRestart)
        });
        if result.is_ok() { cx.out.info(text) } else { cx.out.warn(text) }
    }
}
