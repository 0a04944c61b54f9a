//! The checks of `bargee doctor` that examine the device directly, without the agent.

use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::check::Check;
use crate::cli::text;
use crate::limits::EARLIEST_PLAUSIBLE_TIME_MS;
use crate::limits::{DOCTOR_DISK_FULL_BYTES, DOCTOR_DISK_LOW_BYTES, DOCTOR_TIMEOUT_MS};
use crate::os::disk::Space;
use crate::os::{cgroup, unix_socket};
use crate::util::rfc3339::utc;

/// The advice for a container engine that is not running or not installed.
pub(super) const ENGINE_REMEDY: &str = "start it with `systemctl enable --now docker` (or \
     podman.socket, or containerd), or set engineUrl to its socket";

/// The cgroup controllers that bargee uses, and the manifest field that needs each.
const CONTROLLERS: [(&str, &str); 4] = [
    ("memory", "resources.memory"),
    ("cpu", "resources.cpus"),
    ("cpuset", "resources.cpuset"),
    ("pids", "resources.pids"),
];

/// Checks that a container engine listens on one of `sockets`.
pub(super) fn engine_sockets(sockets: &[PathBuf], remedy: &str) -> Check {
    let mut denied = None;
    for path in sockets {
        let socket = path.display();
        let timeout = Duration::from_millis(DOCTOR_TIMEOUT_MS);
        match unix_socket::connect(path, Some(timeout)) {
            Ok(_) => return Check::ok("engine", format!("{socket} accepts connections")),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => denied = Some(socket),
            Err(_) => {}
        }
    }
    match denied {
        Some(socket) => Check::warning(
            "engine",
            format!("failed to connect to {socket}: permission denied"),
            "run `bargee doctor` and the agent as root, or in the group that owns the socket",
        ),
        None => {
            let urls = sockets.iter().map(|socket| format!("unix://{}", socket.display()));
            let urls = urls.collect::<Vec<_>>().join(", ");
            Check::error("engine", format!("no container engine listens on {urls}"), remedy)
        }
    }
}

/// Checks that the kernel has the cgroup controllers for resource limits.
pub(super) fn host_cgroups() -> Check {
    cgroups(cgroup::Version::of_host(), &cgroup::controllers())
}

fn cgroups(version: cgroup::Version, enabled: &[String]) -> Check {
    if enabled.is_empty() {
        let remedy = "mount them with `mount -t cgroup2 none /sys/fs/cgroup`";
        return Check::error("cgroups", "no cgroup controllers are available", remedy);
    }
    let Some((missing, problem)) = missing_controllers(enabled) else {
        let version = if version == cgroup::Version::V1 { "v1" } else { "v2" };
        return Check::ok("cgroups", format!("{version}, all resource limits are supported"));
    };
    let options: Vec<_> = missing.iter().map(|name| format!("cgroup_enable={name}")).collect();
    let remedy = format!(
        "on a Raspberry Pi, add `{}` to /boot/firmware/cmdline.txt and reboot; otherwise use a \
         kernel that has them",
        options.join(" ")
    );
    Check::warning("cgroups", format!("missing cgroup controllers: {problem}"), remedy)
}

/// Returns the controllers that are not `enabled`, if any, and a text that names them and the
/// fields that need them.
pub(super) fn missing_controllers(enabled: &[String]) -> Option<(Vec<&'static str>, String)> {
    let is_missing = |(name, _): &(&str, &str)| !enabled.iter().any(|one| one == name);
    let (missing, fields): (Vec<_>, Vec<_>) = CONTROLLERS.into_iter().filter(is_missing).unzip();
    let problem = format!("{}; {} will not work", missing.join(", "), fields.join(", "));
    (!missing.is_empty()).then_some((missing, problem))
}

/// Checks the file system of the agent's data directory.
pub(super) fn disk(directory: &str, space: Space) -> Check {
    let prune = "run `bargee image prune`, and look for large volumes in `bargee volume ls`";
    let message = format!("{} free for {directory}", text::bytes(space.free_bytes));
    if space.is_read_only {
        let remedy = "set dataDir to a writable file system; if this one should be writable, look \
             for storage errors in `dmesg`";
        Check::error("disk", format!("{directory} is on a read-only file system"), remedy)
    } else if space.free_inodes == Some(0) {
        Check::error("disk", format!("no free inodes for {directory}"), prune)
    } else if space.free_bytes < DOCTOR_DISK_FULL_BYTES {
        Check::error("disk", format!("only {message}"), prune)
    } else if space.free_bytes < DOCTOR_DISK_LOW_BYTES {
        Check::warning("disk", format!("only {message}"), prune)
    } else {
        Check::ok("disk", message)
    }
}

/// Checks the wall clock. The agent does not need it, but certificate validation does.
pub(super) fn clock(wall_ms: u64, is_synchronized: bool) -> Check {
    let remedy = "enable NTP with `timedatectl set-ntp true`, or set the time with `date -s`";
    let now = utc(wall_ms);
    if wall_ms < EARLIEST_PLAUSIBLE_TIME_MS {
        let message = format!("{now} is in the past, so image pulls over TLS will fail");
        Check::warning("clock", message, remedy)
    } else if is_synchronized {
        Check::ok("clock", format!("{now}, synchronized"))
    } else {
        Check::warning("clock", format!("{now}, not synchronized with a time server"), remedy)
    }
}

/// Checks that none of `paths` is writable by all users. Write access to the agent's socket or
/// directories is enough to start a privileged container.
pub(super) fn permissions<'a>(paths: impl Iterator<Item = &'a Path>) -> Vec<Check> {
    let is_open = |path: &&Path| path.metadata().is_ok_and(|m| m.permissions().mode() & 0o002 != 0);
    let problem = |path: &Path| {
        let path = path.display();
        let message = format!("every user can write to {path}, and so run containers as root");
        Check::error("permissions", message, format!("run `chmod o-w {path}`"))
    };
    let mut checks: Vec<_> = paths.filter(is_open).map(problem).collect();
    if checks.is_empty() {
        let message = "the agent's socket and directories are not world-writable";
        checks.push(Check::ok("permissions", message));
    }
    checks
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::net::UnixListener;

    use super::super::check::Severity::{Error, Ok, Warning};
    use super::*;

    #[test]
    fn one_listening_engine_socket_is_enough() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("engine.sock");
        let sockets = ["/nonexistent.sock".into(), socket.clone()];
        let listener = UnixListener::bind(&socket).unwrap();
        assert_eq!(engine_sockets(&sockets, "").result, Ok);
        drop(listener);
        fs::remove_file(socket).unwrap();
        assert_eq!(engine_sockets(&sockets, "").result, Error);
    }

    #[test]
    fn missing_memory_controller_is_a_warning() {
        let check = |names: &str| {
            let names: Vec<_> = names.split_whitespace().map(str::to_owned).collect();
            cgroups(cgroup::Version::V2, &names)
        };
        assert_eq!(check("cpuset cpu io memory pids").result, Ok);
        assert_eq!(check("").result, Error);
        let raspberry_pi = check("cpuset cpu io pids");
        assert_eq!(raspberry_pi.result, Warning);
        assert!(raspberry_pi.remedy.contains("`cgroup_enable=memory`"));
    }

    #[test]
    fn full_or_read_only_disk_is_an_error() {
        let good = Space { free_bytes: 1 << 40, free_inodes: None, is_read_only: false };
        for (space, expected) in [
            (good, Ok),
            (Space { free_bytes: DOCTOR_DISK_FULL_BYTES, ..good }, Warning),
            (Space { free_bytes: 0, ..good }, Error),
            (Space { free_inodes: Some(0), ..good }, Error),
            (Space { is_read_only: true, ..good }, Error),
        ] {
            assert_eq!(disk("/data", space).result, expected, "{space:?}");
        }
    }

    #[test]
    fn clock_in_1970_or_without_ntp_is_a_warning() {
        assert_eq!(clock(EARLIEST_PLAUSIBLE_TIME_MS, true).result, Ok);
        assert_eq!(clock(EARLIEST_PLAUSIBLE_TIME_MS, false).result, Warning);
        assert_eq!(clock(60_000, true).result, Warning);
    }

    #[test]
    fn world_writable_directory_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        for (mode, expected) in [(0o775, Ok), (0o757, Error)] {
            fs::set_permissions(directory.path(), Permissions::from_mode(mode)).unwrap();
            let checks = permissions([directory.path(), Path::new("/nonexistent")].into_iter());
            assert_eq!(checks.iter().map(|check| check.result).collect::<Vec<_>>(), [expected]);
        }
    }
}
