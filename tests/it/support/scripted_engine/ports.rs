//! Publishes container ports in the fake engine. Each host port is really bound to check that it is
//! free, and released immediately.

use std::net::{TcpListener, UdpSocket};

use serde_json::{Map, Value, json};

use super::engine_state::{Container, EngineState, HttpError};
use crate::support::close_listener;

impl EngineState {
    /// Returns the host ports that a container publishes when it starts, by container port.
    ///
    /// # Errors
    /// 500: a port is in use by another container or by any process on this machine.
    pub fn publish_ports(&self, container: &Container) -> Result<Map<String, Value>, HttpError> {
        let mut published = Map::new();
        for (container_port, hosts) in container.details.request["HostConfig"]["PortBindings"]
            .as_object()
            .into_iter()
            .flatten()
        {
            let hosts = hosts.as_array().into_iter().flatten();
            let hosts = hosts.map(|host| self.publish(container, container_port, host));
            published.insert(container_port.clone(), hosts.collect::<Result<Vec<_>, _>>()?.into());
        }
        Ok(published)
    }

    fn publish(
        &self,
        container: &Container,
        container_port: &str,
        host: &Value,
    ) -> Result<Value, HttpError> {
        let ip = host["HostIp"].as_str().filter(|ip| !ip.is_empty()).unwrap_or("0.0.0.0");
        let requested_port =
            host["HostPort"].as_str().and_then(|port| port.parse().ok()).unwrap_or(0);
        let protocol = container_port.rsplit('/').next().unwrap_or("tcp");
        match bind(protocol, ip, requested_port)
            .filter(|number| !self.is_published(protocol, *number))
        {
            Some(number) => Ok(json!({"HostIp": ip, "HostPort": number.to_string()})),
            None => Err((
                500,
                format!(
                    "driver failed programming external connectivity on endpoint {} ({}): Error \
                     starting userland proxy: listen {protocol}4 {ip}:{requested_port}: bind: \
                     address already in use",
                    container.name, container.id
                ),
            )),
        }
    }

    fn is_published(&self, protocol: &str, number: u16) -> bool {
        let number = number.to_string();
        let all = self.details.values().flat_map(|details| &details.published);
        let mut same = all.filter(|(container_port, _)| container_port.ends_with(protocol));
        same.any(|(_, hosts)| {
            let mut hosts = hosts.as_array().into_iter().flatten();
            hosts.any(|host| host["HostPort"].as_str() == Some(&number))
        })
    }
}

/// Binds a host port briefly and returns its number, or `None` if it is not available. Port 0
/// selects a free port.
fn bind(protocol: &str, ip: &str, number: u16) -> Option<u16> {
    let address = match protocol {
        "udp" => UdpSocket::bind((ip, number)).and_then(|socket| socket.local_addr()),
        _ => TcpListener::bind((ip, number)).and_then(|listener| {
            let address = listener.local_addr();
            close_listener(listener);
            address
        }),
    };
    address.ok().map(|address| address.port())
}
