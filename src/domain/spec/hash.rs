//! The spec hash: a versioned hash of all settings that can only be changed by recreating a
//! container.
//!
//! Drift is detected only by comparing this hash. Defaults that an engine fills in, or values that
//! it reports differently, therefore never cause a container to be recreated.

use sha2::{Digest, Sha256};

use super::catalog::CatalogMount;
use super::health_check::{Check, HealthCheck};
use super::hooks::{Hook, HookPhase};
use super::mount::{ConfigContent, InlineConfig, MountOptions, Propagation, Relabel, VolumeNaming};
use super::network::{Attachment, Network, NetworkOptions, StaticAddresses, Subnet};
use super::secret::SecretRef;
use super::security::{Device, Ipc, SecurityContext, SecurityOpt, Ulimit, UserNamespace};
use super::workload::{
    EnvFile, LogSpec, Mount, MountSource, Port, Reservations, Spec, WorkloadManifest,
};
use crate::domain::ids::{SpecHash, Token};

/// Version of the rules for computing the spec hash. Change the version whenever the rules change.
/// If a container's hash has another version, the agent keeps that container unchanged until the
/// workload's manifest is next applied.
pub const VERSION: &str = "2";

/// Separates a spec hash from the generation that it is unique to.
const GENERATION_MARK: &str = "-g";

/// Returns the hash of the settings that a container is created from.
pub fn spec_hash(manifest: &WorkloadManifest) -> SpecHash {
    // Labels are excluded, because the hashes of existing containers do not cover them.
    // `needs_new_container` compares them.
    let WorkloadManifest { spec, key: _, labels: _, json: _ } = manifest;
    #[rustfmt::skip]
    let Spec {
        image, platform, entrypoint, command, working_dir, user, tty, stdin, runtime, env,
        env_files, dotenv_files, ports, expose, mounts, configs, catalog, network, health_check,
        security_context, log, node_env, env_secrets, dotenv_secrets,
        // These only affect what the agent does.
        registry: _, pull: _, restart: _, rerun: _, update: _, stop: _, depends_on: _,
        schedule: _, cron: _,
        // The `postStart` hooks are hashed below, because they take effect only with a start.
        hooks: _,
        // An existing container already has its volumes.
        compose: _,
        // Limits are changed in place, and storage is only accounted for.
        resources: _, reservations: Reservations { gpus, storage_bytes: _ },
    } = spec;
    let mut hasher = Hasher(Sha256::new());
    hasher.field("image", &[image]);
    hasher.list("entrypoint", entrypoint.as_deref());
    hasher.list("command", command.as_deref());
    hasher.option("workingDir", working_dir.as_deref());
    hasher.option("user", user.as_deref());
    hasher.flag("tty", *tty);
    hasher.flag("stdin", *stdin);
    hasher.option("runtime", runtime.as_deref());
    for (name, value) in env {
        hasher.field("env", &[name, value]);
    }
    for Port { host_ip, host_port, container_port, protocol } in ports {
        let ip = host_ip.map(|ip| ip.to_string()).unwrap_or_default();
        let host = host_port.map(|p| p.to_string()).unwrap_or_default();
        let inner = container_port.to_string();
        hasher.field("port", &[&ip, &host, &inner, protocol.as_str()]);
    }
    for Mount { source, target, read_only, options } in mounts {
        let read_only = if *read_only { "ro" } else { "rw" };
        match source {
            MountSource::Volume(name) => hasher.field("volume", &[name, target, read_only]),
            // A bind mount's `mounted` flag is a precondition for starting and not a property of
            // the container, so it is left out of the spec hash.
            MountSource::Host { path, mounted: _ } => {
                hasher.field("bind", &[path, target, read_only])
            }
        }
        hasher.mount_options(options);
    }
    for InlineConfig { target, content, mode, uid, gid } in configs {
        let access = format!("{mode:o} {uid} {gid}");
        match content {
            ConfigContent::Text(text) => hasher.field("config", &[target, text, &access]),
            ConfigContent::Secret(secret) => {
                hasher.field("secretFile", &[target, &access]);
                hasher.secret(secret);
            }
        }
    }
    hasher.network(network);
    for (port, protocol) in expose {
        hasher.field("expose", &[&port.to_string(), protocol.as_str()]);
    }
    let LogSpec { driver, max_size_bytes, max_files, options } = log;
    hasher.field("log", &[driver, &max_size_bytes.to_string(), &max_files.to_string()]);
    for (name, value) in options {
        hasher.field("logOption", &[name, value]);
    }
    if let Some(check) = health_check {
        hasher.health_check(check);
    }
    hasher.option("platform", platform.as_deref());
    for (name, EnvFile { secret_digest, path: _ }) in env_files {
        // For an environment variable read from a secret file, the spec hash covers the digest of
        // the value and not the path of the file.
        hasher.field("envFile", &[name, secret_digest.as_deref().unwrap_or_default()]);
    }
    for EnvFile { secret_digest, path: _ } in dotenv_files {
        hasher.field("dotenvFile", &[secret_digest.as_deref().unwrap_or_default()]);
    }
    for (name, key) in node_env {
        hasher.field("nodeEnv", &[name, key]);
    }
    for (name, secret) in env_secrets {
        hasher.field("envSecret", &[name]);
        hasher.secret(secret);
    }
    for secret in dotenv_secrets {
        hasher.field("dotenvSecret", &[]);
        hasher.secret(secret);
    }
    // The hash leaves out which models and knowledge bases are mounted, because they can change in
    // a running container.
    for (kind, CatalogMount { bind_path, read_only, items: _ }) in catalog {
        hasher.field(kind.plural(), &[bind_path, if *read_only { "ro" } else { "rw" }]);
    }
    hasher.security_context(security_context);
    for Hook { command, user, privileged, working_dir, env } in spec.hooks_of(HookPhase::PostStart)
    {
        hasher.texts("postStart", command);
        hasher.option("hookUser", user.as_deref());
        hasher.flag("hookPrivileged", *privileged);
        hasher.option("hookWorkingDir", working_dir.as_deref());
        env.iter().for_each(|(name, value)| hasher.field("hookEnv", &[name, value]));
    }
    hasher.number("gpus", Some(*gpus).filter(|count| *count != 0));
    hasher.finish()
}

/// Returns true if a container that was created from `old` must be replaced to run `new`.
pub fn needs_new_container(old: &WorkloadManifest, new: &WorkloadManifest) -> bool {
    // The engine reports the signal that a container was created with in place of the image's.
    let loses_stop_signal = old.spec.stop.signal.is_some() && new.spec.stop.signal.is_none();
    if old.labels != new.labels || loses_stop_signal {
        return true;
    }
    spec_hash(old) != spec_hash(&new.with_image_spelling_of(old))
}

/// Returns a variant of the spec hash `hash` that is unique to `generation`.
pub fn with_generation(hash: &SpecHash, generation: u64) -> SpecHash {
    SpecHash::new(format!("{}{GENERATION_MARK}{generation}", hash.as_str()))
}

/// Returns `hash` without the part that [`with_generation`] adds.
pub fn without_generation(hash: &SpecHash) -> &str {
    hash.as_str().split_once(GENERATION_MARK).map_or(hash.as_str(), |(spec, _)| spec)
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

    fn secret(&mut self, SecretRef { name, version }: &SecretRef) {
        self.field("secret", &[name.as_str(), version.as_ref().map_or("", Token::as_str)]);
    }

    fn mount_options(&mut self, options: &MountOptions) {
        #[rustfmt::skip]
        let MountOptions {
            selinux, propagation, create, naming, no_copy, subpath, driver, driver_options,
        } = options;
        self.option("selinux", selinux.map(Relabel::as_str));
        self.option("propagation", propagation.map(Propagation::as_str));
        self.flag("create", *create);
        match naming {
            VolumeNaming::Prefixed => {}
            VolumeNaming::EngineName(name) => self.field("volumeEngineName", &[name]),
            VolumeNaming::External => self.field("externalVolume", &[]),
        }
        self.flag("noCopy", *no_copy);
        self.option("subpath", subpath.as_deref());
        self.option("volumeDriver", driver.as_deref());
        for (name, value) in driver_options {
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
        let StaticAddresses { ipv4, ipv6, mac } = addresses;
        self.field("networks", &[key]);
        self.texts("aliases", aliases);
        self.number("ipv4Address", *ipv4);
        self.number("ipv6Address", *ipv6);
        self.option("macAddress", mac.as_deref());
        self.flag("externalNetwork", *external);
        self.option("networkName", engine_name.as_deref());
        let NetworkOptions { driver, driver_options, internal, ipv6, subnets } = options;
        self.option("networkDriver", driver.as_deref());
        for (name, value) in driver_options {
            self.field("networkOption", &[name, value]);
        }
        self.flag("internal", *internal);
        self.flag("ipv6", *ipv6);
        for Subnet { subnet, gateway, ip_range } in subnets {
            self.field("subnet", &[&subnet.to_string()]);
            self.number("gateway", *gateway);
            self.number("ipRange", *ip_range);
        }
    }

    fn security_context(&mut self, security: &SecurityContext) {
        #[rustfmt::skip]
        let SecurityContext {
            groups, privileged, read_only, cap_add, cap_drop, security_opts, sysctls, ulimits,
            host_pid, ipc, userns, annotations, shm_bytes, init, oom_score_adj, hostname,
            domainname, dns, dns_search, dns_options, tmpfs, devices, cdi_devices,
            device_cgroup_rules,
            // Read through `host_entries`.
            extra_hosts: _,
        } = security;
        self.texts("groupAdd", groups);
        self.flag("privileged", *privileged);
        self.flag("readOnly", *read_only);
        self.texts("capAdd", cap_add);
        self.texts("capDrop", cap_drop);
        for opt in security_opts {
            match opt {
                SecurityOpt::NoNewPrivileges => self.field("noNewPrivileges", &[]),
                SecurityOpt::SeccompUnconfined => self.field("seccompUnconfined", &[]),
                SecurityOpt::SeccompProfile(profile) => self.field("seccomp", &[&profile.json]),
                SecurityOpt::SystemPathsUnconfined => self.field("systemPathsUnconfined", &[]),
                SecurityOpt::AppArmor(profile) => self.field("appArmor", &[profile]),
                SecurityOpt::Label(label) => self.field("label", &[label]),
            }
        }
        for (name, value) in sysctls {
            self.field("sysctl", &[name, value]);
        }
        for (name, Ulimit { soft, hard }) in ulimits {
            let [soft, hard] = [soft, hard].map(|limit| limit.map(|n| n.to_string()));
            let none = || "-1".to_owned();
            let (soft, hard) = (soft.unwrap_or_else(none), hard.unwrap_or_else(none));
            self.field("ulimit", &[name, &soft, &hard]);
        }
        self.flag("hostPid", *host_pid);
        match ipc {
            Ipc::Private => {}
            Ipc::Host => self.flag("hostIpc", true),
            Ipc::Shareable | Ipc::Workload(_) => self.field("ipc", &[&ipc.to_string()]),
        }
        self.option("userns", userns.as_ref().map(UserNamespace::as_str));
        for (name, value) in annotations {
            self.field("annotation", &[name, value]);
        }
        self.number("shmSize", *shm_bytes);
        self.flag("init", *init);
        self.number("oomScoreAdj", Some(*oom_score_adj).filter(|score| *score != 0));
        self.option("hostname", hostname.as_deref());
        for (name, ip) in security.host_entries() {
            self.field("extraHost", &[name, &ip.to_string()]);
        }
        for ip in dns {
            self.field("dns", &[&ip.to_string()]);
        }
        self.texts("dnsSearch", dns_search);
        self.texts("dnsOptions", dns_options);
        self.option("domainname", domainname.as_deref());
        for tmpfs in tmpfs {
            let size = tmpfs.size_bytes.map(|n| n.to_string()).unwrap_or_default();
            let mode = tmpfs.mode.map(|n| n.to_string()).unwrap_or_default();
            let exec = if tmpfs.exec { "exec" } else { "" };
            self.field("tmpfs", &[&tmpfs.target, &size, &mode, exec]);
            self.texts("tmpfsOptions", &tmpfs.access_options());
        }
        for Device { path, target, permissions } in devices {
            self.field("device", &[path, target, permissions]);
        }
        self.texts("cdiDevices", cdi_devices);
        for rule in device_cgroup_rules {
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
        // `onUnhealthy` only affects what the agent does.
        let Check {
            test,
            interval,
            timeout,
            start_period,
            start_interval,
            retries,
            on_unhealthy: _,
        } = check;
        let times = [interval, timeout, start_period];
        let [interval, timeout, start_period] = times.map(|duration| duration.0.to_string());
        let retries = retries.to_string();
        let mut parts = vec![&*interval, &*timeout, &*start_period, &*retries];
        parts.extend(test.to_list());
        self.field("healthCheck", &parts);
        self.number("startInterval", start_interval.map(|interval| interval.0));
    }

    fn finish(self) -> SpecHash {
        let digest = self.0.finalize();
        let hex: String = digest.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        SpecHash::new(format!("{VERSION}-{hex}"))
    }
}
