//! Turns API requests that concern models and knowledge bases into changes to the desired state.

use super::{PendingChange, Proposal, Reply, Validator, Verdict, changed_manifests};
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::protocol::{AppliedItem, Rejection, Response};
use crate::domain::spec::{CatalogItem, Registries};

impl Validator<'_> {
    /// Plans a user's request to pull or remove models and knowledge bases.
    pub fn catalog_request(&self, request: CatalogRequest) -> Verdict {
        match request {
            CatalogRequest::Pull(key) => {
                let changes = vec![PendingChange::Catalog(self.catalog.plan_pull(&key)?)];
                self.tasks.check_limit()?;
                Ok(Proposal { changes, reply: Reply::ItemPull(key) })
            }
            CatalogRequest::Remove(key) => {
                let change = PendingChange::Catalog(self.catalog.plan_removal(self.cx, &key)?);
                Ok(Proposal::new(vec![change], Response::Done(format!("removed {key}"))))
            }
            CatalogRequest::Prune { kind, dry_run } => {
                let (pruned, kept) = self.catalog.plan_prune(self.cx, kind);
                let change = kept.filter(|_| !dry_run).map(PendingChange::Catalog);
                Ok(Proposal::new(Vec::from_iter(change), Response::PrunedItems(pruned)))
            }
        }
    }

    /// Adds the applied models and knowledge bases (`items`) to `changes`. Also checks that each
    /// workload created or updated by `changes` can mount the ones it refers to. `registries` are
    /// the Registry resources as they will be after the apply.
    pub(super) fn apply_items(
        &self,
        items: Vec<CatalogItem>,
        registries: &Registries,
        changes: &mut Vec<PendingChange>,
    ) -> Result<Vec<AppliedItem>, Rejection> {
        let plan = self.catalog.plan_apply(items, registries)?;
        let manifests = changed_manifests(self.cx, changes);
        for manifest in manifests.into_iter().filter_map(|(_, manifest)| manifest) {
            self.catalog.check_workload(manifest, &plan)?;
        }
        changes.extend(plan.all.clone().map(PendingChange::Catalog));
        changes.extend(plan.retried().cloned().map(PendingChange::RetryItem));
        Ok(plan.applied)
    }
}
