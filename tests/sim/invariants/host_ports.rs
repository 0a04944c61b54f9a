//! Invariants for host ports: the agent starts no container while another one has its port, and a
//! workload waits for a port only while another workload has a valid reason to keep it.

use bargee::domain::ids::ContainerId;
use bargee::domain::status::WorkloadStatus;

use crate::world::World;

impl World {
    /// Reports a violation if the agent starts container `id` although it has started another
    /// container with the same host port, and that one is still running.
    pub fn check_ports_are_free(&self, id: &ContainerId) -> Option<(&'static str, String)> {
        let container = self.engine.model.find(id.as_str())?;
        let holder = self.engine.port_holder(self.engine.ports_of(id))?;
        let statuses = &self.agent.as_ref()?.statuses;
        let (status, other) = (statuses.get(container.owner()?)?, statuses.get(holder.owner()?)?);
        // The agent does not know the ports of a container that it found without a stored record.
        let is_known = !self.checkers.unknown_history.contains(&holder.name)
            && !self.checkers.unknown_history.contains(&container.name)
            && !self.engine.has_swapped_data_root()
            && self.engine.runs.get(&holder.id)?.started_by_agent
            && other.container.id.as_ref() == Some(&holder.id);
        (is_known && status.uid != other.uid && !self.shares_port(status)).then(|| {
            ("ports", format!("{} was started while {} has its port", container.name, holder.name))
        })
    }

    /// Returns true if the manifest of another workload has the same host port. This happens when a
    /// finished job runs again, or when a change takes effect although its commit seemed to fail.
    pub fn shares_port(&self, status: &WorkloadStatus) -> bool {
        let ports = &status.manifest.spec.ports;
        let mut statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        statuses.any(|other| {
            let mut other_ports = other.manifest.spec.ports.iter();
            other.uid != status.uid
                && other.desired == status.desired
                && other_ports.any(|port| port.overlaps_any(ports))
        })
    }

    /// Returns true if another workload runs with this workload's host port, and may keep it
    /// because its own update or removal cannot proceed. `depth` limits how many workloads are
    /// followed, so that workloads which wait for each other do not count.
    pub fn port_is_blocked(&self, status: &WorkloadStatus, depth: u32) -> bool {
        let holder = self.engine.port_holder(&status.manifest.spec.ports);
        let holder = holder.and_then(|holder| self.agent.as_ref()?.statuses.get(holder.owner()?));
        holder.filter(|holder| depth > 0 && holder.uid != status.uid).is_some_and(|holder| {
            self.shares_port(status)
                || self.update_failed_for_good(holder)
                || self.is_blocked_within(holder, depth - 1)
        })
    }
}
