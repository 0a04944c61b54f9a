//! Implements the API's `Backend` trait on top of the running agent.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, TrySendError, bounded};
use parking_lot::Mutex;

use super::inventory::{self, Inventory};
use super::tokens::Tokens;
use crate::agent::monitor::message::Message;
use crate::agent::stats::usage::UsageSamples;
use crate::agent::{AgentContext, now};
use crate::api::backend::counters::Counters;
use crate::api::backend::role::Role;
use crate::api::backend::{
    ApplyOptions, Backend, BackendError, ExecInput, ExecOutput, Identity, LogEntries, LogSelection,
    ManifestFile, PruneResult, Usage, WithUsers,
};
use crate::config::Config;
use crate::domain::ids::{ContainerId, Source, TaskId, Uid};
use crate::domain::protocol::request::{Apply, Request, WorkloadAction};
use crate::domain::protocol::response::{Applied, AppliedRegistry, Rejection, Response};
use crate::domain::record::journal_entry::Entry;
use crate::domain::record::one_off::OneOffRun;
use crate::domain::runtime::error::EngineError;
use crate::domain::runtime::inventory::{StoredImage, StoredVolume};
use crate::domain::runtime::streams::Attach;
use crate::domain::spec::workload::Image;
use crate::domain::status::node::NodeStatus;
use crate::domain::status::task::Task;
use crate::domain::status::transition::Transition;
use crate::domain::status::workload::WorkloadStatus;
use crate::domain::time::Now;
use crate::engine::LogOptions;
use crate::limits;
use crate::manifest::Documents;
use crate::os::cancel::Cancel;
use crate::os::random;

/// The API backend of a running agent. Serves reads from the `StatusCache`, and forwards requests
/// that change state to the monitor thread, which owns the reconciler.
pub struct AgentBackend {
    identity: Identity,
    /// The configuration in effect. A reload (SIGHUP) replaces it.
    pub config: Mutex<Config>,
    pub tokens: Tokens,
    context: AgentContext,
    usage_samples: UsageSamples,
    inventory: Inventory,
}

impl AgentBackend {
    pub fn new(
        identity: Identity,
        config: &Config,
        tokens: Tokens,
        context: AgentContext,
        usage_samples: UsageSamples,
    ) -> Self {
        Self {
            identity,
            config: Mutex::new(config.clone()),
            tokens,
            context,
            usage_samples,
            inventory: Inventory::default(),
        }
    }

    /// Sends a request to the monitor thread and waits for the response. Returns the response
    /// together with the store revision that includes the change.
    fn send_request(&self, request: Request) -> Result<(Response, u64), BackendError> {
        let (response_sender, response_receiver) = bounded(1);
        match self.context.inbox.try_send(Message::Request(request, response_sender)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                let text = "the agent is busy; retry in a few seconds".to_owned();
                return Err(BackendError::Rejected(Rejection::Busy(text)));
            }
            Err(TrySendError::Disconnected(_)) => return Err(stopping_error()),
        }
        match response_receiver.recv_timeout(Duration::from_millis(limits::REQUEST_TIMEOUT_MS)) {
            Ok((Response::Rejected(rejection), _)) => Err(BackendError::Rejected(rejection)),
            Ok(response) => Ok(response),
            Err(RecvTimeoutError::Timeout) => Err(BackendError::Timeout),
            Err(RecvTimeoutError::Disconnected) => Err(stopping_error()),
        }
    }

    /// Parses and validates the manifest files.
    fn parse(&self, files: &[ManifestFile]) -> Result<Documents, BackendError> {
        let files: Vec<(String, String)> =
            files.iter().map(|file| (file.name.clone(), file.text.clone())).collect();
        self.context.parse_manifests(&files).map_err(BackendError::Invalid)
    }

    /// Sends a request that starts a background task. Returns the task ID and the store revision.
    fn start_task(&self, request: Request) -> Result<(TaskId, u64), BackendError> {
        match self.send_request(request)? {
            (Response::Accepted(task), revision) => Ok((task, revision)),
            (other, _) => {
                Err(BackendError::Unavailable(format!("bug: unexpected response {other:?}")))
            }
        }
    }
}

fn stopping_error() -> BackendError {
    BackendError::Unavailable("the agent is stopping".to_owned())
}

fn generate_uid() -> Result<Uid, BackendError> {
    let mut bytes = [0; 16];
    random::fill(&mut bytes).map_err(|error| {
        BackendError::Unavailable(format!("failed to generate a workload UID: {error}"))
    })?;
    Ok(Uid::from_random(bytes))
}

impl Backend for AgentBackend {
    fn workloads(&self) -> Vec<Arc<WorkloadStatus>> {
        self.context.status_cache.workloads()
    }

    fn workload(&self, uid: &Uid) -> Option<Arc<WorkloadStatus>> {
        self.context.status_cache.workload(uid)
    }

    fn usage(&self, uid: &Uid) -> Option<Usage> {
        self.usage_samples.read().get(uid).copied()
    }

    fn revision(&self) -> u64 {
        self.context.status_cache.revision()
    }

    fn status(&self) -> Arc<NodeStatus> {
        self.context.status_cache.status()
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.context.status_cache.task(id)
    }

    fn apply(
        &self,
        files: &[ManifestFile],
        options: ApplyOptions,
    ) -> Result<(Vec<Applied>, Vec<AppliedRegistry>, u64), BackendError> {
        let Documents { workloads, registries } = self.parse(files)?;
        let uids = workloads.iter().map(|_| generate_uid()).collect::<Result<_, _>>()?;
        let manifests = workloads.into_iter().map(Arc::new).collect();
        let ApplyOptions { dry_run, prune, start, overcommit } = options;
        let source = Source::Local;
        let apply =
            Apply { source, manifests, registries, uids, dry_run, prune, start, overcommit };
        match self.send_request(Request::Apply(apply))? {
            (Response::Applied(workloads, registries), revision) => {
                Ok((workloads, registries, revision))
            }
            (other, _) => {
                Err(BackendError::Unavailable(format!("bug: unexpected response {other:?}")))
            }
        }
    }

    fn set_resources(
        &self,
        uid: &Uid,
        expected_generation: u64,
        manifest: &ManifestFile,
    ) -> Result<(Vec<Applied>, u64), BackendError> {
        let Documents { workloads, .. } = self.parse(std::slice::from_ref(manifest))?;
        let [resized] = <[_; 1]>::try_from(workloads).map_err(|_| {
            BackendError::Unavailable(
                "bug: expected a manifest with exactly one workload".to_owned(),
            )
        })?;
        match self.send_request(Request::SetResources(
            uid.clone(),
            expected_generation,
            Arc::new(resized),
        ))? {
            (Response::Applied(workloads, _), revision) => Ok((workloads, revision)),
            (other, _) => {
                Err(BackendError::Unavailable(format!("bug: unexpected response {other:?}")))
            }
        }
    }

    fn run_one_off(
        &self,
        files: &[ManifestFile],
        one_off: OneOffRun,
        id: Option<u128>,
    ) -> Result<(Vec<Applied>, u64), BackendError> {
        let Documents { mut workloads, registries } = self.parse(files)?;
        let (Some(manifest), true, true) =
            (workloads.pop(), workloads.is_empty(), registries.is_empty())
        else {
            let text = "a one-off run takes exactly one workload and no other documents";
            return Err(BackendError::Rejected(Rejection::Manifest(text.to_owned())));
        };
        let uid = id.map_or_else(generate_uid, |id| Ok(Uid::from_random(id.to_be_bytes())))?;
        match self.send_request(Request::Run(Arc::new(manifest), uid, one_off))? {
            (Response::Applied(applied, _), revision) => Ok((applied, revision)),
            (other, _) => {
                Err(BackendError::Unavailable(format!("bug: unexpected response {other:?}")))
            }
        }
    }

    fn request_action(
        &self,
        uid: &Uid,
        action: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError> {
        self.start_task(Request::Action(action, uid.clone()))
    }

    fn request_cascading_action(
        &self,
        uid: &Uid,
        action: WorkloadAction,
    ) -> Result<(TaskId, u64), BackendError> {
        self.start_task(Request::Cascade(action, uid.clone()))
    }

    fn journal(&self) -> Vec<Arc<Entry>> {
        self.context.status_cache.entries()
    }

    fn damaged_rows(&self) -> Result<Vec<Uid>, BackendError> {
        let (response_sender, response_receiver) = bounded(1);
        let timeout = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
        let sent = self.context.row_checks.send_timeout(response_sender, timeout).ok();
        let result = sent.and_then(|()| response_receiver.recv_timeout(timeout).ok());
        let result =
            result.unwrap_or_else(|| Err("timed out waiting for the store writer".to_owned()));
        result.map_err(|reason| {
            BackendError::Unavailable(format!("failed to read the store: {reason}"))
        })
    }

    fn submit_request(&self, request: Request) -> Result<String, BackendError> {
        match self.send_request(request)? {
            (Response::Done(text), _) => Ok(text),
            (other, _) => {
                Err(BackendError::Unavailable(format!("bug: unexpected response {other:?}")))
            }
        }
    }

    fn images(&self) -> Result<Vec<WithUsers<StoredImage>>, BackendError> {
        inventory::images(&self.context)
    }

    fn volumes(&self) -> Result<Vec<WithUsers<StoredVolume>>, BackendError> {
        inventory::volumes(&self.context)
    }

    fn remove_image(&self, name: &str) -> Result<String, BackendError> {
        self.inventory.remove_image(&self.context, name)
    }

    fn prune_images(&self, dry_run: bool) -> Result<PruneResult, BackendError> {
        self.inventory.prune_images(&self.context, dry_run)
    }

    fn pull_image(&self, image: &str) -> Result<(TaskId, u64), BackendError> {
        let image = Image { name: image.into(), platform: None };
        self.start_task(Request::Pull(image))
    }

    fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<StoredImage>, BackendError> {
        inventory::load_images(&self.context, archive)
    }

    fn remove_volume(&self, name: &str) -> Result<String, BackendError> {
        self.inventory.remove_volume(&self.context, name)
    }

    fn logs(
        &self,
        container: &ContainerId,
        part: LogSelection,
        cancel: &Cancel,
    ) -> Result<LogEntries, EngineError> {
        let options = LogOptions { follow: part.follow, tail: part.tail };
        Ok(Box::new(self.context.engine.get()?.log_entries(container, options, cancel)?))
    }

    fn output(
        &self,
        container: &ContainerId,
        follow: bool,
        cancel: &Cancel,
    ) -> Result<Box<dyn Read + Send>, EngineError> {
        self.context.engine.get()?.framed_logs(container, LogOptions { follow, tail: None }, cancel)
    }

    fn exec(
        &self,
        container: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<(ExecOutput, Option<ExecInput>), EngineError> {
        let mut exec = self.context.engine.get()?.exec_with(container, command, attach)?;
        let input = exec.take_input();
        Ok((Box::new(move |wait| exec.next(wait)), input))
    }

    fn transitions(&self, since: u64, wait: Duration) -> Vec<(u64, Arc<Transition>)> {
        self.context.status_cache.transitions(since, wait)
    }

    fn last_transition(&self) -> u64 {
        self.context.status_cache.last_transition()
    }

    fn counters(&self) -> Counters {
        self.context.status_cache.counters()
    }

    fn rotate_token(&self, role: Role) -> Result<String, BackendError> {
        self.tokens.rotate(role)
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.config.lock().entries().into_iter().map(|(key, value, _)| (key, value)).collect()
    }

    fn now(&self) -> Now {
        now()
    }

    fn is_stopping(&self) -> bool {
        self.context.status_cache.is_stopping()
    }
}
