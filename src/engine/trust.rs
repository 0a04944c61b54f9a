//! Builds the configuration files that make an engine trust a registry. Engines accept these
//! settings only from their own configuration directories, which they read on every pull.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::geteuid;

use crate::domain::ids::EngineKind;
use crate::domain::runtime::{EngineError, EngineResult, PullErrorReason};
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::os::user_dirs::UserDirs;

/// Timeout for connecting to an insecure registry, and again for finding out whether it supports
/// TLS.
const REGISTRY_PROBE_TIMEOUT_MS: u64 = 3_000;

/// How the engine verifies the identity of a registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trust<'a> {
    /// Verify the registry with this PEM-encoded CA certificate.
    Ca(&'a str),
    /// Do not verify the registry's TLS certificate, and allow plain HTTP.
    Insecure,
}

/// An engine configuration file that holds the trust settings for one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustFile {
    /// The path at which the engine expects the registry's CA certificate or `hosts.toml`.
    pub path: PathBuf,
    /// The contents of the registry's CA certificate file or `hosts.toml`. Comment lines that start
    /// with `#` may be written before them.
    pub text: String,
    /// A configuration file that takes precedence: while it exists, the engine ignores the registry
    /// CA certificate that bargee writes.
    pub overridden_by: Option<PathBuf>,
}

/// The name of containerd's per-registry configuration file.
pub const HOSTS_FILE: &str = "hosts.toml";

/// The name of the CA certificate file that bargee writes. Docker and Podman load every `.crt` file
/// in a registry's directory, so certificates installed by others can stay.
const CA_FILE: &str = "bargee.crt";

/// Returns the directories in which the Docker or Podman on `socket` looks for registry
/// certificates, in order of precedence.
pub(super) fn certificate_dirs(kind: EngineKind, socket: &Path) -> Vec<PathBuf> {
    let is_own = |_: &UserDirs| socket.metadata().is_ok_and(|it| it.uid() == geteuid().as_raw());
    match (kind, UserDirs::of_process().filter(is_own)) {
        // Podman ignores XDG_CONFIG_HOME here.
        (EngineKind::Podman, Some(user)) => vec![user.home.join(".config/containers/certs.d")],
        (EngineKind::Podman, None) => {
            vec!["/etc/containers/certs.d".into(), "/etc/docker/certs.d".into()]
        }
        (_, Some(user)) => vec![user.config.join("docker/certs.d")],
        (_, None) => vec!["/etc/docker/certs.d".into()],
    }
}

/// Returns the CA certificate file for Docker or Podman, which search the directories in `roots`.
/// Returns `None` for an insecure registry, which is set per pull or in configuration that bargee
/// does not manage.
pub(super) fn certificate_file(
    roots: &[PathBuf],
    host: &str,
    trust: Trust<'_>,
) -> Option<TrustFile> {
    let Trust::Ca(text) = trust else { return None };
    let path = registry_dir(roots, &[host]).join(CA_FILE);
    Some(TrustFile { path, text: format!("{text}\n"), overridden_by: None })
}

/// Returns the CA certificate file or `hosts.toml` that makes containerd trust a registry.
/// `config_path` is containerd's setting of that name. If containerd does not report it, pass
/// `None` to use the default directory.
///
/// Fails if `config_path` names no directory, because containerd then reads no registry
/// configuration.
pub(super) fn containerd_file(
    config_path: Option<&str>,
    host: &str,
    trust: Trust<'_>,
) -> EngineResult<TrustFile> {
    let roots: Vec<PathBuf> = std::env::split_paths(config_path.unwrap_or(CONTAINERD_CERT_DIR))
        .filter(|root| root.is_absolute())
        .collect();
    if roots.is_empty() {
        let text = format!(
            "containerd has no registry configuration directory: set config_path = \
             \"{CONTAINERD_CERT_DIR}\" under [plugins.\"io.containerd.grpc.v1.cri\".registry] in \
             /etc/containerd/config.toml, and restart containerd"
        );
        return Err(EngineError::pull(PullErrorReason::Tls, host, text));
    }
    // containerd accepts both `host:port` and `host_port_` as the name of a registry's
    // configuration directory, and tries them in that order.
    let escaped_name = host.rsplit_once(':').map(|(name, port)| format!("{name}_{port}_"));
    let names: Vec<&str> = [host].into_iter().chain(escaped_name.as_deref()).collect();
    let dir = registry_dir(&roots, &names);
    let (address, path) = (registry_address(host), dir.join(HOSTS_FILE));
    let text = match trust {
        // Use a separate certificate file, because some containerd versions apply a CA in
        // `hosts.toml` only to mirrors.
        Trust::Ca(text) => {
            let (text, path, overridden_by) = (format!("{text}\n"), dir.join(CA_FILE), Some(path));
            return Ok(TrustFile { path, text, overridden_by });
        }
        // Probe whether the insecure registry uses HTTP or HTTPS. containerd could try both, but
        // would only report the first error. `hosts.toml` needs a `host` section because some
        // containerd versions ignore `server` on its own.
        Trust::Insecure => {
            let is_plain = serves_plain_http(address).map_err(|error| {
                EngineError::pull(PullErrorReason::Connect, host, error.to_string())
            })?;
            let url = quoted(&format!("{}://{address}", if is_plain { "http" } else { "https" }));
            format!("server = {url}\n[host.{url}]\nskip_verify = true\n")
        }
    };
    Ok(TrustFile { path, text, overridden_by: None })
}

/// Probes the registry at `address` and returns true if it serves plain HTTP without TLS.
fn serves_plain_http(address: &str) -> io::Result<bool> {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) {
        // Without an explicit port, HTTP and HTTPS use different ports, so just check whether port
        // 443 is open.
        return Ok(connect(&format!("{address}:443")).is_err());
    }
    let mut stream = connect(address)?;
    stream.write_all(format!("GET /v2/ HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut start = [0; STATUS_BYTES];
    // A TLS server responds to a plain HTTP request with a TLS alert, with status 400, or not at
    // all.
    let is_http = stream.read_exact(&mut start).is_ok() && start.starts_with(b"HTTP/1.");
    Ok(is_http && !start.ends_with(b" 400"))
}

/// The length of a status line prefix such as `HTTP/1.1 400`.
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

/// The registry configuration directory that containerd's documentation recommends.
const CONTAINERD_CERT_DIR: &str = "/etc/containerd/certs.d";

/// Returns the network address of the registry that image references call `host`. The two differ
/// only for Docker Hub.
pub(super) fn registry_address(host: &str) -> &str {
    if host == DOCKER_HUB { "registry-1.docker.io" } else { host }
}

/// Quotes `text` as a TOML string, which uses the same escapes as JSON.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns the configuration directory for a registry: the first of `names` under `roots` that
/// exists, or else the first name under the first root. Engines read only the first directory that
/// exists.
fn registry_dir(roots: &[PathBuf], names: &[&str]) -> PathBuf {
    let candidates = || roots.iter().flat_map(|root| names.iter().map(|name| root.join(name)));
    candidates().find(|path| Path::is_dir(path)).or_else(|| candidates().next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::{fs, thread};

    use super::*;

    const CA: Trust<'_> = Trust::Ca("PEM");

    #[test]
    fn certificate_goes_in_directory_that_engine_reads() {
        let home = tempfile::tempdir().unwrap();
        let roots = ["a", "b"].map(|name| home.path().join(name));
        let file = || certificate_file(&roots, "r:5000", CA).unwrap();
        assert_eq!(file().path, home.path().join("a/r:5000/bargee.crt"));
        // If only the second of the engine's `certs.d` directories has a subdirectory for the
        // registry, the CA certificate must go there.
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
