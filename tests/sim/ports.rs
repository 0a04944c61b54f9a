//! Simulates host ports: a container holds its ports while it runs, and no other container can
//! start with one of them.

use bargee::domain::ids::ContainerId;
use bargee::domain::runtime::{ContainerDetails, EngineError, EngineErrorKind, PublishedPort};
use bargee::domain::spec::Port;
use bargee::testkit::FakeContainer;

use super::engine::Engine;

impl Engine {
    /// Returns the ports that the container publishes when it runs.
    pub fn ports_of(&self, id: &ContainerId) -> &[Port] {
        self.manifests.get(id).map_or(&[], |manifest| &manifest.spec.ports)
    }

    /// Returns the running container that has one of `ports`.
    pub fn port_holder(&self, ports: &[Port]) -> Option<&FakeContainer> {
        self.model.all().filter(|container| container.is_live()).find(|container| {
            ports.iter().any(|port| port.overlaps_any(self.ports_of(&container.id)))
        })
    }

    /// Simulates the agent's check that it can bind `ports`. The check always passes on a CRI
    /// engine, which publishes ports without binding them.
    pub fn check_ports(&self, ports: &[Port]) -> Result<(), EngineError> {
        let holder = self.port_holder(ports).filter(|_| !self.model.behavior.recreate_on_restart);
        holder.map_or(Ok(()), |holder| Err(port_in_use(holder)))
    }

    /// Returns the result of inspecting the container, including its published ports.
    pub fn details(&self, container: &FakeContainer) -> ContainerDetails {
        let published = self.ports_of(&container.id).iter().filter(|_| container.state.is_live());
        let ports =
            published.filter_map(|&Port { host_ip, host_port, container_port, protocol }| {
                Some(PublishedPort { container_port, protocol, host_ip, host_port: host_port? })
            });
        ContainerDetails { ports: ports.collect(), ..container.details() }
    }
}

/// Returns the error of a call that needs a host port which `holder` has.
pub fn port_in_use(holder: &FakeContainer) -> EngineError {
    EngineError::new(EngineErrorKind::Transient, "bind port", &holder.name, "has the port")
}
