//! Replaces this directory in a build without the `iofog` feature. The reconciler then gets no
//! snapshot of a Controller's definitions, so it runs the Controller's workloads as stored.

use std::path::PathBuf;
use std::sync::Arc;

use super::AgentContext;
use super::stats::usage::UsageSamples;
use crate::api::RemoteStreams;
use crate::api::backend::{BackendError, BackendResult, ProvisionRequest};
use crate::config::Config;
use crate::domain::protocol::Event;
use crate::domain::status::{
    ControllerConnection, ControllerError, ControllerErrorReason, ControllerState,
};
use crate::util::feature::{Feature, NotCompiledIn};

const MISSING: NotCompiledIn = NotCompiledIn(Feature::Iofog);

/// Stands in for the connection to an ioFog Controller, and changes none of its files.
pub struct ControllerLink {
    context: AgentContext,
    identity_file: PathBuf,
}

impl ControllerLink {
    pub fn new(
        config: &Config,
        context: AgentContext,
        _: UsageSamples,
        _: RemoteStreams,
    ) -> Arc<Self> {
        Arc::new(Self { context, identity_file: config.data_dir.value.join("iofog/identity.json") })
    }

    /// Reports a failed connection if a full build has provisioned the node. The node then still
    /// counts as provisioned, which protects its control plane.
    pub fn start(&self) {
        if self.identity_file.exists() {
            let (reason, message) = (ControllerErrorReason::NotCompiledIn, MISSING.problem());
            let state = ControllerState::Failed(ControllerError { reason, message });
            let connection =
                ControllerConnection { url: String::new(), agent_id: String::new(), state };
            self.context.send(Event::ControllerConnection(Some(connection)));
        }
    }

    pub fn provision(&self, _: &ProvisionRequest) -> BackendResult<String> {
        Err(BackendError::Unavailable(MISSING.into()))
    }

    pub fn deprovision(&self) -> BackendResult<String> {
        Err(BackendError::Unavailable(MISSING.into()))
    }
}
