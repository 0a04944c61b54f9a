//! Stops a coordinator while its store has a [`Halt`]: during a restore, and after a final backup.

use std::sync::Arc;

use parking_lot::Mutex;

use super::error::{ClusterError, NotServing};
use super::shared::Shared;
use crate::cluster::backup::Backup;
use crate::cluster::store::{ClusterStore, ClusterStoreError, Lease, StoreResult, Watch};
use crate::domain::cluster::coordination::Halt;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::protocol::Rejection;
use crate::domain::time::Millis;

/// A store whose writes all fail their conditions while it has a [`Halt`]. That also stops a
/// coordinator that has not seen the key yet.
pub(super) struct HaltableStore {
    pub inner: Arc<dyn ClusterStore>,
    /// Why the store has rejected a write, until it accepts one.
    pub write_error: Arc<Mutex<Option<ClusterStoreError>>>,
}

impl HaltableStore {
    /// Updates `write_error` after a write. A full store may still accept deletions, and keys that
    /// it keeps only in memory, so those clear nothing.
    fn record<'a>(
        &self,
        result: Result<bool, &ClusterStoreError>,
        mut puts: impl Iterator<Item = &'a Entry>,
    ) {
        let is_durable =
            |entry: &Entry| !Key::parse(&entry.key).is_some_and(|key| key.ends_with_process());
        match result {
            Ok(true) if puts.any(is_durable) => *self.write_error.lock() = None,
            Ok(_) | Err(ClusterStoreError::Unreachable(_)) => {}
            Err(error) => *self.write_error.lock() = Some(error.clone()),
        }
    }
}

impl ClusterStore for HaltableStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.inner.get(key)
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.inner.list(prefix)
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        let mut transaction = transaction.clone();
        transaction.expected.push(Entry::absent(&Key::Halt));
        let result = self.inner.commit(&transaction);
        let puts = transaction.writes.iter().filter(|entry| entry.value.is_some());
        self.record(result.as_ref().copied(), puts);
        result
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        let conditions = [conditions, &[Entry::absent(&Key::Halt)]].concat();
        let result = self.inner.acquire_if(&conditions, expected, value, ttl);
        self.record(result.as_ref().map(Option::is_some), std::iter::once(expected));
        result
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        self.inner.keep_alive(lease)
    }

    fn watch(&self) -> StoreResult<Watch> {
        self.inner.watch()
    }
}

/// Fails if the coordinator's cached copy of the cluster store has a [`Halt`].
pub(super) fn check(shared: &Shared) -> Result<(), NotServing> {
    let Some(value) = shared.lock().view.entry(&Key::Halt).value else { return Ok(()) };
    match serde_json::from_slice(&value) {
        Ok(Halt::Retired(_)) => Err(NotServing::Retired),
        Ok(Halt::Restoring(_)) => Err(NotServing::Restoring),
        Err(_) => Err(NotServing::NewerSchema),
    }
}

/// Takes a backup. With `is_final`, first stops all coordinators of the store for good. A retired
/// store can still be backed up, in case the first file was lost.
pub(super) fn backup(shared: &Shared, is_final: bool) -> Result<Backup, ClusterError> {
    let not_serving = shared.lock().not_serving.clone();
    match not_serving {
        Some(NotServing::Retired) => {}
        Some(reason) => return Err(reason.into()),
        // Otherwise a scheduled job could replace the last good backup with one of a wiped store.
        None if shared.get(&Key::Unconfirmed)?.value.is_some() => {
            let text = "the cluster store has lost data, so a backup could be incomplete; restore \
                        an earlier backup, or run 'bargee cluster confirm' first";
            return Err(ClusterError::Rejected(Rejection::Conflict(text.to_owned())));
        }
        None if is_final => {
            let halt = Entry::json(&Key::Halt, &Halt::Retired(shared.platform.now().wall_ms));
            let transaction = Transaction { expected: Vec::new(), writes: vec![halt] };
            let written = shared.store.commit(&transaction);
            written.map_err(|error| ClusterError::OutcomeUnknown(error.to_string()))?;
        }
        None => {}
    }
    let backup = Backup::take(&*shared.store, shared.platform.now().wall_ms)?
        .filter(|backup| backup.is_final() || !is_final);
    Ok(backup.ok_or(NotServing::Restoring)?)
}
