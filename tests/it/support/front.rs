//! A registry as others meet it: at an address of this machine from which no engine takes plain
//! HTTP by itself, behind a certificate that nobody knows.

use std::fs;
use std::net::{IpAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::registry::Registry;
use super::until;

/// What stands before a registry. It goes when this is dropped or the test process has ended.
#[derive(Debug)]
pub struct RegistryProxy {
    host: String,
    temp_dir: TempDir,
    relay: Child,
}

impl RegistryProxy {
    /// With TLS.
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

    /// With plain HTTP.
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
        // On the other address this port is the registry's, so that hardly anybody has it here.
        let (_, port) = upstream.rsplit_once(':').unwrap();
        let relay = Command::new("sh")
            .args(["-c", r#"socat "$0" "$1" & cat; kill $!"#])
            .arg(format!("{kind}:{port},bind={address},reuseaddr,fork{options}"))
            .arg(format!("TCP:{upstream}"))
            .current_dir(&temp_dir)
            .stdin(Stdio::piped())
            // It tells of each client that does not trust it.
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let host = format!("{address}:{port}");
        until("the relay to listen", || TcpStream::connect(&host).ok());
        Self { host, temp_dir, relay }
    }

    /// As its images name it.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// A reference to a tag of the registry's image.
    pub fn image(&self, tag: &str) -> String {
        format!("{}/shop/web:{tag}", self.host)
    }

    /// The file with its certificate.
    pub fn certificate(&self) -> PathBuf {
        self.temp_dir.path().join("ca.pem")
    }
}

impl Drop for RegistryProxy {
    fn drop(&mut self) {
        drop(self.relay.stdin.take());
        let _ = self.relay.wait();
        // Engines of tests read the machine's folders. An agent that was killed leaves its files.
        for certs_dir in ["/etc/docker/certs.d", "/etc/containers/certs.d"] {
            let _ = fs::remove_dir_all(Path::new(certs_dir).join(&self.host));
        }
    }
}

/// The address from which this machine would reach others; nothing is sent to find it.
fn outbound_address() -> IpAddr {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect("192.0.2.1:9").expect("the machine should have a default route");
    socket.local_addr().unwrap().ip()
}
