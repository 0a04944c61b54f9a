//! The checks of `bargee doctor` for an agent that runs as an unprivileged user.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::unistd::{Uid, User, geteuid};

use super::check::Check;
use super::host;

/// The advice for a rootless engine that is not running or not set up.
pub(super) const ENGINE_REMEDY: &str = "run `systemctl --user enable --now podman.socket`, or for \
     Docker `dockerd-rootless-setuptool.sh install`, or set engineUrl to the engine's socket";

/// The number of subordinate IDs that covers the users and groups of common images.
const SUBORDINATE_IDS: u64 = 65_536;

/// Checks the user's session and, unless the engine is the system's, the needs of a rootless one.
/// `engine_urls` is the value of `engineUrl`.
pub(super) fn checks(engine_urls: &str) -> Vec<Check> {
    let uid = geteuid();
    let name = User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let mut checks = Vec::new();
    if Path::new("/run/systemd/system").exists() {
        checks.push(linger(&name, Path::new("/var/lib/systemd/linger").join(&name).exists()));
    }
    let mut sockets = engine_urls.split(", ").filter_map(|url| url.strip_prefix("unix://"));
    if sockets.find_map(|socket| fs::metadata(socket).ok()).is_some_and(|it| it.uid() == 0) {
        checks.push(host::host_cgroups());
        return checks;
    }
    checks.push(subordinate_ids(&name, uid, [&read("/etc/subuid"), &read("/etc/subgid")]));
    let first_port = read("/proc/sys/net/ipv4/ip_unprivileged_port_start");
    checks.extend(first_port.trim().parse().ok().map(low_ports));
    let service = format!("/sys/fs/cgroup/user.slice/user-{uid}.slice/user@{uid}.service");
    let delegated = fs::read_to_string(format!("{service}/cgroup.controllers")).ok();
    checks.push(delegation(delegated.as_deref(), host::host_cgroups()));
    checks
}

fn linger(name: &str, is_enabled: bool) -> Check {
    if is_enabled {
        return Check::ok("linger", format!("the services of {name} run without a login"));
    }
    let message = format!("the agent and its workloads run only while {name} is logged in");
    Check::warning("linger", message, format!("run `sudo loginctl enable-linger {name}`"))
}

/// Checks the contents of `/etc/subuid` and `/etc/subgid`.
fn subordinate_ids(name: &str, uid: Uid, files: [&str; 2]) -> Check {
    let uid = uid.to_string();
    let count = |line: &str| {
        let mut fields = line.trim().split(':');
        fields.next().filter(|owner| *owner == name || *owner == uid)?;
        fields.nth(1)?.parse::<u32>().ok().map(u64::from)
    };
    if files.iter().all(|file| file.lines().filter_map(count).sum::<u64>() >= SUBORDINATE_IDS) {
        return Check::ok("subuid", format!("{name} has enough subordinate user and group IDs"));
    }
    let message = format!(
        "{name} has fewer than {SUBORDINATE_IDS} IDs in /etc/subuid or /etc/subgid, so most images \
         will not run"
    );
    let remedy = format!(
        "add an unused range with `sudo usermod --add-subuids 100000-165535 --add-subgids \
         100000-165535 {name}`, then run `podman system migrate` or restart Docker"
    );
    Check::warning("subuid", message, remedy)
}

/// Checks the lowest port that an unprivileged process may bind.
fn low_ports(first: u16) -> Check {
    if first <= 80 {
        return Check::ok("ports", format!("host ports from {first} up can be published"));
    }
    let remedy = "if you need them, add `net.ipv4.ip_unprivileged_port_start=80` to a file in \
         /etc/sysctl.d and run `sudo sysctl --system`";
    Check::warning("ports", format!("host ports below {first} cannot be published"), remedy)
}

/// Checks the cgroup controllers that systemd has `delegated` to the user, if it has a cgroup v2
/// for the user. `kernel` is the check of the kernel's controllers, which must be fixed first.
fn delegation(delegated: Option<&str>, kernel: Check) -> Check {
    let Some(delegated) = delegated else {
        let message = "a rootless engine needs cgroup v2 and systemd for resource limits and usage";
        let remedy = "boot with systemd and `systemd.unified_cgroup_hierarchy=1`";
        return Check::warning("cgroups", message, remedy);
    };
    let delegated: Vec<_> = delegated.split_whitespace().map(str::to_owned).collect();
    match host::missing_controllers(&delegated) {
        Some((_, problem)) if kernel.remedy.is_empty() => {
            let remedy = "run `sudo systemctl edit user@.service`, add `Delegate=cpu cpuset io \
                 memory pids` under [Service], and reboot";
            Check::warning("cgroups", format!("not delegated to this user: {problem}"), remedy)
        }
        // Containers without limits run without any controller.
        _ if !kernel.remedy.is_empty() => Check::warning("cgroups", kernel.message, kernel.remedy),
        _ => kernel,
    }
}

#[cfg(test)]
mod tests {
    use super::super::check::Severity::{Ok, Warning};
    use super::*;

    #[test]
    fn both_files_need_enough_subordinate_ids_by_name_or_number() {
        let check = |files| subordinate_ids("pi", Uid::from_raw(7), files).result;
        assert_eq!(check(["pi:100000:65536\n", "7:1:65535\npi:70000:1"]), Ok);
        assert_eq!(check(["pi:100000:65536\n", "pi2:100000:65536"]), Warning);
        assert_eq!(check(["pi:100000:1000\n", "pi:100000:65536"]), Warning);
    }

    #[test]
    fn unavailable_port_80_is_a_warning() {
        assert_eq!([80, 1024].map(|first| low_ports(first).result), [Ok, Warning]);
    }

    #[test]
    fn delegation_is_advised_only_if_the_kernel_has_the_controllers() {
        let kernel = || Check::ok("cgroups", "");
        assert_eq!(delegation(Some("cpuset cpu memory pids\n"), kernel()).result, Ok);
        assert_eq!(delegation(None, kernel()).result, Warning);
        assert!(delegation(Some("cpu memory pids"), kernel()).remedy.contains("Delegate="));
        let no_memory = Check::warning("cgroups", "", "kernel");
        assert_eq!(delegation(Some("cpu pids"), no_memory).remedy, "kernel");
    }
}
