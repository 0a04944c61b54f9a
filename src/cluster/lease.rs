//! Keeps a coordinator's leased key alive: its registration, its leadership, or its lock for
//! replaying a journal.

use super::Platform;
use super::store::{ClusterStore, Lease, StoreResult};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::{BootInstant, Millis};

/// A leased key that this process has acquired, and the schedule of its renewals.
#[derive(Debug)]
pub struct HeldLease {
    lease: Lease,
    renew_at: BootInstant,
    /// When the lease expires. Counted from when the last acknowledged renewal was sent, so it is
    /// never later than the expiry in the cluster store.
    expires_at: BootInstant,
}

impl HeldLease {
    /// Writes `value` to the key of `expected` under a lease. Returns `None` if the key's current
    /// value differs from `expected`.
    pub fn acquire(
        store: &dyn ClusterStore,
        platform: &dyn Platform,
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Self>> {
        let sent_at = platform.now().instant;
        let lease = store.acquire(expected, value, ttl)?;
        Ok(lease.map(|lease| Self::renewed(lease, sent_at)))
    }

    fn renewed(lease: Lease, sent_at: BootInstant) -> Self {
        let (renew_at, expires_at) = (sent_at + Millis(lease.ttl.0 / 3), sent_at + lease.ttl);
        Self { lease, renew_at, expires_at }
    }

    /// Renews the lease if that is due. Returns false if the store says that the lease is gone.
    /// After an error the lease may still be held, and the next renewal is due soon.
    pub fn renew(
        &mut self,
        store: &dyn ClusterStore,
        platform: &dyn Platform,
    ) -> StoreResult<bool> {
        let sent_at = platform.now().instant;
        if sent_at < self.renew_at {
            return Ok(true);
        }
        self.renew_at = sent_at + platform.jitter(Millis(self.lease.ttl.0 / 10));
        let is_held = store.keep_alive(&self.lease)?;
        if is_held {
            *self = Self::renewed(self.lease.clone(), sent_at);
        }
        Ok(is_held)
    }

    /// Returns when [`Self::renew`] must next be called.
    pub fn renew_at(&self) -> BootInstant {
        self.renew_at
    }

    /// Returns true if the TTL has run out since the last acknowledged renewal.
    pub fn has_expired(&self, now: BootInstant) -> bool {
        now >= self.expires_at
    }

    /// Returns the condition that makes a transaction fail unless the lease is still held.
    pub fn fence(&self) -> Entry {
        Entry { key: self.lease.key.clone(), value: Some(self.lease.value.clone()) }
    }

    /// Deletes the key if the lease is still held.
    pub fn release(self, store: &dyn ClusterStore) -> StoreResult<()> {
        let writes = vec![Entry { key: self.lease.key.clone(), value: None }];
        store.commit(&Transaction { expected: vec![self.fence()], writes }).map(drop)
    }
}
