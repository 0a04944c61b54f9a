//! The parts of a generation that are not in its manifest: its placement, and its restart or
//! rebuild. The workload's record keeps both, because a first generation has no stored revision.

use serde::{Deserialize, Serialize};

use super::desired::{ClusterWorkload, Controls, Placement};
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;

/// A placement that a later generation has replaced.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct EarlierPlacement {
    /// The last generation that had the placement.
    pub until: u64,
    /// The nodes on which the workload ran.
    pub placement: Placement,
    /// The `stopAfterDisconnect` that went with the placement.
    pub stop_after_disconnect: Option<Millis>,
}

/// The generations that the last staged restart and rebuild have created, or 0 for none. The
/// numbers also serve as [`Controls`] counters, because they are not reused after an undo.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct StagedRequests {
    /// The generation that restarts the instances.
    pub restart: u64,
    /// The generation that rebuilds the instances.
    pub rebuild: u64,
}

impl StagedRequests {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl ClusterWorkload {
    /// Returns the start, stop, restart and rebuild requests for an instance on `node` that has
    /// `generation`. A node acts only when a counter rises, so one that falls restarts nothing.
    pub fn controls_at(&self, node: &NodeName, generation: u64) -> Controls {
        let mut controls = self.node_controls.get(node).copied().unwrap_or(self.controls);
        let released = |requested: u64| if requested <= generation { requested } else { 0 };
        controls.restarts += released(self.staged.restart);
        controls.rebuilds += released(self.staged.rebuild);
        controls
    }

    fn earlier_placement(&self, generation: u64) -> Option<&EarlierPlacement> {
        self.earlier_placements.iter().find(|earlier| generation <= earlier.until)
    }

    /// Returns the placement that `generation` had.
    pub fn placement_at(&self, generation: u64) -> Option<&Placement> {
        let earlier = self.earlier_placement(generation);
        earlier.map(|earlier| &earlier.placement).or(self.placement.as_ref())
    }

    /// Returns true if the workload has the placement of `generation`, and no restart or rebuild
    /// was requested since.
    pub fn runs_like(&self, generation: u64) -> bool {
        self.placement_at(generation) == self.placement.as_ref()
            && self.staged.restart.max(self.staged.rebuild) <= generation
    }

    /// Sets the placement, and keeps a different one as that of the previous generation.
    pub fn set_placement(&mut self, placement: Placement, stop_after_disconnect: Option<Millis>) {
        let old = self.placement.replace(placement);
        if let Some(placement) = old.filter(|old| Some(old) != self.placement.as_ref()) {
            self.earlier_placements.push(EarlierPlacement {
                until: self.generation - 1,
                placement,
                stop_after_disconnect: self.policy.stop_after_disconnect,
            });
        }
        self.policy.stop_after_disconnect = stop_after_disconnect;
    }

    /// Gives a new generation the placement of the `earlier` one, and cancels the restarts and
    /// rebuilds that nodes have not carried out.
    pub fn return_to(&mut self, earlier: u64) {
        self.staged = StagedRequests::default();
        let old = self.earlier_placement(earlier).cloned();
        if let Some(old) = old.filter(|old| Some(&old.placement) != self.placement.as_ref()) {
            self.set_placement(old.placement, old.stop_after_disconnect);
        }
    }

    /// Deletes the earlier placements that none of `generations` had.
    pub fn retain_placements_of(&mut self, generations: impl IntoIterator<Item = u64>) {
        let used = generations.into_iter().filter_map(|it| Some(self.earlier_placement(it)?.until));
        let used: Vec<_> = used.collect();
        self.earlier_placements.retain(|earlier| used.contains(&earlier.until));
    }
}
