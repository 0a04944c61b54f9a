//! Connects the client of `bargee run -i` or `-t` to its container. The worker that starts the
//! container attaches to it first, so that no output is lost, and passes the connection to the API
//! thread that serves the client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use parking_lot::Mutex;

use crate::api::backend::Attached;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::record::Desired;
use crate::domain::runtime::{Attach, EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::WorkloadStatus;
use crate::engine::Engine;
use crate::engine::exec::Attachment;

/// The `bargee run` clients that are waiting for their container to start, by workload UID.
#[derive(Default)]
pub struct WaitingClients(Mutex<BTreeMap<Uid, Client>>);

/// A `bargee run` client that is waiting to be attached to its container.
#[derive(Clone)]
pub struct Client {
    pub attach: Attach,
    sender: Sender<EngineResult<Attached>>,
}

/// A guard that removes its client from [`WaitingClients`] when dropped.
pub struct Registration {
    clients: Arc<WaitingClients>,
    workload: Uid,
    receiver: Receiver<EngineResult<Attached>>,
}

impl WaitingClients {
    /// Registers a `bargee run -i` or `-t` connection that will attach to the workload's container
    /// once it is created.
    pub fn register(self: &Arc<Self>, workload: Uid, attach: Attach) -> Registration {
        let (sender, receiver) = bounded(1);
        self.0.lock().insert(workload.clone(), Client { attach, sender });
        Registration { clients: Arc::clone(self), workload, receiver }
    }

    /// Returns the `bargee run` client to attach to the container for `manifest`, or `None` if the
    /// workload is not an interactive one-off run. Fails if an interactive run has no client, as
    /// after a reboot, because its command would wait for input forever.
    pub fn find(
        &self,
        manifest: &WorkloadManifest,
        workloads: impl FnOnce() -> Vec<Arc<WorkloadStatus>>,
    ) -> EngineResult<Option<Client>> {
        if !manifest.spec.stdin && !manifest.spec.tty {
            return Ok(None);
        }
        let is_run = |status: &Arc<WorkloadStatus>| {
            status.is_one_off
                && status.manifest.key == manifest.key
                && status.desired != Desired::Deleted
        };
        let Some(run) = workloads().into_iter().find(is_run) else { return Ok(None) };
        self.0.lock().get(&run.uid).cloned().map(Some).ok_or_else(|| {
            let text = "a one-off run with stdin or a terminal needs an attached client";
            EngineError::new(EngineErrorKind::InvalidSpec, "start", manifest.key.to_string(), text)
        })
    }
}

impl Client {
    /// Attaches to a container, starts it, and passes the connection to the client. If the start
    /// definitely failed, the client keeps waiting for the next attempt.
    pub fn start(&self, engine: &Engine, id: &ContainerId) -> EngineResult<()> {
        // Start the container even if attaching failed. Podman prepares the container when a client
        // attaches, and only its start error tells a missing command from other failures.
        let attachment = engine.attach(id, self.attach);
        let started = engine.start(id);
        if started.as_ref().err().is_none_or(|error| error.kind.is_result_unknown()) {
            let attached = attachment.map(|Attachment { output, input, close }| Attached {
                container: id.clone(),
                streams: self.attach,
                output,
                input,
                close,
            });
            // Sending fails if the client has disconnected. Its API thread then stops the workload.
            let _ = self.sender.try_send(attached);
        }
        started
    }
}

impl Registration {
    /// Waits up to `timeout` for the connection to the started container.
    pub fn wait(&self, timeout: Duration) -> Option<EngineResult<Attached>> {
        self.receiver.recv_timeout(timeout).ok()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.clients.0.lock().remove(&self.workload);
    }
}
