//! Downloads models and knowledge bases and updates the directories through which containers see
//! them.
//!
//! Each piece of work gets its own thread, and the reconciler limits how many there are. The
//! threads are not joined at shutdown, because a download resumes after any interruption.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::agent::AgentContext;
use crate::agent::credentials::registry_auth::read_password;
use crate::agent::panic::catch_panic;
use crate::catalog::Catalog;
use crate::domain::ids::{PullId, Uid};
use crate::domain::protocol::Event;
use crate::domain::protocol::catalog::{
    CatalogEffect, CatalogEvent, CatalogLayout, ItemPull, LayoutOutcome,
};
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::{CatalogMounts, Mount, MountSource, Password};
use crate::domain::status::{ItemError, ItemErrorReason};
use crate::os::cancel::Cancel;

/// Starts and cancels the threads that download and mount models and knowledge bases. Called by the
/// monitor thread, and never blocks.
#[derive(Default)]
pub struct CatalogWorkers {
    pulls: HashMap<PullId, Arc<Cancel>>,
    /// The results of work for which no thread could be started. They are kept here because the
    /// monitor thread cannot wait for space in its own inbox.
    spawn_failures: VecDeque<CatalogEvent>,
}

impl CatalogWorkers {
    /// Starts or cancels the download or mount that `effect` describes.
    pub fn execute(&mut self, context: &AgentContext, effect: CatalogEffect) {
        match effect {
            CatalogEffect::Pull(id, pull) => {
                let cancel = Arc::clone(self.pulls.entry(id).or_default());
                let failure = move |message| {
                    let error = ItemError { reason: ItemErrorReason::Other, message };
                    CatalogEvent::Pulled(id, Err(error))
                };
                let work = move |context: &AgentContext| download(context, id, &pull, &cancel);
                self.spawn(context, "catalog-pull", work, failure);
            }
            CatalogEffect::CancelPull(id) => {
                if let Some(cancel) = self.pulls.get(&id) {
                    cancel.cancel();
                }
            }
            CatalogEffect::ApplyLayout(layout) => {
                let requested = Arc::clone(&layout);
                let failure = move |message: String| all_mounts_failed(&requested, &message);
                let work = move |context: &AgentContext| {
                    CatalogEvent::LayoutApplied(context.catalog.apply_layout(&layout))
                };
                self.spawn(context, "catalog-layout", work, failure);
            }
        }
    }

    /// Forgets the cancellation token of a download when `event` reports that it has ended.
    pub fn track_completion(&mut self, event: &Event) {
        if let Event::Catalog(CatalogEvent::Pulled(id, _)) = event {
            self.pulls.remove(id);
        }
    }

    /// Returns the result of a download or mount that failed because no thread could be started.
    pub fn take_spawn_failure(&mut self) -> Option<Event> {
        self.spawn_failures.pop_front().map(Event::Catalog)
    }

    /// Runs `work` on a new thread and sends its result to the reconciler. If `work` panics or the
    /// thread cannot be started, `failure` builds the result from an error message.
    fn spawn(
        &mut self,
        context: &AgentContext,
        name: &str,
        work: impl FnOnce(&AgentContext) -> CatalogEvent + Send + 'static,
        failure: impl Fn(String) -> CatalogEvent + Clone + Send + 'static,
    ) {
        let after_panic = failure.clone();
        let started = context.spawn(name, move |context| {
            let result = catch_panic("update models or knowledge bases", || Ok(work(&context)));
            context.send(Event::Catalog(result.unwrap_or_else(|panic| after_panic(panic.message))));
        });
        if let Err(error) = started {
            self.spawn_failures.push_back(failure(format!("failed to start a thread: {error}")));
        }
    }
}

fn download(context: &AgentContext, id: PullId, pull: &ItemPull, cancel: &Cancel) -> CatalogEvent {
    // Reserve the disk space for a later `model rm`, even on a node that has no containers yet.
    context.removal_reserve.replenish();
    // `Catalog::pull` limits the rate of progress reports. A progress report that finds the
    // reconciler's inbox full is dropped, because another report or the result follows.
    let mut report =
        |progress| context.try_send(Event::Catalog(CatalogEvent::Progress(id, progress)));
    let result = with_password_text(context, pull.clone())
        .and_then(|pull| context.catalog.pull(&pull, &mut report, cancel));
    CatalogEvent::Pulled(id, result)
}

/// Replaces the registry's password file or secret with its contents, read as for an image pull.
fn with_password_text(context: &AgentContext, mut pull: ItemPull) -> Result<ItemPull, ItemError> {
    let reason = ItemErrorReason::Pull(PullErrorReason::Auth);
    context
        .policy
        .check_registry(&pull.registry)
        .map_err(|message| ItemError { reason, message })?;
    if let Some(login) = &mut pull.registry.login {
        let (mounts, secrets) = (context.writable_mounts(), &context.secret_store);
        let text = read_password(&login.password, &pull.registry.name, &mounts, secrets);
        login.password = Password::Text(text.map_err(|message| ItemError { reason, message })?);
    }
    Ok(pull)
}

fn all_mounts_failed(layout: &CatalogLayout, message: &str) -> CatalogEvent {
    let failed_mounts = layout.mounts.keys().map(|key| (key.clone(), message.to_owned())).collect();
    CatalogEvent::LayoutApplied(LayoutOutcome { failed_mounts, ..LayoutOutcome::default() })
}

/// Returns the bind mounts through which the containers of workload `uid` see its models and
/// knowledge bases.
pub fn bind_mounts(catalog: &Catalog, uid: &Uid, mounts: &CatalogMounts) -> Vec<Mount> {
    let bind_mounts = mounts.iter().map(|(kind, mount)| {
        let path = catalog.mount_path(&(uid.clone(), *kind)).display().to_string();
        let source = MountSource::Host { path, mounted: false };
        Mount { read_only: mount.read_only, ..Mount::new(source, &mount.bind_path) }
    });
    bind_mounts.collect()
}
