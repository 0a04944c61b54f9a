//! Manages the configured image registries and tracks the result of the latest pull from each.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::Reconciler;
use super::requests::{PendingChange, Reply};
use crate::domain::ids::{DnsLabel, RequestId, Source};
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::response::{AppliedRegistry, Change, Rejection, Response};
use crate::domain::record::{BootScopedInstant, Retry};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::registry::{Registries, Registry};
use crate::domain::status::node::{LastPull, RegistryStatus};
use crate::limits;

/// The configured registries and the result of the latest pull from each.
#[derive(Debug, Default)]
pub(super) struct RegistryState {
    configured: Arc<Registries>,
    /// The latest pull result by registry host, for configured registries only.
    last_pull: BTreeMap<String, LastPull>,
}

impl RegistryState {
    /// Creates the state from the registries in the store.
    pub(super) fn new(configured: Arc<Registries>) -> Self {
        Self { configured, last_pull: BTreeMap::new() }
    }

    pub(super) fn configured(&self) -> &Registries {
        &self.configured
    }

    /// Returns the registries defined by files in the manifests directory.
    pub(super) fn managed_by_directory(&self) -> impl Iterator<Item = &Registry> {
        self.configured.values().filter(|registry| registry.source == Source::Directory)
    }

    /// Returns the status of each configured registry, for the node status.
    pub(super) fn statuses(&self) -> Vec<RegistryStatus> {
        let to_status = |registry: &Registry| RegistryStatus {
            name: registry.name.clone(),
            host: registry.host.clone(),
            source: registry.source,
            last: self.last_pull.get(&registry.host).copied(),
        };
        self.configured.values().map(to_status).collect()
    }
}

impl Reconciler {
    /// Merges applied registry manifests into the configured registries. Returns the outcome for
    /// each, and the change to commit, which is `None` if nothing changes.
    pub(super) fn merge_registries(
        &self,
        manifests: Vec<Registry>,
    ) -> Result<(Vec<AppliedRegistry>, Option<PendingChange>), Rejection> {
        let mut all = Registries::clone(&self.registries.configured);
        let mut applied = Vec::new();
        for registry in manifests {
            let change = match all.get(&registry.name) {
                None => Change::Created,
                Some(existing) if *existing == registry => Change::Unchanged,
                Some(existing) if existing.source != registry.source => {
                    return Err(source_conflict(existing));
                }
                Some(_) => Change::UpdatedInPlace,
            };
            applied.push(AppliedRegistry { name: registry.name.clone(), change });
            all.insert(registry.name.clone(), registry);
        }
        Ok((applied, self.plan_registry_change(all)?))
    }

    /// Validates `all` and returns the change that makes it the set of configured registries, or
    /// `None` if it already is.
    pub(super) fn plan_registry_change(
        &self,
        all: Registries,
    ) -> Result<Option<PendingChange>, Rejection> {
        validate_registries(&all)?;
        let has_changed = all != *self.registries.configured;
        Ok(has_changed.then(|| PendingChange::Registries(Arc::new(all))))
    }

    /// Handles a user's request to remove a registry.
    pub(super) fn handle_remove_registry(
        &mut self,
        request_id: RequestId,
        name: &DnsLabel,
    ) -> Result<(), Rejection> {
        let mut all = Registries::clone(&self.registries.configured);
        let Some(registry) = all.remove(name) else {
            let name = name.as_str();
            return Err(Rejection::NotFound(format!("registry {name} not found")));
        };
        if registry.source != Source::Local {
            return Err(source_conflict(&registry));
        }
        let (name, host) = (name.as_str(), &registry.host);
        let text = format!("removed registry {name}; pulls from {host} no longer use credentials");
        let change = PendingChange::Registries(Arc::new(all));
        self.commit_changes(vec![change], Reply::Response(request_id, Response::Done(text)));
        Ok(())
    }

    /// Activates a committed set of registries. Workloads that are backing off after a failure
    /// retry immediately if their registry changed, because wrong credentials may have been the
    /// cause.
    pub(super) fn apply_registries(&mut self, configured: Arc<Registries>) {
        let before = mem::replace(&mut self.registries.configured, configured.clone());
        let differs = |a: &Registries, b: &Registries| -> BTreeSet<String> {
            let new = a.iter().filter(|(name, registry)| b.get(*name) != Some(*registry));
            new.map(|(_, registry)| registry.host.clone()).collect()
        };
        let mut changed = differs(&before, &configured);
        changed.extend(differs(&configured, &before));
        self.registries.last_pull.retain(|host, _| !changed.contains(host));
        self.cx.out.emit(Effect::UseRegistries(configured));
        self.retry_pulls_of(&changed);
        self.directory.request_rescan();
    }

    fn retry_pulls_of(&mut self, hosts: &BTreeSet<String>) {
        let at = BootScopedInstant { boot: self.cx.env.boot.clone(), instant: self.cx.now() };
        self.cx.workloads.retry_failed_starts(|workload| {
            hosts.contains(host_of(&workload.image_to_pull().name))
        });
        self.cx.workloads.mark_if(|workload| {
            let record = workload.record();
            let retries = record
                .errors
                .failed_update
                .as_ref()
                .is_some_and(|failed| matches!(failed.retry, Retry::At(_)))
                && hosts.contains(host_of(&record.manifest.spec.image));
            if retries && let Some(failed) = &mut workload.record_mut().errors.failed_update {
                failed.retry = Retry::At(at.clone());
            }
            retries
        });
    }

    /// Records the result of a pull for the registry of `image`, if that registry is configured.
    pub(super) fn record_pull_result(&mut self, image: &str, result: &Result<(), EngineError>) {
        let host = host_of(image);
        if !self.registries.configured.values().any(|registry| registry.host == host) {
            return;
        }
        let outcome = match result {
            Ok(()) => "ok",
            // An unreachable engine or a panic says nothing about the registry.
            Err(EngineError {
                kind: EngineErrorKind::Unreachable | EngineErrorKind::Panicked,
                ..
            }) => return,
            Err(error) => {
                error.kind.pull_error_reason().map_or("failed", |trouble| trouble.as_str())
            }
        };
        let existing = self.registries.last_pull.get(host);
        if existing.is_none_or(|last| last.result != outcome) {
            let last = LastPull { result: outcome, since: self.cx.env.now };
            self.registries.last_pull.insert(host.to_owned(), last);
        }
    }
}

/// Checks that there are not too many registries and that no host is configured under two names.
fn validate_registries(all: &Registries) -> Result<(), Rejection> {
    if all.len() > limits::MAX_REGISTRIES {
        let text = format!("a node can have at most {} registries", limits::MAX_REGISTRIES);
        return Err(Rejection::Conflict(text));
    }
    let mut names: BTreeMap<&str, &DnsLabel> = BTreeMap::new();
    for registry in all.values() {
        if let Some(other) = names.insert(&registry.host, &registry.name) {
            let (host, first, second) = (&registry.host, other.as_str(), registry.name.as_str());
            return Err(Rejection::Conflict(format!(
                "{host} would be configured twice, by registries {first} and {second}; remove \
                 one with `bargee registry rm {first}`"
            )));
        }
    }
    Ok(())
}

fn source_conflict(existing: &Registry) -> Rejection {
    let (name, source) = (existing.name.as_str(), existing.source.as_str());
    let file = existing.origin.as_ref().map(|origin| format!(", in {}", origin.file));
    let file = file.unwrap_or_default();
    Rejection::Conflict(format!(
        "registry {name} is managed by source {source}{file}; change it there"
    ))
}
