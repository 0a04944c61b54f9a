//! Schedules the downloads of models and knowledge bases, retries those that fail, and commits
//! their results.

use std::mem;
use std::sync::Arc;

use super::{Catalog, describe_unknown_registry, find_registry, retry_delay};
use crate::domain::ids::{PullId, TaskId};
use crate::domain::protocol::Effect;
use crate::domain::protocol::catalog::{CatalogEffect, ItemPull, StoredCatalog};
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::{ItemKey, Registries};
use crate::domain::state::Cx;
use crate::domain::status::{
    ItemContent, ItemError, ItemErrorReason, ItemState, PullProgress, TaskAction, TaskState,
};
use crate::domain::tasks::Tasks;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The download of a model or knowledge base that is not `Ready`.
#[derive(Debug, Default)]
pub(super) struct Download {
    phase: Phase,
    /// The number of consecutive failed attempts to download the model or knowledge base.
    failures: u32,
    /// The number of attempts that downloaded at least 1 MiB and then found the data unusable.
    wasted_attempts: u32,
    /// Why the previous download attempt failed.
    last_failure: Option<ItemErrorReason>,
    /// True if the files of the last successful download are no longer on disk.
    pub replaces_lost_files: bool,
    /// The task through which API clients follow the download, if a user requested it.
    task: Option<TaskId>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Queued,
    Running {
        id: PullId,
        timeout_at: BootInstant,
        progress: PullProgress,
        /// Download progress that is reported before this time is not published, to limit the rate
        /// of status updates.
        next_progress_at: BootInstant,
    },
    /// The downloaded files are safely on disk, but the download is not recorded in the store yet.
    Finished(ItemContent),
    Failed {
        error: ItemError,
        retry_at: Option<BootInstant>,
    },
}

impl Download {
    pub fn state(&self) -> ItemState {
        match &self.phase {
            Phase::Queued => ItemState::Pending,
            Phase::Running { progress, .. } => ItemState::Pulling(*progress),
            &Phase::Finished(ItemContent { total_bytes, .. }) => {
                ItemState::Pulling(PullProgress { done_bytes: total_bytes, total_bytes })
            }
            Phase::Failed { error, retry_at } => {
                ItemState::Failed { error: error.clone(), retry_at: *retry_at }
            }
        }
    }

    /// Returns when the download times out or is retried.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            Phase::Running { timeout_at, .. } => Some(timeout_at),
            Phase::Failed { retry_at, .. } => retry_at,
            Phase::Queued | Phase::Finished(_) => None,
        }
    }

    /// Returns the downloaded files if they are waiting to be recorded in the store.
    pub fn uncommitted(&self) -> Option<&ItemContent> {
        if let Phase::Finished(content) = &self.phase { Some(content) } else { None }
    }

    pub fn is_queued(&self) -> bool {
        matches!(self.phase, Phase::Queued)
    }

    fn is_attempt(&self, pull: PullId) -> bool {
        matches!(self.phase, Phase::Running { id, .. } if id == pull)
    }

    /// Counts a failure of the current download attempt. Returns the delay before the next one, or
    /// `None` if only a change to the Registry resources or another build can help.
    fn count_failure(&mut self, reason: ItemErrorReason) -> Option<Millis> {
        use ItemErrorReason::{DigestMismatch, InvalidContent, UnknownRegistry, UnsafePath};
        self.failures = self.failures.saturating_add(1);
        let delay = retry_delay(self.failures);
        match (reason, &self.phase) {
            (UnknownRegistry | ItemErrorReason::NotCompiledIn, _) => None,
            // Unusable data must be downloaded again in full, possibly over a metered connection,
            // so the delay also grows with its size.
            (DigestMismatch | InvalidContent | UnsafePath, Phase::Running { progress, .. })
                if progress.done_bytes >= 1 << 20 =>
            {
                let per_mib = limits::ITEM_RETRY_DELAY_MS << self.wasted_attempts.min(32);
                self.wasted_attempts = self.wasted_attempts.saturating_add(1);
                let by_size = per_mib.saturating_mul(progress.done_bytes >> 20);
                Some(Millis(by_size.min(limits::ITEM_REDOWNLOAD_MAX_DELAY_MS).max(delay.0)))
            }
            _ => Some(delay),
        }
    }

    /// Cancels the running download attempt, if there is one, and queues a new one.
    fn requeue(&mut self, cx: &mut Cx) {
        if let Phase::Running { id, .. } = mem::take(&mut self.phase) {
            cx.out.emit(Effect::Catalog(CatalogEffect::CancelPull(id)));
        }
    }
}

impl Catalog {
    /// Switches to the newly committed set of models and knowledge bases. Ends the downloads that
    /// the commit recorded or made obsolete, and queues the new ones.
    pub fn set_items(&mut self, cx: &mut Cx, tasks: &mut Tasks, all: Arc<StoredCatalog>) {
        let before = mem::replace(&mut self.stored, all.clone());
        self.commit_retry_at = None;
        self.mounts.request_layout();
        // A newly declared name may be a renamed model or knowledge base, whose download reuses the
        // old files.
        if all.keys().all(|key| before.contains_key(key)) {
            let contents = before.values().filter_map(|stored| stored.content.as_ref());
            self.mounts.formerly_used.extend(contents.map(|content| content.digest.clone()));
        }
        for key in all.keys().chain(before.keys().filter(|key| !all.contains_key(key))) {
            let (old, new) = (before.get(key), all.get(key));
            if let Some((from, to)) =
                old.zip(new).map(|(old, new)| (old.item.source, new.item.source))
                && from != to
            {
                let (from, to) = (from.as_str(), to.as_str());
                cx.out.warn(format!(
                    "{key} from source {from} was replaced by the one with the same name from \
                     source {to}; to keep both, declare the replaced one under another name"
                ));
            }
            let is_obsolete = old.map(|old| &old.item.spec) != new.map(|new| &new.item.spec);
            let recorded = new.filter(|new| !new.needs_pull).and_then(|new| new.content.as_ref());
            let finished = self.downloads.get(key).and_then(Download::uncommitted);
            let ready = recorded.filter(|_| recorded == finished);
            if (is_obsolete || ready.is_some())
                && let Some(mut download) = self.downloads.remove(key)
            {
                download.requeue(cx);
                let (state, text) = match ready {
                    Some(content) => {
                        self.mounts.wake_users(cx, key, true);
                        let text = format!("{key} is ready at {}", content.resolved_revision);
                        cx.out.info(&text);
                        let previous = old.and_then(|old| old.content.as_ref());
                        let is_same = previous.is_some_and(|old| old.digest == content.digest);
                        let files = if is_same { "are unchanged" } else { "were updated" };
                        (TaskState::Done, format!("{text}; its files {files}"))
                    }
                    None => (TaskState::Superseded, format!("a later change to {key}")),
                };
                download.task.into_iter().for_each(|task| tasks.end(cx, task, state, &*text));
            }
            if new.is_some_and(|new| new.needs_pull) {
                self.downloads.entry(key.clone()).or_default();
            }
            if old != new || ready.is_some() {
                self.on_item_changed(cx, key);
            }
        }
    }

    /// Queues a failed download of a model or knowledge base again.
    pub fn retry(&mut self, cx: &mut Cx, key: &ItemKey) {
        if let Some(download) = self.downloads.get_mut(key)
            && matches!(download.phase, Phase::Failed { .. })
        {
            (download.phase, download.failures) = (Phase::Queued, 0);
            self.on_item_changed(cx, key);
        }
    }

    /// Returns the task that tracks the download which a user has just requested and the store has
    /// recorded. Several requests for the same download share one task.
    pub fn follow_pull(&mut self, cx: &mut Cx, tasks: &mut Tasks, key: &ItemKey) -> TaskId {
        self.retry(cx, key);
        let download = self.downloads.entry(key.clone()).or_default();
        *download
            .task
            .get_or_insert_with(|| tasks.open(cx, TaskAction::Pull, None, &key.to_string()))
    }

    /// Restarts the unfinished downloads whose Registry resource differs between `before` and
    /// `after`, because its old settings may be why they fail.
    pub fn on_registries_changed(&mut self, cx: &mut Cx, before: &Registries, after: &Registries) {
        for (key, stored) in self.stored.clone().iter() {
            let name = &stored.item.spec.registry;
            if let Some(download) = self.downloads.get_mut(key)
                && download.uncommitted().is_none()
                && before.get(name) != after.get(name)
            {
                download.requeue(cx);
                download.failures = 0;
                self.on_item_changed(cx, key);
            }
        }
    }

    /// Fails the downloads that have timed out, and starts the queued ones that may run now.
    pub fn advance_downloads(&mut self, cx: &mut Cx, tasks: &mut Tasks, registries: &Registries) {
        let now = cx.now();
        let is_due = |download: &Download| download.deadline().is_some_and(|at| at <= now);
        while let Some((key, download)) = self.downloads.iter_mut().find(|(_, one)| is_due(one)) {
            let (key, is_timeout) = (key.clone(), matches!(download.phase, Phase::Running { .. }));
            download.requeue(cx);
            self.on_item_changed(cx, &key);
            if is_timeout {
                let hours = limits::ITEM_PULL_TIMEOUT_MS / 3_600_000;
                let message = format!("the download did not finish within {hours} hours");
                let reason = ItemErrorReason::Pull(PullErrorReason::Stalled);
                self.fail(cx, tasks, &key, ItemError { reason, message });
            }
        }
        // Start no download while unused model and knowledge base files are being deleted, because
        // the cleanup would also delete the new download's files.
        while !cx.env.suspended
            && !self.mounts.is_deleting_contents()
            && self.active_pulls.len() < limits::MAX_CONCURRENT_ITEM_PULLS
            && let Some(key) = self.next_queued()
        {
            self.start(cx, tasks, registries, key);
        }
    }

    /// Returns the first queued download whose previous attempt has ended. Two attempts at once
    /// would write to the same partial files.
    fn next_queued(&self) -> Option<ItemKey> {
        let queued = self.downloads.iter().filter(|(_, download)| download.is_queued());
        let is_active = |key| self.active_pulls.values().any(|active| active == key);
        queued.map(|(key, _)| key).find(|&key| !is_active(key)).cloned()
    }

    fn start(&mut self, cx: &mut Cx, tasks: &mut Tasks, registries: &Registries, key: ItemKey) {
        let Some((stored, download)) = self.stored.get(&key).zip(self.downloads.get_mut(&key))
        else {
            return drop(self.downloads.remove(&key));
        };
        let spec = stored.item.spec.clone();
        let Some(registry) = find_registry(registries, &spec.registry) else {
            let message = describe_unknown_registry(&spec.registry);
            let error = ItemError { reason: ItemErrorReason::UnknownRegistry, message };
            return self.fail(cx, tasks, &key, error);
        };
        self.last_pull_id += 1;
        let (id, progress) = (PullId(self.last_pull_id), PullProgress::default());
        let timeout_at = cx.deadline_in(limits::ITEM_PULL_TIMEOUT_MS);
        download.phase = Phase::Running { id, timeout_at, progress, next_progress_at: cx.now() };
        if let Some(task) = download.task {
            tasks.publish_pull_progress(cx, task, progress, None);
        }
        if download.failures == 0 {
            cx.out.info(format!("pulling {key} from {}/{}", registry.host, spec.repo));
        }
        self.active_pulls.insert(id, key.clone());
        self.on_item_changed(cx, &key);
        let pull = Box::new(ItemPull { key, spec, registry });
        cx.out.emit(Effect::Catalog(CatalogEffect::Pull(id, pull)));
    }

    pub(super) fn on_progress(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        reported: PullProgress,
    ) {
        if let Some(download) = self.downloads.values_mut().find(|one| one.is_attempt(id))
            && let Phase::Running { progress, next_progress_at, .. } = &mut download.phase
            && *next_progress_at <= cx.now()
        {
            *progress = reported;
            *next_progress_at = cx.deadline_in(limits::ITEM_PROGRESS_INTERVAL_MS);
            self.is_status_stale = true;
            if let Some(task) = download.task {
                tasks.publish_pull_progress(cx, task, reported, None);
            }
        }
    }

    pub(super) fn on_pulled(
        &mut self,
        cx: &mut Cx,
        tasks: &mut Tasks,
        id: PullId,
        result: Result<ItemContent, ItemError>,
    ) {
        let Some(key) = self.active_pulls.remove(&id) else { return };
        // Request a cleanup: unused files cannot be deleted during a download, so some may be left.
        self.mounts.request_layout();
        let Some(download) = self.downloads.get_mut(&key).filter(|one| one.is_attempt(id)) else {
            return;
        };
        match result {
            Ok(content) => {
                (download.phase, self.is_status_stale) = (Phase::Finished(content), true)
            }
            Err(error) => self.fail(cx, tasks, &key, error),
        }
    }

    fn fail(&mut self, cx: &mut Cx, tasks: &mut Tasks, key: &ItemKey, error: ItemError) {
        let Some(download) = self.downloads.get_mut(key) else { return };
        let delay = download.count_failure(error.reason);
        let is_repeat = download.last_failure.replace(error.reason) == Some(error.reason);
        // A device can be offline for weeks, so a failure that keeps repeating is logged only once.
        if download.failures == 1 || !is_repeat {
            let next = if delay.is_some() { "retrying with backoff" } else { "not retrying" };
            cx.out.warn(format!("failed to pull {key}: {error}; {next}"));
        }
        if let Some(task) = download.task.take() {
            let reason = match error.reason {
                ItemErrorReason::Pull(reason) => Some(reason),
                _ => None,
            };
            tasks.fail_pull(cx, task, reason, format!("{key}: {error}"));
        }
        download.phase = Phase::Failed { error, retry_at: delay.map(|delay| cx.now() + delay) };
        self.on_item_changed(cx, key);
    }

    /// Returns all models and knowledge bases with the finished downloads recorded, if there are
    /// any to commit now. The caller must commit the result.
    pub fn plan_finished(&mut self, cx: &Cx) -> Option<Arc<StoredCatalog>> {
        if self.commit_retry_at.is_some_and(|at| at > cx.now()) {
            return None;
        }
        let mut all = None;
        for (key, download) in &self.downloads {
            if let Some(content) = download.uncommitted()
                && let Some(stored) =
                    all.get_or_insert_with(|| StoredCatalog::clone(&self.stored)).get_mut(key)
            {
                (stored.content, stored.needs_pull) = (Some(content.clone()), false);
                stored.previous_spec = None;
            }
        }
        self.commit_retry_at = all.is_some().then(|| cx.retry_at());
        all.map(Arc::new)
    }
}
