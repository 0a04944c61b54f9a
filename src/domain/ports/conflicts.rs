//! Finds host ports that a change to the desired state would publish twice. Only the state after
//! the whole change counts, so workloads can swap ports. Only newly published ports are checked, so
//! an existing conflict does not block other changes.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::protocol::{HostListener, Rejection};
use crate::domain::spec::{Network, Port};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// The ports that a changed workload publishes after the change. A workload that the change stops
/// or removes publishes none.
pub(crate) struct PortClaim<'a> {
    pub uid: &'a Uid,
    pub key: &'a WorkloadKey,
    pub ports: &'a [Port],
}

impl<'a> PortClaim<'a> {
    /// Returns the ports that the workload does not publish before the change.
    fn new_ports(&self, cx: &Cx) -> impl Iterator<Item = &'a Port> + use<'a> {
        let host_side = |port: &Port| (port.host_ip, port.host_port, port.protocol);
        let before = cx.workloads.get(self.uid).map(Workload::claimed_ports).unwrap_or_default();
        let before: BTreeSet<_> = before.iter().map(host_side).collect();
        let is_new =
            move |port: &&Port| port.host_port.is_some() && !before.contains(&host_side(port));
        self.ports.iter().filter(is_new)
    }
}

/// Returns a changed workload that would publish another workload's host port, and an error
/// message. If two changed workloads add the same port, returns the later one.
pub(crate) fn find_conflict<'a>(
    cx: &Cx,
    claims: &[PortClaim<'a>],
) -> Option<(&'a WorkloadKey, String)> {
    if claims.iter().all(|claim| claim.ports.is_empty()) {
        return None;
    }
    let changed: BTreeSet<&Uid> = claims.iter().map(|claim| claim.uid).collect();
    let unchanged = cx.workloads.active().filter(|workload| !changed.contains(workload.uid()));
    let unchanged = unchanged.map(|workload| (workload.key(), workload.claimed_ports()));
    let mut by_number: BTreeMap<Option<u16>, Vec<(&WorkloadKey, &Port)>> = BTreeMap::new();
    for (key, ports) in unchanged.chain(claims.iter().map(|claim| (claim.key, claim.ports))) {
        for port in ports {
            by_number.entry(port.host_port).or_default().push((key, port));
        }
    }
    claims.iter().rev().find_map(|claim| {
        claim.new_ports(cx).find_map(|port| {
            let mut same_number = by_number.get(&port.host_port)?.iter();
            let (owner, _) =
                same_number.find(|(owner, other)| *owner != claim.key && other.overlaps(port))?;
            let (key, port) = (claim.key, port.host_side());
            Some((key, format!("{key}: host port {port} is already published by {owner}")))
        })
    })
}

/// Rejects changes that newly publish a port on which a process of the host or an unmanaged
/// container is listening.
pub(crate) fn check_host_processes(
    cx: &Cx,
    claims: &[PortClaim<'_>],
    listeners: &[HostListener],
) -> Result<(), Rejection> {
    // The process that listens on the port may belong to a host-network container that this change
    // replaces or removes, in which case the port becomes free.
    let mut changed = cx.workloads.select(claims.iter().map(|claim| claim.uid));
    let is_on_host = |workload: &Workload| {
        workload.record().manifest.spec.network == Network::Host && workload.is_alive()
    };
    if listeners.is_empty() || changed.any(is_on_host) {
        return Ok(());
    }
    for claim in claims {
        for port in claim.new_ports(cx) {
            if let Some(HostListener { owner, .. }) =
                listeners.iter().find(|listener| listener.port == *port)
            {
                let (key, port) = (claim.key, port.host_side());
                return Err(Rejection::Conflict(format!(
                    "{key}: host port {port} is in use by {owner}"
                )));
            }
        }
    }
    Ok(())
}
