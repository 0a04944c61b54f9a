//! A coordinator's leased keys: its registration, and the leadership while it is the leader.

use super::error::NotServing;
use super::shared::Shared;
use crate::cluster::lease::HeldLease;
use crate::cluster::store::StoreResult;
use crate::domain::cluster::coordination::Holder;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::{Entry, encode};
use crate::domain::ids::Token;
use crate::domain::time::{BootInstant, Millis};

/// Interval between a follower's log messages that name the leader.
const FOLLOWER_LOG_INTERVAL: Millis = Millis::seconds(60);

/// The leases that a coordinator holds, and its attempts to get them.
pub(super) struct Leases {
    /// The random token that this process writes into each of its registrations, so that it
    /// recognizes one that succeeded although the cluster store's response was lost.
    process: Token,
    registration: Option<HeldLease>,
    /// When another process was first found to hold this coordinator's address.
    refused_since: Option<BootInstant>,
    leadership: Option<HeldLease>,
    campaign_at: BootInstant,
    log_at: BootInstant,
}

impl Leases {
    pub fn new(process: Token) -> Self {
        let (registration, refused_since, leadership, campaign_at, log_at) = Default::default();
        Self { process, registration, refused_since, leadership, campaign_at, log_at }
    }

    /// Renews the leases that are due, and gives up those that have expired. Long work must call
    /// this between its transactions.
    pub fn renew(&mut self, shared: &Shared) -> StoreResult<()> {
        let mut result = Ok(());
        for slot in [&mut self.registration, &mut self.leadership] {
            let Some(lease) = slot else { continue };
            let renewed = lease.renew(&*shared.store, &*shared.platform);
            if renewed == Ok(false) || lease.has_expired(shared.now()) {
                lose(shared, slot);
                // The cluster store may have been wiped or restored without ending the watch, so
                // list it again.
                shared.reopen_watch();
            }
            result = result.and(renewed.map(drop));
        }
        result
    }

    /// Gives up the leases whose key was deleted or overwritten, which a renewal may not notice.
    pub fn verify(&mut self, shared: &Shared) -> StoreResult<()> {
        let registration = (Key::Service(shared.address.clone()), &mut self.registration);
        for (key, slot) in [registration, (Key::Leader, &mut self.leadership)] {
            let Some(fence) = slot.as_ref().map(HeldLease::fence) else { continue };
            let is_in_view = shared.lock().view.entry(&key) == fence;
            if !is_in_view && shared.store.get(&fence.key)? != fence.value {
                lose(shared, slot);
            }
        }
        Ok(())
    }

    /// Registers the coordinator's address, unless it is registered already.
    pub fn register(&mut self, shared: &Shared) -> Result<(), NotServing> {
        if self.registration.is_some() {
            return Ok(());
        }
        let (address, ttl) = (shared.address.clone(), shared.timing.service_ttl);
        let (key, token) = (Key::Service(address.clone()), self.process.clone());
        self.registration = acquire(shared, &key, token, ttl, |held| held.token == self.process)?;
        if self.registration.is_some() {
            self.refused_since = None;
            return Ok(());
        }
        let now = shared.now();
        // The store may round the TTL up, and is slightly late in expiring keys.
        let is_alive = now > *self.refused_since.get_or_insert(now) + ttl + ttl;
        Err(if is_alive {
            NotServing::AddressInUse(address)
        } else {
            NotServing::AddressNotExpired(address)
        })
    }

    /// Tries to become the leader if there is none, or if the next attempt is due. Returns true if
    /// this coordinator has just become the leader.
    pub fn campaign(&mut self, shared: &Shared) -> StoreResult<bool> {
        let (now, leader) = (shared.now(), shared.lock().view.leader());
        let leader = leader.filter(|leader| leader.address != shared.address);
        if self.leadership.is_some() || (leader.is_some() && now < self.campaign_at) {
            return Ok(false);
        }
        let ttl = shared.timing.leader_ttl;
        self.campaign_at = now + Millis(ttl.0 / 4);
        self.leadership = acquire_for_address(shared, &Key::Leader, ttl)?;
        if self.leadership.is_some() {
            log::info!("cluster: coordinator {} is now the leader", shared.address);
        } else if let Some(leader) = leader.filter(|_| now >= self.log_at) {
            self.log_at = now + FOLLOWER_LOG_INTERVAL;
            log::info!("cluster: coordinator {} is the leader; standing by", leader.address);
        }
        Ok(self.leadership.is_some())
    }

    /// Returns the transaction condition that holds only while this coordinator is the leader, or
    /// `None` if it is a follower.
    pub fn leader_fence(&self) -> Option<Entry> {
        self.leadership.as_ref().map(HeldLease::fence)
    }

    /// Gives up the leadership after a write has failed the [`Self::leader_fence`] condition.
    pub fn lose_leadership(&mut self, shared: &Shared) {
        lose(shared, &mut self.leadership);
        shared.reopen_watch();
    }

    /// Deletes the coordinator's registration and leader keys. After an error, the remaining keys
    /// expire with their leases.
    pub fn release(&mut self, shared: &Shared) -> StoreResult<()> {
        let held = [self.registration.take(), self.leadership.take()];
        held.into_iter().flatten().try_for_each(|lease| lease.release(&*shared.store))
    }

    /// Returns when the next lease renewal is due.
    pub fn renew_at(&self) -> Option<BootInstant> {
        self.registration.iter().chain(&self.leadership).map(HeldLease::renew_at).min()
    }

    /// Returns when a follower next tries to become the leader.
    pub fn campaign_at(&self) -> Option<BootInstant> {
        self.leadership.is_none().then_some(self.campaign_at)
    }
}

fn lose(shared: &Shared, slot: &mut Option<HeldLease>) {
    let Some(lease) = slot.take() else { return };
    let is_leadership = Key::parse(&lease.fence().key) == Some(Key::Leader);
    let role = if is_leadership { "the leader" } else { "registered" };
    log::warn!(
        "cluster: coordinator {} is no longer {role}: it lost its lease in the cluster store",
        shared.address
    );
    shared.lock().counters.lost_leases += 1;
}

/// Acquires the leadership or the lock for replaying a journal, with a new token. Only the
/// registered coordinator may call this, because it replaces a key that an earlier attempt or
/// process left under its address.
pub(super) fn acquire_for_address(
    shared: &Shared,
    key: &Key,
    ttl: Millis,
) -> StoreResult<Option<HeldLease>> {
    acquire(shared, key, shared.platform.token(), ttl, |held| held.address == shared.address)
}

/// Acquires a lease on `key` if the key is absent, or if `is_own` returns true for its holder. An
/// undecodable value is replaced too, because no coordinator wrote it and it may never expire.
fn acquire(
    shared: &Shared,
    key: &Key,
    token: Token,
    ttl: Millis,
    is_own: impl Fn(&Holder) -> bool,
) -> StoreResult<Option<HeldLease>> {
    let value = shared.store.get(&key.to_string())?;
    let holder = value.as_ref().and_then(|value| serde_json::from_slice(value).ok());
    if holder.is_some_and(|holder| !is_own(&holder)) {
        return Ok(None);
    }
    let expected = Entry { key: key.to_string(), value };
    let holder = encode(&Holder { address: shared.address.clone(), token });
    HeldLease::acquire(&*shared.store, &*shared.platform, &expected, holder, ttl)
}
