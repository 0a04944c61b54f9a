//! Binds references to the versions of the device's own secrets, and plans changes to them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{PendingChange, Proposal, Verdict};
use crate::domain::ids::{Source, Token, Uid, format_names};
use crate::domain::protocol::{Applied, Change, Rejection, Response};
use crate::domain::record::WorkloadRecord;
use crate::domain::spec::{
    LocalSecret, LocalSecrets, NewSecret, Registries, Registry, SecretKey, WorkloadManifest,
};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;
use crate::limits::MAX_LOCAL_SECRETS;

/// Returns true if the workloads and registries of `source` use the device's own secrets.
pub(crate) fn uses_local_secrets(source: Source) -> bool {
    match source {
        Source::Local | Source::Directory => true,
        Source::Cluster | Source::Managed | Source::ControlPlane => false,
    }
}

fn current_version(all: &LocalSecrets, key: &SecretKey) -> Option<Token> {
    all.get(key).map(|secret| Token::clone(&secret.version))
}

fn bound_version(manifest: &WorkloadManifest, key: &SecretKey) -> Option<Token> {
    manifest.secret_refs().find(|(other, _)| other == key)?.1.cloned()
}

/// Binds a submitted `manifest` to the current versions in `all`. If it is the workload's `stored`
/// manifest again, it keeps the versions of removed secrets, so that reading the manifests
/// directory or repeating a deploy changes nothing.
pub(crate) fn bind_secrets(
    manifest: &Arc<WorkloadManifest>,
    stored: Option<&WorkloadManifest>,
    all: &LocalSecrets,
) -> Arc<WorkloadManifest> {
    if manifest.secret_refs().next().is_none() {
        return manifest.clone();
    }
    let repeated = stored.filter(|stored| {
        let comparable = manifest.bind_secrets(|key| bound_version(stored, key));
        comparable.with_secret_digests_from(stored).is_equivalent_to(stored)
    });
    Arc::new(
        manifest.bind_secrets(|key| {
            current_version(all, key).or_else(|| bound_version(repeated?, key))
        }),
    )
}

/// Binds the earlier `manifest` of a rollback. It keeps each version that the workload still has,
/// and gets the current one in place of a value that may have been deleted.
pub(super) fn bind_for_rollback(
    manifest: &WorkloadManifest,
    record: &WorkloadRecord,
    all: &LocalSecrets,
) -> Arc<WorkloadManifest> {
    let kept = record.revisions().filter_map(|container| container.manifest.as_ref());
    let kept: Vec<_> = kept.chain([&record.manifest]).collect();
    Arc::new(manifest.bind_secrets(|key| {
        let earlier = bound_version(manifest, key);
        let is_kept = kept.iter().any(|other| bound_version(other, key) == earlier);
        earlier.filter(|_| is_kept).or_else(|| current_version(all, key))
    }))
}

/// Binds the passwords of the device's own `registries` to the current versions in `all`.
pub(crate) fn bind_registries<'a>(
    registries: impl IntoIterator<Item = &'a mut Registry>,
    all: &LocalSecrets,
) {
    for registry in registries.into_iter().filter(|registry| uses_local_secrets(registry.source)) {
        registry.login.iter_mut().for_each(|it| it.bind_secret(|key| current_version(all, key)));
    }
}

/// Returns the secrets as they will be after an API client has set `new`.
pub(crate) fn merge_secrets(
    before: &LocalSecrets,
    new: &[NewSecret],
    wall_ms: u64,
) -> Result<LocalSecrets, Rejection> {
    let mut all = before.clone();
    for (key, version) in new {
        before.get(key).map_or(Ok(()), |old| check_editable(key, old))?;
        all.insert(key.clone(), LocalSecret::new(version, before.get(key), wall_ms));
    }
    Ok(all)
}

fn check_editable(key: &SecretKey, secret: &LocalSecret) -> Result<(), Rejection> {
    let Some(origin) = &secret.origin else { return Ok(()) };
    Err(Rejection::Conflict(format!(
        "secret {key} is managed by source directory, in {}; change it there",
        origin.file
    )))
}

/// Adds to `changes` the change of the secrets to `all`, and an update of each other workload that
/// has an older version of one of the secrets `keys`. Returns those updates.
pub(crate) fn plan_secret_change(
    cx: &Cx,
    all: LocalSecrets,
    keys: &BTreeSet<SecretKey>,
    changes: &mut Vec<PendingChange>,
) -> Result<Vec<Applied>, Rejection> {
    if all.len() > MAX_LOCAL_SECRETS.max(cx.env.secrets.len()) {
        return Err(Rejection::Conflict(format!(
            "a device can have at most {MAX_LOCAL_SECRETS} secrets; remove unused ones first"
        )));
    }
    let replaced = changes.iter().filter_map(|change| match change {
        PendingChange::UpdateSpec(uid, ..) => Some(uid.clone()),
        PendingChange::Action(uid, action) if action.is_removal() => Some(uid.clone()),
        _ => None,
    });
    let replaced: BTreeSet<Uid> = replaced.collect();
    let mut applied = Vec::new();
    for record in cx.workloads.active().map(Workload::record) {
        let (uid, old) = (&record.uid, &record.manifest);
        // An update would run a job of `bargee run` again.
        if !uses_local_secrets(record.source)
            || record.one_off.is_some()
            || replaced.contains(uid)
            || old.secret_refs().all(|(key, _)| !keys.contains(&key))
        {
            continue;
        }
        let new = old.bind_secrets(|key| match keys.contains(key) {
            true => current_version(&all, key),
            false => bound_version(old, key),
        });
        if new.spec != old.spec {
            let pinned = record.revision_for_digest(&new, record.revision.digest.as_ref());
            let revision = pinned.unwrap_or_else(|| record.revision_for(&new));
            let (key, generation) = (old.key.clone(), record.next_generation());
            applied.push(Applied { key, uid: uid.clone(), generation, change: Change::Replaced });
            changes.push(PendingChange::UpdateSpec(uid.clone(), Arc::new(new), revision));
        }
    }
    if all != *cx.env.secrets {
        changes.push(PendingChange::Secrets(Arc::new(all)));
    }
    Ok(applied)
}

/// Plans the removal of a secret. Its workloads keep their version, so nothing stops.
pub(crate) fn remove_secret(
    cx: &Cx,
    registries: &Registries,
    key: &SecretKey,
    force: bool,
) -> Verdict {
    let mut all = LocalSecrets::clone(&cx.env.secrets);
    let removed = all.remove(key);
    let removed = removed.ok_or_else(|| Rejection::NotFound(format!("secret {key} not found")))?;
    check_editable(key, &removed)?;
    let records = cx.workloads.active().map(Workload::record);
    let workloads = records.filter(|record| {
        uses_local_secrets(record.source) && record.manifest.secret_refs().any(|it| it.0 == *key)
    });
    let logins = registries.values().filter(|registry| {
        uses_local_secrets(registry.source) && registry.secret_ref().is_some_and(|it| it.0 == key)
    });
    let mut users: Vec<_> = workloads.map(|record| record.manifest.key.to_string()).collect();
    let mut text = format!("removed secret {key}");
    if !users.is_empty() {
        text += &format!("; its value stays on the device for {}", format_names(&users));
    }
    users.extend(logins.map(|registry| format!("registry {}", registry.name)));
    if !users.is_empty() && !force {
        return Err(Rejection::Conflict(format!(
            "secret {key} is used by {}; change those first, or use --force",
            format_names(&users)
        )));
    }
    let mut unbound = registries.clone();
    bind_registries(unbound.values_mut(), &all);
    let mut changes = vec![PendingChange::Secrets(Arc::new(all))];
    changes.extend((unbound != *registries).then(|| PendingChange::Registries(Arc::new(unbound))));
    Ok(Proposal::new(changes, Response::Done(text)))
}

/// Returns the change that turns the cluster's secrets on this node into local ones, if there are
/// any. A local secret with the same name stays.
pub(crate) fn adopt_cluster_secrets(cx: &Cx, registries: &Registries) -> Option<PendingChange> {
    let workloads = cx.workloads.active().filter(|workload| workload.is_from_cluster());
    let logins = registries.values().filter(|registry| registry.source == Source::Cluster);
    let passwords = logins.filter_map(Registry::secret_ref).map(|(key, at)| (key.clone(), at));
    let used = workloads.flat_map(|it| it.record().manifest.secret_refs()).chain(passwords);
    let mut all = LocalSecrets::clone(&cx.env.secrets);
    for (key, version) in used {
        let Some(version) = version.cloned().map(Arc::new) else { continue };
        all.entry(key).or_insert_with(|| LocalSecret::new(&version, None, cx.env.now.wall_ms));
    }
    (all != *cx.env.secrets).then(|| PendingChange::Secrets(Arc::new(all)))
}

/// Returns a secret that the local workload of `record` still has, although it was removed.
pub(crate) fn removed_secret(cx: &Cx, record: &WorkloadRecord) -> Option<SecretKey> {
    let mut keys = record.manifest.secret_refs().map(|(key, _)| key);
    keys.find(|key| uses_local_secrets(record.source) && !cx.env.secrets.contains_key(key))
}
