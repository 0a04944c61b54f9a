//! Converts a workload's security and namespace settings to fields of Docker's container create
//! request. Unset fields are omitted, so that the engine's defaults apply. Performs no I/O.

use serde_json::{Value, json};

use crate::domain::spec::{Device, SecurityContext, SecurityOpt, Tmpfs, Ulimit, UserNamespace};

/// Returns the security, namespace and device fields of Docker's `HostConfig` that are set.
pub(super) fn host_config_fields(security: &SecurityContext) -> Vec<(&'static str, Value)> {
    #[rustfmt::skip]
    let SecurityContext {
        groups, privileged, read_only, cap_add, cap_drop, security_opts, sysctls, ulimits, host_pid,
        userns, annotations, shm_bytes, init, oom_score_adj, dns, dns_search, dns_options, tmpfs,
        devices, cdi_devices, device_cgroup_rules,
        // Read through `host_entries`.
        extra_hosts: _,
        // The caller knows the container that owns a shared namespace.
        ipc: _,
        // These are not part of `HostConfig`.
        hostname: _, domainname: _,
    } = security;
    // An unlimited ulimit is sent as -1.
    let limit = |limit: Option<u64>| limit.map_or(-1, |n| i64::try_from(n).unwrap_or(i64::MAX));
    let ulimits = ulimits.iter().map(|(name, &Ulimit { soft, hard })| {
        let (soft, hard) = (limit(soft), limit(hard));
        json!({"Name": name, "Soft": soft, "Hard": hard})
    });
    let extra_hosts = security.host_entries().map(|(name, ip)| format!("{name}:{ip}"));
    let tmpfs = tmpfs.iter().map(|mount| (mount.target.as_str(), tmpfs_options(mount)));
    let cdi_request = json!([{"Driver": "cdi", "DeviceIDs": cdi_devices}]);
    // `systempaths` is an option of Docker's CLI, and not of its API.
    let (unmask, options): (Vec<_>, Vec<_>) =
        security_opts.iter().partition(|option| **option == SecurityOpt::SystemPathsUnconfined);
    let mut fields = vec![
        ("GroupAdd", json!(groups)),
        ("Privileged", json!(privileged)),
        ("ReadonlyRootfs", json!(read_only)),
        ("CapAdd", json!(cap_add)),
        ("CapDrop", json!(cap_drop)),
        ("SecurityOpt", options.iter().map(ToString::to_string).collect()),
        ("Sysctls", json!(sysctls)),
        ("Ulimits", ulimits.collect()),
        ("PidMode", json!(host_pid.then_some("host"))),
        ("UsernsMode", json!(userns.as_ref().map(UserNamespace::as_str))),
        ("Annotations", json!(annotations)),
        ("ShmSize", json!(shm_bytes)),
        ("Init", json!(init)),
        ("OomScoreAdj", json!(oom_score_adj)),
        ("ExtraHosts", extra_hosts.collect()),
        ("Dns", dns.iter().map(ToString::to_string).collect()),
        ("DnsSearch", json!(dns_search)),
        ("DnsOptions", json!(dns_options)),
        ("Tmpfs", tmpfs.collect()),
        ("Devices", devices.iter().map(wire_device).collect()),
        ("DeviceRequests", json!((!cdi_devices.is_empty()).then_some(cdi_request))),
        ("DeviceCgroupRules", device_cgroup_rules.iter().map(ToString::to_string).collect()),
    ];
    let unset = [json!(null), json!(false), json!(0), json!([]), json!({})];
    fields.retain(|(_, value)| !unset.contains(value));
    if !unmask.is_empty() {
        fields.extend([("MaskedPaths", json!([])), ("ReadonlyPaths", json!([]))]);
    }
    fields
}

fn wire_device(Device { path, target, permissions }: &Device) -> Value {
    json!({"PathOnHost": path, "PathInContainer": target, "CgroupPermissions": permissions})
}

/// Formats the options of a tmpfs mount in the syntax of mount(8).
fn tmpfs_options(tmpfs: &Tmpfs) -> String {
    let size = tmpfs.size_bytes.map(|bytes| format!("size={bytes}"));
    let mode = tmpfs.mode.map(|mode| format!("mode={mode:o}"));
    // Always set `exec` or `noexec`, because Docker defaults to `noexec` and Podman does not.
    let exec = Some(if tmpfs.exec { "exec" } else { "noexec" }.to_owned());
    let options = [size, mode, exec].into_iter().flatten().chain(tmpfs.access_options());
    options.collect::<Vec<_>>().join(",")
}
