//! Recognizes the failures that only a restart of the Docker daemon resolves.
//!
//! After a power cut, the daemon may restore the network endpoints of containers that do not run,
//! including their host ports (moby issues 20486 and 25981). A firewall reload may delete the
//! iptables chains that the daemon creates only at startup. Docker has no error codes for these.

use serde::Deserialize;

use super::Docker;
use super::transport::ApiRequest;
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::spec::Port;
use crate::os::process;

/// The host ports in one entry of `GET /containers/json`.
#[derive(Deserialize)]
struct ListedPorts {
    #[serde(rename = "Ports")]
    ports: Option<Vec<ListedPort>>,
}

#[derive(Deserialize)]
struct ListedPort {
    #[serde(rename = "PublicPort")]
    host_port: Option<u16>,
}

impl Docker {
    /// Reclassifies the error of a container create or start as `RestartRequired` if a leaked port
    /// allocation or a missing iptables chain in the Docker daemon caused it.
    pub(super) fn detect_stale_state(&self, error: EngineError) -> EngineError {
        let text = error.message.as_str();
        let is_stale = !self.is_podman()
            && (text.contains("endpoint with name") && text.contains("already exists in network")
                || text.contains(" DOCKER") && text.contains("No chain/target/match by that name")
                || allocated_port(text).is_some_and(|port| self.is_unpublished(port)));
        if is_stale { restart_required(error) } else { error }
    }

    /// Reclassifies a failed check of host `ports` as `RestartRequired` if one of them is held by a
    /// `docker-proxy` of this daemon that serves no container.
    pub(in crate::engine) fn detect_stale_proxy(
        &self,
        ports: &[Port],
        error: EngineError,
    ) -> EngineError {
        let daemon = if self.is_podman() { None } else { self.transport.server_pid() };
        let children = daemon.map(process::command_lines_of_children).unwrap_or_default();
        let is_stale = ports.iter().filter_map(|port| port.host_port).any(|port| {
            let argument = format!(" -host-port {port} ");
            children.iter().any(|line| line.contains(&argument)) && self.is_unpublished(port)
        });
        if is_stale { restart_required(error) } else { error }
    }

    /// Returns true if it is certain that no running container publishes the host port, whether or
    /// not bargee manages that container.
    fn is_unpublished(&self, port: u16) -> bool {
        let request = ApiRequest::get("list containers", "", "/containers/json");
        self.transport.get_json::<Vec<ListedPorts>>(&request).is_ok_and(|containers| {
            let mut published = containers.into_iter().filter_map(|listed| listed.ports).flatten();
            published.all(|other| other.host_port != Some(port))
        })
    }
}

/// Returns the port in `Bind for 0.0.0.0:80 failed: port is already allocated`. The daemon reports
/// this only for its own allocations; a port of a host process is `already in use`.
fn allocated_port(message: &str) -> Option<u16> {
    message.split_once(" failed: port is already allocated")?.0.rsplit_once(':')?.1.parse().ok()
}

fn restart_required(error: EngineError) -> EngineError {
    EngineError { kind: EngineErrorKind::RestartRequired, ..error }
}
