//! Adjusts a workload's stored state when the agent starts after a reboot of the device, and
//! replaces containers that a power cut may have damaged.

use std::num::NonZeroU64;

use super::policy;
use crate::domain::record::{Desired, NextStart};
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::spec::Rerun;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

impl Workload {
    /// Prepares a record that was just loaded from the store. After a reboot, a workload whose
    /// retries were exhausted gets a fresh set of attempts, and a job that succeeded either stays
    /// done or runs again, depending on `spec.rerun`.
    pub fn restore(&mut self, context: Context) {
        self.begin_lease_grace(context.now.instant);
        let is_same_boot = !self.has_rebooted(context);
        self.resolve_update_failed_at_shutdown(is_same_boot);
        let maybe_shutdown =
            self.record.runs.last_exit.as_ref().is_some_and(|exit| exit.maybe_shutdown);
        if maybe_shutdown && let Some(exit) = &mut self.record.edit().runs.last_exit {
            exit.maybe_shutdown = false;
            exit.interrupted |= !is_same_boot;
        }
        if is_same_boot {
            return;
        }
        self.restart.may_be_damaged = true;
        // The stored boot ID is only updated when the workload starts. If the agent restarts before
        // then, it detects the reboot again and repeats these changes.
        let record = self.record.edit_without_saving();
        record.backoff.rejections = 0;
        if maybe_shutdown {
            record.runs.next_start = NextStart::Fresh;
            if record.desired == Desired::Running {
                record.request_cron_run();
            }
            return;
        }
        let run = record.current.as_ref().and_then(|current| current.run.as_ref());
        let Some(exit) = &mut record.runs.last_exit else { return };
        if run.is_some_and(|run| NonZeroU64::new(run.started_at_ns) != exit.started_at_ns) {
            // The container was started again after its recorded exit, and the agent has not yet
            // observed how that execution ended.
            return;
        }
        if exit.code() != Some(0)
            || policy::should_restart(record.manifest.spec.restart.policy, exit)
        {
            return;
        }
        match record.manifest.spec.rerun {
            Rerun::Boot => {
                exit.start_requested = true;
                record.runs.next_start = NextStart::Fresh;
            }
            Rerun::Never => {
                // Record that the job also counts as done for this boot, so that a later manifest
                // change does not rerun it.
                self.record.edit().runs.boot = Some(context.boot.clone());
            }
        }
    }

    /// Returns true if the current container is from an earlier boot and had not run for long
    /// enough to count as stable. Engines do not sync a new container's files to disk, so a power
    /// cut may have destroyed it.
    pub fn was_new_at_reboot(&self, context: Context) -> bool {
        let current = self.record.current.as_ref();
        self.has_rebooted(context) && current.is_some_and(|current| !current.stable)
    }

    /// Queues a container from an earlier boot for removal after its start failed with `error`, so
    /// that a new one is created. Returns false if the container is kept, in which case the failure
    /// must be handled as usual.
    ///
    /// Engines report damaged files with arbitrary errors, so the agent tries a new container once
    /// per boot. A container that had been stable is rarely damaged, and is first retried in place.
    pub fn replace_if_damaged(
        &mut self,
        slot: Slot,
        error: &EngineError,
        context: Context,
    ) -> bool {
        let Some(container) = self.container(slot) else { return false };
        let is_last_attempt = self.record.backoff.failures >= limits::MAX_REJECTIONS - 1;
        let replaces = self.restart.may_be_damaged
            && !context.engine.recreate_on_restart
            && matches!(error.kind, EngineErrorKind::Transient | EngineErrorKind::InvalidSpec)
            && !error.is_host_fault
            && (!container.stable || is_last_attempt)
            && (self.is_desired_spec(&container.spec_hash)
                || slot == Slot::Current && self.keeps_old_revision())
            && !self.is_superseded(slot);
        if replaces {
            self.restart.may_be_damaged = false;
            if slot == Slot::Current { self.retire_current(true) } else { self.discard(slot) }
        }
        replaces
    }
}
