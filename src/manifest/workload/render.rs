//! Renders a workload as the JSON manifest that is stored and returned by the API. Defaults are
//! filled in, and fields are in the order of the documentation.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::{catalog, configs, depends, devices, health, kernel, networks, ports, volumes};
use crate::domain::ids::WorkloadKey;
use crate::domain::spec::{
    HealthCheck, ItemKind, Resources, SecurityContext, Spec, StringMap, UpdateStrategy,
};
use crate::manifest::enums;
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
    let Spec { restart, stop, log, .. } = spec;
    let restart = Object::default()
        .with("policy", enums::name_of(enums::RESTART_POLICY, &restart.policy))
        .with("maxRetries", restart.max_retries)
        .with("delay", restart.delay.to_string())
        .with("maxDelay", restart.max_delay.to_string())
        .with("stuck", enums::name_of(enums::STUCK, &restart.crash_loop_policy));
    let stop = Object::default().with("signal", &stop.signal).with("grace", stop.grace.to_string());
    // Omit the default update strategy, so that an older agent can still read the stored manifest.
    let strategy = Some(&spec.update_strategy).filter(|one| **one != UpdateStrategy::default());
    let update = Object::default()
        .with("strategy", strategy.map(|one| enums::name_of(enums::UPDATE_STRATEGY, one)));
    let log = Object::default()
        .with("driver", &log.driver)
        .with("maxSize", format_size(log.max_size_bytes))
        .with("maxFiles", log.max_files)
        .with("options", &log.options);
    let json = Object::default()
        .with("image", &spec.image)
        .with("registry", &spec.registry)
        .with("pull", enums::name_of(enums::PULL, &spec.pull))
        .with("platform", &spec.platform)
        .with_unless("entrypoint", &spec.entrypoint, &["null"])
        .with("command", &spec.command)
        .with("workingDir", &spec.working_dir)
        .with("user", &spec.user)
        .with("tty", spec.tty)
        .with("stdin", spec.stdin)
        .with("runtime", &spec.runtime)
        .with("env", env_json(spec))
        .with_list("envFile", &spec.dotenv_files, |file| file.path.clone())
        .with_list("ports", &spec.ports, ports::format_port)
        .with("expose", spec.expose.iter().map(ports::format_exposed).collect::<Vec<_>>())
        .with_list("volumes", &spec.mounts, volumes::render_mount)
        .with_list("configs", &spec.configs, configs::render)
        .with("models", spec.catalog.get(&ItemKind::Model).map(catalog::render))
        .with("knowledge", spec.catalog.get(&ItemKind::Knowledge).map(catalog::render))
        .with("network", networks::render_network(&spec.network))
        .with("networks", networks::render_attachments(&spec.network));
    with_security(json, &spec.security_context)
        .with("resources", resources_json(&spec.resources))
        .with("restart", restart)
        .with("rerun", enums::name_of(enums::RERUN, &spec.rerun))
        .with("update", update)
        .with("stop", stop)
        .with("healthCheck", spec.health_check.as_ref().map(health_check_json))
        .with("dependsOn", depends::render(spec, &key.application))
        .with("schedule", spec.schedule)
        .with("log", log)
}

fn env_json(spec: &Spec) -> BTreeMap<&String, Value> {
    let values = spec.env.iter().map(|(name, value)| (name, json!(value)));
    let files = spec.env_files.iter().map(|(name, file)| (name, json!({"file": file.path})));
    values.chain(files).collect()
}

fn with_security(json: Object, security: &SecurityContext) -> Object {
    let ulimits = security.ulimits.iter().map(|(name, limit)| {
        let (soft, hard) = (kernel::limit_value(limit.soft), kernel::limit_value(limit.hard));
        (name, Object::default().with("soft", soft).with("hard", hard))
    });
    json.with("groupAdd", &security.groups)
        .with_list("tmpfs", &security.tmpfs, devices::format_tmpfs)
        .with_list("devices", &security.devices, devices::render_device)
        .with("cdiDevices", &security.cdi_devices)
        .with_list("deviceCgroupRules", &security.device_cgroup_rules, ToString::to_string)
        .with("hostname", &security.hostname)
        .with("domainname", &security.domainname)
        .with("extraHosts", &security.extra_hosts)
        .with("dns", &security.dns)
        .with("dnsSearch", &security.dns_search)
        .with("dnsOptions", &security.dns_options)
        .with("privileged", security.privileged)
        .with("readOnly", security.read_only)
        .with("capAdd", &security.cap_add)
        .with("capDrop", &security.cap_drop)
        .with_list("securityOpt", &security.security_opts, ToString::to_string)
        .with("sysctls", &security.sysctls)
        .with("ulimits", ulimits.collect::<BTreeMap<_, _>>())
        .with("pid", security.host_pid.then_some("host"))
        .with("ipc", security.host_ipc.then_some("host"))
        .with("shmSize", security.shm_bytes.map(format_size))
        .with("init", security.init)
        .with_unless("oomScoreAdj", security.oom_score_adj, &["0"])
}

fn resources_json(resources: &Resources) -> Object {
    Object::default()
        // Converting the CPU limit from thousandths of a CPU to an `f64` loses no digits, because
        // an `f64` has 15 significant digits and a `u32` has at most 10.
        .with("cpus", resources.cpus_milli.map(|milli| f64::from(milli) / 1_000.0))
        .with("cpuShares", resources.cpu_shares)
        .with("memory", resources.memory_bytes.map(format_size))
        .with("memoryReservation", resources.memory_reservation_bytes.map(format_size))
        .with("memorySwap", resources.memory_swap_bytes.map(format_size))
        .with("cpuset", &resources.cpuset)
        .with("cpuBind", resources.cpu_bind)
        .with("pids", resources.pids)
}

fn health_check_json(check: &HealthCheck) -> Object {
    let HealthCheck::On(check) = check else { return Object::default().with("test", ["NONE"]) };
    Object::default()
        .with("test", check.test.to_list())
        .with("interval", check.interval.to_string())
        .with("timeout", check.timeout.to_string())
        .with("startPeriod", check.start_period.to_string())
        .with("startInterval", check.start_interval.map(|interval| interval.to_string()))
        .with("retries", check.retries)
        .with("onUnhealthy", enums::name_of(health::ON_UNHEALTHY, &check.on_unhealthy))
}
