//! Parses and renders the fields for a container's privileges and host access, and rejects
//! contradictory combinations. Engines would ignore one of the fields, or fail only when the
//! container is created.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::Serialize;

use super::volumes::normalize_path;
use super::{capabilities, devices, hosts, kernel};
use crate::domain::spec::security::{SecurityContext, Ulimit};
use crate::domain::spec::workload::{Network, Spec};
use crate::manifest::{enums, quantity};
use crate::util::size::format_size;
use crate::yaml::Diagnostics;
use crate::yaml::field::Members;

/// Parses the `spec` fields that make up the [`SecurityContext`].
pub fn security_context(
    members: &Members<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<SecurityContext> {
    let groups = members.or("groupAdd", Vec::new(), diagnostics, capabilities::groups);
    let tmpfs = members.or("tmpfs", Vec::new(), diagnostics, devices::tmpfs);
    let devices = members.or("devices", Vec::new(), diagnostics, devices::devices);
    let hostname = members.optional("hostname", diagnostics, hosts::hostname);
    let extra_hosts = members.or("extraHosts", Default::default(), diagnostics, hosts::extra_hosts);
    let dns = members.or("dns", Vec::new(), diagnostics, hosts::dns);
    let privileged = members.or("privileged", false, diagnostics, enums::flag);
    let read_only = members.or("readOnly", false, diagnostics, enums::flag);
    let (cap_add, cap_drop) = capabilities::capabilities(members, diagnostics);
    let security_opts =
        members.or("securityOpt", Vec::new(), diagnostics, capabilities::security_opts);
    let sysctls = members.or("sysctls", Default::default(), diagnostics, kernel::sysctls);
    let ulimits = members.or("ulimits", Default::default(), diagnostics, kernel::ulimits);
    let host_pid = members.or("pid", false, diagnostics, enums::host_namespace);
    let host_ipc = members.or("ipc", false, diagnostics, enums::host_namespace);
    let shm_bytes = members.optional("shmSize", diagnostics, quantity::size);
    let init = members.or("init", false, diagnostics, enums::flag);
    Some(SecurityContext {
        groups: groups?,
        privileged: privileged?,
        read_only: read_only?,
        cap_add: cap_add?,
        cap_drop: cap_drop?,
        security_opts: security_opts?,
        sysctls: sysctls?,
        ulimits: ulimits?,
        host_pid: host_pid?,
        host_ipc: host_ipc?,
        shm_bytes: shm_bytes?,
        init: init?,
        hostname: hostname?,
        extra_hosts: extra_hosts?,
        dns: dns?,
        tmpfs: tmpfs?,
        devices: devices?,
    })
}

/// Reports security settings that contradict other fields of the spec. Returns `None` if there are
/// any.
pub fn check_conflicts(
    members: &Members<'_>,
    spec: &Spec,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let Spec { security_context: security, network, mounts, .. } = spec;
    let mut all_valid = true;
    let mut reject = |key: &str, message: &str| {
        if let Some(field) = members.get(key) {
            field.report(diagnostics, message);
            all_valid = false;
        }
    };
    if security.privileged && !security.cap_drop.is_empty() {
        reject(
            "capDrop",
            "has no effect with privileged, which grants all capabilities; remove one of them",
        );
    }
    if security.init && security.host_pid {
        reject("init", "has no effect with pid host, where PID 1 is the host's init; remove it");
    }
    if security.host_ipc && security.shm_bytes.is_some() {
        reject("shmSize", "has no effect with ipc host, which uses the host's /dev/shm; remove it");
    }
    if *network == Network::None && !security.dns.is_empty() {
        reject("dns", "has no effect with network none; remove it");
    }
    for name in security.sysctls.keys() {
        if *network == Network::Host && kernel::is_network_sysctl(name) {
            let text =
                format!("{name} would change the host's setting with network host; remove it");
            reject("sysctls", &text);
        }
        if security.host_ipc && kernel::is_ipc_sysctl(name) {
            let text = format!("{name} would change the host's setting with ipc host; remove it");
            reject("sysctls", &text);
        }
    }
    for tmpfs in &security.tmpfs {
        let target = normalize_path(&tmpfs.target);
        if mounts.iter().any(|mount| normalize_path(&mount.target) == target) {
            let text = format!("{} is also the target of a volume", tmpfs.target);
            reject("tmpfs", &text);
        }
    }
    all_valid.then_some(())
}

/// The security settings in the JSON form of a manifest. Fields with default values are omitted.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SecurityContextJson<'a> {
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    group_add: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tmpfs: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    devices: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hostname: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    extra_hosts: BTreeMap<&'a str, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dns: Vec<String>,
    #[serde(skip_serializing_if = "Not::not")]
    privileged: bool,
    #[serde(skip_serializing_if = "Not::not")]
    read_only: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    cap_add: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    cap_drop: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    security_opt: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sysctls: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    ulimits: BTreeMap<&'a str, UlimitJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ipc: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shm_size: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    init: bool,
}

#[derive(Serialize)]
struct UlimitJson {
    soft: i64,
    hard: i64,
}

impl<'a> SecurityContextJson<'a> {
    pub fn new(security: &'a SecurityContext) -> Self {
        let host = |uses_host: bool| uses_host.then_some("host");
        let ulimit = |limit: &Ulimit| UlimitJson {
            soft: kernel::limit_value(limit.soft),
            hard: kernel::limit_value(limit.hard),
        };
        let ulimits = security.ulimits.iter();
        let extra_hosts = security.extra_hosts.iter();
        Self {
            group_add: &security.groups,
            tmpfs: security.tmpfs.iter().map(devices::format_tmpfs).collect(),
            devices: security.devices.iter().map(devices::format_device).collect(),
            hostname: security.hostname.as_deref(),
            extra_hosts: extra_hosts.map(|(name, ip)| (name.as_str(), ip.to_string())).collect(),
            dns: security.dns.iter().map(ToString::to_string).collect(),
            privileged: security.privileged,
            read_only: security.read_only,
            cap_add: &security.cap_add,
            cap_drop: &security.cap_drop,
            security_opt: security.security_opts.iter().map(ToString::to_string).collect(),
            sysctls: &security.sysctls,
            ulimits: ulimits.map(|(name, limit)| (name.as_str(), ulimit(limit))).collect(),
            pid: host(security.host_pid),
            ipc: host(security.host_ipc),
            shm_size: security.shm_bytes.map(format_size),
            init: security.init,
        }
    }
}
