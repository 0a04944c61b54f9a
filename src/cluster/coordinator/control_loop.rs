//! The background work of a coordinator, in the order in which it starts: cache the cluster store
//! in memory, register the coordinator's address, replay its journal of unfinished operations,
//! serve API requests, and lead if elected.

use std::mem::discriminant;
use std::path::PathBuf;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Select, TryRecvError, bounded, never};

use super::error::NotServing;
use super::halt;
use super::handle::Coordinator;
use super::journal;
use super::leases::Leases;
use super::mirror::Mirror;
use super::shared::Shared;
use super::tags;
use super::term::Term;
use super::trust;
use crate::cluster::Platform;
use crate::cluster::store::ClusterStore;
use crate::domain::cluster::coordination::{Meta, SCHEMA_VERSION};
use crate::domain::cluster::keys::{Key, journal_prefix};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::{Entry, Transaction};
use crate::domain::coordinator::leader::Leader;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The retry delay after the coordinator first fails to become or stay ready for API requests. It
/// doubles with each further failure.
const FIRST_RETRY: Millis = Millis(100);

/// A coordinator's background work. One thread calls [`Self::tick`] and [`Self::wait`] in turn.
pub struct CoordinatorLoop {
    shared: Arc<Shared>,
    woken: Receiver<()>,
    mirror: Mirror,
    leases: Leases,
    term: Option<Term>,
    /// The directory of a trust file that could not be read yet.
    unread_trust: Option<PathBuf>,
    /// When to next look for unfinished operations in this coordinator's journal. `None` until the
    /// journal has been replayed at startup.
    replay_at: Option<BootInstant>,
    /// After a failed tick, the coordinator only renews its leases until this time.
    retry_at: BootInstant,
    retry_delay: Millis,
    /// Whether the coordinator was the leader, and whether it was serving, after the last tick.
    announced_role: (bool, bool),
}

impl CoordinatorLoop {
    /// Creates the coordinator that registers under `address`. It connects in its first tick.
    pub fn new(
        store: Arc<dyn ClusterStore>,
        platform: Arc<dyn Platform>,
        address: String,
        timing: ClusterTiming,
    ) -> Self {
        let (wake, woken) = bounded(1);
        Self {
            leases: Leases::new(platform.token()),
            shared: Arc::new(Shared::new(store, platform, address, timing, wake)),
            woken,
            mirror: Mirror::default(),
            term: None,
            unread_trust: None,
            replay_at: None,
            retry_at: BootInstant::default(),
            retry_delay: FIRST_RETRY,
            announced_role: (false, false),
        }
    }

    /// Makes the coordinator keep a copy of the cluster's CAs, addresses and revoked keys in
    /// `directory`, and loads the copy that is there. Call this before the first tick. The
    /// coordinator serves nothing while the copy cannot be read.
    pub fn with_trust_cache(mut self, directory: PathBuf) -> Self {
        self.unread_trust = trust::load(&self.shared, &directory).is_err().then_some(directory);
        self
    }

    /// Returns the handle through which other threads read and change the cluster.
    pub fn handle(&self) -> Coordinator {
        Coordinator::new(Arc::clone(&self.shared))
    }

    /// Does the work that is due, with blocking calls to the store. Returns when to call again,
    /// unless the store changes first.
    pub fn tick(&mut self) -> BootInstant {
        let shared = &*Arc::clone(&self.shared);
        let _ = self.woken.try_recv();
        shared.drain();
        let renewed = self.leases.renew(shared).map_err(NotServing::from);
        let deadline = if shared.now() < self.retry_at {
            self.retry_at
        } else {
            let served = renewed.and_then(|()| self.serve(shared));
            served.unwrap_or_else(|reason| self.stop_serving(shared, reason))
        };
        if self.leases.leader_fence().is_none() {
            self.term = None;
            shared.lock().leader = None;
        }
        trust::save(shared);
        let mut state = shared.lock();
        if state.token_listener.as_ref().is_some_and(|it| it.error != state.not_serving) {
            state.publish_api_tokens();
        }
        let role = (state.leader.is_some(), state.not_serving.is_none());
        if std::mem::replace(&mut self.announced_role, role) != role {
            state.notify_subscribers();
        }
        self.leases.renew_at().map_or(deadline, |renew_at| renew_at.min(deadline))
    }

    /// Blocks until `deadline`, a change in the store, or a request that needs a tick. Returns
    /// false if `stop` has a message or is disconnected.
    pub fn wait(&self, deadline: BootInstant, stop: &Receiver<()>) -> bool {
        let changes = self.shared.lock().changes.clone().unwrap_or_else(never);
        let mut select = Select::new();
        select.recv(stop);
        select.recv(&self.woken);
        select.recv(&changes);
        let _ = select.ready_timeout(deadline.since(self.shared.now()).into());
        stop.try_recv() == Err(TryRecvError::Empty)
    }

    /// Refuses new requests, unregisters, resigns, and waits a bounded time for the requests in
    /// flight. The next leader finishes or discards the operations of requests that take longer.
    pub fn shutdown(mut self) {
        let shared = &*self.shared;
        let deadline = shared.now() + Millis(limits::CLUSTER_SHUTDOWN_WAIT_MS);
        shared.lock().leader = None;
        let previous = shared.lock().not_serving.replace(NotServing::ShuttingDown);
        if !matches!(previous, Some(NotServing::Store(_) | NotServing::Behind(_)))
            && let Err(error) = self.leases.release(shared)
        {
            log::warn!(
                "cluster: failed to unregister coordinator; its leases will expire: {error}"
            );
        }
        let mut polls = shared.polls().take_while(|()| shared.now() < deadline);
        polls.any(|()| shared.lock().requests_in_flight == 0);
    }

    fn serve(&mut self, shared: &Shared) -> Result<BootInstant, NotServing> {
        if let Some(directory) = &self.unread_trust {
            trust::load(shared, directory)?;
            self.unread_trust = None;
        }
        if self.mirror.maintain(shared)? {
            self.replay_at = self.replay_at.map(|_| shared.now());
        }
        halt::check(shared)?;
        shared.edit_view(&mut shared.lock(), |view| view.end_grace(shared.now()));
        check_meta(shared)?;
        trust::maintain(shared)?;
        self.leases.verify(shared)?;
        self.leases.register(shared)?;
        self.replay_own_journal(shared)?;
        if shared.lock().not_serving.take().is_some() {
            log::info!("cluster: coordinator {} is serving requests", shared.address);
        }
        if self.leases.campaign(shared)? {
            self.term = self.leases.leader_fence().map(Term::new);
            let state = &mut *shared.lock();
            state.leader = Some(Leader::new(&state.view));
        }
        let lead_at = match &mut self.term {
            Some(term) if self.leases.leader_fence().is_some() => {
                Some(term.tick(shared, &mut self.leases)?)
            }
            _ => None,
        };
        self.retry_delay = FIRST_RETRY;
        let grace_until = shared.lock().view.grace_until();
        let poll_at = tags::start_polls(&self.shared);
        let deadlines = [lead_at, poll_at, grace_until, self.replay_at, self.leases.campaign_at()];
        Ok(deadlines.into_iter().flatten().fold(self.mirror.deadline(shared), Ord::min))
    }

    /// Replays the entries that an earlier process, or a failed operation of this one, has left in
    /// the coordinator's own journal.
    fn replay_own_journal(&mut self, shared: &Shared) -> Result<(), NotServing> {
        let (now, mut state) = (shared.now(), shared.lock());
        let is_requested = std::mem::take(&mut state.needs_replay) || self.replay_at.is_none();
        if !is_requested && self.replay_at > Some(now) {
            return Ok(());
        }
        let prefix = journal_prefix(&shared.address);
        let has_leftovers =
            state.view.entries(&prefix).any(|(key, _)| !state.active_entries.contains(key));
        drop(state);
        if is_requested || has_leftovers {
            let replayed = journal::replay(shared, &mut self.leases, &shared.address, None)?;
            if replayed.is_none() && self.replay_at.is_none() {
                return Err(NotServing::Replaying);
            }
        }
        self.replay_at = Some(shared.now() + shared.timing.takeover);
        Ok(())
    }

    /// Makes the coordinator refuse API requests for `reason`. Returns when to try serving again.
    fn stop_serving(&mut self, shared: &Shared, reason: NotServing) -> BootInstant {
        let previous = shared.lock().not_serving.replace(reason.clone());
        let is_permanent = matches!(
            reason,
            NotServing::AddressInUse(_)
                | NotServing::OtherCluster
                | NotServing::NewerSchema
                | NotServing::UnreadableMeta
                | NotServing::UnreadableTrust(_)
        );
        if previous.is_none_or(|previous| discriminant(&previous) != discriminant(&reason)) {
            let level = if is_permanent { log::Level::Error } else { log::Level::Warn };
            log::log!(level, "cluster: not serving requests: {reason}");
            shared.nodes.lock().change_all();
        }
        match reason {
            NotServing::Store(_) | NotServing::Behind(_) => self.mirror.close(shared),
            NotServing::Replaying => {}
            // Errors are ignored, because a lease that is no longer renewed expires anyway.
            _ => drop(self.leases.release(shared)),
        }
        self.retry_at = shared.now() + shared.platform.jitter(self.retry_delay);
        // A leader renews its lease meanwhile, so a long delay would hold up all planning.
        let limit = shared.timing.max_retry.min(Millis(shared.timing.leader_ttl.0 / 4));
        self.retry_delay = Millis(2 * self.retry_delay.0).min(limit);
        self.retry_at
    }
}

/// Writes a new cluster ID if the cluster store has none, and raises an older schema version once
/// the store has a CA. Fails if that version is unreadable, or newer than bargee supports.
fn check_meta(shared: &Shared) -> Result<(), NotServing> {
    let (entry, meta, has_ca) = {
        let view = &shared.lock().view;
        (view.entry(&Key::Meta), view.meta(), view.entry(&Key::Authority).value.is_some())
    };
    if let Some(value) = &entry.value {
        // A newer schema may change every field except its version.
        let fields: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
        if fields["schema"].as_u64() > Some(SCHEMA_VERSION.into()) {
            return Err(NotServing::NewerSchema);
        }
        let meta = meta.ok_or(NotServing::UnreadableMeta)?;
        if has_ca && meta.schema < SCHEMA_VERSION {
            let writes = vec![Entry::json(&Key::Meta, &Meta { schema: SCHEMA_VERSION, ..meta })];
            shared.store.commit(&Transaction { expected: vec![entry], writes })?;
        }
        return Ok(());
    }
    let meta = Meta { schema: SCHEMA_VERSION, cluster: shared.platform.token() };
    let writes = vec![Entry::json(&Key::Meta, &meta)];
    if shared.store.commit(&Transaction { expected: vec![entry], writes })? {
        log::info!("cluster: created cluster {} in an empty cluster store", meta.cluster);
    }
    Ok(())
}
