//! Removes an application's network together with its last workload, or with its last orphaned
//! container.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::Reconciler;
use crate::domain::ids::{DnsLabel, OperationId};
use crate::domain::protocol::operation::{OperationKind, OperationResult};
use crate::domain::record::Desired;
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
            || self.cx.env.suspended
            || !self.engine_is_ready()
        {
            return;
        }
        for application in mem::take(&mut self.unused_networks.candidates) {
            if self.cx.workloads.of_application(&application).next().is_some() {
                continue;
            }
            let op =
                OperationKind::RemoveNetwork(app_network_name(&self.cx.env.store, &application));
            let id = self.cx.out.run(op);
            self.networks_being_removed.insert(application.clone());
            self.unused_networks.operations.insert(id, application);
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
            self.cx.out.warn(format!("failed to remove an unused network: {error}"));
        }
        self.finish_network_removal(&application);
        true
    }

    /// Records that the removal of an application's network has finished or failed, and marks the
    /// workloads that were waiting for it as due.
    pub(super) fn finish_network_removal(&mut self, application: &DnsLabel) {
        self.networks_being_removed.remove(application);
        self.cx.workloads.mark_if(|workload| {
            workload.key().application == *application
                && workload.record().desired != Desired::Deleted
        });
    }
}
