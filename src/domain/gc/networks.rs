//! Removes an application's network together with its last workload, or with its last orphaned
//! container.

use std::mem;

use super::GarbageCollector;
use crate::domain::ids::{DnsLabel, OperationId};
use crate::domain::protocol::operation::OperationKind;
use crate::domain::record::Desired;
use crate::domain::runtime::container::app_network_name;
use crate::domain::runtime::error::EngineError;
use crate::domain::state::Cx;

impl GarbageCollector {
    /// Returns true while the application's network is being removed, so that no container may join
    /// it.
    pub fn is_removing_network(&self, application: &DnsLabel) -> bool {
        self.networks_being_removed.contains(application)
    }

    /// Records that an application's network is being removed, and returns the operation to send.
    pub fn begin_network_removal(&mut self, cx: &Cx, application: &DnsLabel) -> OperationKind {
        self.networks_being_removed.insert(application.clone());
        OperationKind::RemoveNetwork(app_network_name(&cx.env.store, application))
    }

    /// Removes the networks of applications that lost an orphaned container and have no workloads.
    pub fn remove_unused_networks(&mut self, cx: &mut Cx) {
        for application in mem::take(&mut self.network_candidates) {
            if cx.workloads.of_application(&application).next().is_none() {
                let removal = self.begin_network_removal(cx, &application);
                self.network_operations.insert(cx.out.run(removal), application);
            }
        }
    }

    /// Records that an orphaned container of `application` was removed, so that its network may now
    /// be unused.
    pub fn note_possibly_unused_network(&mut self, application: DnsLabel) {
        self.network_candidates.insert(application);
    }

    /// Handles the result of removing an unused network. Ignores the results of other operations.
    pub fn on_operation_done(&mut self, cx: &mut Cx, id: OperationId, error: Option<&EngineError>) {
        let Some(application) = self.network_operations.remove(&id) else { return };
        if let Some(error) = error {
            cx.out.warn(format!("failed to remove an unused network: {error}"));
        }
        self.finish_network_removal(cx, &application);
    }

    /// Records that the removal of an application's network has finished or failed, and marks the
    /// workloads that were waiting for it as due.
    pub fn finish_network_removal(&mut self, cx: &mut Cx, application: &DnsLabel) {
        self.networks_being_removed.remove(application);
        cx.workloads.mark_if(|workload| {
            workload.key().application == *application
                && workload.record().desired != Desired::Deleted
        });
    }
}
