//! Removes an application's network together with its last workload, or with its last orphaned
//! container.

use std::collections::{BTreeMap, BTreeSet};

use super::Reconciler;
use crate::domain::ids::{DnsLabel, OperationId, WorkloadKey};
use crate::domain::protocol::effect::{Effect, Level};
use crate::domain::protocol::operation::{Operation, OperationKind, OperationResult};
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::error::EngineError;

/// Tracks the removal of networks of applications that have no workload records.
#[derive(Debug, Default)]
pub(super) struct UnusedNetworks {
    /// The applications from which an orphaned container was removed, so that their network may now
    /// be unused.
    candidates: BTreeSet<DnsLabel>,
    operations: BTreeMap<OperationId, DnsLabel>,
}

impl Reconciler {
    /// Records that an orphaned container of `application` was removed, so that its network may now
    /// be unused.
    pub(super) fn note_possibly_unused_network(&mut self, application: DnsLabel) {
        self.unused_networks.candidates.insert(application);
    }

    /// Removes the networks of applications that lost an orphaned container and have no workloads.
    pub(super) fn remove_unused_networks(&mut self) {
        if self.unused_networks.candidates.is_empty()
            || self.is_suspended()
            || !self.engine_is_ready()
        {
            return;
        }
        for application in std::mem::take(&mut self.unused_networks.candidates) {
            let is_in_application = |key: &WorkloadKey| key.application == application;
            if self.by_key.keys().chain(self.removals.keys()).any(is_in_application) {
                continue;
            }
            let op = OperationKind::RemoveNetwork(app_network_name(&self.store, &application));
            let id = self.next_operation_id();
            self.networks_being_removed.insert(application.clone());
            self.unused_networks.operations.insert(id, application);
            self.effects.push(Effect::Run(Operation { id, after: None, kind: op }));
        }
    }

    /// Handles the result of removing an unused network. Returns false if `operation` was not such
    /// a removal.
    pub(super) fn on_unused_network_removal_done(
        &mut self,
        operation: OperationId,
        result: &Result<OperationResult, EngineError>,
    ) -> bool {
        let Some(application) = self.unused_networks.operations.remove(&operation) else {
            return false;
        };
        if let Err(error) = result {
            self.log(Level::Warn, format!("failed to remove an unused network: {error}"));
        }
        self.finish_network_removal(&application);
        true
    }

    /// Records that the removal of an application's network has finished or failed, and marks the
    /// workloads that were waiting for it as due.
    pub(super) fn finish_network_removal(&mut self, application: &DnsLabel) {
        self.networks_being_removed.remove(application);
        let waiting = self.by_key.iter().filter(|(key, _)| key.application == *application);
        for uid in waiting.map(|(_, uid)| uid.clone()).collect::<Vec<_>>() {
            self.mark(&uid);
        }
    }
}
