//! Converts a workload's security and namespace settings to fields of Docker's container create
//! request. Unset fields are omitted, so that the engine's defaults apply. Performs no I/O.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::Serialize;

use crate::domain::spec::security::{Device, SecurityContext, Tmpfs};

/// The security, namespace and device fields of Docker's `HostConfig`.
#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SecurityFields<'a> {
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    group_add: &'a [String],
    #[serde(skip_serializing_if = "Not::not")]
    privileged: bool,
    #[serde(skip_serializing_if = "Not::not")]
    readonly_rootfs: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    cap_add: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    cap_drop: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    security_opt: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sysctls: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ulimits: Vec<WireUlimit<'a>>,
    pid_mode: Option<&'static str>,
    ipc_mode: Option<&'static str>,
    shm_size: Option<u64>,
    #[serde(skip_serializing_if = "Not::not")]
    init: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    extra_hosts: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dns: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tmpfs: BTreeMap<&'a str, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    devices: Vec<WireDevice<'a>>,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct WireUlimit<'a> {
    name: &'a str,
    /// The soft limit, or -1 for unlimited.
    soft: i64,
    hard: i64,
}

#[derive(Serialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct WireDevice<'a> {
    path_on_host: &'a str,
    path_in_container: &'a str,
    cgroup_permissions: &'a str,
}

impl<'a> SecurityFields<'a> {
    /// Converts a manifest's security context to Docker's format.
    pub fn new(security: &'a SecurityContext) -> Self {
        let host = |uses_host: bool| uses_host.then_some("host");
        let limit = |limit: Option<u64>| limit.map_or(-1, |n| i64::try_from(n).unwrap_or(i64::MAX));
        let ulimits = security.ulimits.iter().map(|(name, ulimit)| WireUlimit {
            name,
            soft: limit(ulimit.soft),
            hard: limit(ulimit.hard),
        });
        let extra_hosts = security.extra_hosts.iter().map(|(name, ip)| format!("{name}:{ip}"));
        let tmpfs =
            security.tmpfs.iter().map(|mount| (mount.target.as_str(), tmpfs_options(mount)));
        Self {
            group_add: &security.groups,
            privileged: security.privileged,
            readonly_rootfs: security.read_only,
            cap_add: &security.cap_add,
            cap_drop: &security.cap_drop,
            security_opt: security.security_opts.iter().map(ToString::to_string).collect(),
            sysctls: &security.sysctls,
            ulimits: ulimits.collect(),
            pid_mode: host(security.host_pid),
            ipc_mode: host(security.host_ipc),
            shm_size: security.shm_bytes,
            init: security.init,
            extra_hosts: extra_hosts.collect(),
            dns: security.dns.iter().map(ToString::to_string).collect(),
            tmpfs: tmpfs.collect(),
            devices: security.devices.iter().map(wire_device).collect(),
        }
    }
}

fn wire_device(device: &Device) -> WireDevice<'_> {
    WireDevice {
        path_on_host: &device.path,
        path_in_container: &device.target,
        cgroup_permissions: &device.permissions,
    }
}

/// Formats the options of a tmpfs mount in the syntax of mount(8).
fn tmpfs_options(tmpfs: &Tmpfs) -> String {
    let size = tmpfs.size_bytes.map(|bytes| format!("size={bytes}"));
    let mode = tmpfs.mode.map(|mode| format!("mode={mode:o}"));
    // Always set `exec` or `noexec`, because Docker defaults to `noexec` and Podman does not.
    let exec = Some(if tmpfs.exec { "exec" } else { "noexec" }.to_owned());
    [size, mode, exec].into_iter().flatten().collect::<Vec<_>>().join(",")
}
