//! The thread that changes the embedded store: it commits transactions and expires leases.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use parking_lot::Mutex;

use super::SharedContents;
use super::contents::{Change, Changes, Contents};
use super::database::{Database, DatabaseError};
use crate::cluster::Platform;
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::Millis;
use crate::limits::CLUSTER_EMBEDDED_QUEUE;

/// The delay between attempts to open a database that cannot be used.
const REOPEN_DELAY: Duration = Duration::from_secs(2);
/// The delay between attempts to send changes to a watch whose channel is full.
const BACKLOG_DELAY: Duration = Duration::from_millis(10);
/// How long the thread sleeps if it has nothing to do.
const IDLE_DELAY: Duration = Duration::from_secs(3_600);

/// A transaction that waits to be committed.
pub struct Request {
    pub transaction: Transaction,
    /// The TTL of the keys that the transaction puts, if they are leased.
    pub ttl: Option<Millis>,
    pub reply: Sender<StoreResult<bool>>,
}

/// The owner of the database.
pub struct Writer {
    path: PathBuf,
    platform: Arc<dyn Platform>,
    /// `None` while `contents` holds an error.
    database: Option<Database>,
    contents: SharedContents,
}

impl Writer {
    /// Opens the database. If that fails, the contents hold the error until a later attempt works.
    pub fn open(path: &Path, platform: Arc<dyn Platform>) -> (Self, SharedContents) {
        let contents = Arc::new(Mutex::new(Ok(Contents::default())));
        let path = path.to_owned();
        let mut writer = Self { path, platform, database: None, contents: Arc::clone(&contents) };
        writer.reopen();
        (writer, contents)
    }

    /// Serves `requests` until the channel disconnects.
    pub fn run(mut self, requests: &Receiver<Request>) {
        loop {
            let first = match requests.recv_timeout(self.delay()) {
                Err(RecvTimeoutError::Disconnected) => return self.close("it was closed"),
                received => received.ok(),
            };
            // SQLite would go on writing to a deleted file, and lose those writes at a restart.
            if self.database.as_ref().is_none_or(|database| !database.is_at(&self.path)) {
                self.reopen();
            }
            self.expire();
            let group = first.into_iter().chain(requests.try_iter().take(CLUSTER_EMBEDDED_QUEUE));
            let group: Vec<Request> = group.collect();
            let results = self.commit(&group);
            for (index, request) in group.iter().enumerate() {
                let result = results.as_ref().map(|all| all[index]).map_err(Clone::clone);
                // The caller may have stopped waiting.
                let _ = request.reply.send(result);
            }
        }
    }

    fn delay(&self) -> Duration {
        let now = self.platform.now().instant;
        match &*self.contents.lock() {
            Err(_) => REOPEN_DELAY,
            Ok(contents) if contents.has_backlog() => BACKLOG_DELAY,
            Ok(contents) => contents.expire_at().map_or(IDLE_DELAY, |at| at.since(now).into()),
        }
    }

    fn reopen(&mut self) {
        self.database = None;
        match Database::open(&self.path) {
            Ok((database, stored)) => {
                let mut contents = Contents::default();
                contents.apply(stored, self.platform.now().instant);
                self.database = Some(database);
                *self.contents.lock() = Ok(contents);
            }
            Err(error) => self.close(&format!("failed to open it: {error}{}", error.advice())),
        }
    }

    /// Closes the database and ends the watches. Calls fail for `cause` until it is opened again.
    fn close(&mut self, cause: &str) {
        self.database = None;
        *self.contents.lock() = Err(self.unreachable(cause));
    }

    fn unreachable(&self, cause: &str) -> ClusterStoreError {
        ClusterStoreError::Unreachable(format!("{}: {cause}", self.path.display()))
    }

    fn expire(&mut self) {
        let now = self.platform.now().instant;
        let expired = self.contents.lock().as_mut().map(|it| it.expired(now)).unwrap_or_default();
        // Leases also expire on a full disk. They only get another TTL when the store next opens.
        if let Err(error) = self.store(&expired) {
            log::warn!("cluster: failed to store the expiry of a lease: {error}");
        }
        self.publish(expired);
    }

    /// Commits the transactions whose conditions hold, in order. Returns which those are.
    fn commit(&mut self, group: &[Request]) -> StoreResult<Vec<bool>> {
        let mut changes = Changes::new();
        let results: Vec<bool> = {
            let contents = self.contents.lock();
            let contents = contents.as_ref().map_err(Clone::clone)?;
            group.iter().map(|request| stage(contents, &mut changes, request)).collect()
        };
        self.store(&changes)?;
        self.publish(changes);
        Ok(results)
    }

    fn store(&mut self, changes: &Changes) -> StoreResult<()> {
        let Some(database) = &mut self.database else { return Ok(()) };
        match database.write(changes) {
            Ok(()) => Ok(()),
            Err(DatabaseError::Full) => Err(ClusterStoreError::Rejected(format!(
                "{}: {}",
                self.path.display(),
                DatabaseError::Full
            ))),
            // The changes may be on the disk, so the copy in memory must be read from there again.
            Err(error) => {
                let cause = format!("failed to write to it: {error}{}", error.advice());
                self.close(&cause);
                Err(self.unreachable(&cause))
            }
        }
    }

    fn publish(&self, changes: Changes) {
        let now = self.platform.now().instant;
        if let Ok(contents) = &mut *self.contents.lock() {
            contents.apply(changes, now);
        }
    }
}

/// Adds the writes of `request` to `changes` and returns true, if its conditions hold after the
/// changes that are there already.
fn stage(contents: &Contents, changes: &mut Changes, request: &Request) -> bool {
    let current = |changes: &Changes, key: &str| -> Option<Value> {
        changes.get(key).map_or_else(|| contents.get(key).cloned(), |change| change.value.clone())
    };
    let Transaction { expected, writes } = &request.transaction;
    if expected.iter().any(|entry| current(changes, &entry.key) != entry.value) {
        return false;
    }
    for Entry { key, value } in writes {
        if value.is_some() || current(changes, key).is_some() {
            changes.insert(key.clone(), Change { value: value.clone(), ttl: request.ttl });
        }
    }
    true
}
