//! Converts a Compose service's published `ports`.

use std::net::Ipv6Addr;

use super::networks::Mode;
use super::output::ManifestValue;
use super::values::{given, items, keep_last, text_at};
use super::{Project, Service, keys};
use crate::util::text::digits;
use crate::yaml::field::Field;

/// A published port or range of ports.
pub struct Port {
    /// The port mapping as a manifest value. If Compose gives a range of host ports for one
    /// container port, `pool` is used instead.
    value: ManifestValue,
    text: String,
    pool: Option<Pool>,
}

/// A range of host ports for one container port, as in `8000-8010:80`. Docker picks any free port
/// in the range, whereas bargee assigns a fixed port to each replica.
struct Pool {
    address: String,
    first: u16,
    last: u16,
    /// The container port and protocol.
    container: String,
}

impl Port {
    /// Returns the `spec.ports` item for one replica of the service. `replica` counts from 0.
    pub fn manifest_value(&self, replica: usize) -> ManifestValue {
        let Some(Pool { address, first, last, container }) = &self.pool else {
            return self.value.clone();
        };
        // If there are more replicas than host ports, the last port is reused and manifest
        // validation reports the conflict.
        let host = (*first..=*last).nth(replica).unwrap_or(*last);
        self.value.with_text(binding(address, &host.to_string(), container))
    }
}

pub fn read_all(project: &Project, service: &Service, network: &Mode) -> Vec<Port> {
    let Some(list) = given(&service.members, "ports") else { return Vec::new() };
    if let Mode::Host | Mode::None = network {
        let message =
            "is ignored, as in Docker, because network_mode host and none publish no ports";
        project.warn(&list, message);
        return Vec::new();
    }
    let mut ports = items(&list, |item| port(project, item));
    keep_last(&mut ports, |port| port.text.clone());
    ports
}

fn port(project: &Project, item: &Field) -> Option<Port> {
    let (address, host, container, protocol) = if item.is_mapping() {
        let members = project.section(item, &keys::PORT)?;
        let container = members.required_field("target")?.text("a port number")?;
        let part = |key| text_at(&members, key).unwrap_or_default();
        (part("host_ip"), part("published"), container, part("protocol"))
    } else {
        let text = item.text("a port such as 8080:80")?;
        let (ports, protocol) = text.split_once('/').unwrap_or((text, ""));
        let (rest, container) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (address, host) = rest.rsplit_once(':').unwrap_or(("", rest));
        (address, host, container, protocol)
    };
    let address = match address.parse::<Ipv6Addr>() {
        Ok(_) => format!("[{address}]"),
        Err(_) => address.to_owned(),
    };
    let is_range = container.contains('-');
    let container = match protocol.to_ascii_lowercase().as_str() {
        "" | "tcp" => container.to_owned(),
        protocol => format!("{container}/{protocol}"),
    };
    let text = binding(&address, if host == "0" { "" } else { host }, &container);
    let range = host
        .split_once('-')
        .and_then(|(first, last)| digits::<u16>(first).zip(digits::<u16>(last)));
    let pool = range.filter(|(first, last)| !is_range && first <= last).map(|(first, last)| {
        let message = format_args!(
            "bargee does not search the range for a free host port; the first replica uses \
             {first}, and each further replica the next port"
        );
        project.warn(item, message);
        Pool { address, first, last, container }
    });
    Some(Port { value: ManifestValue::text(item, &text), text, pool })
}

fn binding(address: &str, host: &str, container: &str) -> String {
    match (address, host) {
        ("", "") => container.to_owned(),
        ("", _) => format!("{host}:{container}"),
        _ => format!("{address}:{host}:{container}"),
    }
}
