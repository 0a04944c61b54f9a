//! Replaces this directory in a build without the `cluster` feature. The agent then runs a
//! cluster's workloads as stored, and can only leave the cluster.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use crossbeam_channel::{Receiver, never};

use super::{AgentContext, AgentError};
use crate::api::ServerOptions;
use crate::api::backend::{BackendError, BackendResult, SetupRequest};
use crate::api::wire::SetupResult;
use crate::config::{Config, ConfigLoader};
use crate::domain::protocol::{Request, Response};
use crate::util::feature::{Feature, NotCompiledIn};

/// Stands in for the agent's cluster roles.
pub struct Roles;

/// Stands in for the threads of the agent's cluster roles.
pub struct RoleThreads;

/// Executes `bargee cluster leave`.
pub struct Setup {
    context: AgentContext,
    node_directory: PathBuf,
}

impl Roles {
    pub fn prepare(_: &Config, _: &mut ServerOptions) -> Result<Self, AgentError> {
        Ok(Self)
    }

    pub fn joined_cluster(&self) -> Option<String> {
        None
    }

    pub fn setup(&self, config: &Config, _: ConfigLoader, context: &AgentContext) -> Arc<Setup> {
        let node_directory = config.data_dir.value.join("cluster/node");
        Arc::new(Setup { context: context.clone(), node_directory })
    }

    pub fn start(self, _: &AgentContext, _: &Arc<Setup>) -> Result<RoleThreads, AgentError> {
        Ok(RoleThreads)
    }
}

impl RoleThreads {
    pub fn coordinator_exited(&self) -> Receiver<()> {
        never()
    }

    pub fn stop(self) {}
}

impl Setup {
    pub fn roles_changed(&self) -> Receiver<()> {
        never()
    }

    pub fn execute(&self, request: SetupRequest<'_>) -> BackendResult<SetupResult> {
        let failed = |text: String| Err(BackendError::Unavailable(text));
        if !matches!(request, SetupRequest::Leave) {
            return failed(NotCompiledIn(Feature::Cluster).into());
        }
        if let Err(error) = fs::remove_dir_all(&self.node_directory)
            && error.kind() != ErrorKind::NotFound
        {
            return failed(format!("failed to delete the identity: {error}"));
        }
        match self.context.send_request(Request::LeaveCluster)? {
            (Response::Done(message), _) => Ok(SetupResult { message, ..SetupResult::default() }),
            _ => failed("bug: unexpected response to leaving the cluster".to_owned()),
        }
    }

    pub fn restart_if_changed(&self) {}
}

pub fn is_coordinator(_: &Config) -> bool {
    false
}

pub fn check_files(_: &Config) -> Result<(), AgentError> {
    Ok(())
}

pub fn credentials_warning(_: &Config) -> Option<String> {
    None
}
