//! The `policy` in a device's configuration, which limits the access of workloads to the host.
//! The caller resolves the symbolic links in host paths.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Component, Path, PathBuf};

use super::{
    CaCertificate, HookPhase, Ipc, LogSpec, Mount, MountSource, Network, Password, Registry,
    SecurityContext, SecurityOpt, Spec,
};

/// The namespaces that a container can share with the host.
pub const HOST_NAMESPACES: [&str; 4] = ["network", "pid", "ipc", "user"];
/// The prefix of an entry of `policy.allowedDevices` that names an OCI runtime.
pub const RUNTIME_PREFIX: &str = "runtime:";

/// The host access that a device allows. A list that is `None` allows anything.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DevicePolicy {
    /// If true, containers may not be privileged, have annotations, or loosen seccomp, AppArmor,
    /// SELinux or the protection of system paths.
    pub forbids_privileged: bool,
    /// The [`HOST_NAMESPACES`] that containers may share.
    pub host_namespaces: Option<Vec<String>>,
    /// The capabilities that containers may add, without the `CAP_` prefix.
    pub capabilities: Option<Vec<String>>,
    /// Devices and their directories, CDI names, device cgroup rules and runtimes.
    pub devices: Option<Vec<String>>,
    /// The files and directories that workloads and registries may use.
    pub host_paths: Option<Vec<AllowedPath>>,
}

/// An entry of `policy.allowedHostPaths`. It also allows everything below the path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AllowedPath {
    /// An absolute path without `..`.
    pub path: PathBuf,
    /// If true, the path may only be read.
    pub read_only: bool,
}

impl fmt::Display for AllowedPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.path.display(), if self.read_only { ":ro" } else { "" })
    }
}

/// A key of the `policy` section.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "see the fields of `DevicePolicy`")]
pub enum Rule {
    Privileged,
    HostNamespaces,
    Capabilities,
    Devices,
    HostPaths,
}

impl Rule {
    /// Returns the configuration key.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Privileged => "policy.allowPrivileged",
            Self::HostNamespaces => "policy.allowedHostNamespaces",
            Self::Capabilities => "policy.allowedCapabilities",
            Self::Devices => "policy.allowedDevices",
            Self::HostPaths => "policy.allowedHostPaths",
        }
    }

    /// Returns the violation of this rule by `access`, such as `the capability NET_ADMIN`.
    pub fn violation(self, access: impl Into<String>) -> Violation {
        Violation { rule: self, access: access.into() }
    }
}

/// Host access that the policy forbids.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the device's {} forbids {access}", rule.key())]
pub struct Violation {
    /// The key that would have to allow the access.
    pub rule: Rule,
    access: String,
}

impl DevicePolicy {
    /// Returns true if the policy forbids nothing, as by default.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true if containers may share this one of the [`HOST_NAMESPACES`].
    pub fn allows_namespace(&self, name: &str) -> bool {
        is_listed(&self.host_namespaces, name)
    }

    /// Returns true if containers may use the CDI device `name`.
    pub fn allows_cdi_device(&self, name: &str) -> bool {
        is_listed(&self.devices, name)
    }

    /// Checks everything in `spec` but its [`HostAccess`]es.
    pub fn check(&self, spec: &Spec) -> Result<(), Violation> {
        // Without `..`, so that a new field must be considered here.
        #[rustfmt::skip]
        let SecurityContext {
            privileged, security_opts, cap_add, host_pid, ipc, userns, annotations, devices,
            cdi_devices, device_cgroup_rules,
            groups: _, read_only: _, cap_drop: _, sysctls: _, ulimits: _, shm_bytes: _, init: _,
            oom_score_adj: _, hostname: _, domainname: _, extra_hosts: _, dns: _, dns_search: _,
            dns_options: _, tmpfs: _,
        } = &*spec.security_context;
        if self.forbids_privileged {
            if *privileged {
                return Err(Rule::Privileged.violation("privileged containers"));
            }
            let phases = [HookPhase::PostStart, HookPhase::PreStop];
            if phases.into_iter().flat_map(|it| spec.hooks_of(it)).any(|hook| hook.privileged) {
                return Err(Rule::Privileged.violation("privileged hooks"));
            }
            if let Some(option) = security_opts.iter().find(|option| loosens_confinement(option)) {
                return Err(Rule::Privileged.violation(match option {
                    SecurityOpt::SeccompProfile(_) => "custom seccomp profiles".to_owned(),
                    _ => format!("the security option {option}"),
                }));
            }
            // Any annotation can select an OCI hook or a plugin, so none is known to be harmless.
            if let Some(name) = annotations.keys().next() {
                return Err(Rule::Privileged.violation(format!("the annotation {name}")));
            }
        }
        // `keep-id` maps a user of the host into the container.
        let shared =
            [spec.network == Network::Host, *host_pid, *ipc == Ipc::Host, userns.is_some()];
        for (name, is_shared) in HOST_NAMESPACES.into_iter().zip(shared) {
            if is_shared && !self.allows_namespace(name) {
                return Err(Rule::HostNamespaces.violation(format!("the host's {name} namespace")));
            }
        }
        if let Some(name) = cap_add.iter().find(|name| !is_listed(&self.capabilities, name)) {
            return Err(Rule::Capabilities.violation(format!("adding the capability {name}")));
        }
        if let Some(device) = devices.iter().find(|device| !self.allows_device(&device.path)) {
            return Err(Rule::Devices.violation(format!("the device {}", device.path)));
        }
        let rules = device_cgroup_rules.iter().map(ToString::to_string);
        // A runtime such as `nvidia` adds the devices that an environment variable names.
        let runtime = spec.runtime.iter().map(|name| format!("{RUNTIME_PREFIX}{name}"));
        let mut names = cdi_devices.iter().cloned().chain(rules).chain(runtime);
        if let Some(name) = names.find(|name| !is_listed(&self.devices, name)) {
            return Err(Rule::Devices.violation(format!("'{name}'")));
        }
        let is_forbidden = |Mount { options, .. }: &&Mount| {
            self.host_paths.is_some()
                && may_reach_host(options.driver.as_deref(), &options.driver_options)
        };
        match spec.mounts.iter().find(is_forbidden) {
            Some(mount) => Err(Rule::HostPaths.violation(format!(
                "the volume driver settings at {}, because they can mount any host path; use a \
                 bind mount instead",
                mount.target
            ))),
            None => Ok(()),
        }
    }

    /// Devices are compared as spelled, because the links in `/dev/serial/by-id` lead out of it.
    fn allows_device(&self, path: &str) -> bool {
        let path = Path::new(path);
        let covers = |entry: &String| is_plain(path) && path.starts_with(entry);
        self.devices.as_ref().is_none_or(|allowed| allowed.iter().any(covers))
    }
}

fn is_listed(allowed: &Option<Vec<String>>, name: &str) -> bool {
    allowed.as_ref().is_none_or(|allowed| allowed.iter().any(|entry| entry == name))
}

/// Returns true for an absolute path without `..`, which engines and the kernel resolve
/// differently.
pub fn is_plain(path: &Path) -> bool {
    path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
}

fn loosens_confinement(option: &SecurityOpt) -> bool {
    match option {
        SecurityOpt::NoNewPrivileges => false,
        SecurityOpt::SeccompUnconfined
        | SecurityOpt::SeccompProfile(_)
        | SecurityOpt::SystemPathsUnconfined => true,
        // Distributions load many profiles that confine nothing.
        SecurityOpt::AppArmor(profile) => profile != "docker-default",
        SecurityOpt::Label(part) => !part.starts_with("level:"),
    }
}

/// Returns true for a volume with driver settings, unless it is a tmpfs or a network share.
/// Checking the path of a bind would not be enough: the engine keeps the settings, so another
/// manifest could mount the volume by name after the path has become a link.
pub fn may_reach_host(driver: Option<&str>, options: &BTreeMap<String, String>) -> bool {
    let is_harmless = |(name, value): (&String, &String)| match name.as_str() {
        "type" => matches!(value.as_str(), "tmpfs" | "nfs" | "nfs4" | "cifs"),
        "o" => !["bind", "move", "remount"].iter().any(|flag| value.contains(flag)),
        "device" => options.contains_key("type") && !value.starts_with('-'),
        _ => false,
    };
    driver.is_some_and(|driver| driver != "local") || !options.iter().all(is_harmless)
}

/// A use of a host path by a container, the agent or the engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HostAccess<'a> {
    /// The path as the manifest spells it.
    pub path: &'a str,
    /// False if the path is only read.
    pub writes: bool,
}

impl<'a> HostAccess<'a> {
    /// Returns the bind mounts, environment files and log driver files of a workload.
    pub fn of_workload(spec: &'a Spec) -> Vec<Self> {
        let mounts = spec.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Host { path, .. } => Some(Self { path, writes: !mount.read_only }),
            MountSource::Volume(_) => None,
        });
        let files = spec.secret_files().map(|(_, file)| Self::read(&file.path));
        mounts.chain(files).chain(Self::of_log(&spec.log)).collect()
    }

    /// Returns the password and CA files of a registry. The password is sent to any host that the
    /// manifest names.
    pub fn of_registry(registry: &'a Registry) -> Vec<Self> {
        let mut files = Vec::new();
        if let Some(Password::File(path)) = registry.login.as_ref().map(|login| &login.password) {
            files.push(Self::read(path));
        }
        if let Some(CaCertificate::File(path)) = &registry.ca {
            files.push(Self::read(path));
        }
        files
    }

    fn of_log(log: &'a LogSpec) -> impl Iterator<Item = Self> {
        log.options.iter().filter_map(|(name, value)| match value.split_once("://") {
            _ if name == "path" => Some(Self { path: value, writes: true }),
            _ if ["-cert", "-key", "-capath"].iter().any(|end| name.ends_with(end)) => {
                Some(Self::read(value))
            }
            Some((scheme, path)) if scheme.to_ascii_lowercase().starts_with("unix") => {
                Some(Self { path, writes: true })
            }
            _ => None,
        })
    }

    fn read(path: &'a str) -> Self {
        Self { path, writes: false }
    }

    /// Checks the access, given the `target` that its path leads to without links.
    pub fn check(self, target: &Path, allowed: &[AllowedPath]) -> Result<(), Violation> {
        let Self { path, writes } = self;
        if !is_plain(Path::new(path)) {
            return Err(
                Rule::HostPaths.violation(format!("{path}; use an absolute path without .."))
            );
        }
        let covers =
            |entry: &AllowedPath| target.starts_with(&entry.path) && !(writes && entry.read_only);
        if allowed.iter().any(covers) {
            return Ok(());
        }
        let mut access = format!("{} {path}", if writes { "writing to" } else { "reading" });
        if target != Path::new(path) {
            access += &format!(", which leads to {}", target.display());
        }
        Err(Rule::HostPaths.violation(access))
    }
}
