//! Converts a workload's security and namespace settings to fields of Docker's container create
//! request. Unset fields are omitted, so that the engine's defaults apply. Performs no I/O.

use serde_json::{Value, json};

use crate::domain::spec::{Device, SecurityContext, Tmpfs};

/// Returns the security, namespace and device fields of Docker's `HostConfig` that are set.
pub(super) fn host_config_fields(security: &SecurityContext) -> Vec<(&'static str, Value)> {
    // An unlimited ulimit is sent as -1.
    let limit = |limit: Option<u64>| limit.map_or(-1, |n| i64::try_from(n).unwrap_or(i64::MAX));
    let ulimits = security.ulimits.iter().map(|(name, ulimit)| {
        let (soft, hard) = (limit(ulimit.soft), limit(ulimit.hard));
        json!({"Name": name, "Soft": soft, "Hard": hard})
    });
    let extra_hosts = security.extra_hosts.iter().map(|(name, ip)| format!("{name}:{ip}"));
    let tmpfs = security.tmpfs.iter().map(|mount| (mount.target.as_str(), tmpfs_options(mount)));
    let cdi_request = json!([{"Driver": "cdi", "DeviceIDs": security.cdi_devices}]);
    let mut fields = vec![
        ("GroupAdd", json!(security.groups)),
        ("Privileged", json!(security.privileged)),
        ("ReadonlyRootfs", json!(security.read_only)),
        ("CapAdd", json!(security.cap_add)),
        ("CapDrop", json!(security.cap_drop)),
        ("SecurityOpt", security.security_opts.iter().map(ToString::to_string).collect()),
        ("Sysctls", json!(security.sysctls)),
        ("Ulimits", ulimits.collect()),
        ("PidMode", json!(security.host_pid.then_some("host"))),
        ("IpcMode", json!(security.host_ipc.then_some("host"))),
        ("ShmSize", json!(security.shm_bytes)),
        ("Init", json!(security.init)),
        ("OomScoreAdj", json!(security.oom_score_adj)),
        ("ExtraHosts", extra_hosts.collect()),
        ("Dns", security.dns.iter().map(ToString::to_string).collect()),
        ("DnsSearch", json!(security.dns_search)),
        ("DnsOptions", json!(security.dns_options)),
        ("Tmpfs", tmpfs.collect()),
        ("Devices", security.devices.iter().map(wire_device).collect()),
        ("DeviceRequests", json!((!security.cdi_devices.is_empty()).then_some(cdi_request))),
        (
            "DeviceCgroupRules",
            security.device_cgroup_rules.iter().map(ToString::to_string).collect(),
        ),
    ];
    let unset = [json!(null), json!(false), json!(0), json!([]), json!({})];
    fields.retain(|(_, value)| !unset.contains(value));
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
