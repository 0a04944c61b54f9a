//! A workload whose containers are on another engine than the one that answers: nothing is made in
//! their place before that engine had time to come back, or somebody says that it will not.

use super::declared::MountSource;
use super::lifecycle::{Context, Slot, Workload};
use super::observed::Observation;
use super::record::{BootScopedInstant, Desired};
use super::restart;
use super::time::{BootInstant, Millis};
use super::view::{RuntimeState, State};
use crate::limits;

impl Workload {
    /// Its containers are on another engine, and it waits for that.
    pub fn is_engine_lost(&self) -> bool {
        // What is to go need not come back first.
        self.record.engine_lost_since.is_some() && self.record.desired != Desired::Deleted
    }

    /// It is a job that is done, or another exit that the policy leaves at that.
    pub fn has_finished(&self) -> bool {
        let policy = self.record.manifest.spec.restart.policy;
        self.record.last_exit.as_ref().is_some_and(|exit| !restart::should_restart(policy, exit))
    }

    /// From when on it need not wait for the other engine any more; `None`: not before somebody
    /// says so, since its named volumes are there too.
    pub fn engine_lost_deadline(&self) -> Option<BootInstant> {
        let since = self.record.engine_lost_since.as_ref()?;
        let may_recreate = self.named_volumes().next().is_none();
        may_recreate.then_some(since.instant + Millis(limits::ENGINE_REPLACED_MS))
    }

    fn named_volumes(&self) -> impl Iterator<Item = &str> {
        self.record.manifest.spec.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume(name) => Some(name.as_str()),
            MountSource::Host { .. } => None,
        })
    }

    /// The engine is another one: what was seen before says nothing about this one.
    pub fn mark_engine_lost(&mut self, context: Context) {
        let since = BootScopedInstant { boot: context.boot.clone(), instant: context.now.instant };
        self.record.engine_lost_since = Some(since);
        self.dirty = true;
        for slot in [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired] {
            self.set_observation(slot, Observation::Unknown);
        }
        self.untracked.clear();
        self.stop_deadline = None;
        self.retired_deadline = None;
        self.previous_deadline = None;
        self.retry_at = None;
        self.blocked_on = None;
        self.start_expected = None;
    }

    /// It waits no longer. What ended in between ended with its engine: that counts as no exit of
    /// its own.
    pub fn clear_engine_lost(&mut self) {
        self.record.engine_lost_since = None;
        self.dirty = true;
        self.missed_events = true;
        self.pulled_generation = 0;
        self.retry_at = None;
    }

    /// How it is shown meanwhile: state, runtime state, the line beside them, and its end.
    pub fn engine_lost_status(&self) -> (State, RuntimeState, String, Option<BootInstant>) {
        let volumes: Vec<&str> = self.named_volumes().collect();
        let mut message =
            "engineReplaced: the container is on a different engine, which may come back";
        let volumes = match volumes.as_slice() {
            [] => String::new(),
            names => {
                message = "engineReplaced: the container and its volumes are on a different engine";
                let names = names.join(", ");
                format!(" ({names}); run `bargee confirm` to recreate it with empty volumes")
            }
        };
        if self.record.desired == Desired::Stopped {
            return (State::StoppedOk, RuntimeState::Stopped, format!("{message}{volumes}"), None);
        }
        let until = self.engine_lost_deadline();
        let then = if until.is_some() { "; recreating it" } else { "" };
        let text = format!("{message}{volumes}{then}");
        (State::PendingWaitingToStart, RuntimeState::Unknown, text, until)
    }
}
