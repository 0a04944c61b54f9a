//! Remembers that a workload's running container has a stale bind mount or device. Nothing is
//! stored, because the agent finds the difference again after a restart.

use crate::domain::runtime::{MountCheck, StaleMount};
use crate::domain::workload::{Slot, Workload};

impl Workload {
    /// Records the result of a mount check. Returns true if it differs from the previous one.
    pub fn on_mounts_checked(&mut self, check: MountCheck) -> bool {
        let found = check.stale.map(|stale| Box::new((check.pid, stale)));
        let has_changed = self.observed.stale_mount != found;
        self.observed.stale_mount = found;
        has_changed
    }

    /// Returns the stale mount of the container that is running now, if it has one.
    pub fn stale_mount(&self) -> Option<&StaleMount> {
        let (pid, stale) = self.observed.stale_mount.as_deref()?;
        let running = self.details(Slot::Current).filter(|details| details.state.is_live())?;
        (running.pid == *pid && self.current_has_desired_spec()).then_some(stale)
    }
}
