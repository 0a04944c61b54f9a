//! Decodes one YAML document into a workload manifest or a registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{depends, env, health, kernel, ports, render, security, volumes};
use crate::domain::ids::{DnsLabel, EngineKind, WorkloadKey};
use crate::domain::spec::engine_support;
use crate::domain::spec::registry::Registry;
use crate::domain::spec::workload::{
    LogSpec, Network, PullPolicy, Rerun, Resources, RestartPolicy, RestartSpec, Spec, StopSpec,
    WorkloadManifest,
};
use crate::limits::{DEFAULT_SCHEDULE, RESTART_DELAY_MIN_MS};
use crate::manifest::enums::{self, choice};
use crate::manifest::quantity::{self, duration, number, size};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::{registry, schema, strings};
use crate::util::size::format_size;
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};
use crate::yaml::{Diagnostics, Node};

/// Maximum value of `log.maxFiles`.
const MAX_LOG_FILES: u32 = 100;
/// Maximum value of `spec.schedule`.
const SCHEDULE_MAX: u32 = 1_000_000;
const API_VERSIONS: &[(&str, ())] = &[("bargee/v1", ())];
const KINDS: &[(&str, Kind)] = &[("Workload", Kind::Workload), ("Registry", Kind::Registry)];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Workload,
    Registry,
}

/// A decoded manifest document.
pub enum Document {
    Workload(Box<WorkloadManifest>),
    Registry(Registry),
}

/// Decodes one manifest document. Returns `None` after reporting an error.
pub fn document(node: &Node, context: &mut ParseContext<'_>) -> Option<Document> {
    context.begin_document();
    let root = Field::root(node);
    // Check `kind` first, because with the wrong kind every other key would be reported as an
    // error.
    let kind = root
        .mapping("a mapping with apiVersion, kind, metadata and spec", &mut context.diagnostics)?
        .required("kind", &mut context.diagnostics, choice(KINDS))?;
    let document = root.members(&schema::DOCUMENT, &mut context.diagnostics)?;
    let version = document.required("apiVersion", &mut context.diagnostics, choice(API_VERSIONS));
    if kind == Kind::Registry {
        let registry = registry::registry(&document, context);
        return version.and(registry).map(Document::Registry);
    }
    let metadata = required_section(&document, "metadata", context, metadata);
    let spec = required_section(&document, "spec", context, spec);
    version?;
    let ((key, labels), spec) = (metadata?, spec?);
    if let Some(engine) = context.engine {
        check_engine_support(&root, &spec, engine, &mut context.diagnostics)?;
    }
    let manifest = Arc::from(render::manifest(&key, &labels, &spec));
    Some(Document::Workload(Box::new(WorkloadManifest { key, labels, spec, json: manifest })))
}

/// Reports each field of `spec` that `engine` does not support. Returns `None` if there is any.
fn check_engine_support(
    root: &Field<'_>,
    spec: &Spec,
    engine: EngineKind,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let mut result = Some(());
    for row in engine_support::unsupported(spec, engine) {
        root.report_at(row.field, diagnostics, row.unsupported_message(engine));
        result = None;
    }
    result
}

/// Reads the required section `key` with `read`, and reports an error if the section is missing.
fn required_section<T>(
    members: &Members<'_>,
    key: &str,
    context: &mut ParseContext<'_>,
    read: impl FnOnce(&Field<'_>, &mut ParseContext<'_>) -> Option<T>,
) -> Option<T> {
    match members.get(key) {
        Some(field) => read(&field, context),
        None => members.required(key, &mut context.diagnostics, |_, _| None),
    }
}

fn metadata(
    field: &Field<'_>,
    context: &mut ParseContext<'_>,
) -> Option<(WorkloadKey, BTreeMap<String, String>)> {
    let diagnostics = &mut context.diagnostics;
    let members = field.members(&schema::METADATA, diagnostics)?;
    let name = members.required("name", diagnostics, label);
    let application = match members.get("application") {
        Some(field) => label(&field, diagnostics),
        None => DnsLabel::parse("default").ok(),
    };
    let labels = members.or("labels", BTreeMap::new(), diagnostics, strings::labels);
    let key = WorkloadKey { application: application?, name: name? };
    let is_first = context.claim_name(&members.get("name")?, &key);
    Some((key, labels.filter(|_| is_first)?))
}

/// Parses a name that must be a DNS label.
pub fn label(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<DnsLabel> {
    field.parse("a DNS label such as web-1", diagnostics, |text| {
        DnsLabel::parse(text).map_err(|rule| format!("{rule}, found {}", quoted(text)))
    })
}

/// Decodes the `spec` section. Every field is read even after an error, so that all errors are
/// reported at once.
fn spec(field: &Field<'_>, context: &mut ParseContext<'_>) -> Option<Spec> {
    let diagnostics = &mut context.diagnostics;
    let members = field.members(&schema::SPEC, diagnostics)?;
    let env = members.or("env", Default::default(), diagnostics, env::env);
    let image = members.required("image", diagnostics, strings::image);
    let pull = members.or("pull", PullPolicy::Missing, diagnostics, choice(enums::PULL));
    let platform = members.optional("platform", diagnostics, strings::platform);
    let entrypoint = members.optional("entrypoint", diagnostics, strings::entrypoint);
    let command = members.optional("command", diagnostics, strings::arguments);
    let working_dir = members.optional("workingDir", diagnostics, strings::absolute);
    let user = members.optional("user", diagnostics, strings::user);
    let mounts = members.or("volumes", Vec::new(), diagnostics, volumes::mounts);
    let resources = members.or("resources", Resources::default(), diagnostics, resources);
    let log = members.or("log", LogSpec::default(), diagnostics, log);
    let restart = members.or("restart", RestartSpec::default(), diagnostics, restart);
    let rerun = rerun(&members, restart, diagnostics);
    let stop = members.or("stop", StopSpec::default(), diagnostics, stop);
    let health_check = members.optional("healthCheck", diagnostics, |field, diagnostics| {
        health::health_check(field, restart.map(|restart| restart.policy), diagnostics)
    });
    let schedule = members.or("schedule", DEFAULT_SCHEDULE, diagnostics, number(0..=SCHEDULE_MAX));
    let network = members.or("network", Network::Bridge, diagnostics, enums::network);
    let ports = members.get("ports").map(|field| ports::ports(&field, network.as_ref(), context));
    let depends_on = members.get("dependsOn").map(|field| depends::depends_on(&field, context));
    let security_context = security::security_context(&members, &mut context.diagnostics);
    let (env, env_files) = env?;
    let spec = Spec {
        image: image?,
        pull: pull?,
        platform: platform?,
        entrypoint: entrypoint?,
        command: command?,
        working_dir: working_dir?,
        user: user?,
        env,
        env_files,
        ports: ports.unwrap_or(Some(Vec::new()))?,
        mounts: mounts?,
        network: network?,
        security_context: security_context?,
        resources: resources?,
        restart: restart?,
        rerun: rerun?,
        stop: stop?,
        health_check: health_check?,
        depends_on: depends_on.unwrap_or(Some(BTreeMap::new()))?,
        schedule: schedule?,
        log: log?,
    };
    security::check_conflicts(&members, &spec, &mut context.diagnostics)?;
    Some(spec)
}

fn restart(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<RestartSpec> {
    let members = field.members(&schema::RESTART, diagnostics)?;
    let default = RestartSpec::default();
    let policy = members.or("policy", default.policy, diagnostics, choice(enums::RESTART_POLICY));
    let delay = members.or("delay", default.delay, diagnostics, duration(RESTART_DELAY_MIN_MS));
    let max_delay = members.or("maxDelay", default.max_delay, diagnostics, duration(0));
    let stuck = members.or("stuck", default.crash_loop_policy, diagnostics, choice(enums::STUCK));
    let (policy, delay, max_delay) = (policy?, delay?, max_delay?);
    let restart = RestartSpec { policy, delay, max_delay, crash_loop_policy: stuck? };
    if restart.delay > restart.max_delay {
        let (delay, max_delay) = (restart.delay, restart.max_delay);
        let message =
            format_args!("delay ({delay}) is longer than maxDelay ({max_delay}); set both");
        return field.reject(diagnostics, message);
    }
    Some(restart)
}

/// Decodes `rerun`. The value `boot` is rejected with restart policy `always`, because such a
/// workload never finishes.
fn rerun(
    members: &Members<'_>,
    restart: Option<RestartSpec>,
    diagnostics: &mut Diagnostics,
) -> Option<Rerun> {
    let rerun = members.or("rerun", Rerun::default(), diagnostics, choice(enums::RERUN))?;
    let always = restart.is_some_and(|restart| restart.policy == RestartPolicy::Always);
    if let Some(field) = members.get("rerun").filter(|_| always && rerun == Rerun::Boot) {
        let message = "only applies to jobs, but restart.policy is always; set the policy to \
                 on-failure or never";
        return field.reject(diagnostics, message);
    }
    Some(rerun)
}

fn stop(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<StopSpec> {
    let members = field.members(&schema::STOP, diagnostics)?;
    let signal = members.optional("signal", diagnostics, quantity::signal);
    let grace = members.or("grace", StopSpec::default().grace, diagnostics, duration(0));
    Some(StopSpec { signal: signal?, grace: grace? })
}

fn resources(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Resources> {
    let members = field.members(&schema::RESOURCES, diagnostics)?;
    let cpus = members.optional("cpus", diagnostics, quantity::cpus);
    let memory = members.optional("memory", diagnostics, size);
    let reservation = members.optional("memoryReservation", diagnostics, size);
    let swap = members.optional("memorySwap", diagnostics, size);
    let cpuset = members.optional("cpuset", diagnostics, kernel::cpuset);
    let cpu_bind = members.or("cpuBind", false, diagnostics, enums::flag);
    let pids = members.optional("pids", diagnostics, number(1..=i32::MAX.unsigned_abs()));
    let resources = Resources {
        cpus_milli: cpus?,
        memory_bytes: memory?,
        memory_reservation_bytes: reservation?,
        memory_swap_bytes: swap?,
        cpuset: cpuset?,
        cpu_bind: cpu_bind?,
        pids: pids?,
    };
    let Some(conflict) = resource_conflict(&resources) else { return Some(resources) };
    field.reject(diagnostics, conflict)
}

/// Returns an error message if the resource limits contradict each other. Engines reject some such
/// combinations and silently ignore others.
fn resource_conflict(resources: &Resources) -> Option<String> {
    let Resources { memory_bytes: memory, memory_reservation_bytes: reservation, .. } = resources;
    if resources.cpu_bind && resources.cpus_milli.is_none() {
        return Some("cpuBind requires cpus, which sets the number of dedicated CPUs".to_owned());
    }
    if resources.cpu_bind && resources.cpuset.is_some() {
        return Some("cpuBind and cpuset are mutually exclusive".to_owned());
    }
    let size = format_size;
    match (memory, resources.memory_swap_bytes) {
        (None, Some(_)) => {
            return Some(
                "memorySwap is the total of memory and swap, so memory must also be set".to_owned(),
            );
        }
        (Some(memory), Some(both)) if both < *memory => {
            let (both, memory) = (size(both), size(*memory));
            return Some(format!(
                "memorySwap ({both}) is the total of memory and swap, and must not be less than \
                 memory ({memory})"
            ));
        }
        _ => {}
    }
    let (reservation, memory) = (*reservation)?.checked_sub(1).zip(*memory)?;
    (reservation >= memory).then(|| {
        let (reservation, memory) = (size(reservation + 1), size(memory));
        format!("memoryReservation ({reservation}) is greater than memory ({memory})")
    })
}

fn log(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<LogSpec> {
    let members = field.members(&schema::LOG, diagnostics)?;
    let default = LogSpec::default();
    let driver = members.or("driver", default.driver, diagnostics, enums::log_driver);
    let max_size = members.or("maxSize", default.max_size_bytes, diagnostics, size);
    let max_files =
        members.or("maxFiles", default.max_files, diagnostics, number(1..=MAX_LOG_FILES));
    let log = LogSpec { driver: driver?, max_size_bytes: max_size?, max_files: max_files? };
    let limited = LogSpec { driver: log.driver.clone(), ..LogSpec::default() } != log;
    if limited && !engine_support::keeps_files(&log.driver) {
        let message = format_args!(
            "maxSize and maxFiles have no effect with the driver {}, which writes no local \
             files; remove them",
            log.driver
        );
        return field.reject(diagnostics, message);
    }
    Some(log)
}
