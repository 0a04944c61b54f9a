//! Renders a workload as the JSON manifest that is stored and returned by the API. Defaults are
//! filled in, and fields are in the order of the documentation.

use std::collections::BTreeMap;

use serde::Serialize;

use super::security::SecurityContextJson;
use super::{depends, health, ports, volumes};
use crate::domain::ids::WorkloadKey;
use crate::domain::spec::workload::{LogSpec, Resources, RestartSpec, Spec, StopSpec};
use crate::manifest::enums;
use crate::util::size::format_size;

/// Renders a manifest as one line of JSON. Parsing the result gives the same workload.
pub fn manifest(key: &WorkloadKey, labels: &BTreeMap<String, String>, spec: &Spec) -> String {
    let document = DocumentJson {
        api_version: "bargee/v1",
        kind: "Workload",
        metadata: MetadataJson {
            name: key.name.as_str(),
            application: key.application.as_str(),
            labels,
        },
        spec: spec_json(key, spec),
    };
    serde_json::to_string(&document).expect("string keys and plain values always serialize")
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DocumentJson<'a> {
    api_version: &'static str,
    kind: &'static str,
    metadata: MetadataJson<'a>,
    spec: SpecJson<'a>,
}

#[derive(Serialize)]
struct MetadataJson<'a> {
    name: &'a str,
    application: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SpecJson<'a> {
    image: &'a str,
    pull: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    platform: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entrypoint: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    working_dir: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env: BTreeMap<&'a str, EnvJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    volumes: Vec<String>,
    network: &'a str,
    #[serde(flatten)]
    security: SecurityContextJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resources: Option<ResourcesJson<'a>>,
    restart: RestartJson,
    rerun: &'static str,
    stop: StopJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<health::HealthCheckJson<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    depends_on: BTreeMap<String, depends::DependencyJson>,
    schedule: u32,
    log: LogJson<'a>,
}

/// An environment variable's value, or the file that it is read from.
#[derive(Serialize)]
#[serde(untagged)]
enum EnvJson<'a> {
    Value(&'a str),
    File { file: &'a str },
}

#[derive(Serialize, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
struct ResourcesJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    cpus: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_reservation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_swap: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpuset: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cpu_bind: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pids: Option<u32>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestartJson {
    policy: &'static str,
    delay: String,
    max_delay: String,
    stuck: &'static str,
}

#[derive(Serialize)]
struct StopJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    signal: Option<&'a str>,
    grace: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogJson<'a> {
    driver: &'a str,
    max_size: String,
    max_files: u32,
}

fn spec_json<'a>(key: &WorkloadKey, spec: &'a Spec) -> SpecJson<'a> {
    SpecJson {
        image: &spec.image,
        pull: enums::name_of(enums::PULL, &spec.pull),
        platform: spec.platform.as_deref(),
        entrypoint: spec.entrypoint.as_deref(),
        command: spec.command.as_deref(),
        working_dir: spec.working_dir.as_deref(),
        user: spec.user.as_deref(),
        env: env_json(spec),
        ports: spec.ports.iter().map(ports::format_port).collect(),
        volumes: spec.mounts.iter().map(volumes::format_mount).collect(),
        network: enums::network_name(&spec.network),
        security: SecurityContextJson::new(&spec.security_context),
        resources: resources_json(&spec.resources),
        restart: restart_json(&spec.restart),
        rerun: enums::name_of(enums::RERUN, &spec.rerun),
        stop: stop_json(&spec.stop),
        health_check: spec.health_check.as_ref().map(health::render),
        depends_on: depends::render(spec, &key.application),
        schedule: spec.schedule,
        log: log_json(&spec.log),
    }
}

fn env_json(spec: &Spec) -> BTreeMap<&str, EnvJson<'_>> {
    let values = spec.env.iter().map(|(name, value)| (name.as_str(), EnvJson::Value(value)));
    let files = spec.env_files.iter();
    let files = files.map(|(name, file)| (name.as_str(), EnvJson::File { file: &file.path }));
    values.chain(files).collect()
}

fn resources_json(resources: &Resources) -> Option<ResourcesJson<'_>> {
    let json = ResourcesJson {
        // The conversion is exact when printed, because an `f64` has 15 significant digits and a
        // `u32` has at most 10.
        cpus: resources.cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        memory: resources.memory_bytes.map(format_size),
        memory_reservation: resources.memory_reservation_bytes.map(format_size),
        memory_swap: resources.memory_swap_bytes.map(format_size),
        cpuset: resources.cpuset.as_deref(),
        cpu_bind: resources.cpu_bind,
        pids: resources.pids,
    };
    (json != ResourcesJson::default()).then_some(json)
}

fn restart_json(restart: &RestartSpec) -> RestartJson {
    RestartJson {
        policy: enums::name_of(enums::RESTART_POLICY, &restart.policy),
        delay: restart.delay.to_string(),
        max_delay: restart.max_delay.to_string(),
        stuck: enums::name_of(enums::STUCK, &restart.crash_loop_policy),
    }
}

fn stop_json(stop: &StopSpec) -> StopJson<'_> {
    StopJson { signal: stop.signal.as_deref(), grace: stop.grace.to_string() }
}

fn log_json(log: &LogSpec) -> LogJson<'_> {
    LogJson {
        driver: &log.driver,
        max_size: format_size(log.max_size_bytes),
        max_files: log.max_files,
    }
}
