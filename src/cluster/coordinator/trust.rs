//! Keeps a coordinator's [`Trust`] in its data directory, repairs a cluster store that has lost
//! data, and ends CA rotations.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::commit::delete_reports;
use super::error::NotServing;
use super::shared::Shared;
use crate::domain::cluster::transaction::encode;
use crate::domain::coordinator::admission::authority::finish_rotation;
use crate::domain::coordinator::trust::{Trust, has_leftover_reports};
use crate::domain::coordinator::view::ClusterView;
use crate::limits;
use crate::os::atomic_file;

const FILE_NAME: &str = "trust.json";

/// The file that holds a coordinator's [`Trust`].
pub(super) struct TrustFile {
    directory: PathBuf,
    saved: Arc<Trust>,
    /// True if the last write has failed, which is logged only once.
    has_failed: bool,
}

/// Reads the file in `directory`, if there is one, and makes [`save`] write to it. A file that
/// cannot be read is an error, because the coordinator would otherwise forget revoked keys.
pub(super) fn load(shared: &Shared, directory: &Path) -> Result<(), NotServing> {
    let path = directory.join(FILE_NAME);
    let failed = |cause: &str| {
        NotServing::UnreadableTrust(format!("failed to read {}: {cause}", path.display()))
    };
    let saved: Arc<Trust> = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Arc::default(),
        Err(error) => return Err(failed(&error.to_string())),
        // The parser's message could quote the CA's key.
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| failed("the file is damaged"))?,
    };
    shared.lock().trust = Arc::clone(&saved);
    *shared.trust_file.lock() =
        Some(TrustFile { directory: directory.to_owned(), saved, has_failed: false });
    Ok(())
}

/// Writes the coordinator's [`Trust`] to its file if it has changed. After a failure, the next tick
/// tries again.
pub(super) fn save(shared: &Shared) {
    let mut file = shared.trust_file.lock();
    let Some(file) = file.as_mut() else { return };
    let trust = Arc::clone(&shared.lock().trust);
    if trust != file.saved
        && let Err(error) = write(&file.directory, &trust)
    {
        if !std::mem::replace(&mut file.has_failed, true) {
            let path = file.directory.join(FILE_NAME);
            log::error!("cluster: failed to write {}, retrying: {error}", path.display());
        }
        return;
    }
    (file.saved, file.has_failed) = (trust, false);
}

fn write(directory: &Path, trust: &Trust) -> io::Result<()> {
    atomic_file::create_private_directory(directory)?;
    atomic_file::replace(&directory.join(FILE_NAME), 0o600, &mut |out| {
        out.write_all(&encode(trust))
    })
}

/// Makes the writes that are due, and waits until the view shows them, so that the leader never
/// plans from a store that has lost data and does not say so yet.
pub(super) fn maintain(shared: &Shared) -> Result<(), NotServing> {
    for _ in 0..limits::CLUSTER_COMMIT_ATTEMPTS {
        let mut guard = shared.lock();
        let state = &mut *guard;
        if !state.is_trust_due {
            return Ok(());
        }
        if state.trust.is_foreign(&state.view) {
            return Err(NotServing::OtherCluster);
        }
        if let Some(node) = state.trust.unfinished_removal(&state.view).cloned() {
            drop(guard);
            delete_reports(shared, &node)?;
            wait_for(shared, |view| !has_leftover_reports(view, &node))?;
            continue;
        }
        let has_lost = state.trust.has_lost(&state.view) && !state.view.is_unconfirmed();
        let is_moving = state.trust.has_seen_final_backup();
        let repair = state.trust.next_repair(&state.view, || shared.platform.token());
        let is_repair = repair.is_some();
        let now_ms = shared.platform.now().wall_ms;
        let Some(transaction) = repair.or_else(|| finish_rotation(&state.view, now_ms)) else {
            Arc::make_mut(&mut state.trust).accept(&state.view);
            state.is_trust_due = false;
            return Ok(());
        };
        drop(guard);
        match shared.store.commit(&transaction)? {
            true if has_lost && is_moving => log::info!(
                "cluster: the cluster store is new; run `bargee cluster restore` with the final \
                 backup"
            ),
            true if has_lost => log::warn!(
                "cluster: the cluster store has lost data; no replicas are placed until \
                 `bargee cluster confirm`, and all join tokens and API tokens are deleted"
            ),
            true if !is_repair => {
                log::info!("cluster: every node has the new CA; retired the old one")
            }
            _ => {}
        }
        wait_for(shared, |view| !transaction.expected.iter().all(|entry| view.holds(entry)))?;
    }
    Err(NotServing::Behind("it is repairing a store that has lost data"))
}

fn wait_for(shared: &Shared, condition: impl Fn(&ClusterView) -> bool) -> Result<(), NotServing> {
    let behind = NotServing::Behind("it has not received the latest committed change");
    shared.wait_for(condition).then_some(()).ok_or(behind)
}
