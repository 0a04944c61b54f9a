//! Ports of the host. CNI publishes them by rules of the firewall: nobody listens, and two pods may
//! publish the same one, of which the first gets all. So it is found out here who has which.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use parking_lot::Mutex;

use super::calls::Client;
use super::notes::{self, Annotations};
use super::transport::Rpc;
use super::unmake;
use super::wire::cri::{sandbox_state, state};
use crate::domain::declared::Port;
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::gather::Gather;
use crate::engine::host_ports;

/// The ports that starts under way are about to have.
#[derive(Debug, Default)]
pub(super) struct PortReservations(Mutex<BTreeSet<Port>>);

/// Ports that a start is about to have; they are given back when this is dropped, by when the
/// container runs and is seen to have them.
#[derive(Debug)]
pub(super) struct PortReservation<'a> {
    reservations: &'a PortReservations,
    ports: Vec<Port>,
}

/// Gives a port of the host to each that names none.
///
/// # Errors
/// The host has none.
pub(super) fn assign_host_ports(ports: &[Port]) -> io::Result<Vec<Port>> {
    let assign = |port: &Port| match port.host_port {
        Some(_) => Ok(port.clone()),
        None => host_ports::find_free(port)
            .map(|number| Port { host_port: Some(number), ..port.clone() }),
    };
    ports.iter().map(assign).collect()
}

impl PortReservations {
    /// Claims `ports` for the container that `ask` starts. A sandbox whose container does not run
    /// gives up its own, and with them its network: after an end nothing is started in it again,
    /// and what was not started yet has to be made anew.
    ///
    /// # Errors
    /// `Trouble` naming the port that somebody else has, and those of the calls.
    pub fn reserve<'a>(
        &'a self,
        client: &Client,
        rpc: &Rpc,
        ports: &[Port],
    ) -> Result<PortReservation<'a>, EngineError> {
        let mut reservation = PortReservation { reservations: self, ports: Vec::new() };
        if ports.is_empty() {
            return Ok(reservation);
        }
        {
            let mut reserved = self.0.lock();
            if let Some(port) = ports.iter().find(|port| reserved.iter().any(|o| overlap(o, port)))
            {
                return Err(port_in_use(rpc, port, "another workload that is starting"));
            }
            reserved.extend(ports.iter().cloned());
            reservation.ports = ports.to_vec();
        }
        host_ports::check(ports)?;
        resolve_conflicts(client, rpc, ports)?;
        Ok(reservation)
    }
}

impl Drop for PortReservation<'_> {
    fn drop(&mut self) {
        let mut reserved = self.reservations.0.lock();
        for port in &self.ports {
            reserved.remove(port);
        }
    }
}

/// Looks through the sandboxes of all stores for the same ports.
fn resolve_conflicts(client: &Client, rpc: &Rpc, ports: &[Port]) -> Result<(), EngineError> {
    let sandboxes = client.list_sandboxes(None)?;
    let containers = client.list_containers(None)?;
    let by_sandbox: BTreeMap<&str, _> =
        containers.iter().map(|item| (item.pod_sandbox_id.as_str(), item)).gather();
    for sandbox in sandboxes {
        let container = by_sandbox.get(sandbox.id.as_str());
        if sandbox.state != sandbox_state::READY
            || container.is_some_and(|item| item.id == rpc.object)
        {
            continue;
        }
        let sandbox_ports = Annotations::decode(&sandbox.annotations).ports;
        let Some(port) = ports.iter().find(|port| sandbox_ports.iter().any(|o| overlap(o, port)))
        else {
            continue;
        };
        match container.map(|item| item.state) {
            // Whoever starts first has a port; what is made and not started will find that out.
            None | Some(state::CREATED | state::EXITED) => {
                unmake::stop_sandbox(client, &sandbox.id)?;
            }
            _ => {
                let name = sandbox.metadata.map(|metadata| metadata.name).unwrap_or_default();
                return Err(port_in_use(rpc, port, &name));
            }
        }
    }
    Ok(())
}

/// Nobody can have both.
fn overlap(first: &Port, second: &Port) -> bool {
    first.protocol == second.protocol
        && first.host_port == second.host_port
        && (first.host_ip.is_none() || second.host_ip.is_none() || first.host_ip == second.host_ip)
}

fn port_in_use(rpc: &Rpc, port: &Port, owner: &str) -> EngineError {
    rpc.error(
        EngineErrorKind::Transient,
        format!("port {} is already in use by {owner}", notes::format_port(port)),
    )
}
