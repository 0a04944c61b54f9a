//! Handles the differences between Podman and Docker. Podman serves Docker's API, so both use the
//! same client. The behavior described here was observed with Podman 4.3.1 unless another version
//! is named.

pub(super) mod addresses;
pub(crate) mod conmon;
pub(super) mod damage;
pub(super) mod policy;
pub(super) mod security;

use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use serde::Deserialize;
use serde_json::Value;
use ureq::http::HeaderMap;

use super::transport::{ApiRequest, Transport};
use super::{url, wire};
use crate::domain::ids::{EngineId, EngineKind};
use crate::domain::runtime::{ContainerState, EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::HealthCheck;
use crate::domain::spec::engine_support::CSV_CHARACTERS;
use crate::domain::spec::image_ref::{host_of, path_of};
use crate::engine::LogRequest;
use crate::engine::cancel_set::CancelSet;
use crate::engine::logs::files::{self, ExitCheck, Follower};
use crate::os::path_guard;
use crate::util::signal;

/// The engine that serves the Docker API on the socket. It is configured and never guessed, because
/// switching to the other engine would lose track of all containers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flavor {
    Docker,
    Podman,
}

impl Flavor {
    pub(super) fn kind(self) -> EngineKind {
        match self {
            Self::Docker => EngineKind::Docker,
            Self::Podman => EngineKind::Podman,
        }
    }

    /// Detects from a response's headers whether Docker or Podman sent it.
    pub(super) fn from_headers(headers: &HeaderMap) -> Self {
        if version(headers).is_some() { Self::Podman } else { Self::Docker }
    }
}

/// Returns the Podman version from a response's `Libpod-API-Version` header, or `None` if the
/// server is not Podman. Every Podman response has this header. `/version` is avoided because it
/// takes 0.3 s, as Podman runs other programs to get their versions.
pub(super) fn version(headers: &HeaderMap) -> Option<&str> {
    headers.get("Libpod-API-Version")?.to_str().ok()
}

/// The event filter for Podman, which selects all container events. Podman's label filter needs a
/// value and matches nothing with only a key. Its action filter uses different names than the
/// events themselves: `died` matches events reported as `die`, and `die` matches nothing.
pub(super) const EVENT_FILTER: &str = r#"{"type":["container"]}"#;

/// Opens a Podman container's log by reading `file` directly. Returns `None` if the file does not
/// exist, for example with another log driver.
///
/// Podman's logs API rounds timestamps to whole seconds, and the library with which it follows logs
/// (nxadm/tail) randomly drops lines once the container has exited.
pub(super) fn open_log(
    file: &str,
    request: LogRequest,
    cancel_set: &CancelSet,
    has_exited: ExitCheck,
) -> Option<io::Result<files::Log>> {
    let (file, dir) = (Path::new(file), Path::new(file).parent()?);
    fs::File::open(file).ok()?;
    // When the log grows too large, conmon creates a new `.tmp` file and renames it over the old
    // one.
    let temp_name = format!("{}.tmp", file.file_name()?.display());
    let follow = || {
        Ok(Follower::new(dir, cancel_set, request.cancel, has_exited)?.with_temp_name(temp_name))
    };
    let follow = request.options.follow.then(follow).transpose();
    let open_files = |file: &Path| fs::File::open(file).into_iter().collect();
    Some(follow.map(|follow| files::Log::new(file.to_owned(), open_files, follow, request)))
}

/// Maps a Podman error response to the HTTP status that Docker would return. Podman returns 500 for
/// nearly every error, and identifies the error in the `cause` field, a fixed string that contains
/// no object names.
pub(super) fn docker_status(status: u16, body: &[u8]) -> u16 {
    if status != 500 {
        return status;
    }
    let cause = cause(body);
    match cause.as_str() {
        // Podman versions from 2026 on return status 409 themselves for name conflicts and improper
        // container states.
        "that name is already in use" | "network already exists" | "container state improper" => {
            409
        }
        "network is being used" => 403,
        // Podman reports these error causes for a command that is missing or not executable, a user
        // that is not in the image, or an option such as a log driver that it does not support.
        "OCI runtime attempted to invoke a command that was not found"
        | "OCI permission denied"
        | "no matching entries in passwd file"
        | "invalid argument" => 400,
        // Podman prefixes the error cause `invalid reference format` with the operation that
        // failed.
        other if other.ends_with("invalid reference format") => 400,
        _ => status,
    }
}

/// Returns true if a Podman error response says that the container's network does not exist. Docker
/// reports this only at start, with status 404.
pub(super) fn is_network_not_found(body: &[u8]) -> bool {
    cause(body) == "network not found"
}

/// Rewrites an empty entrypoint in the body of a create request. Podman before 5.6 ignores an empty
/// list, but every version parses an entrypoint of one string as JSON.
pub(super) fn encode_empty_entrypoint(body: &mut Value) {
    if body["Entrypoint"].as_array().is_some_and(Vec::is_empty) {
        body["Entrypoint"] = serde_json::json!(["[]"]);
    }
}

/// Replaces each device path with a colon in the body of a create request by the path that it links
/// to, because Podman splits device paths at colons. Most links in `/dev/*/by-path` have colons.
///
/// # Errors
/// `HostPath` if the device is missing, and `InvalidSpec` if its real path has a colon too.
pub(super) fn resolve_device_paths(body: &mut Value) -> EngineResult<()> {
    let devices = body.pointer_mut("/HostConfig/Devices").and_then(Value::as_array_mut);
    for device in devices.into_iter().flatten() {
        let path = device["PathOnHost"].as_str().filter(|path| path.contains(':'));
        let Some(path) = path else { continue };
        let error = |kind, text: String| EngineError::new(kind, "device", path, text);
        let real = path_guard::run(path, |path| fs::canonicalize(path)).map_err(|cause| {
            error(EngineErrorKind::HostPath, format!("device is not available: {cause}"))
        })?;
        let real = real.to_string_lossy().into_owned();
        if real.contains(':') {
            let text = format!("Podman does not support the colon in the device path {real}");
            return Err(error(EngineErrorKind::InvalidSpec, text));
        }
        device["PathOnHost"] = real.into();
    }
    Ok(())
}

/// Moves each mount whose target has a comma, quote or line break from `Mounts` to `Binds` in the
/// body of a create request. Podman parses an entry of `Mounts` as CSV, but splits an entry of
/// `Binds` only at colons. Such a target can only come from an image's `VOLUME` or an inline config
/// file, because manifest validation rejects these characters in volume targets.
///
/// # Errors
/// `InvalidSpec` if the target has a colon too.
pub(super) fn move_special_mounts_to_binds(body: &mut Value) -> EngineResult<()> {
    let Some(mounts) = body["HostConfig"]["Mounts"].as_array_mut() else { return Ok(()) };
    let text = |mount: &Value, field: &str| mount[field].as_str().unwrap_or_default().to_owned();
    let mut binds = Vec::new();
    for mount in mounts.extract_if(.., |mount| text(mount, "Target").contains(CSV_CHARACTERS)) {
        let target = text(&mount, "Target");
        if target.contains(':') {
            let message = "Podman cannot mount anything at this path, because it has both a colon \
                           and a comma, quote or line break";
            return Err(EngineError::new(EngineErrorKind::InvalidSpec, "volume", target, message));
        }
        let options = if mount["ReadOnly"] == true { ":ro" } else { "" };
        binds.push(Value::from(format!("{}:{target}{options}", text(&mount, "Source"))));
    }
    if !binds.is_empty() {
        binds.extend(body["HostConfig"]["Binds"].as_array().into_iter().flatten().cloned());
        body["HostConfig"]["Binds"] = binds.into();
    }
    Ok(())
}

/// Passes the subpaths of volumes in the body of a create request to Podman 5, which supports them
/// but ignores their field in the Docker API. Podman joins the fields of a mount with commas and
/// parses the result like `--mount`, so a field without effect can carry the option.
pub(super) fn encode_subpaths(body: &mut Value) {
    for mount in body["HostConfig"]["Mounts"].as_array_mut().into_iter().flatten() {
        if let Some(path) = mount.pointer("/VolumeOptions/Subpath").and_then(Value::as_str) {
            mount["Consistency"] = format!("default,subpath={path}").into();
        }
    }
}

/// Podman's default limit on the number of processes and threads in a container.
pub(super) const DEFAULT_PIDS_LIMIT: i64 = 2_048;

fn cause(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct ErrorBody {
        cause: String,
    }
    serde_json::from_slice(body).map(|parsed: ErrorBody| parsed.cause).unwrap_or_default()
}

/// The health check sent to Podman in place of the manifest's: always disabled. Podman runs health
/// checks with systemd timers, which not every device has, so only the agent runs them.
pub(super) const HEALTH_CHECK: HealthCheck = HealthCheck::Off;

/// Parses the container states that only Podman has. Returns `None` for any other state.
pub(super) fn parse_state(state: &str) -> Option<ContainerState> {
    match state {
        // Podman reports `configured` or `initialized` if the container's start stopped or was
        // interrupted before its command ran.
        "configured" | "initialized" => Some(ContainerState::Created),
        // The container has exited, but Podman has not cleaned up after it yet.
        "stopped" => Some(ContainerState::Exited),
        _ => None,
    }
}

/// Returns true if the container has exited and the separate `podman container cleanup` process
/// has not finished. That process changes the state from `stopped` to `exited`.
pub(super) fn awaits_cleanup(
    transport: &Transport,
    container: &wire::Container,
) -> EngineResult<bool> {
    if container.state.status != "exited" {
        return Ok(container.state.status == "stopped");
    }
    // The Docker-compatible API of Podman 5.8 reports both states as `exited`.
    let target = format!("/libpod{}/json", url::container(&container.id));
    let reply = transport.call(&ApiRequest::get("inspect container", &container.id, target))?;
    let native: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    Ok(native["State"]["Status"] == "stopped")
}

/// Returns true if the cleanup after the container's exit deletes port forwarding rules, or
/// releases addresses, which the workload's next container asks for.
///
/// If another container is started on the same host port before that, the cleanup also deletes the
/// firewall rules that the two share, and the port stays unreachable from the host.
pub(super) fn has_network_to_release(container: &wire::Container) -> bool {
    let mut bindings = container.network_settings.ports.values().flatten();
    bindings.any(|hosts| !hosts.is_empty()) || container.host_config.network_mode == "bridge"
}

/// Converts the stop signal in an inspect response to a name. Podman always reports the signal as a
/// number.
pub(super) fn signal_name(reported: String) -> String {
    // Real-time signals stay numbers, because their names depend on the C library.
    reported.parse().ok().filter(|number| *number < 32).and_then(signal::name).unwrap_or(reported)
}

/// Derives a stable engine ID for Podman from its data directory and the database file in it. The
/// ID that Podman itself reports is regenerated for every response.
pub(super) fn identity(root: &str) -> Option<EngineId> {
    let root = root.trim();
    let found =
        DATABASE_PATHS.iter().find_map(|name| fs::metadata(Path::new(root).join(name)).ok());
    // If Podman's data directory is not visible to the agent, its path alone has to serve as the
    // engine ID.
    let Some(database) = found else {
        return (!root.is_empty()).then(|| EngineId::new(root.to_owned()));
    };
    // Include the creation time of Podman's database in the engine ID, because the database can
    // have the same inode on two disks that were set up identically.
    let created = database.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created = created.map_or(0, |since| since.as_nanos());
    Some(EngineId::new(format!("{created:x}-{:x} at {root}", database.ino())))
}

/// The path of Podman's database relative to its data directory: first for Podman up to 4.7, then
/// for later versions.
const DATABASE_PATHS: [&str; 2] = ["libpod/bolt_state.db", "db.sql"];

/// Returns true if `root` looks like Podman's data directory.
pub(super) fn is_data_root(root: &Path) -> bool {
    let image_dirs = ["overlay-images", "vfs-images", "btrfs-images", "zfs-images"];
    image_dirs.iter().any(|name| root.join(name).is_dir())
}

/// Returns true if the image's registry is on localhost. Docker falls back from HTTPS to plain HTTP
/// for such a registry, but Podman only does so for registries configured as insecure.
pub(super) fn is_local_registry(image: &str) -> bool {
    let Some((host, _)) = image.split_once('/') else { return false };
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let address: Option<IpAddr> = name.trim_matches(['[', ']']).parse().ok();
    name == "localhost" || address.is_some_and(|address| address.is_loopback())
}

/// Returns the request path for a Podman pull that skips TLS verification and allows plain HTTP.
/// Only Podman's native endpoint has this option. It reports which layers it copies, but no byte
/// counts.
pub(super) fn insecure_pull_target(image: &str, platform: Option<&str>) -> String {
    let mut target = format!("{INSECURE_PULL}&reference={}", url::escape(image));
    let parts = platform.into_iter().flat_map(|platform| platform.split('/'));
    for (key, part) in ["OS", "Arch", "Variant"].into_iter().zip(parts) {
        target.push_str(&format!("&{key}={}", url::escape(part)));
    }
    target
}

const INSECURE_PULL: &str = "/libpod/images/pull?tlsVerify=false";

/// Returns request paths that make Podman query the registry of `image` without downloading a
/// layer, with the TLS settings of the pull request `pull_target`. The first path reads the image
/// manifest. Podman 4.3 ignores `tlsVerify` and credentials there, so the second lists the tags.
pub(super) fn registry_queries(image: &str, pull_target: &str) -> [String; 2] {
    let host = host_of(image);
    let path = image.strip_prefix(&format!("{host}/")).unwrap_or(image);
    let manifest = format!("/libpod/manifests/{}/json", url::escape(&format!("{host}/{path}")));
    let repository = url::escape(&format!("{host}/{}", path_of(image)));
    let tags = format!("/libpod/images/search?term={repository}&listTags=true");
    if !pull_target.starts_with(INSECURE_PULL) {
        return [manifest, tags];
    }
    [format!("{manifest}?tlsVerify=false"), format!("{tags}&tlsVerify=false")]
}

/// Returns true if a line from Podman's native pull endpoint says that a layer is being downloaded.
pub(super) fn is_copying(stream: &str) -> bool {
    stream.starts_with("Copying blob")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_path_of_an_image_cannot_add_mount_options() {
        use serde_json::json;
        let mount = |target: &str| json!({"Type": "volume", "Source": "v", "Target": target});
        let mut body = json!({"HostConfig": {"Mounts": [mount("/a,ro"), mount("/b:c")]}});
        move_special_mounts_to_binds(&mut body).unwrap();
        assert_eq!(body["HostConfig"], json!({"Mounts": [mount("/b:c")], "Binds": ["v:/a,ro"]}));
        let mut body = json!({"HostConfig": {"Mounts": [mount("/a,b:ro")]}});
        let error = move_special_mounts_to_binds(&mut body).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::InvalidSpec);
    }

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
    fn resolves_device_paths_that_contain_a_colon() {
        let directory = tempfile::tempdir().unwrap();
        let resolve = |name: &str| {
            let device = serde_json::json!({"PathOnHost": directory.path().join(name)});
            let mut body = serde_json::json!({"HostConfig": {"Devices": [device]}});
            resolve_device_paths(&mut body).map_err(|error| error.kind)?;
            Ok(body["HostConfig"]["Devices"][0]["PathOnHost"].clone())
        };
        std::os::unix::fs::symlink("/dev/null", directory.path().join("usb-0:8:1.0")).unwrap();
        fs::create_dir(directory.path().join("0:0")).unwrap();
        assert_eq!(resolve("usb-0:8:1.0"), Ok(Value::from("/dev/null")));
        assert_eq!(resolve("0:0"), Err(EngineErrorKind::InvalidSpec));
        assert_eq!(resolve("0:1"), Err(EngineErrorKind::HostPath));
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

    /// The format of Podman's engine ID must not change: the agent stores the ID, and concludes
    /// that the engine was replaced if the ID differs later.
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
