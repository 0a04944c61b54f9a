//! Keeps a workload from starting, and postpones its update, until its models and knowledge bases
//! are mounted.

use std::sync::Arc;

use crate::domain::ids::Uid;
use crate::domain::protocol::catalog::MountKey;
use crate::domain::spec::{SecretKey, WorkloadManifest};
use crate::domain::status::CatalogWait;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// The reasons why a workload may not create or start a container that mounts models or knowledge
/// bases.
#[derive(PartialEq, Debug, Default)]
pub struct CatalogGate {
    /// Why the workload's first container, or the new container in an update, must wait. That
    /// container needs the latest content of all its models and knowledge bases.
    pub new_revision: Option<CatalogWait>,
    /// Why a restart or a rollback must wait. These can use an older download of a model or
    /// knowledge base.
    pub restart: Option<CatalogWait>,
}

impl Workload {
    /// Records what the workload waits for before it may start a container.
    pub fn set_catalog_gate(&mut self, gate: CatalogGate) {
        self.catalog_gate = (gate != CatalogGate::default()).then(|| Box::new(gate));
    }

    /// Returns the manifest of each of the workload's containers, if it is known. Each comes with
    /// the workload UID under which the container's model and knowledge base directories are
    /// stored.
    pub fn container_manifests(
        &self,
    ) -> impl Iterator<Item = (&Uid, Option<&Arc<WorkloadManifest>>)> {
        let record = &self.record;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let all = record
            .current
            .iter()
            .chain(record.next.as_deref())
            .chain(previous)
            .chain(&record.retired);
        all.map(|one| (one.adopted_from.as_ref().unwrap_or(&record.uid), self.manifest_for(one)))
    }

    /// Returns true if the workload's manifest or one of its containers mounts models or knowledge
    /// bases.
    pub fn uses_catalog(&self) -> bool {
        let old = self.container_manifests().filter_map(|(_, manifest)| manifest);
        old.chain([&self.record.manifest]).any(|manifest| !manifest.spec.catalog.is_empty())
    }

    /// Returns the directories of models and knowledge bases that a restart or a rollback may
    /// mount.
    pub fn mounted_directories(&self) -> Vec<MountKey> {
        let is_desired = self.record.current.is_none() || self.current_has_desired_spec();
        let desired = (self.uid(), Some(&self.record.manifest).filter(|_| is_desired));
        let mut all = Vec::new();
        for (owner, manifest) in self.container_manifests().chain([desired]) {
            let kinds = manifest.iter().flat_map(|manifest| manifest.spec.catalog.keys());
            all.extend(kinds.map(|&kind| (owner.clone(), kind)));
        }
        all
    }

    /// Returns why the workload may not create or start a container now, if that is because of its
    /// models or knowledge bases.
    pub fn catalog_wait(&self) -> Option<&CatalogWait> {
        let gate = self.catalog_gate.as_ref()?;
        let is_restart = match self.record.current {
            None => self.record.observed_generation == self.record.generation,
            Some(_) => !self.needs_update() || self.is_pulling() || !self.awaits_new_revision(),
        };
        if is_restart { gate.restart.as_ref() } else { gate.new_revision.as_ref() }
    }

    /// Returns why the workload's update may not begin, if that is because of its models or
    /// knowledge bases.
    pub fn update_catalog_wait(&self) -> Option<&CatalogWait> {
        self.catalog_gate.as_ref()?.new_revision.as_ref().filter(|_| self.awaits_new_revision())
    }

    /// Returns the missing secret that postpones the workload's update, if any.
    pub fn update_secret_wait(&self) -> Option<SecretKey> {
        self.record.manifest.missing_secret().filter(|_| self.awaits_new_revision())
    }

    /// Returns true if the workload's update may have to wait for secrets, models or knowledge
    /// bases for a long time. Until then the old container keeps running, and is restarted.
    pub(super) fn is_update_postponed(&self) -> bool {
        let wait = self.update_catalog_wait();
        wait.is_some_and(|wait| !matches!(wait, CatalogWait::Mounting(_)))
            && (!self.rollout.stopped_until_pulled || self.may_be_running(Slot::Current))
            || self.update_secret_wait().is_some()
    }

    /// Returns true if the workload has a container with an outdated spec, and the creation of its
    /// replacement has not begun.
    fn awaits_new_revision(&self) -> bool {
        let next = self.record.next.as_ref();
        self.record.current.is_some()
            && !self.current_has_desired_spec()
            && next.is_none_or(|next| next.spec_hash != self.desired_hash)
    }

    /// Ends the delay before the workload's next start, or before the retry of its failed update.
    pub fn skip_backoff(&mut self, context: Context) {
        if self.record.backoff.until.is_some() {
            self.record.edit().backoff.until = None;
        }
        self.retry_update_now(context);
    }
}
