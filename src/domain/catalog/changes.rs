//! Plans changes to the set of models and knowledge bases, or rejects them. Nothing here modifies
//! the agent's state: each plan is the complete set of models and knowledge bases to commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Catalog, describe_unknown_registry, find_item, find_registry};
use crate::domain::ids::{DnsLabel, Source, format_names};
use crate::domain::protocol::catalog::{StoredCatalog, StoredItem};
use crate::domain::protocol::{AppliedItem, Change, Rejection};
use crate::domain::spec::{
    CatalogItem, ItemKey, ItemKind, Registries, RegistryKind, WorkloadManifest,
};
use crate::domain::state::Cx;
use crate::domain::status::{ItemState, ItemStatus};
use crate::limits;

/// The effect of an API client's apply on the node's models and knowledge bases.
#[derive(Debug)]
pub(crate) struct ApplyPlan {
    /// Whether each applied model or knowledge base is created, updated or unchanged.
    pub applied: Vec<AppliedItem>,
    /// All models and knowledge bases after the apply, or `None` if they stay the same.
    pub all: Option<Arc<StoredCatalog>>,
}

impl ApplyPlan {
    /// Returns the models and knowledge bases whose failed download is retried because they were
    /// applied again without changes.
    pub fn retried(&self) -> impl Iterator<Item = &ItemKey> {
        self.applied.iter().filter(|item| item.change == Change::Started).map(|item| &item.key)
    }
}

impl Catalog {
    /// Plans an API client's apply of models and knowledge bases. `registries` are the Registry
    /// resources as they will be after the same apply.
    pub fn plan_apply(
        &self,
        items: Vec<CatalogItem>,
        registries: &Registries,
    ) -> Result<ApplyPlan, Rejection> {
        let mut all = StoredCatalog::clone(&self.stored);
        let mut applied = Vec::new();
        for item in items {
            let key = item.key.clone();
            let Some(registry) = find_registry(registries, &item.spec.registry) else {
                let problem = describe_unknown_registry(&item.spec.registry);
                return Err(Rejection::Manifest(format!("{key}: {problem}")));
            };
            if registry.kind == RegistryKind::Oci && !item.spec.files.is_empty() {
                return Err(Rejection::Manifest(format!(
                    "{key}: spec.files needs a registry of type hf, but registry {} has type oci; \
                     remove that field",
                    registry.name
                )));
            }
            let change = match all.get(&key).map(|stored| &stored.item) {
                None => Change::Created,
                Some(old) if old.source != item.source => return Err(source_conflict(old)),
                Some(old) if old.spec != item.spec => Change::UpdatedInPlace,
                Some(_) if matches!(self.state_of(&key), ItemState::Failed { .. }) => {
                    Change::Started
                }
                Some(_) => Change::Unchanged,
            };
            all.insert(key.clone(), self.declare(item));
            applied.push(AppliedItem { key, change });
        }
        check_item_count(&all)?;
        Ok(ApplyPlan { applied, all: self.change_to(all) })
    }

    /// Rejects a workload manifest from an API client if it mounts a model or knowledge base that,
    /// after `plan`, does not exist or has failed to download.
    pub fn check_workload(
        &self,
        manifest: &WorkloadManifest,
        plan: &ApplyPlan,
    ) -> Result<(), Rejection> {
        let (all, workload) = (plan.all.as_ref().unwrap_or(&self.stored), &manifest.key);
        for key in manifest.spec.catalog_items() {
            let (kind, name) = (key.kind.as_str(), &key.name);
            if find_item(all, &key, Source::Local).is_none() {
                let problem = match all.contains_key(&key) {
                    true => "is reserved for workloads from the ioFog Controller",
                    false => "does not exist; deploy it before or together with the workload",
                };
                let text = format!("{workload} mounts {key}, which {problem}");
                return Err(Rejection::Manifest(text));
            }
            if let ItemState::Failed { error, .. } = self.state_of(&key)
                && !self.is_refreshing(&key)
                && !plan.applied.iter().any(|item| item.key == key)
            {
                return Err(Rejection::Conflict(format!(
                    "{workload} mounts {key}, whose download failed: {error}; retry it with \
                     `bargee {kind} pull {name}`"
                )));
            }
        }
        Ok(())
    }

    /// Returns the node's models and knowledge bases after replacing the ones from `source` with
    /// `items`, or `None` if nothing changes. An entry of `items` also replaces one with the same
    /// kind and name from another source.
    pub fn plan_source(&self, source: Source, items: &[CatalogItem]) -> Option<Arc<StoredCatalog>> {
        let mut all = StoredCatalog::clone(&self.stored);
        all.retain(|_, stored| stored.item.source != source);
        for item in items {
            all.insert(item.key.clone(), self.declare(CatalogItem { source, ..item.clone() }));
        }
        self.change_to(all)
    }

    /// Plans a user's request to download a model or knowledge base again. The request is stored,
    /// so that the download resumes after an agent restart.
    pub fn plan_pull(&self, key: &ItemKey) -> Result<Arc<StoredCatalog>, Rejection> {
        let mut all = StoredCatalog::clone(&self.stored);
        let stored = all.get_mut(key).ok_or_else(|| not_found(key))?;
        (stored.previous_spec, stored.needs_pull) = (stored.content_spec().cloned(), true);
        Ok(Arc::new(all))
    }

    /// Plans a user's request to remove a model or knowledge base.
    pub fn plan_removal(&self, cx: &Cx, key: &ItemKey) -> Result<Arc<StoredCatalog>, Rejection> {
        let mut all = StoredCatalog::clone(&self.stored);
        let removed = all.remove(key).ok_or_else(|| not_found(key))?;
        if !removed.item.source.is_editable() {
            return Err(source_conflict(&removed.item));
        }
        let users = local_uses(cx).filter(|(used, _)| used == key).map(|(_, user)| user);
        let users = Vec::from_iter(users.collect::<BTreeSet<_>>());
        if !users.is_empty() {
            return Err(Rejection::Conflict(format!(
                "{key} is mounted by {}; remove it from those workloads first",
                format_names(&users)
            )));
        }
        Ok(Arc::new(all))
    }

    /// Plans a prune of either models or knowledge bases: removes each one that a user could remove
    /// individually, unless it is being downloaded. Returns the removed ones and, if there are any,
    /// the set that remains.
    pub fn plan_prune(
        &self,
        cx: &Cx,
        kind: ItemKind,
    ) -> (Vec<ItemStatus>, Option<Arc<StoredCatalog>>) {
        let used: BTreeSet<ItemKey> = local_uses(cx).map(|(key, _)| key).collect();
        let (pruned, kept): (StoredCatalog, StoredCatalog) =
            StoredCatalog::clone(&self.stored).into_iter().partition(|(key, stored)| {
                let is_needed = used.contains(key) || self.is_being_pulled(key);
                key.kind == kind && stored.item.source.is_editable() && !is_needed
            });
        (pruned.values().map(|stored| self.status_of(stored)).collect(), self.change_to(kept))
    }

    /// Returns the local models and knowledge bases that refer to the registry `name`, if it is
    /// neither in `registries` nor built in.
    pub fn users_of_missing_registry(
        &self,
        registries: &Registries,
        name: &DnsLabel,
    ) -> Vec<String> {
        if find_registry(registries, name).is_some() {
            return Vec::new();
        }
        let items = self.stored.values().map(|stored| &stored.item);
        let users =
            items.filter(|item| item.source != Source::Managed && item.spec.registry == *name);
        users.map(|item| item.key.to_string()).collect()
    }

    fn is_being_pulled(&self, key: &ItemKey) -> bool {
        matches!(self.state_of(key), ItemState::Pending | ItemState::Pulling(_))
    }

    /// Returns the stored form of a newly declared model or knowledge base. The last download under
    /// the same name is kept, because running containers use it until a newer one has finished.
    /// A return to the spec of that download needs no new one.
    fn declare(&self, item: CatalogItem) -> StoredItem {
        let old = self.stored.get(&item.key);
        if let Some(old) = old.filter(|old| old.item.spec == item.spec) {
            return StoredItem { item, ..old.clone() };
        }
        let content_spec = old.and_then(StoredItem::content_spec);
        let needs_pull = content_spec != Some(&item.spec);
        let previous_spec = content_spec.filter(|_| needs_pull).cloned();
        StoredItem {
            item,
            content: old.and_then(|old| old.content.clone()),
            needs_pull,
            previous_spec,
        }
    }

    fn change_to(&self, all: StoredCatalog) -> Option<Arc<StoredCatalog>> {
        (all != *self.stored).then(|| Arc::new(all))
    }
}

/// Fails if the node would have too many models and knowledge bases. The ones from the ioFog
/// Controller do not count, so that the Controller cannot block local changes.
pub(crate) fn check_item_count(all: &StoredCatalog) -> Result<(), Rejection> {
    let count = all.values().filter(|stored| stored.item.source != Source::Managed).count();
    let max = limits::MAX_CATALOG_ITEMS;
    if count > max {
        let text = format!("a node can have at most {max} models and knowledge bases");
        return Err(Rejection::Conflict(text));
    }
    Ok(())
}

/// Returns each model or knowledge base that a workload mounts, with the workload's
/// `application/name`. Skips workloads from the ioFog Controller. The manifests of old containers,
/// such as a rollback target, count too.
fn local_uses(cx: &Cx) -> impl Iterator<Item = (ItemKey, String)> {
    let local = cx.workloads.iter().filter(|workload| workload.record().source != Source::Managed);
    local.flat_map(|workload| {
        let old = workload.container_manifests().filter_map(|(_, manifest)| manifest);
        let manifests = old.chain([&workload.record().manifest]);
        let keys = manifests.flat_map(|manifest| manifest.spec.catalog_items());
        keys.map(move |key| (key, workload.key().to_string()))
    })
}

fn not_found(key: &ItemKey) -> Rejection {
    Rejection::NotFound(format!("{key} not found"))
}

fn source_conflict(item: &CatalogItem) -> Rejection {
    let (key, source) = (&item.key, item.source.as_str());
    let file = item.origin.as_ref().map(|origin| format!(", in {}", origin.file));
    let file = file.unwrap_or_default();
    Rejection::Conflict(format!("{key} is defined by source {source}{file}; change it there"))
}
