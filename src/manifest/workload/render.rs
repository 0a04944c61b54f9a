//! Renders a workload as the JSON manifest that is stored and returned by the API. Defaults are
//! filled in, and fields are in the order of the documentation.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::{
    catalog, configs, depends, devices, health, hooks, kernel, networks, ports, volumes, window,
};
use crate::domain::ids::WorkloadKey;
use crate::domain::spec::{
    Check, ComposeService, EnvFile, HealthCheck, Ipc, ItemKind, LogSpec, Reservations, Resources,
    RestartSpec, SecretRef, SecurityContext, Spec, StopSpec, StringMap, Ulimit, UpdateSpec,
    UserNamespace,
};
use crate::manifest::enums;
use crate::manifest::secret::render_reference;
use crate::util::size::format_size;

/// A JSON object that keeps its keys in insertion order, unlike [`Value`].
#[derive(Default)]
pub struct Object(Vec<(&'static str, Box<RawValue>)>);

impl Object {
    /// Adds a field to the JSON object, unless `value` is `None`, `false`, or an empty list or
    /// mapping.
    pub fn with(self, key: &'static str, value: impl Serialize) -> Self {
        self.with_unless(key, value, &["null", "false", "[]", "{}"])
    }

    /// Adds a field to the JSON object, unless the JSON text of `value` is one of `omitted`.
    pub fn with_unless(
        mut self,
        key: &'static str,
        value: impl Serialize,
        omitted: &[&str],
    ) -> Self {
        let json = to_raw_value(&value).expect("string keys and plain values always serialize");
        if !omitted.contains(&json.get()) {
            self.0.push((key, json));
        }
        self
    }

    /// Adds a field with a list to the JSON object, unless the list is empty.
    fn with_list<T, R: Serialize>(
        self,
        key: &'static str,
        items: &[T],
        format: fn(&T) -> R,
    ) -> Self {
        self.with(key, items.iter().map(format).collect::<Vec<_>>())
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// Renders a manifest as one line of JSON. Parsing the result gives the same workload.
pub fn manifest(key: &WorkloadKey, labels: &StringMap, spec: &Spec) -> String {
    cluster_manifest(key, labels, spec, Object::default())
}

/// Renders a manifest as one line of JSON, with `cluster_fields` added to its `spec`.
pub fn cluster_manifest(
    key: &WorkloadKey,
    labels: &StringMap,
    spec: &Spec,
    cluster_fields: Object,
) -> String {
    let metadata = Object::default()
        .with("name", key.name.as_str())
        .with("application", key.application.as_str())
        .with("labels", BTreeMap::from_iter(labels));
    let mut spec = spec_json(key, spec);
    spec.0.extend(cluster_fields.0);
    document("Workload", metadata, spec)
}

/// Renders a manifest document of any kind as one line of JSON.
pub fn document(kind: &str, metadata: Object, spec: Object) -> String {
    let document = Object::default()
        .with("apiVersion", "bargee/v1")
        .with("kind", kind)
        .with("metadata", metadata)
        .with("spec", spec);
    serde_json::to_string(&document).expect("string keys and plain values always serialize")
}

fn spec_json(key: &WorkloadKey, spec: &Spec) -> Object {
    #[rustfmt::skip]
    let Spec {
        image, registry, pull, platform, entrypoint, command, working_dir, user, tty, stdin,
        runtime, env, env_files, dotenv_files, ports, expose, mounts, configs, catalog, network,
        restart, rerun, update, stop, health_check, resources, reservations, security_context,
        depends_on, schedule, log, compose, env_secrets, dotenv_secrets, node_env, cron, hooks,
    } = spec;
    let RestartSpec { policy, max_retries, delay, max_delay, crash_loop_policy, recreate } =
        restart;
    let restart = Object::default()
        .with("policy", enums::name_of(enums::RESTART_POLICY, policy))
        .with("maxRetries", max_retries)
        .with("delay", delay.to_string())
        .with("maxDelay", max_delay.to_string())
        .with("stuck", enums::name_of(enums::STUCK, crash_loop_policy))
        .with_unless("recreate", recreate, &["null"]);
    let StopSpec { signal, grace } = stop;
    let stop = Object::default().with("signal", signal).with("grace", grace.to_string());
    let LogSpec { driver, max_size_bytes, max_files, options } = log;
    let log = Object::default()
        .with("driver", driver)
        .with("maxSize", format_size(*max_size_bytes))
        .with("maxFiles", max_files)
        .with("options", options);
    let mut variables = env_json(env, env_files, env_secrets);
    variables.extend(node_env.iter().map(|(name, key)| (name, json!({"nodeEnv": key}))));
    let json = Object::default()
        .with("image", image)
        .with("registry", registry)
        .with("pull", enums::name_of(enums::PULL, pull))
        .with("platform", platform)
        .with_unless("entrypoint", entrypoint, &["null"])
        .with("command", command)
        .with("workingDir", working_dir)
        .with("user", user)
        .with("tty", tty)
        .with("stdin", stdin)
        .with("runtime", runtime)
        .with("env", variables)
        .with("envFile", dotenv_json(dotenv_files, dotenv_secrets))
        .with_list("ports", ports, ports::format_port)
        .with("expose", expose.iter().map(ports::format_exposed).collect::<Vec<_>>())
        .with_list("volumes", mounts, volumes::render_mount)
        .with_list("configs", configs, configs::render)
        .with("models", catalog.get(&ItemKind::Model).map(catalog::render))
        .with("knowledge", catalog.get(&ItemKind::Knowledge).map(catalog::render))
        .with("network", networks::render_network(network))
        .with("networks", networks::render_attachments(network));
    with_security(json, security_context)
        .with("resources", resources_json(resources, *reservations))
        .with("restart", restart)
        .with("rerun", enums::name_of(enums::RERUN, rerun))
        .with("cron", cron.as_deref().map(super::cron::render))
        .with("update", update_json(update))
        .with("stop", stop)
        .with("hooks", hooks.as_deref().map(hooks::render))
        .with("healthCheck", health_check.as_ref().map(health_check_json))
        .with("dependsOn", depends::render(depends_on, &key.application))
        .with("schedule", schedule)
        .with("log", log)
        .with("compose", compose.as_deref().map(compose_json))
}

fn compose_json(compose: &ComposeService) -> Object {
    let ComposeService { project, alternate_name, anonymous_volumes } = compose;
    Object::default()
        .with("project", project)
        .with("alternateName", alternate_name)
        .with("anonymousVolumes", anonymous_volumes)
}

/// Renders `spec.update` without its defaults, so that manifests which an older agent has stored
/// keep their text.
fn update_json(update: &UpdateSpec) -> Object {
    let UpdateSpec { strategy, verify_for, progress_deadline, on_failure, snapshot, poll, window } =
        update;
    let default = UpdateSpec::default();
    let strategy = Some(strategy).filter(|one| **one != default.strategy);
    let on_failure = Some(on_failure).filter(|one| **one != default.on_failure);
    Object::default()
        .with("strategy", strategy.map(|one| enums::name_of(enums::UPDATE_STRATEGY, one)))
        .with("verifyFor", verify_for.map(|period| period.to_string()))
        .with("progressDeadline", progress_deadline.map(|period| period.to_string()))
        .with("onFailure", on_failure.map(|one| enums::name_of(enums::ON_UPDATE_FAILURE, one)))
        .with("snapshot", snapshot)
        .with("poll", poll.map(|period| period.to_string()))
        .with("window", window.as_deref().map(window::window_json))
}

fn env_json<'a>(
    env: &'a StringMap,
    env_files: &'a BTreeMap<String, EnvFile>,
    env_secrets: &'a BTreeMap<String, SecretRef>,
) -> BTreeMap<&'a String, Value> {
    let values = env.iter().map(|(name, value)| (name, json!(value)));
    let files = env_files.iter().map(|(name, file)| (name, json!({"file": file.path})));
    let secrets = env_secrets.iter().map(|(name, secret)| (name, render_reference(secret)));
    values.chain(files).chain(secrets).collect()
}

fn dotenv_json(files: &[EnvFile], secrets: &[SecretRef]) -> Vec<Value> {
    files.iter().map(|file| json!(file.path)).chain(secrets.iter().map(render_reference)).collect()
}

fn with_security(json: Object, security: &SecurityContext) -> Object {
    #[rustfmt::skip]
    let SecurityContext {
        groups, privileged, read_only, cap_add, cap_drop, security_opts, sysctls, ulimits, host_pid,
        ipc, userns, annotations, shm_bytes, init, oom_score_adj, hostname, domainname, extra_hosts,
        dns, dns_search, dns_options, tmpfs, devices, cdi_devices, device_cgroup_rules,
    } = security;
    let ulimits = ulimits.iter().map(|(name, &Ulimit { soft, hard })| {
        let (soft, hard) = (kernel::limit_value(soft), kernel::limit_value(hard));
        (name, Object::default().with("soft", soft).with("hard", hard))
    });
    let extra_hosts = extra_hosts.iter().map(|(name, addresses)| match addresses.as_slice() {
        [address] => (name, json!(address)),
        _ => (name, json!(addresses)),
    });
    json.with("groupAdd", groups)
        .with_list("tmpfs", tmpfs, devices::format_tmpfs)
        .with_list("devices", devices, devices::render_device)
        .with("cdiDevices", cdi_devices)
        .with_list("deviceCgroupRules", device_cgroup_rules, ToString::to_string)
        .with("hostname", hostname)
        .with("domainname", domainname)
        .with("extraHosts", extra_hosts.collect::<BTreeMap<_, _>>())
        .with("dns", dns)
        .with("dnsSearch", dns_search)
        .with("dnsOptions", dns_options)
        .with("privileged", privileged)
        .with("readOnly", read_only)
        .with("capAdd", cap_add)
        .with("capDrop", cap_drop)
        .with_list("securityOpt", security_opts, ToString::to_string)
        .with("annotations", annotations)
        .with("sysctls", sysctls)
        .with("ulimits", ulimits.collect::<BTreeMap<_, _>>())
        .with("pid", host_pid.then_some("host"))
        .with("ipc", (*ipc != Ipc::Private).then(|| ipc.to_string()))
        .with("userns", userns.as_ref().map(UserNamespace::as_str))
        .with("shmSize", shm_bytes.map(format_size))
        .with("init", init)
        .with_unless("oomScoreAdj", oom_score_adj, &["0"])
}

fn resources_json(resources: &Resources, reservations: Reservations) -> Object {
    let Reservations { gpus, storage_bytes } = reservations;
    #[rustfmt::skip]
    let Resources {
        cpus_milli, cpu_shares, memory_bytes, memory_reservation_bytes, memory_swap_bytes, cpuset,
        cpu_bind, pids,
    } = resources;
    Object::default()
        // Converting the CPU limit from thousandths of a CPU to an `f64` loses no digits, because
        // an `f64` has 15 significant digits and a `u32` has at most 10.
        .with("cpus", cpus_milli.map(|milli| f64::from(milli) / 1_000.0))
        .with("cpuShares", cpu_shares)
        .with("memory", memory_bytes.map(format_size))
        .with("memoryReservation", memory_reservation_bytes.map(format_size))
        .with("memorySwap", memory_swap_bytes.map(format_size))
        .with("cpuset", cpuset)
        .with("cpuBind", cpu_bind)
        .with("pids", pids)
        .with_unless("gpus", gpus, &["0"])
        .with("storage", (storage_bytes > 0).then(|| format_size(storage_bytes)))
}

fn health_check_json(check: &HealthCheck) -> Object {
    let HealthCheck::On(check) = check else { return Object::default().with("test", ["NONE"]) };
    let Check { test, interval, timeout, start_period, start_interval, retries, on_unhealthy } =
        check;
    Object::default()
        .with("test", test.to_list())
        .with("interval", interval.to_string())
        .with("timeout", timeout.to_string())
        .with("startPeriod", start_period.to_string())
        .with("startInterval", start_interval.map(|interval| interval.to_string()))
        .with("retries", retries)
        .with("onUnhealthy", enums::name_of(health::ON_UNHEALTHY, on_unhealthy))
}
