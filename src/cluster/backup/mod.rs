//! Saves the contents of a cluster store to a file, and loads them into a store of any kind.
//!
//! A final backup and a restore both begin by writing a [`Halt`] to the store. Every write of a
//! coordinator requires that there is none, so no change can be acknowledged and then lost.

mod file;

use std::collections::BTreeMap;
use std::io;

use serde::de::DeserializeOwned;

use super::Platform;
use super::store::{ClusterStore, ClusterStoreError, StoreResult};
use crate::domain::cluster::coordination::{ApplyHead, Halt, Meta, SCHEMA_VERSION};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::membership::{Authority, ClusterSettings, Member};
use crate::domain::cluster::transaction::{Entry, Transaction, Value, batches, encode};
use crate::domain::time::Millis;
use crate::limits::CLUSTER_FINAL_BACKUP_MS;

/// The keys of a cluster store and their values.
type Values = BTreeMap<String, Value>;

/// The contents of a cluster store at one point in time, without leased keys and tokens. A restore
/// would revive the tokens that were removed since.
pub struct Backup {
    values: Values,
    /// When a final backup stopped the store, in milliseconds since the Unix epoch.
    retired_ms: Option<u64>,
    /// When the backup was taken, or its store was stopped, in milliseconds since the Unix epoch.
    taken_ms: u64,
}

/// The result of a restore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The number of workloads.
    pub workloads: usize,
    /// The number of nodes in the backup.
    pub nodes: usize,
    /// How long ago the backup was taken.
    pub age: Millis,
    /// The cluster's settings.
    pub settings: ClusterSettings,
    /// True if the operator must run `bargee cluster confirm`, because the cluster may have changed
    /// after the backup.
    pub needs_confirm: bool,
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file cannot be read. Nothing has changed.
    #[error("failed to read the backup: {0}")]
    Read(io::Error),
    /// The file is not a usable backup, for the given reason. Nothing has changed.
    #[error("the file is not a valid backup: {0}")]
    Invalid(String),
    /// The store has workloads, registries or nodes. Nothing has changed.
    #[error(
        "the cluster store is not empty; restore into a new store, or delete its contents first"
    )]
    NotEmpty,
    /// The store has the CA of another cluster. Nothing has changed.
    #[error(
        "the cluster store belongs to another cluster than the backup; restore into a new store, \
         on a coordinator that has not run 'bargee cluster init'"
    )]
    OtherCluster,
    /// A final backup has stopped the store. Nothing has changed.
    #[error(
        "the cluster store was stopped for good by 'bargee cluster backup --final'; restore into a \
         new store, or delete its contents first"
    )]
    Retired,
    /// Another client changed the store.
    #[error("the cluster store changed during the restore; run the restore again")]
    Conflict,
    /// A call to the store failed. Repeating the restore finishes it.
    #[error("{0}; run the restore again")]
    Store(#[from] ClusterStoreError),
}

impl Backup {
    /// Reads the contents of `store`. Returns `None` while a restore is unfinished.
    pub fn take(store: &dyn ClusterStore, now_ms: u64) -> StoreResult<Option<Self>> {
        let mut values = list(store)?;
        let retired_ms = match decode(&values, &Key::Halt) {
            Some(Halt::Restoring(_)) => return Ok(None),
            Some(Halt::Retired(at_ms)) => Some(at_ms),
            None => None,
        };
        values.retain(|key, _| {
            !Key::parse(key).is_some_and(|key| {
                is_live(&key) || matches!(key, Key::JoinToken(_) | Key::ApiToken(_))
            })
        });
        Ok(Some(Self { values, retired_ms, taken_ms: retired_ms.unwrap_or(now_ms) }))
    }

    /// Returns the cluster's settings at the time of the backup.
    pub fn settings(&self) -> ClusterSettings {
        decode(&self.values, &Key::Settings).unwrap_or_default()
    }

    /// Returns true if the store that the backup was taken from accepts no more changes.
    pub fn is_final(&self) -> bool {
        self.retired_ms.is_some()
    }
}

/// Loads a backup into a store that is empty apart from what running coordinators have put
/// there. Coordinators do not serve the store until this has succeeded. After an interruption, call
/// it again.
pub fn restore(
    store: &dyn ClusterStore,
    platform: &dyn Platform,
    backup: Backup,
) -> Result<Restored, RestoreError> {
    let Backup { values: mut wanted, retired_ms, taken_ms } = backup;
    if decode(&wanted, &Key::Meta).is_none_or(|meta: Meta| meta.schema > SCHEMA_VERSION) {
        return Err(RestoreError::Invalid("a newer version of bargee wrote it".to_owned()));
    }
    let count = |is_counted: fn(&Key) -> bool| keys(&wanted).filter(is_counted).count();
    let workloads = count(|key| matches!(key, Key::Object(ObjectKey::Workload(_))));
    let nodes = count(|key| matches!(key, Key::Member(_)));
    let commit = |expected: Vec<Entry>, writes: Vec<Entry>| -> Result<(), RestoreError> {
        store.commit(&Transaction { expected, writes })?.then_some(()).ok_or(RestoreError::Conflict)
    };
    let existing = list(store)?;
    check_target(&existing, &wanted)?;
    let halt = Entry::json(&Key::Halt, &Halt::Restoring(platform.token()));
    let unchanged = [Key::Halt, Key::ApplyHead, Key::Authority].map(|key| entry(&existing, &key));
    commit(unchanged.into(), vec![halt.clone()])?;

    // A coordinator may have recorded a revocation since the first list.
    let existing = list(store)?;
    merge(&mut wanted, &existing);
    if !retired_ms.is_some_and(|at_ms| is_move(&existing, at_ms, platform.now().wall_ms)) {
        wanted.insert(Key::Unconfirmed.to_string(), encode(&Halt::Restoring(platform.token())));
    }
    let obsolete = existing.keys().filter(|key| {
        !wanted.contains_key(*key) && !Key::parse(key).is_some_and(|key| is_live(&key))
    });
    let deletions = obsolete.map(|key| Entry { key: key.clone(), value: None });
    let changed = wanted.iter().filter(|(key, value)| existing.get(*key) != Some(*value));
    let puts = changed.map(|(key, value)| Entry { key: key.clone(), value: Some(value.clone()) });
    // Each transaction replaces the token, so the next one fails if the store has lost it.
    let mut fence = halt;
    for mut writes in batches(deletions.chain(puts)) {
        let next = Entry::json(&Key::Halt, &Halt::Restoring(platform.token()));
        writes.push(next.clone());
        commit(vec![std::mem::replace(&mut fence, next)], writes)?;
    }
    commit(vec![fence], vec![Entry::absent(&Key::Halt)])?;

    Ok(Restored {
        workloads,
        nodes,
        age: Millis(platform.now().wall_ms.saturating_sub(taken_ms)),
        settings: decode(&wanted, &Key::Settings).unwrap_or_default(),
        needs_confirm: wanted.contains_key(&Key::Unconfirmed.to_string()),
    })
}

/// Returns true if a final backup from `retired_ms` is the latest state of its cluster. The cluster
/// has run in another store if a coordinator has recorded a later loss, and probably also if the
/// backup is old.
fn is_move(existing: &Values, retired_ms: u64, now_ms: u64) -> bool {
    let loss = entry(existing, &Key::Unconfirmed).value;
    now_ms.abs_diff(retired_ms) <= CLUSTER_FINAL_BACKUP_MS
        && loss.is_none_or(|loss| loss == encode(&Halt::Retired(retired_ms)))
}

/// Fails unless a store with the `existing` keys may receive the `backup`.
fn check_target(existing: &Values, backup: &Values) -> Result<(), RestoreError> {
    let halt = decode(existing, &Key::Halt);
    if matches!(halt, Some(Halt::Retired(_))) {
        return Err(RestoreError::Retired);
    }
    let [ours, theirs] = [existing, backup].map(|it| decode::<Authority>(it, &Key::Authority));
    if ours.zip(theirs).is_some_and(|(ours, theirs)| ours.id != theirs.id) {
        return Err(RestoreError::OtherCluster);
    }
    // A coordinator's own node joins without a token, and other nodes wait for approval.
    let is_in_use = |key: Key| match key {
        Key::Object(_) => true,
        Key::Member(_) => {
            decode(existing, &key).is_some_and(|it: Member| it.approved && it.token.is_some())
        }
        _ => false,
    };
    if halt.is_none() && keys(existing).any(is_in_use) {
        return Err(RestoreError::NotEmpty);
    }
    Ok(())
}

/// Adds to `wanted` the values that may be newer in the store: revocations, rotations of the CA,
/// the cluster's addresses, and nodes that have connected. Coordinators delete the members whose
/// key is revoked.
fn merge(wanted: &mut Values, existing: &Values) {
    let revision =
        |values: &Values| decode(values, &Key::Authority).map(|it: Authority| it.revision);
    let has_newer_authority = revision(existing) > revision(wanted);
    for (text, value) in existing {
        let is_kept = match Key::parse(text) {
            Some(Key::Revoked(_)) => true,
            Some(Key::Authority) => has_newer_authority,
            Some(Key::Member(_) | Key::Enrolled(_)) => !wanted.contains_key(text),
            _ => false,
        };
        if is_kept {
            wanted.insert(text.clone(), value.clone());
        }
    }
    let current: ClusterSettings = decode(existing, &Key::Settings).unwrap_or_default();
    if !current.addresses.is_empty() {
        let mut settings: ClusterSettings = decode(wanted, &Key::Settings).unwrap_or_default();
        settings.addresses = current.addresses;
        wanted.insert(Key::Settings.to_string(), encode(&settings));
    }
    // Coordinators treat a lower revision as a loss of data.
    if let Some(ApplyHead { revision, apply, .. }) = decode(existing, &Key::ApplyHead) {
        let empty = ApplyHead { apply, revision, staged: false };
        let head: ApplyHead = decode(wanted, &Key::ApplyHead).unwrap_or(empty);
        let head = ApplyHead { revision: head.revision.max(revision), ..head };
        wanted.insert(Key::ApplyHead.to_string(), encode(&head));
    }
}

/// Returns true for the keys that describe running processes. They are neither saved nor replaced.
fn is_live(key: &Key) -> bool {
    key.ends_with_process() || matches!(key, Key::Heartbeat(_) | Key::Challenge(_) | Key::Halt)
}

fn list(store: &dyn ClusterStore) -> StoreResult<Values> {
    Ok(store.list("")?.into_iter().filter_map(|entry| Some((entry.key, entry.value?))).collect())
}

fn keys(values: &Values) -> impl Iterator<Item = Key> {
    values.keys().filter_map(|key| Key::parse(key))
}

fn entry(values: &Values, key: &Key) -> Entry {
    let key = key.to_string();
    Entry { value: values.get(&key).cloned(), key }
}

fn decode<T: DeserializeOwned>(values: &Values, key: &Key) -> Option<T> {
    serde_json::from_slice(values.get(&key.to_string())?).ok()
}
