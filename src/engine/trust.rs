//! What an engine takes from its own settings only: whom it trusts that a registry is the right
//! one. Engines read these settings at each pull.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::domain::fault::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::registry::DOCKER_HUB;
use crate::limits::REGISTRY_PROBE_TIMEOUT_MS;

/// How an engine knows that a registry is the right one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trust<'a> {
    /// By this certificate, in PEM.
    Ca(&'a str),
    /// It takes whoever answers, also over plain HTTP.
    Insecure,
}

/// A file of an engine's settings that is about one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustFile {
    /// Where it belongs.
    pub path: PathBuf,
    /// What it says. Lines that begin with `#` may stand before it.
    pub text: String,
    /// While this one is there, the engine does not read it.
    pub overridden_by: Option<PathBuf>,
}

/// Where containerd keeps what is said of a registry.
pub const HOSTS_FILE: &str = "hosts.toml";

/// Docker and Podman take every `.crt` of a folder, so that one that somebody else put there stays.
const CA_FILE: &str = "bargee.crt";

/// Docker's folder.
pub(super) const DOCKER_CERT_DIRS: &[&str] = &["/etc/docker/certs.d"];

/// Podman's folders, the first one first.
pub(super) const PODMAN_CERT_DIRS: &[&str] = &["/etc/containers/certs.d", "/etc/docker/certs.d"];

/// The file of Docker or Podman, which look into `roots`; `None`: they take it with the pull, or
/// from another place that is not bargee's.
pub(super) fn certificate_file(roots: &[&str], host: &str, trust: Trust<'_>) -> Option<TrustFile> {
    let Trust::Ca(text) = trust else { return None };
    let roots = roots.iter().map(PathBuf::from).collect::<Vec<_>>();
    let path = registry_dir(&roots, &[host]).join(CA_FILE);
    Some(TrustFile { path, text: format!("{text}\n"), overridden_by: None })
}

/// The file of a containerd with this `config_path`; `None`: it does not say which it has.
///
/// # Errors
/// It has none, so that it reads no such file.
pub(super) fn containerd_file(
    config_path: Option<&str>,
    host: &str,
    trust: Trust<'_>,
) -> Result<TrustFile, EngineError> {
    let roots: Vec<PathBuf> = std::env::split_paths(config_path.unwrap_or(CONTAINERD_CERT_DIR))
        .filter(|root| root.is_absolute())
        .collect();
    if roots.is_empty() {
        let text = format!(
            "containerd has no registry configuration directory: set config_path = \
             \"{CONTAINERD_CERT_DIR}\" under [plugins.\"io.containerd.grpc.v1.cri\".registry] in \
             /etc/containerd/config.toml, and restart containerd"
        );
        return Err(EngineError::new(
            EngineErrorKind::Pull(PullErrorReason::Tls),
            "pull",
            host,
            text,
        ));
    }
    // Both names are read, this one first.
    let escaped_name = host.rsplit_once(':').map(|(name, port)| format!("{name}_{port}_"));
    let names: Vec<&str> = [host].into_iter().chain(escaped_name.as_deref()).collect();
    let dir = registry_dir(&roots, &names);
    let (address, path) = (registry_address(host), dir.join(HOSTS_FILE));
    let text = match trust {
        // In a file of the other kind some versions take a CA for a mirror only.
        Trust::Ca(text) => {
            let (text, path, overridden_by) = (format!("{text}\n"), dir.join(CA_FILE), Some(path));
            return Ok(TrustFile { path, text, overridden_by });
        }
        // It could be told to try both, but would say of both only why the first one failed. Some
        // versions take no notice of the server alone.
        Trust::Insecure => {
            let is_plain = serves_plain_http(address).map_err(|error| unreachable(host, &error))?;
            let url = quoted(&format!("{}://{address}", if is_plain { "http" } else { "https" }));
            format!("server = {url}\n[host.{url}]\nskip_verify = true\n")
        }
    };
    Ok(TrustFile { path, text, overridden_by: None })
}

/// Whether the registry at `at` speaks HTTP without TLS.
fn serves_plain_http(address: &str) -> io::Result<bool> {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) {
        // Each way has a port of its own then.
        return Ok(connect(&format!("{address}:443")).is_err());
    }
    let mut stream = connect(address)?;
    stream.write_all(format!("GET /v2/ HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut start = [0; STATUS_BYTES];
    // Who wants TLS answers with an alert of it, with this status, or not at all.
    let is_http = stream.read_exact(&mut start).is_ok() && start.starts_with(b"HTTP/1.");
    Ok(is_http && !start.ends_with(b" 400"))
}

/// As long as `HTTP/1.1 400`.
const STATUS_BYTES: usize = 12;

fn connect(host_and_port: &str) -> io::Result<TcpStream> {
    let timeout = Duration::from_millis(REGISTRY_PROBE_TIMEOUT_MS);
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);
    for address in host_and_port.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => {
                stream.set_read_timeout(Some(timeout))?;
                return Ok(stream);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn unreachable(host: &str, error: &io::Error) -> EngineError {
    EngineError::new(
        EngineErrorKind::Pull(PullErrorReason::Connect),
        "pull",
        host,
        error.to_string(),
    )
}

/// The folder that its documentation names.
const CONTAINERD_CERT_DIR: &str = "/etc/containerd/certs.d";

/// Where the registry is that references call `host`.
pub(super) fn registry_address(host: &str) -> &str {
    match host {
        DOCKER_HUB => "registry-1.docker.io",
        host => host,
    }
}

/// A string of TOML, which quotes as JSON does.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The folder of a registry. Engines take the first that is there, and no other one beside it.
fn registry_dir(roots: &[PathBuf], names: &[&str]) -> PathBuf {
    let candidates = || roots.iter().flat_map(|root| names.iter().map(|name| root.join(name)));
    candidates().find(|path| Path::is_dir(path)).or_else(|| candidates().next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    const CA: Trust<'_> = Trust::Ca("PEM");

    #[test]
    fn certificate_goes_in_directory_that_engine_reads() {
        let home = tempfile::tempdir().unwrap();
        let roots = ["a", "b"].map(|name| home.path().join(name).display().to_string());
        let roots: Vec<&str> = roots.iter().map(String::as_str).collect();
        let file = || certificate_file(&roots, "r:5000", CA).unwrap();
        assert_eq!(file().path, home.path().join("a/r:5000/bargee.crt"));
        // One in the other folder hides what would be written into the first.
        fs::create_dir_all(home.path().join("b/r:5000")).unwrap();
        assert_eq!(file().path, home.path().join("b/r:5000/bargee.crt"));
        assert_eq!(file().text, "PEM\n");
        assert_eq!(certificate_file(&roots, "r:5000", Trust::Insecure), None);
    }

    #[test]
    fn containerd_certificate_is_overridden_by_hosts_file() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().display().to_string();
        let file = || containerd_file(Some(&root), "r:5000", CA).unwrap();
        assert_eq!(file().path, home.path().join("r:5000/bargee.crt"));
        assert_eq!(file().overridden_by, Some(home.path().join("r:5000/hosts.toml")));
        fs::create_dir(home.path().join("r_5000_")).unwrap();
        assert_eq!(file().path, home.path().join("r_5000_/bargee.crt"));
    }

    #[test]
    fn probes_insecure_registry_for_http_or_https() {
        let registry = TcpListener::bind("127.0.0.1:0").unwrap();
        let host = registry.local_addr().unwrap().to_string();
        let text = |scheme: &str| {
            let url = format!("\"{scheme}://{host}\"");
            format!("server = {url}\n[host.{url}]\nskip_verify = true\n")
        };
        let (tls, plain) = (text("https"), text("http"));
        let responses = [
            ("HTTP/1.1 401 Unauthorized\r\n\r\n", &plain),
            ("HTTP/1.0 400 Bad Request\r\n\r\n", &tls),
            ("\x15\x03\x01\x00\x02\x02\x16", &tls),
            ("", &tls),
        ];
        for (response, text) in responses {
            thread::scope(|scope| {
                scope.spawn(|| {
                    let mut stream = registry.accept().unwrap().0;
                    assert_ne!(stream.read(&mut [0; 100]).unwrap(), 0);
                    stream.write_all(response.as_bytes()).unwrap();
                });
                let file = containerd_file(Some("/none"), &host, Trust::Insecure).unwrap();
                assert_eq!(file.text, *text, "{response:?}");
            });
        }
        drop(registry);
        let error = containerd_file(Some("/none"), &host, Trust::Insecure).unwrap_err();
        assert_eq!(error.kind.pull_error_reason(), Some(PullErrorReason::Connect));
    }

    #[test]
    fn fails_with_hint_if_containerd_has_no_config_path() {
        let error = containerd_file(Some(""), "r:5000", CA).unwrap_err();
        assert_eq!(error.kind.pull_error_reason(), Some(PullErrorReason::Tls));
        assert!(error.message.contains("config_path = \"/etc/containerd/certs.d\""), "{error}");
        let default_file = containerd_file(None, "r.invalid:5000", CA).unwrap();
        assert!(default_file.path.starts_with(CONTAINERD_CERT_DIR), "{default_file:?}");
    }
}
