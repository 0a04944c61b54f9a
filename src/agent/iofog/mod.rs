//! Connects the agent to an ioFog Controller: provisioning, deprovisioning, and the thread that
//! synchronizes with the Controller in between.
//!
//! That thread is never joined, because it may be waiting for the Controller. Instead it changes
//! files and sends events only while it holds the lock on [`LinkState`] and has not been stopped,
//! so a stopped thread has no further effect.

mod cleanup;
mod commands;
mod host;
mod local_api;
mod sessions;
mod sync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use parking_lot::{Mutex, MutexGuard};

use self::local_api::LocalApi;
use self::sessions::OwnApi;
use super::stats::usage::UsageSamples;
use super::{AgentContext, now};
use crate::api::RemoteStreams;
use crate::api::backend::{BackendError, BackendResult, ProvisionRequest};
use crate::config::Config;
use crate::domain::ids::Source;
use crate::domain::protocol::{Event, ManagedSnapshot, Rejection};
use crate::domain::status::{
    ControllerConnection, ControllerError, ControllerErrorReason, ControllerState, ManagedStatus,
};
use crate::domain::time::BootInstant;
use crate::iofog::{self, ControllerFiles, Identity, ProvisionError};
use crate::limits;
use crate::manifest::iofog::CONFIG_DIR;
use crate::os::clock;

/// The agent's connection to an ioFog Controller. Runs no synchronization thread until the node is
/// provisioned with a Controller.
pub struct ControllerLink {
    context: AgentContext,
    usage_samples: UsageSamples,
    files: ControllerFiles,
    reboot_command: Vec<String>,
    local_api_port: Option<u16>,
    own_api: OwnApi,
    agent_started_at: BootInstant,
    /// Locked during provisioning and deprovisioning, so that only one of them runs at a time.
    request_lock: Mutex<()>,
    state: Mutex<LinkState>,
}

/// The state that API requests share with the thread for the ioFog Controller. Its lock is never
/// held during a request to the Controller.
#[derive(Default)]
struct LinkState {
    identity: Option<Identity>,
    /// The sequence number of the last snapshot of the ioFog Controller's definitions that was sent
    /// to the reconciler.
    sequence: u64,
    /// Dropping this sender stops the thread that synchronizes with the ioFog Controller.
    stop: Option<Sender<()>>,
    /// The API for microservices, which runs while the node is provisioned.
    local_api: Option<LocalApi>,
}

impl ControllerLink {
    pub fn new(
        config: &Config,
        context: AgentContext,
        usage_samples: UsageSamples,
        streams: RemoteStreams,
    ) -> Arc<Self> {
        Arc::new(Self {
            context,
            usage_samples,
            files: ControllerFiles::new(&config.data_dir.value),
            reboot_command: config.reboot_command.value.clone(),
            local_api_port: config.local_api_port.value,
            own_api: OwnApi { streams, remote_exec: config.controller_remote_exec.value },
            agent_started_at: now().instant,
            request_lock: Mutex::default(),
            state: Mutex::default(),
        })
    }

    /// Reconnects to the ioFog Controller with the stored credentials when the agent starts. A
    /// damaged identity file is reported as a failed connection, and the Controller-managed
    /// workloads keep running.
    pub fn start(self: &Arc<Self>) {
        match self.files.load_identity() {
            Ok(identity) => {
                let mut state = self.state.lock();
                state.identity = identity;
                self.restart_thread(&mut state);
            }
            Err(message) => {
                self.start_local_api(&mut self.state.lock());
                let reason = ControllerErrorReason::Unauthorized;
                let state = ControllerState::Failed(ControllerError { reason, message });
                let connection =
                    ControllerConnection { url: String::new(), agent_id: String::new(), state };
                self.context.send(Event::ControllerConnection(Some(connection)));
            }
        }
    }

    /// Provisions the node with an ioFog Controller: obtains and stores the node's credentials, and
    /// starts to synchronize. Returns a message for the user.
    pub fn provision(self: &Arc<Self>, request: &ProvisionRequest) -> BackendResult<String> {
        let ProvisionRequest { url, key, ca } = request;
        let _lock = self.lock_for_request()?;
        let current_url = self.state.lock().identity.as_ref().map(|identity| identity.url.clone());
        if let Some(other) = current_url.filter(|current| current != url) {
            return Err(BackendError::Rejected(Rejection::Conflict(format!(
                "this device is already provisioned with the ioFog Controller at {other}; \
                 run `bargee deprovision` first, which removes that Controller's workloads"
            ))));
        }
        // The provisioning key works only once, so first make sure that the credentials it is
        // exchanged for can be stored.
        self.files.check_writable(ca.as_ref().map_or(0, String::len)).map_err(Rejection::Store)?;
        let engine = self.context.status_cache.status().engine_kind;
        let identity =
            iofog::provision(url, ca.as_deref(), key, engine).map_err(|error| match error {
                ProvisionError::Request(error) => BackendError::Controller(error),
                ProvisionError::Refused(_) => Rejection::Conflict(error.to_string()).into(),
            })?;
        self.files.store_identity(&identity).map_err(|error| {
            Rejection::Store(format!("{error}; the provisioning key is used up, so get a new one"))
        })?;
        let uuid = identity.uuid.clone();
        {
            let mut state = self.state.lock();
            state.identity = Some(identity);
            self.restart_thread(&mut state);
        }
        self.wait_for(limits::CONTROLLER_PUBLISH_TIMEOUT_MS, |managed| {
            managed.connection.as_ref().is_some_and(|connection| connection.agent_id == uuid)
        });
        let message = format!("provisioned with the ioFog Controller at {url} as agent {uuid}");
        log::info!("{message}");
        Ok(message)
    }

    /// Removes everything that the ioFog Controller defined, except volumes, and deletes the node's
    /// credentials for that Controller. Also works if there are no credentials. Returns a message
    /// for the user.
    pub fn deprovision(self: &Arc<Self>) -> BackendResult<String> {
        let _lock = self.lock_for_request()?;
        let cache = &self.context.status_cache;
        let workloads = cache.workloads().into_iter().filter(|w| w.source == Source::Managed);
        let uids: Vec<_> = workloads.map(|workload| workload.uid.clone()).collect();
        let had_connection = cache.status().managed.connection.is_some();
        let sequence = {
            let mut state = self.state.lock();
            state.stop = None;
            self.send_snapshot(&mut state, ManagedSnapshot::default())
        };
        let is_stored = |managed: &ManagedStatus| managed.applied_sequence >= sequence;
        let deleted = if self.wait_for(limits::REQUEST_TIMEOUT_MS, is_stored) {
            self.files.delete_identity()
        } else {
            Err("failed to deprovision: timed out writing to the agent's database".to_owned())
        };
        // If deprovisioning fails, the node keeps its credentials and resumes synchronizing with
        // the ioFog Controller.
        let mut state = self.state.lock();
        let identity = state.identity.take_if(|_| deleted.is_ok());
        self.restart_thread(&mut state);
        drop(state);
        deleted.map_err(Rejection::Store)?;
        self.context.send(Event::ControllerConnection(None));
        self.wait_for(limits::CONTROLLER_PUBLISH_TIMEOUT_MS, |managed| {
            managed.connection.is_none()
        });
        if !had_connection && uids.is_empty() {
            return Ok("this device is not provisioned with an ioFog Controller".to_owned());
        }
        let mut message =
            "deprovisioned; removing the ioFog Controller's workloads and keeping their volumes"
                .to_owned();
        if let Some(Err(error)) = identity.map(|identity| iofog::deprovision(&identity, &uids)) {
            message += &format!("; failed to notify the ioFog Controller: {error}");
        }
        log::info!("{message}");
        Ok(message)
    }

    fn lock_for_request(&self) -> Result<MutexGuard<'_, ()>, Rejection> {
        let text = "this device is being provisioned or deprovisioned; retry when that is done";
        self.request_lock.try_lock().ok_or_else(|| Rejection::Busy(text.to_owned()))
    }

    /// Replaces the background thread for the ioFog Controller. If the node has credentials for a
    /// Controller, the new thread synchronizes with it. Otherwise the thread deletes the
    /// Controller's remaining secrets once the workloads that mount them are gone.
    fn restart_thread(self: &Arc<Self>, state: &mut LinkState) {
        let (sender, stop) = bounded(0);
        state.stop = Some(sender);
        match state.identity {
            Some(_) => self.start_local_api(state),
            None => state.local_api = None,
        }
        let link = Arc::clone(self);
        let spawned = match state.identity.clone() {
            Some(identity) => {
                self.publish_connection(&identity, ControllerState::Connecting);
                self.context.spawn("iofog", move |_| sync::run(&link, &identity, &stop))
            }
            None if self.files.list_mounted().is_empty() => return,
            None => self.context.spawn("iofog-cleanup", move |context| {
                let changes = context.status_cache.subscribe();
                let defined = BTreeSet::new();
                while link
                    .lock_unless_stopped(&stop)
                    .is_some_and(|state| cleanup::delete_unused(&link, &state, &defined))
                {
                    crossbeam_channel::select! {
                        recv(stop) -> _ => return,
                        recv(changes) -> _ => {}
                    }
                }
            }),
        };
        if let Err(error) = spawned {
            log::error!(
                "failed to start the thread for the ioFog Controller: {error}; restart the agent"
            );
        }
    }

    /// Starts the API for microservices, unless it is running or turned off.
    fn start_local_api(&self, state: &mut LinkState) {
        if let (None, Some(port)) = (&state.local_api, self.local_api_port) {
            let config_dir = self.files.dir().join(CONFIG_DIR);
            state.local_api = Some(LocalApi::start(&self.context, config_dir, port));
        }
    }

    /// Locks the shared state for the thread that owns `stop`. Returns `None` if that thread was
    /// stopped or the agent is shutting down.
    fn lock_unless_stopped(&self, stop: &Receiver<()>) -> Option<MutexGuard<'_, LinkState>> {
        let state = self.state.lock();
        let is_current = stop.try_recv() == Err(TryRecvError::Empty);
        (is_current && !self.context.status_cache.is_stopping()).then_some(state)
    }

    /// Sends a snapshot of the ioFog Controller's definitions to the reconciler, and returns its
    /// sequence number.
    fn send_snapshot(&self, state: &mut LinkState, snapshot: ManagedSnapshot) -> u64 {
        state.sequence += 1;
        let snapshot = ManagedSnapshot { sequence: state.sequence, ..snapshot };
        self.context.send(Event::Managed(Box::new(snapshot)));
        state.sequence
    }

    fn publish_connection(&self, identity: &Identity, state: ControllerState) {
        let (url, agent_id) = (identity.url.clone(), identity.uuid.clone());
        let connection = ControllerConnection { url, agent_id, state };
        self.context.send(Event::ControllerConnection(Some(connection)));
    }

    /// Waits until the node's published status meets `condition`. Returns false after `timeout_ms`.
    fn wait_for(&self, timeout_ms: u64, condition: impl Fn(&ManagedStatus) -> bool) -> bool {
        let cache = &self.context.status_cache;
        let (changes, deadline_ms) = (cache.subscribe(), clock::boot_ms() + timeout_ms);
        while !condition(&cache.status().managed) {
            let remaining_ms = deadline_ms.saturating_sub(clock::boot_ms());
            if remaining_ms == 0 {
                return false;
            }
            let _ = changes.recv_timeout(Duration::from_millis(remaining_ms));
        }
        true
    }
}
