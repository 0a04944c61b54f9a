//! Encodes and decodes the annotations that bargee stores on a pod sandbox and its container. They
//! hold values that the CRI does not report back. Performs no I/O.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use super::hosts_file::Names;
use crate::domain::runtime::PublishedPort;
use crate::domain::spec::{LogSpec, Port};

/// The annotation that lists the published ports, separated by spaces, each like
/// `127.0.0.1:8080->80/tcp`.
const PORTS: &str = "bargee.ports";
/// The annotation that holds the ID of the container's image.
const IMAGE_ID: &str = "bargee.image-id";
/// The annotation that holds the container's stop signal.
const STOP_SIGNAL: &str = "bargee.stop-signal";
/// The annotation that holds the maximum size of a log file in bytes and the number of log files to
/// keep.
const LOG: &str = "bargee.log";
/// The annotation that holds a JSON patch for the container's OCI spec, with the settings that the
/// CRI has no field for.
const RUNTIME: &str = "bargee.runtime";
/// The annotation that holds the container's [`Names`] as JSON.
const NAMES: &str = "bargee.names";

const ALL_ADDRESSES: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The values that bargee stores as annotations on a containerd sandbox and container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Annotations {
    /// The published ports, each with a host port assigned.
    pub ports: Vec<Port>,
    pub image_id: Option<String>,
    /// The stop signal from the manifest, or else from the image.
    pub stop_signal: Option<String>,
    /// The maximum size of a log file in bytes, and the number of log files to keep.
    pub log_limits: Option<(u64, u32)>,
    /// A JSON patch for the container's OCI spec, with the settings that the CRI has no field for.
    pub oci_patch: Option<String>,
    /// The input for the hosts files. `None` if an older agent created the container.
    pub names: Option<Names>,
}

impl Annotations {
    /// Encodes the values as a CRI annotation map.
    pub fn encode(&self) -> BTreeMap<String, String> {
        let ports: Vec<String> =
            self.ports.iter().map(|port| published_port(port).to_string()).collect();
        let ports = (!ports.is_empty()).then(|| ports.join(" "));
        let log = self.log_limits.map(|(bytes, files)| format!("{bytes} {files}"));
        let texts = [
            (PORTS, ports),
            (IMAGE_ID, self.image_id.clone()),
            (STOP_SIGNAL, self.stop_signal.clone()),
            (LOG, log),
            (RUNTIME, self.oci_patch.clone()),
            (NAMES, self.names.as_ref().and_then(|names| serde_json::to_string(names).ok())),
        ];
        texts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Decodes a CRI annotation map. Missing or malformed annotations are ignored.
    pub fn decode(annotations: &BTreeMap<String, String>) -> Self {
        let get = |name: &str| annotations.get(name).cloned();
        let log = get(LOG).and_then(|text| {
            let (bytes, files) = text.split_once(' ')?;
            Some((bytes.parse().ok()?, files.parse().ok()?))
        });
        let ports = get(PORTS).unwrap_or_default();
        Self {
            ports: ports.split(' ').filter_map(parse_port).collect(),
            image_id: get(IMAGE_ID),
            stop_signal: get(STOP_SIGNAL),
            log_limits: log,
            oci_patch: get(RUNTIME),
            names: get(NAMES).and_then(|text| serde_json::from_str(&text).ok()),
        }
    }
}

/// Returns the maximum log file size in bytes and the number of files to keep, or `None` if logging
/// is disabled.
pub(super) fn log_limits(log: &LogSpec) -> Option<(u64, u32)> {
    // Log options are rejected on containerd.
    let LogSpec { driver, max_size_bytes, max_files, options: _ } = log;
    (driver != "none").then_some((*max_size_bytes, *max_files))
}

/// Converts a port that has been assigned a host port.
pub(super) fn published_port(port: &Port) -> PublishedPort {
    PublishedPort {
        container_port: port.container_port,
        protocol: port.protocol,
        host_ip: port.host_ip.or(Some(ALL_ADDRESSES)),
        host_port: port.host_port.unwrap_or_default(),
    }
}

fn parse_port(text: &str) -> Option<Port> {
    let port = PublishedPort::from_stored(text)?;
    Some(Port {
        host_ip: port.host_ip.filter(|ip| *ip != ALL_ADDRESSES),
        host_port: Some(port.host_port),
        container_port: port.container_port,
        protocol: port.protocol,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::Protocol;

    fn published(host_ip: Option<&str>, protocol: Protocol) -> Port {
        let host_ip = host_ip.map(|ip| ip.parse().unwrap());
        Port { host_ip, host_port: Some(8080), container_port: 80, protocol }
    }

    #[test]
    fn annotations_round_trip() {
        let annotations = Annotations {
            ports: vec![
                published(None, Protocol::Tcp),
                published(Some("127.0.0.1"), Protocol::Udp),
                published(Some("::1"), Protocol::Tcp),
            ],
            image_id: Some("sha256:1".into()),
            stop_signal: Some("SIGINT".into()),
            log_limits: Some((10, 3)),
            oci_patch: Some("{}".into()),
            names: Some(Names { hostname: Some("web".into()), ..Names::default() }),
        };
        let written = annotations.encode();
        assert_eq!(
            written["bargee.ports"],
            "0.0.0.0:8080->80/tcp 127.0.0.1:8080->80/udp [::1]:8080->80/tcp"
        );
        assert_eq!(Annotations::decode(&written), annotations);
        assert_eq!(Annotations::default().encode(), BTreeMap::new());
    }

    #[test]
    fn ignores_malformed_annotations() {
        for invalid in
            ["", "x", "1.2.3.4:5", "a:1->2/tcp", "1.2.3.4:5->6/sctp", "1.2.3.4:99999->6/tcp"]
        {
            let annotation = |name: &str| (name.to_owned(), invalid.to_owned());
            let parsed = Annotations::decode(&[annotation(PORTS), annotation(LOG)].into());
            assert_eq!(parsed, Annotations::default(), "{invalid}");
        }
    }

    /// Existing containers carry the `bargee.*` annotations, so the annotation names must not
    /// change.
    #[test]
    fn annotation_names_are_unchanged() {
        assert_eq!(PORTS, "bargee.ports");
        assert_eq!(IMAGE_ID, "bargee.image-id");
        assert_eq!(STOP_SIGNAL, "bargee.stop-signal");
        assert_eq!(LOG, "bargee.log");
        assert_eq!(RUNTIME, "bargee.runtime");
        assert_eq!(NAMES, "bargee.names");
    }
}
