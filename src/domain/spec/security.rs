//! A container's privileges and its access to the host. Most workloads keep the defaults, which
//! need no special support from the engine.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::network::HostAddress;
use crate::domain::ids::DnsLabel;

/// A container's privileges, namespaces, host names and extra file systems. The fields are
/// documented in `docs/manifest.md`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SecurityContext {
    /// Supplementary groups of the container's process, by name or number.
    pub groups: Vec<String>,
    /// If true, the container has all privileges of the host.
    pub privileged: bool,
    /// If true, the container's root file system is read-only.
    pub read_only: bool,
    /// Linux capabilities to add, without the `CAP_` prefix. `ALL` adds every capability.
    pub cap_add: Vec<String>,
    /// Linux capabilities to drop, without the `CAP_` prefix. `ALL` drops every capability.
    pub cap_drop: Vec<String>,
    /// Security options, as in `docker run --security-opt`.
    pub security_opts: Vec<SecurityOpt>,
    /// Kernel parameters to set in the container's own namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Process resource limits, keyed by their lowercase `setrlimit` names.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// If true, the container shares the host's PID namespace.
    pub host_pid: bool,
    /// The namespace of the container's System V IPC, message queues and `/dev/shm`.
    pub ipc: Ipc,
    /// The container's user namespace. `None` leaves it to the engine's configuration.
    pub userns: Option<UserNamespace>,
    /// Annotations for the OCI runtime, which may change how it isolates the container.
    pub annotations: BTreeMap<String, String>,
    /// Size of `/dev/shm` in bytes. `None` uses the engine's default.
    pub shm_bytes: Option<u64>,
    /// If true, a minimal init process runs as PID 1 in the container.
    pub init: bool,
    /// Makes the kernel's OOM killer prefer (up to 1000) or spare (down to -1000) the container.
    pub oom_score_adj: i16,
    /// The container's host name. `None` lets the engine choose.
    pub hostname: Option<String>,
    /// The container's NIS domain name.
    pub domainname: Option<String>,
    /// Additional entries for the container's `/etc/hosts`. Each name has at least one address.
    pub extra_hosts: BTreeMap<String, Vec<HostAddress>>,
    /// The container's DNS servers. An empty list uses the engine's default.
    pub dns: Vec<IpAddr>,
    /// The container's DNS search domains. An empty list uses the engine's default.
    pub dns_search: Vec<String>,
    /// The container's resolver options, such as `ndots:1`. An empty list uses the default.
    pub dns_options: Vec<String>,
    /// In-memory file systems to mount in the container.
    pub tmpfs: Vec<Tmpfs>,
    /// Host devices to pass to the container. They must exist before it starts.
    pub devices: Vec<Device>,
    /// Container Device Interface (CDI) names of devices to pass, such as `nvidia.com/gpu=all`.
    pub cdi_devices: Vec<String>,
    /// Further devices that the container may access, selected by their device numbers.
    pub device_cgroup_rules: Vec<DeviceCgroupRule>,
}

impl SecurityContext {
    /// Returns the custom seccomp profile. As in Docker, the last seccomp option applies.
    pub fn seccomp_profile(&self) -> Option<&SeccompProfile> {
        let mut options = self.security_opts.iter().rev();
        options.find_map(|option| match option {
            SecurityOpt::SeccompProfile(profile) => Some(Some(profile)),
            SecurityOpt::SeccompUnconfined => Some(None),
            _ => None,
        })?
    }

    /// Returns each name and address of `extra_hosts`.
    pub fn host_entries(&self) -> impl Iterator<Item = (&str, HostAddress)> {
        let hosts = self.extra_hosts.iter();
        hosts.flat_map(|(name, all)| all.iter().map(move |address| (name.as_str(), *address)))
    }
}

/// A container's IPC namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Ipc {
    /// The container has its own namespace.
    #[default]
    Private,
    /// The container has its own namespace, which other workloads may join.
    Shareable,
    /// The container shares the host's namespace.
    Host,
    /// The container shares the namespace of this workload of the same application.
    Workload(DnsLabel),
}

impl Ipc {
    /// Returns the name of the workload whose IPC namespace the container shares, if any.
    pub fn owner(&self) -> Option<&DnsLabel> {
        if let Self::Workload(name) = self { Some(name) } else { None }
    }
}

impl fmt::Display for Ipc {
    /// Formats the value of `spec.ipc`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Private => Ok(()),
            Self::Shareable => f.write_str("shareable"),
            Self::Host => f.write_str("host"),
            Self::Workload(name) => write!(f, "workload:{name}"),
        }
    }
}

/// A container's user namespace, as in `docker run --userns`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UserNamespace {
    /// The container's users are not remapped, even if the engine is configured to remap them.
    Host,
    /// Podman maps the user who runs it to the same ID in the container. Holds the mode's whole
    /// text, which may name other IDs, as in `keep-id:uid=1000,gid=1000`.
    KeepId(String),
}

impl UserNamespace {
    /// Returns the mode in the syntax of manifests and the Docker API.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Host => "host",
            Self::KeepId(text) => text,
        }
    }
}

/// A seccomp profile in Docker's format.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SeccompProfile {
    /// The profile as one line of JSON.
    pub json: String,
    /// True if the profile uses one of Docker's extensions of the OCI format. A runtime ignores
    /// them, and would therefore allow system calls that the profile allows only conditionally.
    pub has_extensions: bool,
}

impl SeccompProfile {
    /// Parses a profile. Returns `None` unless `text` is a JSON object with `defaultAction`.
    pub fn parse(text: &str) -> Option<Self> {
        let profile: Value = serde_json::from_str(text).ok()?;
        // An empty action would turn the filter off.
        profile.get("defaultAction")?.as_str().filter(|action| !action.is_empty())?;
        let unset = [json!(null), json!(""), json!([]), json!({})];
        let sets = |object: &Value, keys: &[&str]| {
            keys.iter().any(|key| object.get(key).is_some_and(|value| !unset.contains(value)))
        };
        let mut rules = profile["syscalls"].as_array().into_iter().flatten();
        let has_extensions = sets(&profile, &["archMap"])
            || rules.any(|rule| sets(rule, &["name", "includes", "excludes"]));
        Some(Self { json: profile.to_string(), has_extensions })
    }
}

/// One entry of `securityOpt`, as in `docker run --security-opt`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SecurityOpt {
    /// Processes in the container cannot gain privileges by executing a program.
    NoNewPrivileges,
    /// Disables seccomp filtering of system calls.
    SeccompUnconfined,
    /// Filters system calls with this profile instead of the engine's.
    SeccompProfile(SeccompProfile),
    /// The engine neither hides nor write-protects paths below `/proc` and `/sys`.
    SystemPathsUnconfined,
    /// The name of an AppArmor profile loaded on the host, or `unconfined`.
    AppArmor(String),
    /// One part of the SELinux label, such as `type:spc_t`, or `disable`.
    Label(String),
}

impl fmt::Display for SecurityOpt {
    /// Formats the security option in the syntax of manifests and the Docker API.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNewPrivileges => f.write_str("no-new-privileges"),
            Self::SeccompUnconfined => f.write_str("seccomp=unconfined"),
            Self::SeccompProfile(profile) => write!(f, "seccomp={}", profile.json),
            Self::SystemPathsUnconfined => f.write_str("systempaths=unconfined"),
            Self::AppArmor(profile) => write!(f, "apparmor={profile}"),
            Self::Label(part) => write!(f, "label={part}"),
        }
    }
}

/// A process resource limit (ulimit). `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ulimit {
    /// The soft ulimit, which the kernel enforces and which may not exceed the hard limit.
    pub soft: Option<u64>,
    /// The hard ulimit, up to which the process may raise its soft limit.
    pub hard: Option<u64>,
}

/// An in-memory file system mounted in the container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tmpfs {
    /// Absolute path of the mount point in the container.
    pub target: String,
    /// Maximum size of the tmpfs mount in bytes. `None` means half of the device's memory.
    pub size_bytes: Option<u64>,
    /// Permission bits of the tmpfs mount's root directory. `None` uses the engine's default.
    pub mode: Option<u32>,
    /// If true, programs on the tmpfs mount may be executed.
    pub exec: bool,
    /// The user who owns the tmpfs mount's root directory. `None` means root.
    pub uid: Option<u32>,
    /// The group that owns the tmpfs mount's root directory. `None` means root.
    pub gid: Option<u32>,
    /// If true, set-user-ID and set-group-ID bits take effect on the tmpfs mount.
    pub suid: bool,
    /// If true, device files on the tmpfs mount can be opened.
    pub dev: bool,
    /// If true, the container may not write to the tmpfs mount.
    pub read_only: bool,
}

impl Tmpfs {
    /// Returns those of the options `uid=`, `gid=`, `suid`, `dev` and `ro` that are set, in the
    /// syntax of mount(8).
    pub fn access_options(&self) -> Vec<String> {
        // The callers format the other options, each in its own way.
        let Self { uid, gid, suid, dev, read_only, target: _, size_bytes: _, mode: _, exec: _ } =
            *self;
        let ids = [("uid", uid), ("gid", gid)];
        let ids = ids.into_iter().filter_map(|(name, id)| Some(format!("{name}={}", id?)));
        let flags = [("suid", suid), ("dev", dev), ("ro", read_only)];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set);
        ids.chain(flags.map(|(name, _)| name.to_owned())).collect()
    }
}

/// A host device passed to the container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Device {
    /// Absolute host path of a device, or of a directory of devices.
    pub path: String,
    /// Absolute path of the device in the container.
    pub target: String,
    /// The device permissions: any of `r` (read), `w` (write) and `m` (mknod), in that order.
    pub permissions: String,
}

/// A rule that lets a container access devices, as in `docker run --device-cgroup-rule`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeviceCgroupRule {
    /// The device type: `c` (character), `b` (block) or `a` (all).
    pub kind: char,
    /// The major device number. `None` matches any.
    pub major: Option<u32>,
    /// The minor device number. `None` matches any.
    pub minor: Option<u32>,
    /// The device permissions: any of `r` (read), `w` (write) and `m` (mknod).
    pub permissions: String,
}

impl fmt::Display for DeviceCgroupRule {
    /// Formats the rule in the syntax of manifests and the Docker API, as in `c 189:* rwm`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, major, minor, permissions } = self;
        let [major, minor] = [major, minor]
            .map(|number| number.map_or_else(|| "*".to_owned(), |number| number.to_string()));
        write!(f, "{kind} {major}:{minor} {permissions}")
    }
}
