//! The spec hash: a versioned hash of all settings that can only be changed by recreating a
//! container.
//!
//! Drift is detected only by comparing this hash. Defaults that an engine fills in, or values that
//! it reports differently, therefore never cause a container to be recreated.

use sha2::{Digest, Sha256};

use super::health_check::HealthCheck;
use super::mount::{MountOptions, Propagation, Relabel, VolumeNaming};
use super::network::{Attachment, Network};
use super::security::{SecurityContext, SecurityOpt, Ulimit};
use super::workload::{MountSource, WorkloadManifest};
use crate::domain::ids::SpecHash;

/// Version of the rules for computing the spec hash. Change the version whenever the rules change.
/// If a container's hash has another version, the agent keeps that container unchanged until the
/// workload's manifest is next applied.
pub const VERSION: &str = "2";

/// Returns the hash of the settings that a container is created from. Labels, `registry`, `pull`,
/// `restart`, `stop` and `onUnhealthy` are excluded because they only affect the agent's record.
/// Resource limits are excluded because they are changed in place.
pub fn spec_hash(manifest: &WorkloadManifest) -> SpecHash {
    let spec = &manifest.spec;
    let mut hasher = Hasher(Sha256::new());
    hasher.field("image", &[&spec.image]);
    hasher.list("entrypoint", spec.entrypoint.as_deref());
    hasher.list("command", spec.command.as_deref());
    hasher.option("workingDir", spec.working_dir.as_deref());
    hasher.option("user", spec.user.as_deref());
    hasher.flag("tty", spec.tty);
    hasher.flag("stdin", spec.stdin);
    hasher.option("runtime", spec.runtime.as_deref());
    for (name, value) in &spec.env {
        hasher.field("env", &[name, value]);
    }
    for port in &spec.ports {
        let ip = port.host_ip.map(|ip| ip.to_string()).unwrap_or_default();
        let host = port.host_port.map(|p| p.to_string()).unwrap_or_default();
        let inner = port.container_port.to_string();
        hasher.field("port", &[&ip, &host, &inner, port.protocol.as_str()]);
    }
    for mount in &spec.mounts {
        let read_only = if mount.read_only { "ro" } else { "rw" };
        match &mount.source {
            MountSource::Volume(name) => hasher.field("volume", &[name, &mount.target, read_only]),
            // A bind mount's `mounted` flag is a precondition for starting and not a property of
            // the container, so it is left out of the spec hash.
            MountSource::Host { path, .. } => {
                hasher.field("bind", &[path, &mount.target, read_only])
            }
        }
        hasher.mount_options(&mount.options);
    }
    for config in &spec.configs {
        let access = format!("{:o} {} {}", config.mode, config.uid, config.gid);
        hasher.field("config", &[&config.target, &config.content, &access]);
    }
    hasher.network(&spec.network);
    for (port, protocol) in &spec.expose {
        hasher.field("expose", &[&port.to_string(), protocol.as_str()]);
    }
    let (size, files) = (spec.log.max_size_bytes.to_string(), spec.log.max_files.to_string());
    hasher.field("log", &[&spec.log.driver, &size, &files]);
    for (name, value) in &spec.log.options {
        hasher.field("logOption", &[name, value]);
    }
    if let Some(check) = &spec.health_check {
        hasher.health_check(check);
    }
    hasher.option("platform", spec.platform.as_deref());
    for (name, file) in &spec.env_files {
        // For an environment variable read from a secret file, the spec hash covers the digest of
        // the value and not the path of the file.
        hasher.field("envFile", &[name, file.secret_digest.as_deref().unwrap_or_default()]);
    }
    for file in &spec.dotenv_files {
        hasher.field("dotenvFile", &[file.secret_digest.as_deref().unwrap_or_default()]);
    }
    // The hash leaves out which models and knowledge bases are mounted, because they can change in
    // a running container.
    for (kind, mount) in &spec.catalog {
        hasher.field(kind.plural(), &[&mount.bind_path, if mount.read_only { "ro" } else { "rw" }]);
    }
    hasher.security_context(&spec.security_context);
    hasher.finish()
}

/// Returns true if the spec hash `hash` was computed with the current hashing rules, so that
/// comparing it is meaningful.
pub fn is_comparable(hash: &SpecHash) -> bool {
    hash.as_str().split_once('-').is_some_and(|(version, _)| version == VERSION)
}

/// Feeds spec fields to SHA-256. Each field is encoded as its name, its number of parts, and each
/// part prefixed with its length, so different specs never produce the same bytes.
struct Hasher(Sha256);

impl Hasher {
    fn text(&mut self, text: &str) {
        self.0.update((text.len() as u64).to_be_bytes());
        self.0.update(text.as_bytes());
    }

    fn field(&mut self, name: &str, parts: &[&str]) {
        self.text(name);
        self.0.update((parts.len() as u64).to_be_bytes());
        for part in parts {
            self.text(part);
        }
    }

    /// Hashes an optional field. An absent field adds nothing, so adding a new field with a default
    /// does not change existing hashes.
    fn option(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.field(name, &[value]);
        }
    }

    fn number(&mut self, name: &str, value: Option<impl ToString>) {
        self.option(name, value.map(|value| value.to_string()).as_deref());
    }

    fn flag(&mut self, name: &str, is_set: bool) {
        self.option(name, is_set.then_some("true"));
    }

    /// Adds a list of strings to the spec hash, treating an empty list like an absent one.
    fn texts(&mut self, name: &str, values: &[String]) {
        self.list(name, Some(values).filter(|values| !values.is_empty()));
    }

    fn mount_options(&mut self, options: &MountOptions) {
        self.option("selinux", options.selinux.map(Relabel::as_str));
        self.option("propagation", options.propagation.map(Propagation::as_str));
        self.flag("create", options.create);
        match &options.naming {
            VolumeNaming::Prefixed => {}
            VolumeNaming::EngineName(name) => self.field("volumeEngineName", &[name]),
            VolumeNaming::External => self.field("externalVolume", &[]),
        }
        self.flag("noCopy", options.no_copy);
        self.option("volumeDriver", options.driver.as_deref());
        for (name, value) in &options.driver_options {
            self.field("volumeDriverOption", &[name, value]);
        }
    }

    fn network(&mut self, network: &Network) {
        match network {
            Network::Bridge => self.field("network", &["bridge"]),
            Network::Host => self.field("network", &["host"]),
            Network::None => self.field("network", &["none"]),
            Network::Named(name) => self.field("network", &[name]),
            Network::Workload(name) => self.field("networkOwner", &[name.as_str()]),
            Network::Attached(all) => all.iter().for_each(|(key, one)| self.attachment(key, one)),
        }
    }

    fn attachment(&mut self, key: &str, attachment: &Attachment) {
        let Attachment { aliases, addresses, external, engine_name, options } = attachment;
        self.field("networks", &[key]);
        self.texts("aliases", aliases);
        self.number("ipv4Address", addresses.ipv4);
        self.number("ipv6Address", addresses.ipv6);
        self.option("macAddress", addresses.mac.as_deref());
        self.flag("externalNetwork", *external);
        self.option("networkName", engine_name.as_deref());
        self.option("networkDriver", options.driver.as_deref());
        for (name, value) in &options.driver_options {
            self.field("networkOption", &[name, value]);
        }
        self.flag("internal", options.internal);
        self.flag("ipv6", options.ipv6);
        for subnet in &options.subnets {
            self.field("subnet", &[&subnet.subnet.to_string()]);
            self.number("gateway", subnet.gateway);
            self.number("ipRange", subnet.ip_range);
        }
    }

    fn security_context(&mut self, security: &SecurityContext) {
        self.texts("groupAdd", &security.groups);
        self.flag("privileged", security.privileged);
        self.flag("readOnly", security.read_only);
        self.texts("capAdd", &security.cap_add);
        self.texts("capDrop", &security.cap_drop);
        for opt in &security.security_opts {
            match opt {
                SecurityOpt::NoNewPrivileges => self.field("noNewPrivileges", &[]),
                SecurityOpt::SeccompUnconfined => self.field("seccompUnconfined", &[]),
                SecurityOpt::AppArmor(profile) => self.field("appArmor", &[profile]),
                SecurityOpt::Label(label) => self.field("label", &[label]),
            }
        }
        for (name, value) in &security.sysctls {
            self.field("sysctl", &[name, value]);
        }
        for (name, Ulimit { soft, hard }) in &security.ulimits {
            let [soft, hard] = [soft, hard].map(|limit| limit.map(|n| n.to_string()));
            let none = || "-1".to_owned();
            let (soft, hard) = (soft.unwrap_or_else(none), hard.unwrap_or_else(none));
            self.field("ulimit", &[name, &soft, &hard]);
        }
        self.flag("hostPid", security.host_pid);
        self.flag("hostIpc", security.host_ipc);
        self.number("shmSize", security.shm_bytes);
        self.flag("init", security.init);
        self.number("oomScoreAdj", Some(security.oom_score_adj).filter(|score| *score != 0));
        self.hosts_and_devices(security);
    }

    fn hosts_and_devices(&mut self, security: &SecurityContext) {
        self.option("hostname", security.hostname.as_deref());
        for (name, ip) in &security.extra_hosts {
            self.field("extraHost", &[name, &ip.to_string()]);
        }
        for ip in &security.dns {
            self.field("dns", &[&ip.to_string()]);
        }
        self.texts("dnsSearch", &security.dns_search);
        self.texts("dnsOptions", &security.dns_options);
        self.option("domainname", security.domainname.as_deref());
        for tmpfs in &security.tmpfs {
            let size = tmpfs.size_bytes.map(|n| n.to_string()).unwrap_or_default();
            let mode = tmpfs.mode.map(|n| n.to_string()).unwrap_or_default();
            let exec = if tmpfs.exec { "exec" } else { "" };
            self.field("tmpfs", &[&tmpfs.target, &size, &mode, exec]);
            self.texts("tmpfsOptions", &tmpfs.access_options());
        }
        for device in &security.devices {
            self.field("device", &[&device.path, &device.target, &device.permissions]);
        }
        self.texts("cdiDevices", &security.cdi_devices);
        for rule in &security.device_cgroup_rules {
            self.field("deviceCgroupRule", &[&rule.to_string()]);
        }
    }

    fn list(&mut self, name: &str, values: Option<&[String]>) {
        if let Some(values) = values {
            self.field(name, &values.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }

    fn health_check(&mut self, check: &HealthCheck) {
        let HealthCheck::On(check) = check else { return self.field("healthCheck", &["NONE"]) };
        let times = [check.interval, check.timeout, check.start_period];
        let [interval, timeout, start_period] = times.map(|duration| duration.0.to_string());
        let retries = check.retries.to_string();
        let mut parts = vec![&*interval, &*timeout, &*start_period, &*retries];
        parts.extend(check.test.to_list());
        self.field("healthCheck", &parts);
        self.number("startInterval", check.start_interval.map(|interval| interval.0));
    }

    fn finish(self) -> SpecHash {
        let digest = self.0.finalize();
        let hex: String = digest.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        SpecHash::new(format!("{VERSION}-{hex}"))
    }
}
