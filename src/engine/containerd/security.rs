//! Converts a workload's security settings, DNS servers and devices to their CRI representation.
//! Performs no I/O.

use super::wire::cri::{
    Capability, Device, DnsConfig, LinuxContainerSecurityContext, LinuxSandboxSecurityContext,
    NamespaceOption, SecurityProfile, namespace, profile,
};
use crate::domain::spec::{self, Ipc, Network, SecurityContext, SecurityOpt, Spec};

/// Kernel paths that are hidden from containers because they expose information about the host or
/// can damage it. The CRI requires the client to list them; these are Docker's defaults.
const MASKED_PATHS: &[&str] = &[
    "/proc/acpi",
    "/proc/asound",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
/// Kernel paths that are mounted read-only in containers.
const READ_ONLY_PATHS: &[&str] =
    &["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Builds the CRI security context of a pod sandbox. `has_seccomp` says whether the kernel supports
/// seccomp; if it does not, containerd rejects any seccomp profile.
pub(super) fn sandbox_security_context(
    spec: &Spec,
    has_seccomp: bool,
) -> LinuxSandboxSecurityContext {
    LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(spec)),
        // A container can only be privileged if its sandbox is.
        privileged: spec.security_context.privileged,
        seccomp: has_seccomp.then(|| builtin_profile(profile::RUNTIME_DEFAULT)),
    }
}

/// Builds the CRI security context of a container.
pub(super) fn container_security_context(
    spec: &Spec,
    has_seccomp: bool,
) -> LinuxContainerSecurityContext {
    #[rustfmt::skip]
    let SecurityContext {
        groups, privileged, read_only, cap_add, cap_drop, security_opts,
        // Other parts of the CRI configuration take these.
        host_pid: _, ipc: _, oom_score_adj: _, hostname: _, dns: _, dns_search: _,
        dns_options: _, devices: _, cdi_devices: _,
        // The CRI has no field for these. See `runtime_spec::build_patch`.
        sysctls: _, ulimits: _, shm_bytes: _, tmpfs: _, device_cgroup_rules: _, annotations: _,
        // Containers always have the host's user namespace.
        userns: _,
        // The adapter writes these to the hosts file.
        extra_hosts: _,
        // Rejected on containerd.
        init: _, domainname: _,
    } = &*spec.security_context;
    let has = |option: &SecurityOpt| security_opts.contains(option);
    // A custom profile is added by `runtime_spec::build_patch`.
    let is_unconfined =
        has(&SecurityOpt::SeccompUnconfined) || spec.security_context.seccomp_profile().is_some();
    let seccomp = if is_unconfined { profile::UNCONFINED } else { profile::RUNTIME_DEFAULT };
    let protected = |paths: &[&str]| match has(&SecurityOpt::SystemPathsUnconfined) {
        true => Vec::new(),
        false => paths.iter().map(|&path| path.to_owned()).collect(),
    };
    LinuxContainerSecurityContext {
        capabilities: Some(Capability {
            add_capabilities: cap_add.clone(),
            drop_capabilities: cap_drop.clone(),
        }),
        privileged: *privileged,
        namespace_options: Some(namespaces(spec)),
        // containerd parses `run_as_username` as `user:group` and also accepts numeric IDs
        // (containerd/pkg/cri/server/container_create.go, generateUserString).
        run_as_username: spec.user.clone().unwrap_or_default(),
        readonly_rootfs: *read_only,
        // The CRI only takes numeric group IDs. Manifests with group names are rejected earlier on
        // containerd.
        supplemental_groups: groups.iter().filter_map(|id| id.parse().ok()).collect(),
        no_new_privs: has(&SecurityOpt::NoNewPrivileges),
        masked_paths: protected(MASKED_PATHS),
        readonly_paths: protected(READ_ONLY_PATHS),
        // Request the default seccomp profile explicitly. Without one, containerd allows every
        // system call, unlike Docker.
        seccomp: has_seccomp.then(|| builtin_profile(seccomp)),
        apparmor: security_opts.iter().find_map(apparmor),
    }
}

fn namespaces(spec: &Spec) -> NamespaceOption {
    let security = &spec.security_context;
    let mode = |is_hosts, default| if is_hosts { namespace::NODE } else { default };
    NamespaceOption {
        // The host network is the CRI's only alternative to the pod network. A container with
        // networking disabled therefore requests the host network, and gets an empty network
        // namespace when its OCI spec is patched before the start.
        network: mode(matches!(spec.network, Network::Host | Network::None), namespace::POD),
        pid: mode(security.host_pid, namespace::CONTAINER),
        ipc: mode(security.ipc == Ipc::Host, namespace::POD),
    }
}

fn builtin_profile(profile_type: i32) -> SecurityProfile {
    SecurityProfile { profile_type, localhost_ref: String::new() }
}

fn apparmor(option: &SecurityOpt) -> Option<SecurityProfile> {
    let SecurityOpt::AppArmor(name) = option else { return None };
    if name == "unconfined" {
        return Some(builtin_profile(profile::UNCONFINED));
    }
    Some(SecurityProfile { profile_type: profile::LOCALHOST, localhost_ref: name.clone() })
}

/// Returns the container's DNS configuration, or `None` to use the host's name servers.
pub(super) fn dns(security: &SecurityContext) -> Option<DnsConfig> {
    let servers: Vec<String> = security.dns.iter().map(ToString::to_string).collect();
    let (searches, options) = (security.dns_search.clone(), security.dns_options.clone());
    (!servers.is_empty()).then_some(DnsConfig { servers, searches, options })
}

/// Returns the host devices to expose in the container, in CRI form.
pub(super) fn devices(security: &SecurityContext) -> Vec<Device> {
    let device = |spec::Device { path, target, permissions }: &spec::Device| Device {
        container_path: target.clone(),
        host_path: path.clone(),
        permissions: permissions.clone(),
    };
    security.devices.iter().map(device).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_apparmor_profile_by_name() {
        let mut spec = Spec::new("a");
        assert_eq!(container_security_context(&spec, true).apparmor, None);
        spec.security_context_mut().security_opts = vec![SecurityOpt::AppArmor("till".into())];
        let requested = container_security_context(&spec, true).apparmor.unwrap();
        assert_eq!(
            (requested.profile_type, requested.localhost_ref.as_str()),
            (profile::LOCALHOST, "till")
        );
        spec.security_context_mut().security_opts =
            vec![SecurityOpt::AppArmor("unconfined".into())];
        assert_eq!(
            container_security_context(&spec, true).apparmor,
            Some(builtin_profile(profile::UNCONFINED))
        );
    }

    #[test]
    fn omits_seccomp_profile_if_kernel_lacks_seccomp() {
        let spec = Spec::new("a");
        assert_eq!(container_security_context(&spec, false).seccomp, None);
        assert_eq!(sandbox_security_context(&spec, false).seccomp, None);
        assert_eq!(
            container_security_context(&spec, true).seccomp,
            Some(builtin_profile(profile::RUNTIME_DEFAULT))
        );
    }
}
