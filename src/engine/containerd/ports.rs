//! Detects host port conflicts between containerd containers.
//!
//! CNI publishes ports with firewall rules and does not bind a socket. Two pods can therefore
//! publish the same port without an error, and the first one receives all traffic.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::annotations::{self, Annotations};
use super::client::{Client, Rpc};
use super::remove;
use super::wire::cri::{sandbox_state, state};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::Port;
use crate::engine::host::ports;

/// The host ports that are reserved by container starts in progress.
#[derive(Debug, Default)]
pub(super) struct PortReservations(Mutex<BTreeSet<Port>>);

/// The host ports reserved for one container start. They are released on drop, by which time the
/// container is running and its ports show up in the sandbox list.
#[derive(Debug)]
pub(super) struct PortReservation<'a> {
    reservations: &'a PortReservations,
    ports: Vec<Port>,
}

/// Assigns a free host port to each port that does not specify one. Fails with a `Transient` error
/// if the host has no free port.
pub(super) fn assign_host_ports(
    client: &Client,
    rpc: &Rpc,
    ports: &[Port],
) -> EngineResult<Vec<Port>> {
    let mut assigned = ports::without_wildcards(ports);
    if assigned.iter().all(|port| port.host_port.is_some()) {
        return Ok(assigned);
    }
    let sandboxes = client.list_sandboxes(None)?;
    let others = sandboxes.iter().flat_map(|item| Annotations::decode(&item.annotations).ports);
    let mut published: BTreeSet<_> =
        others.chain(assigned.clone()).filter_map(|port| port.host_port).collect();
    for port in assigned.iter_mut().filter(|port| port.host_port.is_none()) {
        let number = ports::find_free(port, &published).map_err(|error| {
            rpc.error(EngineErrorKind::Transient, format!("failed to assign a host port: {error}"))
        })?;
        published.insert(number);
        port.host_port = Some(number);
    }
    Ok(assigned)
}

impl PortReservations {
    /// Reserves `ports` for the container that `rpc` starts. Fails with a `Transient` error that
    /// names the port if it is in use.
    ///
    /// If a sandbox holds one of the ports but its container is not running, the sandbox is
    /// stopped, which releases its ports and network. An exited container is never restarted
    /// anyway, and one that had not been started yet must be recreated.
    pub fn reserve<'a>(
        &'a self,
        client: &Client,
        rpc: &Rpc,
        ports: &[Port],
    ) -> EngineResult<PortReservation<'a>> {
        let mut reservation = PortReservation { reservations: self, ports: Vec::new() };
        if ports.is_empty() {
            return Ok(reservation);
        }
        {
            let mut reserved = self.0.lock();
            if let Some(port) = ports.iter().find(|port| port.overlaps_any(&*reserved)) {
                return Err(port_in_use(rpc, port, "another workload that is starting"));
            }
            reserved.extend(ports.iter().cloned());
            reservation.ports = ports.to_vec();
        }
        ports::check(ports)?;
        resolve_conflicts(client, rpc, ports)?;
        Ok(reservation)
    }
}

impl Drop for PortReservation<'_> {
    fn drop(&mut self) {
        self.reservations.0.lock().retain(|port| !self.ports.contains(port));
    }
}

/// Checks all pod sandboxes, including those of other agents, for conflicts with `ports`. Stops a
/// conflicting sandbox if its container is not running, and fails otherwise.
fn resolve_conflicts(client: &Client, rpc: &Rpc, ports: &[Port]) -> EngineResult<()> {
    let sandboxes = client.list_sandboxes(None)?;
    let containers = client.list_containers(None)?;
    let by_sandbox: BTreeMap<&str, _> =
        containers.iter().map(|item| (item.pod_sandbox_id.as_str(), item)).collect();
    for sandbox in sandboxes {
        let container = by_sandbox.get(sandbox.id.as_str());
        if container.is_some_and(|item| item.id == rpc.object) {
            continue;
        }
        let sandbox_ports = Annotations::decode(&sandbox.annotations).ports;
        let Some(port) = ports.iter().find(|port| port.overlaps_any(&sandbox_ports)) else {
            continue;
        };
        match PortHolder::new(sandbox.state, container.map(|item| item.state)) {
            PortHolder::Running => {
                let name = sandbox.metadata.map(|metadata| metadata.name).unwrap_or_default();
                return Err(port_in_use(rpc, port, &name));
            }
            // When two containers publish the same host port, the first to start gets the port. If
            // the other one has not been started, its pod sandbox is stopped to free the port, and
            // its own start fails later.
            PortHolder::Idle => remove::stop_sandbox(client, &sandbox.id)?,
            // Stop the dead pod sandbox to delete its port-forwarding firewall rules. Ignore
            // errors, because an earlier stop or a reboot has usually deleted those rules already.
            PortHolder::Dead => drop(remove::stop_sandbox(client, &sandbox.id)),
        }
    }
    Ok(())
}

/// The state of a pod sandbox that publishes a host port which another container needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PortHolder {
    /// The sandbox's container is running, or may be.
    Running,
    /// The sandbox is ready, but its container is not running.
    Idle,
    /// The sandbox is not ready. If its process was killed, its firewall rules still capture the
    /// port until the sandbox is stopped.
    Dead,
}

impl PortHolder {
    /// Classifies a pod sandbox by its CRI state and that of its container.
    fn new(sandbox: i32, container: Option<i32>) -> Self {
        match container {
            Some(state::RUNNING) => Self::Running,
            _ if sandbox != sandbox_state::READY => Self::Dead,
            None | Some(state::CREATED | state::EXITED) => Self::Idle,
            Some(_) => Self::Running,
        }
    }
}

fn port_in_use(rpc: &Rpc, port: &Port, owner: &str) -> EngineError {
    let message =
        format!("port {} is already in use by {owner}", annotations::published_port(port));
    rpc.error(EngineErrorKind::Transient, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandbox_that_is_not_ready_still_holds_its_ports() {
        let not_ready = sandbox_state::READY + 1;
        assert_eq!(PortHolder::new(not_ready, Some(state::RUNNING)), PortHolder::Running);
        assert_eq!(PortHolder::new(not_ready, Some(state::EXITED)), PortHolder::Dead);
        assert_eq!(PortHolder::new(sandbox_state::READY, Some(state::EXITED)), PortHolder::Idle);
    }
}
