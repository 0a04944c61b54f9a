//! Fault injection for calls to a cluster store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::cluster::store::{ClusterStore, ClusterStoreError, Lease, StoreResult, Watch};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::Millis;

/// A call to a [`ClusterStore`], with its main argument.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    /// [`ClusterStore::get`] of this key.
    Get(&'a str),
    /// [`ClusterStore::list`] of this prefix.
    List(&'a str),
    /// [`ClusterStore::commit`] of this transaction.
    Commit(&'a Transaction),
    /// [`ClusterStore::acquire_if`] with this expected entry.
    Acquire(&'a Entry),
    /// [`ClusterStore::keep_alive`] of this lease.
    KeepAlive(&'a Lease),
    /// [`ClusterStore::watch`].
    Watch,
}

impl Call<'_> {
    /// Returns true if the call can change a key.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Commit(_) | Self::Acquire(_))
    }
}

/// Whether the fault injection callback of a [`HookedStore`] runs before or after a store call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Before the call reaches the store. An error from the hook prevents the call.
    Before,
    /// After the call has taken effect. An error from the hook replaces the reply.
    After,
}

type Hook = Arc<dyn Fn(&Call<'_>, Phase) -> StoreResult<()> + Send + Sync>;

/// A [`ClusterStore`] wrapper that runs a test's callback (the hook) before and after each call, to
/// observe calls or inject failures. Clones share the hook.
#[derive(Clone)]
pub struct HookedStore {
    inner: Arc<dyn ClusterStore>,
    hook: Arc<Mutex<Option<Hook>>>,
    is_unreachable: Arc<AtomicBool>,
}

impl HookedStore {
    /// Wraps the cluster store `inner`. Calls pass through unchanged until [`Self::set_hook`]
    /// installs a fault injection callback.
    pub fn new(inner: impl ClusterStore + 'static) -> Self {
        Self { inner: Arc::new(inner), hook: Arc::default(), is_unreachable: Arc::default() }
    }

    /// Sets the callback that runs before and after each store call. No lock is held while it runs,
    /// so it may call the store or replace itself.
    pub fn set_hook(
        &self,
        hook: impl Fn(&Call<'_>, Phase) -> StoreResult<()> + Send + Sync + 'static,
    ) {
        *self.hook.lock() = Some(Arc::new(hook));
    }

    /// Removes the callback that [`Self::set_hook`] installed.
    pub fn clear_hook(&self) {
        *self.hook.lock() = None;
    }

    /// Makes all store calls fail as unreachable, or work again. A hook can use this to simulate
    /// that the caller was killed during the current call. Open watches continue.
    pub fn set_unreachable(&self, is_unreachable: bool) {
        self.is_unreachable.store(is_unreachable, Ordering::Relaxed);
    }

    fn run<T>(&self, call: Call<'_>, send: impl FnOnce() -> StoreResult<T>) -> StoreResult<T> {
        self.run_hook(&call, Phase::Before)?;
        let reply = send();
        self.run_hook(&call, Phase::After)?;
        reply
    }

    fn run_hook(&self, call: &Call<'_>, phase: Phase) -> StoreResult<()> {
        let hook = self.hook.lock().clone();
        hook.map_or(Ok(()), |hook| hook(call, phase))?;
        if self.is_unreachable.load(Ordering::Relaxed) {
            return Err(ClusterStoreError::Unreachable("injected fault".to_owned()));
        }
        Ok(())
    }
}

impl ClusterStore for HookedStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.run(Call::Get(key), || self.inner.get(key))
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.run(Call::List(prefix), || self.inner.list(prefix))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.run(Call::Commit(transaction), || self.inner.commit(transaction))
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        self.run(Call::Acquire(expected), || {
            self.inner.acquire_if(conditions, expected, value, ttl)
        })
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        self.run(Call::KeepAlive(lease), || self.inner.keep_alive(lease))
    }

    fn watch(&self) -> StoreResult<Watch> {
        self.run(Call::Watch, || self.inner.watch())
    }
}
