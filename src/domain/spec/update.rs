//! The settings for replacing a workload's container, and for an update that fails.

use crate::domain::spec::{Spec, UpdateWindow};
use crate::domain::time::Millis;
use crate::limits;

/// The `update` section of a manifest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UpdateSpec {
    /// How an update to another image replaces the container.
    pub strategy: UpdateStrategy,
    /// How long the new container must run, or be healthy, to complete the update. `None` uses the
    /// period after which any container counts as stable.
    pub verify_for: Option<Millis>,
    /// How long a new container may take to become healthy. See [`Spec::progress_deadline`] for the
    /// default.
    pub progress_deadline: Option<Millis>,
    /// The agent's response when the new container has run and then fails.
    pub on_failure: OnUpdateFailure,
    /// The paths in the container of the mounts that an update copies and a rollback restores.
    pub snapshot: Vec<String>,
    /// How often the registry is asked whether the image's tag has moved. `None` never asks.
    pub poll: Option<Millis>,
    /// When an update may replace the container. `None` allows any time.
    pub window: Option<Box<UpdateWindow>>,
}

/// How an update to another image replaces a workload's container.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum UpdateStrategy {
    /// Pull the new image while the old container keeps running.
    #[default]
    PullFirst,
    /// Remove the old container and its image before pulling the new image.
    RemoveFirst,
}

/// How the agent reacts when the new container of an update has run and then fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OnUpdateFailure {
    /// Start the previous version again.
    #[default]
    Rollback,
    /// Report the failure, and keep the new version under its restart policy.
    Keep,
}

impl Spec {
    /// Returns true if the container may write to a named volume or a bind mount.
    pub fn has_writable_mount(&self) -> bool {
        self.mounts.iter().any(|mount| !mount.read_only)
    }

    /// Returns how long a new container is left alone while it is not healthy yet. By default, only
    /// a container that `may_migrate_data` gets more time than its health check allows.
    pub fn progress_deadline(&self, may_migrate_data: bool) -> Option<Millis> {
        let default = may_migrate_data.then_some(Millis(limits::UPDATE_PROGRESS_DEADLINE_MS));
        self.update.progress_deadline.or(default)
    }

    /// Returns how much longer than usual the `update` settings allow an update to take.
    pub fn extra_update_time(&self) -> Millis {
        let deadline = self.check().and(self.progress_deadline(self.has_writable_mount()));
        Millis([deadline, self.update.verify_for].into_iter().flatten().map(|time| time.0).sum())
    }
}
