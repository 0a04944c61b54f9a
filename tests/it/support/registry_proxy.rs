//! Exposes the test registry like a remote one: on a non-loopback address, where engines reject
//! plain HTTP by default, and optionally behind a self-signed certificate.

use std::fs;
use std::net::{IpAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::registry::Registry;
use super::until;

/// A `socat` proxy in front of the test registry. It stops when this value is dropped or the test
/// process exits.
#[derive(Debug)]
pub struct RegistryProxy {
    host: String,
    temp_dir: TempDir,
    relay: Child,
}

impl RegistryProxy {
    /// Starts a proxy that serves the test registry over TLS with a new self-signed certificate.
    pub fn tls(registry: &Registry) -> Self {
        let temp_dir = tempfile::tempdir().unwrap();
        let address = outbound_address();
        let exit_status = Command::new("openssl")
            .args(["req", "-x509", "-nodes", "-days", "2", "-subj", "/CN=registry of a test"])
            .args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"])
            .args(["-addext", &format!("subjectAltName=IP:{address}")])
            .args(["-keyout", "key.pem", "-out", "ca.pem"])
            .current_dir(&temp_dir)
            .stderr(Stdio::null())
            .status();
        assert!(exit_status.unwrap().success(), "openssl failed to create a certificate");
        Self::start(
            registry,
            address,
            temp_dir,
            "OPENSSL-LISTEN",
            ",verify=0,cert=ca.pem,key=key.pem",
        )
    }

    /// Starts a proxy that serves the test registry over plain HTTP.
    pub fn plain(registry: &Registry) -> Self {
        Self::start(registry, outbound_address(), tempfile::tempdir().unwrap(), "TCP-LISTEN", "")
    }

    fn start(
        registry: &Registry,
        address: IpAddr,
        temp_dir: TempDir,
        kind: &str,
        options: &str,
    ) -> Self {
        let upstream = registry.host();
        // The proxy in front of the test registry listens on the registry's port number, but on
        // another address. That port is already taken on the loopback address, so other tests are
        // unlikely to use it.
        let (_, port) = upstream.rsplit_once(':').unwrap();
        let relay = Command::new("sh")
            .args(["-c", r#"socat "$0" "$1" & cat; kill $!"#])
            .arg(format!("{kind}:{port},bind={address},reuseaddr,fork{options}"))
            .arg(format!("TCP:{upstream}"))
            .current_dir(&temp_dir)
            .stdin(Stdio::piped())
            // Discard standard error, where socat reports every client that rejects the
            // certificate.
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let host = format!("{address}:{port}");
        until("the relay to listen", || TcpStream::connect(&host).ok());
        Self { host, temp_dir, relay }
    }

    /// Returns the `address:port` that image references use for this proxy.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the reference of the registry's image with this tag.
    pub fn image(&self, tag: &str) -> String {
        format!("{}/shop/web:{tag}", self.host)
    }

    /// Returns the path of the registry proxy's self-signed TLS certificate.
    pub fn certificate(&self) -> PathBuf {
        self.temp_dir.path().join("ca.pem")
    }
}

impl Drop for RegistryProxy {
    fn drop(&mut self) {
        drop(self.relay.stdin.take());
        let _ = self.relay.wait();
        // Remove this registry's certificates from the host's `certs.d` directories: the test
        // engines read them, and a killed agent leaves them behind.
        for certs_dir in ["/etc/docker/certs.d", "/etc/containers/certs.d"] {
            let _ = fs::remove_dir_all(Path::new(certs_dir).join(&self.host));
        }
    }
}

/// Returns the local address that this machine uses for outgoing traffic. No packet is sent to find
/// it.
fn outbound_address() -> IpAddr {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect("192.0.2.1:9").expect("the machine should have a default route");
    socket.local_addr().unwrap().ip()
}
