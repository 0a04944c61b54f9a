//! Parses the fields for a container's privileges and host access, and rejects contradictory
//! combinations. Engines would ignore one of the fields, or fail only when the container is
//! created.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use super::networks::WORKLOAD_PREFIX;
use super::volumes::normalize_path;
use super::{capabilities, device_access, devices, hosts, kernel};
use crate::domain::ids::DnsLabel;
use crate::domain::spec::{Ipc, Network, SecurityContext, Spec, UserNamespace};
use crate::manifest::{enums, quantity, strings};
use crate::util::text::digits;
use crate::yaml::field::{Field, Members};

/// Parses the `spec` fields that make up the [`SecurityContext`].
pub fn security_context(members: &Members) -> SecurityContext {
    let cap_add = members.or_default("capAdd", capabilities::capability_list);
    SecurityContext {
        groups: members.or_default("groupAdd", capabilities::groups),
        tmpfs: members.or_default("tmpfs", devices::tmpfs),
        devices: members.or_default("devices", devices::devices),
        cdi_devices: members.or_default("cdiDevices", device_access::cdi_devices),
        device_cgroup_rules: members.or_default("deviceCgroupRules", device_access::cgroup_rules),
        hostname: members.optional("hostname", hosts::hostname),
        domainname: members.optional("domainname", hosts::hostname),
        extra_hosts: members.or_default("extraHosts", hosts::extra_hosts),
        dns: members.or_default("dns", hosts::dns),
        dns_search: members.or_default("dnsSearch", hosts::dns_search),
        dns_options: members.or_default("dnsOptions", hosts::dns_options),
        privileged: members.or("privileged", false, enums::flag),
        read_only: members.or("readOnly", false, enums::flag),
        cap_drop: members.or_default("capDrop", |field| capabilities::dropped(field, &cap_add)),
        cap_add,
        security_opts: members.or_default("securityOpt", capabilities::security_opts),
        sysctls: members.or_default("sysctls", kernel::sysctls),
        ulimits: members.or_default("ulimits", kernel::ulimits),
        host_pid: members.or("pid", false, enums::host_namespace),
        ipc: members.or_default("ipc", ipc),
        userns: members.optional("userns", userns),
        annotations: members.or_default("annotations", annotations),
        shm_bytes: members.optional("shmSize", quantity::size),
        init: members.or("init", false, enums::flag),
        oom_score_adj: members.or_default("oomScoreAdj", kernel::oom_score_adj),
    }
}

fn ipc(field: &Field) -> Option<Ipc> {
    let expected = "host, shareable, workload:NAME, or \"\" for a private namespace";
    field.parse_opt(expected, |text| match text {
        "" => Some(Ipc::Private),
        "shareable" => Some(Ipc::Shareable),
        "host" => Some(Ipc::Host),
        _ => DnsLabel::parse(text.strip_prefix(WORKLOAD_PREFIX)?).ok().map(Ipc::Workload),
    })
}

fn userns(field: &Field) -> Option<UserNamespace> {
    let is_id = |option: &str| match option.split_once('=') {
        Some(("uid" | "gid", id)) => digits::<u32>(id).is_some(),
        _ => false,
    };
    field.parse_opt("host, keep-id or keep-id:uid=UID,gid=GID", |text| {
        let ids = text.strip_prefix("keep-id:");
        if text == "keep-id" || ids.is_some_and(|ids| ids.split(',').all(is_id)) {
            return Some(UserNamespace::KeepId(text.to_owned()));
        }
        (text == "host").then_some(UserNamespace::Host)
    })
}

fn annotations(field: &Field) -> Option<BTreeMap<String, String>> {
    // Podman splits an annotation at its first '='.
    let name_error = |name: &str| {
        let is_valid = strings::is_single_word(name) && !name.contains('=');
        (!is_valid).then(|| "an annotation's name must be one word without '='".to_owned())
    };
    field.map_of("a mapping of annotations to values", name_error, |value| {
        value.text("a string, number or boolean").map(str::to_owned)
    })
}

/// Wraps `security` in an `Arc`. To save memory, all manifests that set none of its fields share
/// one copy.
pub fn share_default(security: SecurityContext) -> Arc<SecurityContext> {
    static DEFAULT: LazyLock<Arc<SecurityContext>> = LazyLock::new(Arc::default);
    if security == **DEFAULT { DEFAULT.clone() } else { Arc::new(security) }
}

/// Reports security settings that contradict other fields of the spec. Returns `None` if there are
/// any.
pub fn check_conflicts(members: &Members, spec: &Spec) -> Option<()> {
    let Spec { security_context: security, network, mounts, .. } = spec;
    let mut all_valid = true;
    let mut reject = |key: &str, message: &str| {
        if let Some(field) = members.get(key) {
            field.report(message);
            all_valid = false;
        }
    };
    if security.privileged && !security.cap_drop.is_empty() {
        let message = "capDrop has no effect with privileged, which grants all capabilities; \
             remove one of them";
        reject("capDrop", message);
    }
    if security.init && security.host_pid {
        reject(
            "init",
            "init has no effect with pid host, where PID 1 is the host's init; remove it",
        );
    }
    if security.ipc == Ipc::Host && security.shm_bytes.is_some() {
        reject(
            "shmSize",
            "shmSize has no effect with ipc host, which uses the host's /dev/shm; remove it",
        );
    }
    if let Some(owner) = security.ipc.owner() {
        let message = format!("this workload shares the IPC namespace of {owner}; set it there");
        if security.shm_bytes.is_some() {
            reject("shmSize", &message);
        }
        for name in security.sysctls.keys().filter(|name| kernel::is_ipc_sysctl(name)) {
            reject("sysctls", &format!("sysctl {name}: {message}"));
        }
    }
    if matches!(security.userns, Some(UserNamespace::KeepId(_)))
        && spec.configs.iter().any(|config| (config.uid, config.gid) != (0, 0))
    {
        let message = "with userns keep-id, the files belong to the user who runs Podman; remove \
             uid and gid";
        reject("configs", message);
    }
    for (key, is_empty) in [
        ("dns", security.dns.is_empty()),
        ("dnsSearch", security.dns_search.is_empty()),
        ("dnsOptions", security.dns_options.is_empty()),
    ] {
        if *network == Network::None && !is_empty {
            reject(key, &format!("{key} has no effect with network none; remove it"));
        }
    }
    for name in security.sysctls.keys() {
        let message =
            |with| format!("sysctl {name} would change the host's setting with {with}; remove it");
        if *network == Network::Host && kernel::is_network_sysctl(name) {
            reject("sysctls", &message("network host"));
        }
        if security.ipc == Ipc::Host && kernel::is_ipc_sysctl(name) {
            reject("sysctls", &message("ipc host"));
        }
    }
    for tmpfs in &security.tmpfs {
        let target = normalize_path(&tmpfs.target);
        if mounts.iter().any(|mount| normalize_path(&mount.target) == target) {
            reject("tmpfs", &format!("{} is also the target of a volume", tmpfs.target));
        }
    }
    for config in &spec.configs {
        let volumes = mounts.iter().map(|mount| &mount.target);
        let mut targets = volumes.chain(security.tmpfs.iter().map(|tmpfs| &tmpfs.target));
        if targets.any(|target| normalize_path(target) == normalize_path(&config.target)) {
            let message = format!("{} is also the target of a volume or tmpfs", config.target);
            reject("configs", &message);
        }
    }
    all_valid.then_some(())
}
