//! Postpones an update until `update.window` opens.
//!
//! While the window is closed, an update pulls its image and passes the preflight check. From then
//! on [`Workload::needs_update`] is false, so the old container is supervised as if nothing had
//! changed. A switch that has begun is finished even if the window closes meanwhile.
//!
//! An update that must follow a postponed one, as a dependent or for a host port, is postponed too.

use crate::domain::ids::WorkloadKey;
use crate::domain::record::{Desired, Fallback};
use crate::domain::status::WindowWait;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{InFlightKind, RemoveFirstStage, Slot, Workload};

/// The effect of `update.window` on the current attempt of an update.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::domain::workload) enum WindowState {
    /// No update is ready to switch containers, or none is subject to a window.
    #[default]
    Unused,
    /// The window is closed. The instant is when it opens, if that is known.
    Closed(WindowWait, Option<BootInstant>),
    /// The window was open while the update had its image.
    Open,
    /// The user has asked for this update now.
    Overridden,
}

impl Workload {
    /// Records whether the window lets the pending update replace the container now. `inherited`
    /// is another workload whose window holds this one back.
    pub fn check_window(
        &mut self,
        is_clock_set: bool,
        inherited: Option<WorkloadKey>,
        context: Context,
    ) {
        let was_closed = self.is_own_window_closed();
        if self.is_release_switching() {
            // A window that closes now must not leave the release half applied.
            self.rollout.window = WindowState::Overridden;
        }
        if self.rollout.window != WindowState::Overridden {
            self.rollout.window = self.own_window(is_clock_set, context);
        }
        let is_own = self.is_own_window_closed() && self.record.desired == Desired::Running;
        let awaited = if is_own { Some(self.key().clone()) } else { inherited };
        if let Some(other) = awaited.as_ref().filter(|_| !is_own)
            && self.rollout.window != WindowState::Overridden
            && self.is_subject_to_window(context)
            && !self.may_have_started_next()
        {
            let wait = WindowWait::OtherWorkload(Box::new(other.clone()));
            self.rollout.window = WindowState::Closed(wait, None);
        }
        self.dependencies.awaited_window = awaited.map(Box::new);
        if was_closed && !self.is_own_window_closed() {
            // The check may be days old.
            self.rollout.preflight_generation = None;
        }
    }

    fn may_have_started_next(&self) -> bool {
        self.in_flight_kind() == Some(InFlightKind::Start(Slot::Next))
            || self.container_id(Slot::Next).is_some() && self.may_be_running(Slot::Next)
    }

    fn own_window(&self, is_clock_set: bool, context: Context) -> WindowState {
        let window = self.record.manifest.spec.update.window.as_ref();
        let Some(window) = window.filter(|_| self.is_subject_to_window(context)) else {
            return WindowState::Unused;
        };
        let now = context.now;
        match window.opens_at_ms(now.wall_ms).filter(|_| is_clock_set) {
            _ if self.is_switching() => WindowState::Open,
            None => WindowState::Closed(WindowWait::ClockNotSet, None),
            Some(at_ms) if at_ms > now.wall_ms => {
                let opens_at = now.instant + Millis(at_ms - now.wall_ms);
                WindowState::Closed(WindowWait::OpensAt(at_ms), Some(opens_at))
            }
            Some(_) if self.is_pulling() || self.must_pull_before_create() => WindowState::Unused,
            Some(_) => WindowState::Open,
        }
    }

    /// Returns true if an update is pending that would interrupt a version that works. A return to
    /// a version that is still kept is a repair, and does not wait.
    fn is_subject_to_window(&self, context: Context) -> bool {
        let previous = self.record.previous.as_ref();
        !self.current_has_desired_spec()
            && self.has_rollback_candidate(context)
            && !self.update_in_backoff()
            && self.fallback() != Some(Fallback::Crashed)
            && previous.is_none_or(|previous| previous.container.spec_hash != self.desired_hash)
    }

    /// Returns true if the old container is down or stopping, and was allowed to be replaced. After
    /// a restart of the agent, only the new container shows that.
    fn is_switching(&self) -> bool {
        let next = self.record.next.as_ref();
        let was_allowed = self.rollout.window == WindowState::Open
            || next.is_some_and(|next| next.spec_hash == self.desired_hash);
        let is_stopping = self.is_being_stopped() || !self.may_be_running(Slot::Current);
        was_allowed && is_stopping && !self.is_pulling() && !self.waits_for_release()
    }

    /// Returns true if the pending update may be prepared, but must not replace the container.
    /// A release that is not ready has the same effect as a closed window.
    pub fn is_window_closed(&self) -> bool {
        self.is_own_window_closed() || self.waits_for_release()
    }

    pub(super) fn is_own_window_closed(&self) -> bool {
        matches!(self.rollout.window, WindowState::Closed(..))
    }

    /// Returns why the update waits for its window, once it has nothing left to prepare. The
    /// strategy `remove-first` prepares nothing, because it must stop the old container to pull.
    pub fn window_wait(&self) -> Option<&WindowWait> {
        let wait = match &self.rollout.window {
            WindowState::Closed(wait, _) => wait,
            _ => self.awaited_member()?,
        };
        let removes_first =
            self.remove_first_stage().is_some_and(|stage| *stage != RemoveFirstStage::Declined);
        // After the check, a workload without a container can only be pulling its old image.
        let pulls_new_image = self.is_pulling() && self.revision_to_recreate().is_none();
        let is_prepared =
            self.previous_matches_desired() || self.preflight_passed() && !pulls_new_image;
        (removes_first || is_prepared).then_some(wait)
    }

    /// Returns when the window that the update waits for opens.
    pub(in crate::domain::workload) fn window_opens_at(&self) -> Option<BootInstant> {
        let WindowState::Closed(_, opens_at) = self.rollout.window else { return None };
        opens_at
    }
}
