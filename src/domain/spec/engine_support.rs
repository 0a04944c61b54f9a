//! The table of which engine supports which manifest field. The agent checks the table whenever it
//! applies a manifest or creates a container. `docs/manifest.md` shows the same table, and the
//! conformance suite has a case for each natively supported field.
//!
//! If the engine does not support a field, the agent rejects any non-default value and does not
//! send the default value to the engine.

use self::Support::{Emulated, Ignored, Native, Unsupported};
use super::health_check::{HealthCheck, Test};
use super::network::{Network, NetworkOptions, StaticAddresses};
use super::security::{SecurityOpt, UserNamespace};
use super::workload::{MountSource, Spec};
use crate::domain::ids::EngineKind;

/// The characters that Podman takes for CSV syntax in the path of a mount.
pub const CSV_CHARACTERS: [char; 4] = [',', '"', '\n', '\r'];

/// How a manifest field is supported on one engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// The container engine implements the manifest field itself.
    Native,
    /// The agent implements the manifest field because the engine does not.
    Emulated,
    /// The field has no effect on the engine and does not change how the container runs, so it only
    /// causes a warning.
    Ignored,
    /// The engine cannot implement the field, or the agent does not pass it on yet. A manifest that
    /// uses the field is rejected.
    Unsupported,
}

/// How each engine supports one manifest field, or specific values of it.
#[derive(Debug)]
pub struct FieldSupport {
    /// The manifest field's path, such as `spec.capAdd`.
    pub field: &'static str,
    /// Describes which values of the manifest field this row of the engine support table covers.
    /// Empty means all values that no other row for the field covers.
    pub values: &'static str,
    /// How each engine supports the manifest field, in the order of [`EngineKind::ALL`].
    pub support: [Support; 3],
    /// A function that returns true if a spec uses the manifest field, or the values, that this row
    /// of the engine support table covers. Always set if some engine rejects the field or those
    /// values.
    pub is_used: Option<fn(&Spec) -> bool>,
}

impl FieldSupport {
    /// Returns how the manifest field is supported on `engine`.
    pub fn support_on(&self, engine: EngineKind) -> Support {
        let [docker, podman, containerd] = self.support;
        match engine {
            EngineKind::Docker => docker,
            EngineKind::Podman => podman,
            EngineKind::Containerd => containerd,
        }
    }

    /// Returns the error message for using the manifest field on an engine that does not support
    /// it. The message is printed after the field's name.
    pub fn unsupported_message(&self, engine: EngineKind) -> String {
        let engine = engine.as_str();
        match self.values {
            "" => format!("is not supported on {engine}; remove it"),
            values => format!("{values} is not supported on {engine}"),
        }
    }
}

/// Returns the manifest fields that `spec` uses and `engine` does not support, in the order of the
/// engine support table.
pub fn unsupported(spec: &Spec, engine: EngineKind) -> impl Iterator<Item = &'static FieldSupport> {
    used(spec, engine, Unsupported)
}

/// Returns a warning for each manifest field that `spec` uses and that has no effect on `engine`.
pub fn warnings(spec: &Spec, engine: EngineKind) -> impl Iterator<Item = String> {
    let describe =
        move |row: &FieldSupport| format!("{} is ignored on {}", row.field, engine.as_str());
    used(spec, engine, Ignored).map(describe)
}

fn used(
    spec: &Spec,
    engine: EngineKind,
    support: Support,
) -> impl Iterator<Item = &'static FieldSupport> {
    TABLE.iter().filter(move |row| {
        row.support_on(engine) == support && row.is_used.is_some_and(|is_used| is_used(spec))
    })
}

/// Engine support for a manifest field that works on Docker and is rejected on Podman and
/// containerd.
const ONLY_DOCKER: [Support; 3] = [Native, Unsupported, Unsupported];
/// Engine support for a manifest field that works on Docker and Podman and is rejected on
/// containerd.
const NOT_ON_CONTAINERD: [Support; 3] = [Native, Native, Unsupported];
/// Engine support for a manifest field that works on Docker and containerd and is rejected on
/// Podman.
const NOT_ON_PODMAN: [Support; 3] = [Native, Unsupported, Native];
/// Engine support for a manifest field that Docker and Podman implement natively and that the agent
/// implements on containerd.
const AGENT_ON_CONTAINERD: [Support; 3] = [Native, Native, Emulated];
/// Engine support for a manifest field that Docker implements natively and that the agent
/// implements on Podman and containerd.
const AGENT_UNLESS_DOCKER: [Support; 3] = [Native, Emulated, Emulated];

/// Returns a row of the engine support table for a manifest field that the agent implements on
/// every engine.
const fn emulated(field: &'static str) -> FieldSupport {
    FieldSupport { field, values: "", support: [Emulated; 3], is_used: None }
}

/// Returns a row of the engine support table for a manifest field that every engine implements
/// natively.
const fn native(field: &'static str) -> FieldSupport {
    FieldSupport { field, values: "", support: [Native; 3], is_used: None }
}

/// Returns a row of the engine support table for a manifest field that some engine rejects.
/// `support` is in the order Docker, Podman, containerd.
const fn checked(
    field: &'static str,
    support: [Support; 3],
    is_used: fn(&Spec) -> bool,
) -> FieldSupport {
    FieldSupport { field, values: "", support, is_used: Some(is_used) }
}

/// Returns a row of the engine support table for a manifest field whose support differs by engine
/// but that needs no validation of its own, for example because its parent field is validated.
const fn unchecked(field: &'static str, support: [Support; 3]) -> FieldSupport {
    FieldSupport { field, values: "", support, is_used: None }
}

/// Returns a row of the engine support table that covers only specific values of a manifest field.
const fn for_values(
    (field, values): (&'static str, &'static str),
    support: [Support; 3],
    is_used: fn(&Spec) -> bool,
) -> FieldSupport {
    FieldSupport { field, values, support, is_used: Some(is_used) }
}

/// Engine support for every manifest field, in the order of the documentation. containerd supports
/// many settings that the CRI has no field for, because the agent edits the OCI runtime spec
/// directly.
pub const TABLE: &[FieldSupport] = &[
    emulated("apiVersion"),
    emulated("kind"),
    emulated("metadata"),
    emulated("metadata.name"),
    emulated("metadata.application"),
    native("metadata.labels"),
    emulated("spec"),
    native("spec.image"),
    emulated("spec.registry"),
    emulated("spec.pull"),
    // The CRI always uses the node's platform, and Podman's Docker-compatible API ignores the
    // platform on create.
    checked("spec.platform", ONLY_DOCKER, |s| s.platform.is_some()),
    native("spec.entrypoint"),
    native("spec.command"),
    native("spec.workingDir"),
    native("spec.user"),
    native("spec.tty"),
    native("spec.stdin"),
    // Podman's Docker-compatible API ignores the runtime on create.
    checked("spec.runtime", NOT_ON_PODMAN, |s| s.runtime.is_some()),
    native("spec.groupAdd"),
    // The CRI only accepts numeric group IDs, and resolving a group name would require reading the
    // image's files.
    for_values(("spec.groupAdd", "a group name"), NOT_ON_CONTAINERD, |s| {
        s.security_context.groups.iter().any(|group| is_name(group))
    }),
    native("spec.env"),
    emulated("spec.env.NAME.file"),
    emulated("spec.env.NAME.secret"),
    emulated("spec.env.NAME.version"),
    emulated("spec.envFile"),
    emulated("spec.envFile[].secret"),
    emulated("spec.envFile[].version"),
    native("spec.ports"),
    for_values(("spec.ports", "a port without a host port"), AGENT_ON_CONTAINERD, |s| {
        s.ports.iter().any(|port| port.host_port.is_none())
    }),
    // The CRI has no list of exposed ports. As on the other engines, every container port is
    // reachable on the container network anyway.
    unchecked("spec.expose", AGENT_ON_CONTAINERD),
    native("spec.volumes"),
    for_values(("spec.volumes", "a named volume"), AGENT_ON_CONTAINERD, |s| {
        s.mounts.iter().any(|mount| matches!(mount.source, MountSource::Volume(_)))
    }),
    // Podman's Docker-compatible API joins the fields of a mount with commas, without quoting, and
    // then parses the result as CSV.
    for_values(("spec.volumes", "a path with a comma, quote or line break"), NOT_ON_PODMAN, |s| {
        let targets = s.mounts.iter().map(|mount| mount.target.as_str());
        let subpaths = s.mounts.iter().filter_map(|mount| mount.options.subpath.as_deref());
        let mut paths = s.host_paths().map(|(path, _)| path).chain(targets).chain(subpaths);
        paths.any(|path| path.contains(CSV_CHARACTERS))
    }),
    native("spec.volumes[].source"),
    native("spec.volumes[].target"),
    native("spec.volumes[].readOnly"),
    emulated("spec.volumes[].mounted"),
    emulated("spec.volumes[].create"),
    native("spec.volumes[].selinux"),
    native("spec.volumes[].propagation"),
    // The CRI has only the recursive propagation modes.
    for_values(
        ("spec.volumes[].propagation", "non-recursive propagation"),
        NOT_ON_CONTAINERD,
        |s| s.mounts.iter().any(|m| m.options.propagation.is_some_and(|mode| !mode.is_recursive())),
    ),
    unchecked("spec.volumes[].external", AGENT_ON_CONTAINERD),
    unchecked("spec.volumes[].engineName", AGENT_ON_CONTAINERD),
    unchecked("spec.volumes[].noCopy", AGENT_ON_CONTAINERD),
    // containerd follows links when it mounts a path, and another container that has the volume
    // could swap one in after any check by the agent.
    checked("spec.volumes[].subpath", NOT_ON_CONTAINERD, |s| {
        s.mounts.iter().any(|mount| mount.options.subpath.is_some())
    }),
    // Podman takes the two options only in different syntaxes.
    for_values(("spec.volumes[].subpath", "a subpath with noCopy"), ONLY_DOCKER, |s| {
        s.mounts.iter().any(|mount| mount.options.subpath.is_some() && mount.options.no_copy)
    }),
    // On containerd, a volume is a plain directory.
    unchecked("spec.volumes[].driver", AGENT_ON_CONTAINERD),
    for_values(("spec.volumes[].driver", "a volume plugin"), NOT_ON_CONTAINERD, |s| {
        s.mounts.iter().any(|mount| mount.options.driver.is_some())
    }),
    unchecked("spec.volumes[].driverOptions", AGENT_ON_CONTAINERD),
    for_values(
        ("spec.volumes[].driverOptions", "a volume driver option"),
        NOT_ON_CONTAINERD,
        |s| s.mounts.iter().any(|mount| !mount.options.driver_options.is_empty()),
    ),
    emulated("spec.configs"),
    emulated("spec.configs[].target"),
    emulated("spec.configs[].content"),
    emulated("spec.configs[].secret"),
    emulated("spec.configs[].version"),
    emulated("spec.configs[].mode"),
    emulated("spec.configs[].uid"),
    emulated("spec.configs[].gid"),
    native("spec.tmpfs"),
    // Podman rejects `uid` and `gid` as unknown mount options.
    for_values(("spec.tmpfs", "the option uid or gid"), NOT_ON_PODMAN, |s| {
        s.security_context.tmpfs.iter().any(|tmpfs| tmpfs.uid.or(tmpfs.gid).is_some())
    }),
    native("spec.devices"),
    // Podman cannot take a colon in a device's container path, because it joins the device's fields
    // with colons and splits them again. For the host path, the agent avoids colons by resolving
    // symlinks.
    for_values(("spec.devices", "a target with a colon"), NOT_ON_PODMAN, |s| {
        s.security_context.devices.iter().any(|device| device.target.contains(':'))
    }),
    native("spec.devices[].source"),
    native("spec.devices[].target"),
    native("spec.devices[].permissions"),
    // The engine clients reject CDI devices and device cgroup rules when they create a container on
    // an engine version that would ignore them.
    native("spec.cdiDevices"),
    native("spec.deviceCgroupRules"),
    native("spec.network"),
    // CRI pods always join the single network that the device's CNI configuration provides.
    for_values(("spec.network", "an external network"), NOT_ON_CONTAINERD, |s| {
        matches!(s.network, Network::Named(_))
    }),
    for_values(("spec.network", "the network of another workload"), NOT_ON_CONTAINERD, |s| {
        s.network.owner().is_some()
    }),
    // On containerd, a network only decides which names the agent writes to a hosts file.
    unchecked("spec.networks", AGENT_ON_CONTAINERD),
    for_values(("spec.networks", "an external network"), NOT_ON_CONTAINERD, |s| {
        s.network.attachments().any(|(_, one)| one.external)
    }),
    for_values(("spec.networks", "a static address"), NOT_ON_CONTAINERD, |s| {
        s.network.attachments().any(|(_, one)| one.addresses != StaticAddresses::default())
    }),
    for_values(
        ("spec.networks", "a driver, driver option, subnet, internal or ipv6"),
        NOT_ON_CONTAINERD,
        |s| s.network.attachments().any(|(_, one)| one.options != NetworkOptions::default()),
    ),
    // Before API 1.44, Docker takes one MAC address for the whole container.
    for_values(
        ("spec.networks", "a second MAC address"),
        [Unsupported, Native, Unsupported],
        |s| s.network.attachments().filter(|(_, one)| one.addresses.mac.is_some()).count() > 1,
    ),
    // Podman's Docker-compatible API ignores the driver options that it does not know.
    for_values(("spec.networks", "a Docker-only driver option"), ONLY_DOCKER, |s| {
        let mut options = s.network.attachments().flat_map(|(_, one)| &one.options.driver_options);
        options.any(|(name, _)| !PODMAN_NETWORK_OPTIONS.contains(&name.as_str()))
    }),
    unchecked("spec.networks.NAME.aliases", AGENT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.ipv4Address", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.ipv6Address", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.macAddress", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.external", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.engineName", AGENT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.driver", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.driverOptions", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.internal", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.ipv6", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.subnets", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.subnets[].subnet", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.subnets[].gateway", NOT_ON_CONTAINERD),
    unchecked("spec.networks.NAME.subnets[].ipRange", NOT_ON_CONTAINERD),
    native("spec.hostname"),
    // Podman's Docker-compatible API ignores the domain name, and the CRI has no field for it.
    checked("spec.domainname", ONLY_DOCKER, |s| s.security_context.domainname.is_some()),
    unchecked("spec.extraHosts", AGENT_ON_CONTAINERD),
    native("spec.dns"),
    // containerd writes a `resolv.conf` without name servers if `dnsSearch` or `dnsOptions` is set
    // without `dns`.
    native("spec.dnsSearch"),
    for_values(("spec.dnsSearch", "a list without dns"), NOT_ON_CONTAINERD, |s| {
        !s.security_context.dns_search.is_empty() && s.security_context.dns.is_empty()
    }),
    native("spec.dnsOptions"),
    for_values(("spec.dnsOptions", "a list without dns"), NOT_ON_CONTAINERD, |s| {
        !s.security_context.dns_options.is_empty() && s.security_context.dns.is_empty()
    }),
    native("spec.privileged"),
    native("spec.readOnly"),
    native("spec.capAdd"),
    native("spec.capDrop"),
    native("spec.securityOpt"),
    // The CRI has fields for SELinux labels, but no device with SELinux and containerd was
    // available to test them.
    for_values(("spec.securityOpt", "an SELinux label"), NOT_ON_CONTAINERD, |s| {
        s.security_context
            .security_opts
            .iter()
            .any(|option| matches!(option, SecurityOpt::Label(_)))
    }),
    for_values(
        ("spec.securityOpt", "a seccomp profile with archMap, name, includes or excludes"),
        NOT_ON_CONTAINERD,
        |s| s.security_context.seccomp_profile().is_some_and(|profile| profile.has_extensions),
    ),
    native("spec.annotations"),
    native("spec.sysctls"),
    native("spec.ulimits"),
    native("spec.ulimits.NAME.soft"),
    native("spec.ulimits.NAME.hard"),
    native("spec.pid"),
    native("spec.ipc"),
    for_values(("spec.ipc", "the namespace of another workload"), NOT_ON_CONTAINERD, |s| {
        s.security_context.ipc.owner().is_some()
    }),
    native("spec.userns"),
    for_values(("spec.userns", "keep-id"), [Unsupported, Native, Unsupported], |s| {
        matches!(s.security_context.userns, Some(UserNamespace::KeepId(_)))
    }),
    native("spec.shmSize"),
    unchecked("spec.init", AGENT_ON_CONTAINERD),
    native("spec.oomScoreAdj"),
    native("spec.resources"),
    native("spec.resources.cpus"),
    native("spec.resources.cpuShares"),
    native("spec.resources.memory"),
    native("spec.resources.memoryReservation"),
    native("spec.resources.memorySwap"),
    native("spec.resources.cpuset"),
    emulated("spec.resources.cpuBind"),
    native("spec.resources.pids"),
    emulated("spec.resources.gpus"),
    emulated("spec.resources.storage"),
    emulated("spec.restart"),
    emulated("spec.restart.policy"),
    emulated("spec.restart.maxRetries"),
    emulated("spec.restart.delay"),
    emulated("spec.restart.maxDelay"),
    emulated("spec.restart.stuck"),
    emulated("spec.restart.recreate"),
    emulated("spec.rerun"),
    emulated("spec.cron"),
    emulated("spec.cron.schedule"),
    emulated("spec.cron.timeZone"),
    emulated("spec.update"),
    emulated("spec.update.strategy"),
    emulated("spec.update.verifyFor"),
    emulated("spec.update.progressDeadline"),
    emulated("spec.update.onFailure"),
    emulated("spec.update.snapshot"),
    emulated("spec.update.poll"),
    emulated("spec.update.window"),
    emulated("spec.update.window.days"),
    emulated("spec.update.window.start"),
    emulated("spec.update.window.end"),
    emulated("spec.update.window.timeZone"),
    emulated("spec.stop"),
    emulated("spec.stop.signal"),
    emulated("spec.stop.grace"),
    emulated("spec.hooks"),
    emulated("spec.hooks.postStart"),
    emulated("spec.hooks.postStart[].command"),
    emulated("spec.hooks.postStart[].user"),
    emulated("spec.hooks.postStart[].privileged"),
    emulated("spec.hooks.postStart[].workingDir"),
    emulated("spec.hooks.postStart[].env"),
    emulated("spec.hooks.postStartTimeout"),
    emulated("spec.hooks.preStop"),
    emulated("spec.hooks.preStopTimeout"),
    // The agent runs health checks itself on Podman, which relies on systemd timers for them, and
    // on containerd, because the CRI has no health checks.
    unchecked("spec.healthCheck", AGENT_UNLESS_DOCKER),
    // The agent does not read an image's `HEALTHCHECK`, so only Docker can run that command.
    for_values(
        ("spec.healthCheck", "a check without test"),
        ONLY_DOCKER,
        |s| matches!(&s.health_check, Some(HealthCheck::On(check)) if check.test == Test::Image),
    ),
    unchecked("spec.healthCheck.test", AGENT_UNLESS_DOCKER),
    unchecked("spec.healthCheck.interval", AGENT_UNLESS_DOCKER),
    unchecked("spec.healthCheck.timeout", AGENT_UNLESS_DOCKER),
    unchecked("spec.healthCheck.startPeriod", AGENT_UNLESS_DOCKER),
    unchecked("spec.healthCheck.startInterval", AGENT_UNLESS_DOCKER),
    unchecked("spec.healthCheck.retries", AGENT_UNLESS_DOCKER),
    emulated("spec.healthCheck.onUnhealthy"),
    emulated("spec.dependsOn"),
    emulated("spec.dependsOn.NAME.condition"),
    emulated("spec.dependsOn.NAME.onUpdate"),
    emulated("spec.dependsOn.NAME.required"),
    emulated("spec.schedule"),
    // The agent implements the log settings on containerd, because the CRI leaves a container's log
    // file for its client to manage.
    unchecked("spec.log", AGENT_ON_CONTAINERD),
    unchecked("spec.log.driver", AGENT_ON_CONTAINERD),
    for_values(("spec.log.driver", "json-file"), NOT_ON_CONTAINERD, |s| {
        s.log.driver == "json-file"
    }),
    for_values(("spec.log.driver", "k8s-file"), [Unsupported, Native, Unsupported], |s| {
        s.log.driver == "k8s-file"
    }),
    for_values(("spec.log.driver", "journald"), NOT_ON_CONTAINERD, |s| s.log.driver == "journald"),
    for_values(("spec.log.driver", "none"), AGENT_ON_CONTAINERD, |s| s.log.driver == "none"),
    for_values(("spec.log.driver", "a Docker-only log driver"), ONLY_DOCKER, |s| {
        DOCKER_ONLY_LOG_DRIVERS.contains(&s.log.driver.as_str())
    }),
    unchecked("spec.log.maxSize", AGENT_ON_CONTAINERD),
    // Podman keeps only one log file and starts it over when it is full.
    checked("spec.log.maxFiles", [Native, Ignored, Emulated], |s| {
        ![1, crate::limits::LOG_FILES_KEPT].contains(&s.log.max_files)
    }),
    checked("spec.log.options", NOT_ON_CONTAINERD, |s| {
        s.log.options.keys().any(|name| PODMAN_LOG_OPTIONS.contains(&name.as_str()))
    }),
    for_values(("spec.log.options", "a Docker-only log option"), ONLY_DOCKER, |s| {
        s.log.options.keys().any(|name| !PODMAN_LOG_OPTIONS.contains(&name.as_str()))
    }),
    // A workload's models reach the engine as one ordinary bind mount, and so do its knowledge
    // bases.
    emulated("spec.models"),
    emulated("spec.models.bindPath"),
    emulated("spec.models.permissions"),
    emulated("spec.models.items"),
    emulated("spec.models.items[].name"),
    emulated("spec.knowledge"),
    emulated("spec.compose"),
    emulated("spec.compose.project"),
    emulated("spec.compose.alternateName"),
    emulated("spec.compose.anonymousVolumes"),
];

/// The log options that Podman applies. It silently ignores those of Docker's log drivers.
const PODMAN_LOG_OPTIONS: &[&str] = &["tag", "path"];

/// The network driver options that Podman 4.3 supports.
const PODMAN_NETWORK_OPTIONS: &[&str] =
    &["com.docker.network.bridge.name", "com.docker.network.driver.mtu", "mode", "mtu", "parent"];

/// Log drivers that only Docker supports.
const DOCKER_ONLY_LOG_DRIVERS: &[&str] =
    &["local", "syslog", "gelf", "fluentd", "awslogs", "splunk", "gcplogs", "logentries"];

/// Returns the names of all log drivers that at least one engine supports, excluding the unnamed
/// default.
pub fn log_drivers() -> impl Iterator<Item = &'static str> {
    ["json-file", "k8s-file", "journald", "none"].iter().chain(DOCKER_ONLY_LOG_DRIVERS).copied()
}

/// Returns true if the log driver writes files on the device, so that the manifest's log size
/// limits apply.
pub fn keeps_files(driver: &str) -> bool {
    matches!(driver, "" | "json-file" | "k8s-file" | "local")
}

/// Returns true if a user or group is given by name, which must be resolved from the image's files,
/// and not by numeric ID.
fn is_name(text: &str) -> bool {
    !text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn unsupported_fields(spec: &Spec, engine: EngineKind) -> Vec<String> {
        unsupported(spec, engine).map(|row| row.field.to_owned()).collect()
    }

    #[test]
    fn every_unsupported_field_has_a_usage_check() {
        let mut seen = BTreeSet::new();
        for row in TABLE {
            assert!(seen.insert((row.field, row.values)), "{} is listed twice", row.field);
            for engine in EngineKind::ALL {
                let is_checked = |other: &FieldSupport| {
                    other.support_on(engine) == Unsupported && other.is_used.is_some()
                };
                let is_parent = |other: &&FieldSupport| {
                    row.field.strip_prefix(other.field).is_some_and(|rest| rest.starts_with('.'))
                };
                let is_found = is_checked(row) || TABLE.iter().filter(is_parent).any(is_checked);
                assert!(row.support_on(engine) != Unsupported || is_found, "{}", row.field);
            }
        }
    }

    #[test]
    fn default_spec_is_supported_on_every_engine() {
        for engine in EngineKind::ALL {
            assert_eq!(unsupported_fields(&Spec::new("a"), engine), [""; 0], "{engine:?}");
        }
    }

    #[test]
    fn value_is_rejected_only_on_engines_that_do_not_support_it() {
        let mut spec = Spec::new("a");
        spec.security_context_mut().groups = vec!["20".to_owned(), "dialout".to_owned()];
        spec.log.driver = "local".to_owned();
        assert_eq!(unsupported_fields(&spec, EngineKind::Docker), [""; 0]);
        assert_eq!(unsupported_fields(&spec, EngineKind::Podman), ["spec.log.driver"]);
        let rejected = ["spec.groupAdd", "spec.log.driver"];
        assert_eq!(unsupported_fields(&spec, EngineKind::Containerd), rejected);
        spec.log.driver = "k8s-file".to_owned();
        assert_eq!(unsupported_fields(&spec, EngineKind::Docker), ["spec.log.driver"]);
        let row = super::unsupported(&spec, EngineKind::Docker).next().unwrap();
        assert_eq!(
            row.unsupported_message(EngineKind::Docker),
            "k8s-file is not supported on docker"
        );
    }

    #[test]
    fn several_log_files_only_cause_a_warning_on_podman() {
        let mut spec = Spec::new("a");
        let count = |spec: &Spec| EngineKind::ALL.map(|engine| warnings(spec, engine).count());
        assert_eq!(count(&spec), [0, 0, 0]);
        spec.log.max_files = 5;
        assert_eq!(count(&spec), [0, 1, 0]);
        assert_eq!(unsupported_fields(&spec, EngineKind::Podman), [""; 0]);
    }

    #[test]
    fn every_log_driver_has_exactly_one_table_entry() {
        for driver in log_drivers() {
            let mut spec = Spec::new("a");
            spec.log.driver = driver.to_owned();
            let rows = TABLE.iter().filter(|row| row.is_used.is_some_and(|is_used| is_used(&spec)));
            assert_eq!(rows.count(), 1, "{driver}");
        }
    }
}
