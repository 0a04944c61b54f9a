//! Finds names that mean two things: an application that two Compose projects map to, and a host
//! name that two applications use on one network.

use std::collections::{BTreeMap, BTreeSet};

use super::network::{DEFAULT_NETWORK, Network};
use super::workload::WorkloadManifest;
use crate::domain::ids::{DnsLabel, WorkloadKey};

/// Returns the first of `applied` whose application belongs to another Compose project, among
/// `existing` or earlier in `applied`, and the error message.
pub fn project_conflict<'a>(
    applied: impl IntoIterator<Item = &'a WorkloadManifest>,
    existing: impl IntoIterator<Item = &'a WorkloadManifest>,
) -> Option<(&'a WorkloadKey, String)> {
    let project_of = |one: &'a WorkloadManifest| Some((&one.key, one.compose_project()?));
    let mut applied = applied.into_iter().filter_map(project_of).peekable();
    applied.peek()?;
    let existing = existing.into_iter().filter_map(project_of);
    let mut owners: BTreeMap<&DnsLabel, &str> =
        existing.map(|(key, project)| (&key.application, project)).collect();
    applied.find_map(|(key, project)| {
        let owner = *owners.entry(&key.application).or_insert(project);
        (owner != project).then(|| (key, project_conflict_message(key, owner, project)))
    })
}

/// Returns the error for a request of the Compose project `project` about the workload `key`, whose
/// application belongs to the project `owner`.
pub fn project_conflict_message(key: &WorkloadKey, owner: &str, project: &str) -> String {
    format!(
        "the Compose projects {owner} and {project} both map to the application {}, which belongs \
         to {owner}; give {project} another name",
        key.application
    )
}

/// A network on the engine. One without an application is open to all applications.
type NetworkId<'a> = (Option<&'a DnsLabel>, &'a str);

/// Returns a warning for each host name on a shared network that two applications use, if one of
/// them is among `applied`. `existing` may include older manifests of the `applied` workloads.
pub fn host_name_warnings<'a>(
    applied: &[&'a WorkloadManifest],
    existing: impl IntoIterator<Item = &'a WorkloadManifest>,
) -> Vec<String> {
    if applied.is_empty() {
        return Vec::new();
    }
    let existing = existing.into_iter().chain(applied.iter().copied());
    let all: BTreeMap<_, _> = existing.map(|manifest| (&manifest.key, manifest)).collect();
    // The host names on each network, each with one workload for each application that uses it.
    let mut hosts: BTreeMap<NetworkId, BTreeMap<String, BTreeMap<&DnsLabel, &WorkloadKey>>> =
        BTreeMap::new();
    // For each shared network and application, all networks of its workloads on the shared one.
    let mut joined: BTreeMap<(&str, &DnsLabel), BTreeSet<NetworkId>> = BTreeMap::new();
    for (key, manifest) in all {
        let networks = networks(manifest);
        for (network, aliases) in &networks {
            for name in aliases.iter().map(String::as_str).chain([key.name.as_str()]) {
                let users = hosts.entry(*network).or_default().entry(name.to_ascii_lowercase());
                users.or_default().entry(&key.application).or_insert(key);
            }
            if let (None, shared) = *network {
                let ids = networks.iter().map(|(id, _)| *id);
                joined.entry((shared, &key.application)).or_default().extend(ids);
            }
        }
    }
    let changed: BTreeSet<_> = applied.iter().map(|manifest| &manifest.key.application).collect();
    let mut warnings = BTreeMap::new();
    for ((shared, application), networks) in joined {
        for (name, users) in networks.iter().filter_map(|network| hosts.get(network)).flatten() {
            let Some(own) = users.get(application) else { continue };
            let others = hosts.get(&(None, shared)).and_then(|names| names.get(name));
            let mut others = others.into_iter().flat_map(BTreeMap::values);
            let is_new = |other: &WorkloadKey| {
                changed.contains(application) || changed.contains(&other.application)
            };
            if let Some(other) = others.find(|it| it.application != *application && is_new(it)) {
                let warning = format!(
                    "the host name {name} can resolve to {own} or, through the network {shared}, \
                     to {other}; connect to {}.{application} instead, or rename one of them",
                    own.name
                );
                warnings.entry((shared, name)).or_insert(warning);
            }
        }
    }
    warnings.into_values().collect()
}

/// Returns the networks on which a workload has host names, each with the workload's aliases.
fn networks(manifest: &WorkloadManifest) -> Vec<(NetworkId<'_>, &[String])> {
    let application = Some(&manifest.key.application);
    match &manifest.spec.network {
        Network::Bridge => vec![((application, DEFAULT_NETWORK), &[][..])],
        Network::Named(name) => vec![((None, name.as_str()), &[][..])],
        other => {
            let attachments = other.attachments().map(|(key, attachment)| {
                let id = attachment.fixed_name(key).map_or((application, key), |name| (None, name));
                (id, attachment.aliases.as_slice())
            });
            attachments.collect()
        }
    }
}
