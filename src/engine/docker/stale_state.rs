//! Recognizes the failures that only a restart of the Docker daemon resolves.
//!
//! After a power cut, the daemon may restore the network endpoints of containers that do not run,
//! including their host ports (moby issues 20486 and 25981). A firewall reload may delete the
//! iptables chains that the daemon creates only at startup. Docker has no error codes for these.

use super::Docker;
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::spec::Port;
use crate::os::process;

impl Docker {
    /// Reclassifies the error of a container create or start as `RestartRequired` if a leaked port
    /// allocation or a missing iptables chain in the Docker daemon caused it.
    pub(super) fn detect_stale_state(&self, error: EngineError) -> EngineError {
        let text = error.message.as_str();
        if self.is_podman() {
            error
        } else if text.contains("endpoint with name") && text.contains("already exists in network")
            || text.contains(" DOCKER") && text.contains("No chain/target/match by that name")
        {
            restart_required(error)
        } else {
            self.detect_leaked_port(allocated_port(text).as_slice(), error)
        }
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
        let proxied = ports.iter().filter_map(|port| port.host_port).filter(|port| {
            let argument = format!(" -host-port {port} ");
            children.iter().any(|line| line.contains(&argument))
        });
        self.detect_leaked_port(&proxied.collect::<Vec<_>>(), error)
    }

    /// Reclassifies `error` as `RestartRequired` if the daemon holds one of the host ports `held`
    /// although no running container publishes it, whether or not bargee manages that container.
    fn detect_leaked_port(&self, held: &[u16], error: EngineError) -> EngineError {
        if held.is_empty() {
            return error;
        }
        let published = match self.published_ports() {
            Ok(published) => published,
            // The daemon may already be restarting to release its leaked ports. Report the outage,
            // so that the agent repeats the call instead of rolling back an update.
            Err(outage) if outage.kind.is_result_unknown() => return outage,
            Err(_) => return error,
        };
        let is_leaked = held.iter().any(|port| !published.contains(port));
        if is_leaked { restart_required(error) } else { error }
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
