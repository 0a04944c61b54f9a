//! The network of an application goes with its last workload, or with the last container that no
//! record knew.

use std::collections::{BTreeMap, BTreeSet};

use super::Reconciler;
use crate::domain::effect::{Effect, Level, Operation, OperationId, OperationKind};
use crate::domain::event::OperationResult;
use crate::domain::fault::EngineError;
use crate::domain::names::{DnsLabel, WorkloadKey};
use crate::domain::observed::app_network_name;

/// Networks of applications of which no record tells.
#[derive(Debug, Default)]
pub(super) struct UnusedNetworks {
    /// A container of each of these was removed.
    candidates: BTreeSet<DnsLabel>,
    operations: BTreeMap<OperationId, DnsLabel>,
}

impl Reconciler {
    /// A container of no workload was removed.
    pub(super) fn note_possibly_unused_network(&mut self, application: DnsLabel) {
        self.unused_networks.candidates.insert(application);
    }

    /// Removes the networks that nothing is left of.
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

    /// A step ended. Whether it was the removal of such a network.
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

    /// The removal of the network has ended, whatever came of it: who waited for that goes on.
    pub(super) fn finish_network_removal(&mut self, application: &DnsLabel) {
        self.networks_being_removed.remove(application);
        let waiting = self.by_key.iter().filter(|(key, _)| key.application == *application);
        for uid in waiting.map(|(_, uid)| uid.clone()).collect::<Vec<_>>() {
            self.mark(&uid);
        }
    }
}
