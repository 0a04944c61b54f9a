//! Answers which versions of the cluster's secrets are used, and by what.

use std::collections::{BTreeMap, BTreeSet};

use super::view::ClusterView;
use crate::domain::cluster::desired::{ClusterDocuments, ParsedWorkload, WorkloadDocument};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::secret;
use crate::domain::cluster::transaction::Entry;
use crate::domain::ids::{DnsLabel, Token};
use crate::domain::spec::{SecretDocument, SecretKey, SecretValue};

/// Returns the value of a secret's current version.
pub(super) fn current_value(view: &ClusterView, key: &SecretKey) -> Option<SecretValue> {
    let version = view.secrets().get(key)?.version.clone();
    secret::decode_value(view.secret_values().get(&(key.clone(), version))?)
}

/// Returns true if applying `document` gives its secret a new version.
pub(super) fn is_changed(view: &ClusterView, document: &SecretDocument) -> bool {
    current_value(view, &document.key).as_ref() != Some(&document.value)
}

/// Returns the workloads of `documents` with their references bound as a deploy would bind them,
/// except that a changed secret has the version `new`.
pub fn preview(view: &ClusterView, documents: &ClusterDocuments) -> Vec<WorkloadDocument> {
    let changed = documents.secrets.iter().filter(|document| is_changed(view, document));
    let changed: BTreeSet<_> = changed.map(|document| &document.key).collect();
    let lookup = |key: &SecretKey| match changed.contains(key) {
        true => Some(Token::new("new")),
        false => Some(view.secrets().get(key)?.version.clone()),
    };
    let bind = |document: &WorkloadDocument| WorkloadDocument {
        manifest: document.manifest.bind_secrets(lookup),
        ..document.clone()
    };
    documents.workloads.iter().map(bind).collect()
}

/// Returns the workloads and registries that refer to each secret. During a rollout, that includes
/// the stable generation, to which nodes may return.
pub fn users(view: &ClusterView) -> BTreeMap<SecretKey, BTreeSet<String>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    let may_run = |it: &ParsedWorkload| it.stored.deletion.is_none() || view.is_rolling_out(it);
    for (key, workload) in view.workloads().iter().filter(|it| may_run(it.1)) {
        let stable = view.rollout(key).and_then(|rollout| rollout.stable.as_ref());
        let generations = stable.into_iter().chain([workload]);
        for (secret, _) in generations.flat_map(|it| it.manifest.secret_refs()) {
            users.entry(secret).or_default().insert(key.to_string());
        }
    }
    for (name, registry) in view.registries() {
        if let Some((secret, _)) = registry.secret_ref() {
            users.entry(secret.clone()).or_default().insert(format!("registry {name}"));
        }
    }
    users
}

/// Returns the deletions of the replaced versions of an application's secrets that no workload or
/// revision refers to. Assignments do not count, because each node has copies of its own.
pub(super) fn delete_unused(view: &ClusterView, application: &DnsLabel) -> Vec<Entry> {
    let is_replaced = |(key, version): &&(SecretKey, Token)| {
        key.application == *application
            && view.secrets().get(key).is_some_and(|secret| secret.version != *version)
    };
    let replaced: Vec<_> = view.secret_values().keys().filter(is_replaced).collect();
    // A first generation has no revision until the leader has restored it from the assignments.
    let lacks_revision = |key| view.rollout(key).is_some_and(|rollout| rollout.stable.is_none());
    let mut workloads = view.workloads().keys().filter(|key| key.application == *application);
    if replaced.is_empty() || view.is_unconfirmed() || workloads.any(lacks_revision) {
        return Vec::new();
    }
    // A version is a random ID, so a search finds it without parsing every revision.
    let prefixes = ["workloads", "rollouts"].map(|kind| format!("{kind}/{application}/"));
    let stored = prefixes.iter().flat_map(|prefix| view.entries(prefix));
    let texts: Vec<_> = stored.map(|(_, value)| String::from_utf8_lossy(value)).collect();
    let unused =
        replaced.into_iter().filter(|it| !texts.iter().any(|text| text.contains(it.1.as_str())));
    let keys = unused.map(|(key, version)| ObjectKey::SecretValue(key.clone(), version.clone()));
    keys.map(|key| Entry::absent(&Key::Object(key))).collect()
}
