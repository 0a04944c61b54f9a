//! Computes the order in which a drain stops workloads: dependents are stopped before their
//! dependencies.

use std::collections::BTreeMap;

use crate::domain::ids::Uid;
use crate::domain::reconciler::Reconciler;
use crate::domain::workload::dependency_state::DrainRank;

impl Reconciler {
    /// Assigns each workload its rank in the drain's stop order.
    pub(in crate::domain::reconciler) fn assign_drain_ranks(&mut self) {
        self.cx.workloads.iter_mut().for_each(|workload| workload.dependencies.drain_rank = None);
        let mut dependents: BTreeMap<Uid, usize> = BTreeMap::new();
        for workload in self.cx.workloads.iter() {
            dependents.entry(workload.uid().clone()).or_default();
            for other in self.dependencies(workload) {
                *dependents.entry(other).or_default() += 1;
            }
        }
        let leaves = dependents.iter().filter(|(_, count)| **count == 0);
        let mut stack: Vec<Uid> = leaves.map(|(uid, _)| uid.clone()).collect();
        while let Some(workload) = stack.pop().and_then(|uid| self.cx.workloads.get(&uid)) {
            let after = DrainRank::in_drain(workload).after();
            for other in self.dependencies(workload) {
                self.cx.update(&other, |workload, _| {
                    workload.dependencies.drain_rank =
                        Some(DrainRank::in_drain(workload).max(after))
                });
                if let Some(count) = dependents.get_mut(&other) {
                    *count -= 1;
                    if *count == 0 {
                        stack.push(other);
                    }
                }
            }
        }
    }
}
