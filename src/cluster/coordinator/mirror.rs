//! Keeps a coordinator's cached copy of the cluster store (the view) up to date, and replaces a
//! watch that has ended or died silently.

use super::error::NotServing;
use super::shared::Shared;
use crate::cluster::store::Watch;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::{Entry, Transaction};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// How long a write may take to arrive through the watch before the watch counts as dead.
pub(super) const MAX_WATCH_LAG: Millis = Millis(limits::CLUSTER_STORE_TIMEOUT_MS);

/// The owner of the coordinator's watch on the cluster store. The watch's channel is in [`Shared`],
/// so that a request can read its own writes without waiting for a tick.
#[derive(Default)]
pub(super) struct Mirror {
    guard: Option<Box<dyn Send>>,
    /// When a dead watch on the cluster store was last replaced with a new one.
    replaced_at: Option<BootInstant>,
    /// When a probe key was written to test an idle watch. The watch is dead unless it delivers
    /// that write within [`MAX_WATCH_LAG`].
    probed_at: Option<BootInstant>,
}

impl Mirror {
    /// Lists and watches the cluster store again unless the current watch is alive. Returns true if
    /// it opened a new watch.
    pub fn maintain(&mut self, shared: &Shared) -> Result<bool, NotServing> {
        if self.is_alive(shared) {
            return Ok(false);
        }
        let (now, had_watch) = (shared.now(), self.guard.is_some());
        self.close(shared);
        // Without this, a store that ends every watch at once would be listed in a busy loop.
        if had_watch && self.replaced_at.replace(now).is_some_and(|at| now < at + MAX_WATCH_LAG) {
            return Err(NotServing::Behind("its watch for changes keeps disconnecting"));
        }
        let Watch { initial, changes, guard } = shared.store.watch()?;
        self.guard = Some(guard);
        let (now, mut state) = (shared.now(), shared.lock());
        let is_report = |entry: &Entry| matches!(Key::parse(&entry.key), Some(Key::NodeReport(_)));
        if state.received_at.replace(now).is_some() || initial.iter().any(is_report) {
            // The nodes could not renew their heartbeats while this coordinator was stopped or cut
            // off from the store.
            state.view.begin_grace(now + shared.timing.reconnect_grace);
        }
        state.changes = Some(changes);
        shared.edit_view(&mut state, |view| view.replace(initial));
        Ok(true)
    }

    /// Returns false if there is no watch or it is dead. An idle store sends nothing either, so a
    /// silent watch is first tested with a write.
    fn is_alive(&mut self, shared: &Shared) -> bool {
        if shared.lock().changes.is_none() {
            return false;
        }
        if shared.now() < probe_at(shared) {
            self.probed_at = None;
            return true;
        }
        if let Some(probed_at) = self.probed_at {
            return shared.now() < probed_at + MAX_WATCH_LAG;
        }
        let writes = vec![Entry::json(&Key::Probe, &shared.platform.token())];
        let written = shared.store.commit(&Transaction { expected: Vec::new(), writes });
        self.probed_at = Some(shared.now());
        written.is_ok()
    }

    /// Closes the watch on the cluster store. The next [`Self::maintain`] opens a new one.
    pub fn close(&mut self, shared: &Shared) {
        shared.lock().changes = None;
        (self.guard, self.probed_at) = (None, None);
    }

    /// Returns when [`Self::maintain`] must next be called.
    pub fn deadline(&self, shared: &Shared) -> BootInstant {
        if shared.lock().changes.as_ref().is_none_or(|changes| !changes.is_empty()) {
            return shared.now();
        }
        self.probed_at.map_or_else(|| probe_at(shared), |at| at + MAX_WATCH_LAG)
    }
}

fn probe_at(shared: &Shared) -> BootInstant {
    shared.lock().received_at.unwrap_or_default() + shared.timing.resync
}
