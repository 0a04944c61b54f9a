//! What a container may do and see of the device. Most workloads leave all of it as it is by
//! default, which asks nothing of the engine.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// Rights, namespaces, names and files beside those of the image. Field meanings are in
/// `docs/manifest.md`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SecurityContext {
    /// Supplementary groups, by name or number.
    pub groups: Vec<String>,
    /// All rights of the host.
    pub privileged: bool,
    /// The root file system is read-only.
    pub read_only: bool,
    /// Capabilities given, without `CAP_`; `ALL` for all.
    pub cap_add: Vec<String>,
    /// Capabilities taken, without `CAP_`; `ALL` for all.
    pub cap_drop: Vec<String>,
    /// Security options.
    pub security_opts: Vec<SecurityOpt>,
    /// Kernel parameters of the container's own namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Limits of the process, by the names of `setrlimit` in lower case.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// It sees the processes of the host.
    pub host_pid: bool,
    /// It shares System V IPC, message queues and `/dev/shm` with the host.
    pub host_ipc: bool,
    /// Size of `/dev/shm` in bytes; `None`: the engine's default.
    pub shm_bytes: Option<u64>,
    /// A tiny init is process 1.
    pub init: bool,
    /// Host name; `None`: the engine's choice.
    pub hostname: Option<String>,
    /// Further lines of `/etc/hosts`.
    pub extra_hosts: BTreeMap<String, IpAddr>,
    /// Name servers; empty: the engine's choice.
    pub dns: Vec<IpAddr>,
    /// File systems in memory.
    pub tmpfs: Vec<Tmpfs>,
    /// Devices of the host, which must be there before a start.
    pub devices: Vec<Device>,
}

/// A security option.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SecurityOpt {
    /// No program gets more rights than the one that runs it.
    NoNewPrivileges,
    /// No system call is filtered.
    SeccompUnconfined,
    /// An AppArmor profile that the host has loaded, or `unconfined`.
    AppArmor(String),
    /// A part of the SELinux label as `type:spc_t`, or `disable`.
    Label(String),
}

impl fmt::Display for SecurityOpt {
    /// As manifests have it, and Docker's API.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNewPrivileges => f.write_str("no-new-privileges"),
            Self::SeccompUnconfined => f.write_str("seccomp=unconfined"),
            Self::AppArmor(profile) => write!(f, "apparmor={profile}"),
            Self::Label(part) => write!(f, "label={part}"),
        }
    }
}

/// A limit of the process; `None`: no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ulimit {
    /// The one that holds; not above the other.
    pub soft: Option<u64>,
    /// The one up to which the process may raise it.
    pub hard: Option<u64>,
}

/// A file system in memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tmpfs {
    /// Absolute path in the container.
    pub target: String,
    /// Its greatest size in bytes; `None`: half of the device's memory.
    pub size_bytes: Option<u64>,
    /// Mode of its root; `None`: the engine's choice.
    pub mode: Option<u32>,
    /// Programs on it may be run.
    pub exec: bool,
}

/// A device of the host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Device {
    /// Absolute path on the host: a device, or a directory of them.
    pub path: String,
    /// Absolute path in the container.
    pub target: String,
    /// What may be done with it: some of `r`, `w`, `m`, in this order.
    pub permissions: String,
}
