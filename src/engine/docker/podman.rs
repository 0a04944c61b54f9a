//! Podman, where it is not as Docker. It speaks Docker's API, and the client is the same; all that
//! differs is here, each with its reason. Seen with Podman 4.3.1 unless another version is named.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde::Deserialize;
use ureq::http::HeaderMap;

use super::{url, wire};
use crate::domain::health_check::HealthCheck;
use crate::domain::names::EngineId;
use crate::domain::observed::ContainerState;
use crate::engine::LogRequest;
use crate::engine::ends::CancelSet;
use crate::engine::log_files::{self, ExitCheck, Follower};

/// Which of the two answers on the socket. It is configured, never guessed: an engine that is
/// swapped for the other has none of the containers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flavor {
    /// Docker.
    Docker,
    /// Podman.
    Podman,
}

impl Flavor {
    /// As the config names it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }

    /// Which one answered with these headers.
    pub(super) fn from_headers(headers: &HeaderMap) -> Self {
        if version(headers).is_some() { Self::Podman } else { Self::Docker }
    }
}

/// The version of the Podman that answered with these headers; `None`: it is none. Every answer has
/// it. `/version` has it too, but takes 0.3 s, because it runs other programs to ask for theirs.
pub(super) fn version(headers: &HeaderMap) -> Option<&str> {
    headers.get("Libpod-API-Version")?.to_str().ok()
}

/// Events of containers. Those of all, for two reasons. A filter for a label needs the value as
/// well: with the name alone it lets nothing through. And what an event is called in a filter is
/// not what it is called on its line: `died` finds what is then told as `die`, and `die` nothing.
pub(super) const EVENT_FILTER: &str = r#"{"type":["container"]}"#;

/// The log of a container as it is written into `file`. Podman reads it, too, but tells times in
/// whole seconds, and the reader that it follows it with (nxadm/tail) drops lines at random from
/// the end of the container on. `None`: there is no such file, as with another log driver.
pub(super) fn open_log(
    file: &str,
    request: LogRequest,
    cancel_set: &CancelSet,
    has_exited: ExitCheck,
) -> Option<io::Result<log_files::Log>> {
    let (file, dir) = (Path::new(file), Path::new(file).parent()?);
    fs::File::open(file).ok()?;
    // Of a log that is too large conmon begins a new one, and puts that in its place.
    let temp_name = format!("{}.tmp", file.file_name()?.display());
    let follow = || {
        Ok(Follower::new(dir, cancel_set, request.cancel, has_exited)?.with_temp_name(temp_name))
    };
    let follow = request.options.follow.then(follow);
    let open_files = |file: &Path| fs::File::open(file).into_iter().collect();
    Some(
        follow
            .transpose()
            .map(|follow| log_files::Log::new(file.to_owned(), open_files, follow, request)),
    )
}

/// The status that Docker has for this answer. Podman has 500 for nearly everything and tells the
/// kinds apart by `cause`, which is the text of a fixed error of its own, without names in it.
pub(super) fn docker_status(status: u16, body: &[u8]) -> u16 {
    if status != 500 {
        return status;
    }
    let cause = cause(body);
    match cause.as_str() {
        // 409 itself since a version of 2026.
        "that name is already in use" | "network already exists" | "container state improper" => {
            409
        }
        "network is being used" => 403,
        // A program that is not in the image or not to be run; a user that the image does not
        // know; a log driver and the like that this Podman does not know.
        "OCI runtime attempted to invoke a command that was not found"
        | "OCI permission denied"
        | "no matching entries in passwd file"
        | "invalid argument" => 400,
        // With what it was doing before it.
        other if other.ends_with("invalid reference format") => 400,
        _ => status,
    }
}

/// The network of the container is not there. Docker tells that at the start only, and with 404.
pub(super) fn is_network_not_found(body: &[u8]) -> bool {
    cause(body) == "network not found"
}

/// Processes and threads that a container may have where nothing is declared, as Podman has it for
/// one that it makes.
pub(super) const DEFAULT_PIDS_LIMIT: i64 = 2_048;

fn cause(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct ErrorBody {
        cause: String,
    }
    serde_json::from_slice(body).map(|parsed: ErrorBody| parsed.cause).unwrap_or_default()
}

/// What it is told of a health check that is declared. It has timers of systemd run them, which not
/// every device has: the agent runs them itself, and nobody beside it.
pub(super) const HEALTH_CHECK: HealthCheck = HealthCheck::Off;

/// States that Docker does not have; `None`: nor has Podman.
pub(super) fn parse_state(state: &str) -> Option<ContainerState> {
    match state {
        // Its start ended, or was cut off, before the program ran.
        "configured" | "initialized" => Some(ContainerState::Created),
        // It ended, and what that leaves is not cleared away yet.
        "stopped" => Some(ContainerState::Exited),
        _ => None,
    }
}

/// Returns true if the container has exited and the separate `podman container cleanup` process
/// has not finished. That process changes the state from `stopped` to `exited`.
pub(super) fn awaits_cleanup(container: &wire::Container) -> bool {
    container.state.status == "stopped"
}

/// Returns true if the container has exited but its port forwarding rules are still installed.
///
/// If another container is started on the same host port now, the cleanup also deletes the iptables
/// rules that the two share (netavark 1.4), and the port stays unreachable from the host.
pub(super) fn awaits_port_cleanup(container: &wire::Container) -> bool {
    let mut bindings = container.network_settings.ports.values().flatten();
    awaits_cleanup(container) && bindings.any(|hosts| !hosts.is_empty())
}

/// Signals by number, from 1 on, on every kind of machine that bargee is built for.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];

/// The stop signal of an inspect, by name. Podman tells the number, whatever it was given.
pub(super) fn signal_name(reported: String) -> String {
    let name = reported.parse().ok().and_then(|number: usize| SIGNALS.get(number.checked_sub(1)?));
    name.map_or(reported, |name| format!("SIG{name}"))
}

/// What tells this Podman from another with its data elsewhere: its folder, and its database there.
/// The id that it tells is drawn anew for each answer.
pub(super) fn identity(root: &str) -> Option<EngineId> {
    let root = root.trim();
    let found =
        DATABASE_PATHS.iter().find_map(|name| fs::metadata(Path::new(root).join(name)).ok());
    // Where the folder is not seen from here, its name has to do.
    let Some(database) = found else {
        return (!root.is_empty()).then(|| EngineId::new(root.to_owned()));
    };
    // Two disks that were set up alike may have it at the same place, but not since the same time.
    let created = database.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created = created.map_or(0, |since| since.as_nanos());
    Some(EngineId::new(format!("{created:x}-{:x} at {root}", database.ino())))
}

/// Where its database is, from its data folder: up to 4.7, and since.
const DATABASE_PATHS: [&str; 2] = ["libpod/bolt_state.db", "db.sql"];

/// Whether a folder looks like the data of a Podman.
pub(super) fn is_data_root(root: &Path) -> bool {
    ["overlay-images", "vfs-images", "btrfs-images", "zfs-images"]
        .iter()
        .any(|name| root.join(name).is_dir())
}

/// Whether the registry of `image` is on this device. Podman speaks plain HTTP only with a registry
/// that its settings list as insecure; Docker also with any on this device, after HTTPS.
pub(super) fn is_local_registry(image: &str) -> bool {
    let Some((host, _)) = image.split_once('/') else { return false };
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let address: Option<IpAddr> = name.trim_matches(['[', ']']).parse().ok();
    name == "localhost" || address.is_some_and(|address| address.is_loopback())
}

/// Where to ask for a pull of `image` that looks at no certificate and takes plain HTTP. Only
/// Podman's own route can be told to. It tells which layers it copies, but not how far it is.
pub(super) fn insecure_pull_target(image: &str, platform: Option<&str>) -> String {
    let mut target =
        format!("/libpod/images/pull?tlsVerify=false&reference={}", url::escape(image));
    let parts = platform.into_iter().flat_map(|platform| platform.split('/'));
    for (key, part) in ["OS", "Arch", "Variant"].into_iter().zip(parts) {
        target.push_str(&format!("&{key}={}", url::escape(part)));
    }
    target
}

/// A line of that route.
pub(super) fn is_copying(stream: &str) -> bool {
    stream.starts_with("Copying blob")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn b127_maps_podman_causes_to_docker_statuses() {
        let error_body =
            |cause: &str| format!(r#"{{"cause":"{cause}","message":"m","response":500}}"#);
        for (cause, expected) in [
            ("that name is already in use", 409),
            ("network already exists", 409),
            ("container state improper", 409),
            ("network is being used", 403),
            ("OCI runtime attempted to invoke a command that was not found", 400),
            ("OCI permission denied", 400),
            ("no matching entries in passwd file", 400),
            ("invalid argument", 400),
            ("normalizing name for compat API: invalid reference format", 400),
            ("address already in use", 500),
            ("network not found", 500),
            ("something new", 500),
        ] {
            assert_eq!(docker_status(500, error_body(cause).as_bytes()), expected, "{cause}");
            assert_eq!(docker_status(404, error_body(cause).as_bytes()), 404, "{cause}");
        }
        assert_eq!(docker_status(500, b"Not Found"), 500);
        assert!(is_network_not_found(error_body("network not found").as_bytes()));
        assert!(!is_network_not_found(b"{}"));
    }

    #[test]
    fn converts_stop_signal_numbers_to_names() {
        for (reported, name) in [
            ("15", "SIGTERM"),
            ("2", "SIGINT"),
            ("31", "SIGSYS"),
            ("0", "0"),
            ("37", "37"),
            ("SIGQUIT", "SIGQUIT"),
        ] {
            assert_eq!(signal_name(reported.to_owned()), name);
        }
    }

    #[test]
    fn detects_registries_on_localhost() {
        for image in ["localhost/a:1", "localhost:5000/shop/a", "127.0.0.1:80/a", "[::1]:80/a"] {
            assert!(is_local_registry(image), "{image}");
        }
        for image in ["nginx", "nginx:1", "localhost", "library/nginx", "10.0.0.1:5000/a", "a.b/c"]
        {
            assert!(!is_local_registry(image), "{image}");
        }
    }

    #[test]
    fn recreated_database_changes_engine_id() {
        let root = tempfile::tempdir().unwrap();
        let name = root.path().to_str().unwrap();
        assert_eq!(identity(""), None);
        assert_eq!(identity(name), Some(EngineId::new(name.to_owned())));
        let libpod = root.path().join("libpod");
        let create_database = || {
            fs::create_dir_all(&libpod).unwrap();
            drop(fs::File::create(libpod.join("bolt_state.db")).unwrap());
            identity(name).unwrap()
        };
        let first = create_database();
        assert_eq!(identity(name), Some(first.clone()));
        fs::rename(&libpod, root.path().join("aside")).unwrap();
        assert_ne!(create_database(), first);
    }

    /// The ID is stored, and a different one means that the engine was replaced.
    #[test]
    fn engine_id_format_is_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().to_str().unwrap();
        let database = fs::File::create(directory.path().join("db.sql")).unwrap();
        let metadata = database.metadata().unwrap();
        let created_ns =
            metadata.created().map_or(0, |at| at.duration_since(UNIX_EPOCH).unwrap().as_nanos());
        let expected = format!("{created_ns:x}-{:x} at {root}", metadata.ino());
        assert_eq!(identity(root), Some(EngineId::new(expected)));
    }
}
