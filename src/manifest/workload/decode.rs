//! Decodes one YAML document into a workload manifest, a registry, a secret, a model, a knowledge
//! base or the settings of a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    catalog, configs, cron, depends, env, health, hooks, kernel, networks, ports, render, security,
    volumes, window,
};
use crate::domain::cluster::desired::NodeSettings;
use crate::domain::ids::{DnsLabel, NodeName, WorkloadKey};
use crate::domain::spec::{
    CatalogItem, ComposeService, ItemKind, LogSpec, PullPolicy, Registry, Rerun, Reservations,
    Resources, RestartPolicy, RestartSpec, SecretDocument, Spec, StopSpec, StringMap, UpdateSpec,
    UpdateStrategy, WorkloadManifest, engine_support, image_ref, string_map,
};
use crate::limits::{DEFAULT_SCHEDULE, MIN_STABLE_MS, MIN_UPDATE_PERIOD_MS, RESTART_DELAY_MIN_MS};
use crate::manifest::enums::{self, choice};
use crate::manifest::placement::{self, ClusterFields};
use crate::manifest::quantity::{self, duration, number, size};
use crate::manifest::validate_set::ParseContext;
use crate::manifest::{cluster, control_plane, edgelet, registry, schema, secret, strings};
use crate::util::size::format_size;
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

/// Maximum value of `log.maxFiles`.
const MAX_LOG_FILES: u32 = 100;
/// Maximum value of `resources.gpus`.
const MAX_GPUS: u32 = 64;

/// The values of `resources.cpuShares` that the kernel accepts.
const CPU_SHARES: std::ops::RangeInclusive<u32> = 2..=262_144;
/// Maximum value of `spec.schedule`.
const SCHEDULE_MAX: u32 = 1_000_000;
/// The `apiVersion` of bargee's own manifests.
pub const API_VERSION: &str = "bargee/v1";
const API_VERSIONS: &[(&str, ApiVersion)] =
    &[(API_VERSION, ApiVersion::Native), (edgelet::API_VERSION, ApiVersion::Edgelet)];
const KINDS: &[(&str, Kind)] = &[
    ("Workload", Kind::Workload),
    ("Registry", Kind::Registry),
    ("Model", Kind::Item(ItemKind::Model)),
    ("Knowledge", Kind::Item(ItemKind::Knowledge)),
    ("ControlPlane", Kind::ControlPlane),
    ("Node", Kind::Node),
    ("Secret", Kind::Secret),
];
const EDGELET_KINDS: &[(&str, Kind)] = &[
    ("Microservice", Kind::Workload),
    ("Registry", Kind::Registry),
    ("Model", Kind::Item(ItemKind::Model)),
    ("Knowledge", Kind::Item(ItemKind::Knowledge)),
    ("ControlPlane", Kind::ControlPlane),
];
/// The error message for a field or kind that is valid only in a cluster.
const CLUSTER_ONLY: &str = "is only allowed in a cluster; use `bargee deploy --cluster`";
/// The error message for a Compose file that is given in place of a bargee manifest.
const COMPOSE_FILE: &str = "this is a Compose file, not a bargee manifest; deploy it with `bargee \
     deploy -f`, or translate it with `bargee convert`";

/// The format of a manifest document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ApiVersion {
    Native,
    Edgelet,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Workload,
    Registry,
    Item(ItemKind),
    ControlPlane,
    Node,
    Secret,
}

/// A decoded manifest document.
pub enum Document {
    Workload(Box<WorkloadManifest>, ClusterFields),
    Registry(Registry),
    Item(CatalogItem),
    /// The workload of a control plane, and the line of the document's `kind`.
    ControlPlane(Box<WorkloadManifest>, usize),
    Node(NodeName, NodeSettings),
    Secret(SecretDocument),
}

/// Decodes one manifest document. If it is invalid, records a validation error and returns `None`.
pub fn document(root: &Field, context: &mut ParseContext) -> Option<Document> {
    context.begin_document();

    // Check the manifest's `apiVersion` and `kind` first, because with the wrong ones every other
    // key would be reported as an error.
    let header = root.mapping("a mapping with apiVersion, kind, metadata and spec")?;
    let has_any = |keys: [&str; 2]| keys.iter().any(|key| header.get(key).is_some());
    if has_any(["services", "include"]) && !has_any(["apiVersion", "kind"]) {
        return root.reject(COMPOSE_FILE);
    }
    let version = header.required("apiVersion", choice(API_VERSIONS));
    let is_edgelet = version == Some(ApiVersion::Edgelet);
    if is_edgelet && context.is_cluster {
        let message = "edgelet manifests are not supported in a cluster; use bargee/v1";
        return header.get("apiVersion")?.reject(message);
    }
    let kind = header.required("kind", |field| kind(field, is_edgelet))?;
    let document = root.members(&schema::DOCUMENT)?;
    let decoded = match kind {
        Kind::Workload if is_edgelet => edgelet::microservice(root, &document, context),
        Kind::Workload => workload(root, &document, context),
        Kind::Registry if is_edgelet => edgelet::registry(root, &document, context),
        Kind::Registry => registry::registry(&document, context).map(Document::Registry),
        Kind::Item(kind) => {
            let registry = if is_edgelet { edgelet::item_registry } else { label };
            crate::manifest::catalog::item(kind, &document, context, registry).map(Document::Item)
        }
        Kind::ControlPlane => {
            let line = document.get("kind")?.line();
            control_plane::decode(root, &document, is_edgelet, context)
                .map(|manifest| Document::ControlPlane(Box::new(manifest), line))
        }
        Kind::Secret => secret::secret(&document, context).map(Document::Secret),
        Kind::Node if context.is_cluster => {
            cluster::node(&document, context).map(|(name, settings)| Document::Node(name, settings))
        }
        Kind::Node => document.get("kind")?.reject(format_args!("Node {CLUSTER_ONLY}")),
    };
    version.and(decoded)
}

/// Decodes a document's `kind`. If only the other `apiVersion` has that kind, the error names it.
fn kind(field: &Field, is_edgelet: bool) -> Option<Kind> {
    let (kinds, other_kinds, other_version) = if is_edgelet {
        (EDGELET_KINDS, KINDS, API_VERSION)
    } else {
        (KINDS, EDGELET_KINDS, edgelet::API_VERSION)
    };
    let name = field.text("a kind such as Workload")?;
    let is_in = |kinds: &[(&str, Kind)]| kinds.iter().any(|(known, _)| *known == name);
    if is_in(other_kinds) && !is_in(kinds) {
        return field.reject(format_args!("{name} requires apiVersion: {other_version}"));
    }
    choice(kinds)(field)
}

/// Decodes a manifest document of kind `Workload`, whose top-level entries are `document`.
fn workload(root: &Field, document: &Members, context: &mut ParseContext) -> Option<Document> {
    let metadata = document.required("metadata", |field| metadata(field, context));
    let spec = document.required("spec", |field| spec(field, context));
    let ((key, labels), (spec, cluster_fields)) = (metadata?, spec?);
    if !context.is_stored {
        check_new_manifest(root, &labels, &spec)?;
    }
    if let Some(engine) = context.engine {
        let unsupported: Vec<_> = engine_support::unsupported(&spec, engine).collect();
        for row in &unsupported {
            root.report_at(row.field, row.unsupported_message(engine));
        }
        if !unsupported.is_empty() {
            return None;
        }
    }
    let manifest = Arc::from(render::manifest(&key, &labels, &spec));
    Some(Document::Workload(
        Box::new(WorkloadManifest { key, labels, spec, json: manifest }),
        cluster_fields,
    ))
}

/// Applies the validation rules that hold only for newly submitted manifests. A stored manifest is
/// exempt, because an earlier version of the agent may have accepted it and its workload must still
/// load.
fn check_new_manifest(root: &Field, labels: &StringMap, spec: &Spec) -> Option<()> {
    let image = image_ref::validation_error(&spec.image).map(|error| {
        let has_variable = spec.image.contains('$');
        if has_variable { format!("{error}; variables are not substituted") } else { error }
    });
    // Reject names that Podman would alter: it splits a label at its first '=', and trims the name
    // of an environment variable.
    let label = labels.keys().find(|name| name.contains('='));
    let label = label.map(|name| format!("the label name {} must not contain '='", quoted(name)));
    let mut variables = spec
        .env
        .keys()
        .chain(spec.env_files.keys())
        .chain(spec.node_env.keys())
        .chain(spec.env_secrets.keys());
    let variable = variables.find(|name| name.starts_with(' '));
    let variable = variable
        .map(|name| format!("the variable name {} must not begin with a space", quoted(name)));
    let mut is_valid = true;
    for (path, error) in [("metadata.labels", label), ("spec.image", image), ("spec.env", variable)]
    {
        if let Some(error) = error {
            root.report_at(path, error);
            is_valid = false;
        }
    }
    is_valid.then_some(())
}

fn metadata(field: &Field, context: &mut ParseContext) -> Option<(WorkloadKey, StringMap)> {
    let members = field.members(&schema::METADATA)?;
    let name = members.required("name", label);
    let application = match members.get("application") {
        Some(field) => label(&field),
        None => DnsLabel::parse("default").ok(),
    };
    let labels = string_map(members.or_default("labels", strings::labels));
    let key = WorkloadKey { application: application?, name: name? };
    let is_first = context.claim_name(&members.get("name")?, &key);
    members.if_valid((key, labels)).filter(|_| is_first)
}

/// Parses a name that must be a DNS label.
pub fn label(field: &Field) -> Option<DnsLabel> {
    field.parse("a DNS label such as web-1", |text| {
        DnsLabel::parse(text).map_err(|rule| format!("{rule}, found {}", quoted(text)))
    })
}

/// Decodes the `spec` section of a workload manifest. Every field is read even after an error, so
/// that all errors are reported at once.
fn spec(field: &Field, context: &mut ParseContext) -> Option<(Spec, ClusterFields)> {
    let schema = if context.is_cluster { &schema::CLUSTER_SPEC } else { &schema::SPEC };
    let rejected = [("placement", CLUSTER_ONLY), ("rollout", CLUSTER_ONLY)];
    let members = field.members_rejecting(schema, &rejected)?;
    let cluster_fields =
        if context.is_cluster { placement::decode(&members) } else { ClusterFields::default() };
    let env = members.or_default("env", env::env);
    let (dotenv_files, dotenv_secrets) = members.or_default("envFile", env::dotenv_files);
    let image = members.required("image", strings::image);
    // If `spec.restart` is invalid, treat the restart policy as unknown. Fields that are validated
    // against the policy, such as `rerun`, then report no follow-up errors.
    let default = default_restart(&members);
    let restart = members.get("restart").map_or(Some(default), |field| restart(&field, default));
    let policy = restart.map(|restart| restart.policy);
    let network = networks::network(field, &members, context);
    let pull = members.or("pull", PullPolicy::Missing, choice(enums::PULL));
    let (resources, reservations) = members.or_default("resources", resources);
    let spec = Spec {
        registry: members.optional("registry", |field| registry_name(field, context)),
        env: string_map(env.values),
        env_files: env.files,
        env_secrets: env.secrets,
        dotenv_files,
        dotenv_secrets,
        pull,
        node_env: members.or_default("env", |field| {
            env::node_env(field, context.is_cluster || context.is_stored)
        }),
        platform: members.optional("platform", strings::platform),
        entrypoint: members.optional("entrypoint", strings::entrypoint),
        command: members.optional("command", strings::arguments),
        working_dir: members.optional("workingDir", strings::absolute),
        user: members.optional("user", strings::user),
        tty: members.or("tty", false, enums::flag),
        stdin: members.or("stdin", false, enums::flag),
        runtime: members.optional("runtime", strings::runtime),
        mounts: members.or_default("volumes", volumes::mounts),
        configs: members.or_default("configs", configs::configs),
        catalog: catalog::mounts(&members, context),
        resources,
        reservations,
        log: members.or_default("log", log),
        compose: members.optional("compose", compose).map(Box::new),
        rerun: members.or_default("rerun", |field| rerun(field, policy)),
        cron: members.optional("cron", cron::cron).map(Box::new),
        update: members.or_default("update", |field| update(field, pull, image.as_deref())),
        stop: members.or_default("stop", stop),
        hooks: members.optional("hooks", hooks::hooks).filter(|it| **it != Default::default()),
        health_check: members.optional("healthCheck", |field| health::health_check(field, policy)),
        schedule: members.or("schedule", DEFAULT_SCHEDULE, number(0..=SCHEDULE_MAX)),
        ports: members.or_default("ports", |field| ports::ports(field, &network, context)),
        expose: members.or_default("expose", |field| ports::expose(field, context)),
        depends_on: members.or_default("dependsOn", |field| depends::depends_on(field, context)),
        security_context: security::share_default(security::security_context(&members)),
        network,
        // `image` and `restart` come last, because an error in them returns early and would skip
        // validating the other spec fields.
        image: image?,
        restart: restart?,
    };
    let spec = networks::depend_on_owners(&members, members.if_valid(spec)?, context)?;
    security::check_conflicts(&members, &spec).and(catalog::check_overlaps(&members, &spec))?;
    placement::check_reschedule_after(field, &cluster_fields, &spec)?;
    volumes::check_snapshot_paths(field, &spec)?;
    cron::check_conflicts(&members, &spec)?;
    Some((spec, cluster_fields))
}

/// Parses a workload's `spec.registry`. The field is rejected in a cluster, where each node only
/// receives the `Registry` resources whose hosts appear in its workloads' images.
fn registry_name(field: &Field, context: &ParseContext) -> Option<DnsLabel> {
    if context.is_cluster {
        let message = "is not supported in a cluster, where the image's host selects the registry";
        return field.reject(message);
    }
    label(field)
}

/// Decodes `spec.compose`.
fn compose(field: &Field) -> Option<ComposeService> {
    let members = field.members(&schema::COMPOSE)?;
    let project = members.required("project", |field| {
        field.parse_opt("a Compose project name such as my_shop", |text| {
            strings::is_object_name(text).then(|| text.to_owned())
        })
    });
    let alternate_name = members.optional("alternateName", label);
    let anonymous_volumes = members.or_default("anonymousVolumes", |field| {
        let owners = |list: &Field| list.list_of("a list of workloads", |_, item| label(item));
        field.map_of("a mapping such as {/data: [db, db-1]}", |_| None, owners)
    });
    members.if_valid(ComposeService { project: project?, alternate_name, anonymous_volumes })
}

/// Returns the restart settings of a `spec` that has none. A scheduled job is not retried.
fn default_restart(spec: &Members) -> RestartSpec {
    match spec.get("cron") {
        Some(_) => RestartSpec { policy: RestartPolicy::Never, ..RestartSpec::default() },
        None => RestartSpec::default(),
    }
}

/// Decodes `spec.restart`: either just a policy such as `always`, or a mapping.
fn restart(field: &Field, default: RestartSpec) -> Option<RestartSpec> {
    if !field.is_mapping() {
        return Some(RestartSpec { policy: choice(enums::RESTART_POLICY)(field)?, ..default });
    }
    let members = field.members(&schema::RESTART)?;
    let restart = members.if_valid(RestartSpec {
        policy: members.or("policy", default.policy, choice(enums::RESTART_POLICY)),
        max_retries: members.optional("maxRetries", number(1..=i32::MAX.unsigned_abs())),
        delay: members.or("delay", default.delay, duration(RESTART_DELAY_MIN_MS)),
        max_delay: members.or("maxDelay", default.max_delay, duration(0)),
        crash_loop_policy: members.or("stuck", default.crash_loop_policy, choice(enums::STUCK)),
        recreate: members.optional("recreate", enums::flag),
    })?;
    if restart.max_retries.is_some() && restart.policy != RestartPolicy::OnFailure {
        return members.get("maxRetries")?.reject("requires the restart policy on-failure");
    }
    let RestartSpec { delay, max_delay, .. } = restart;
    if delay > max_delay {
        return field
            .reject(format!("delay ({delay}) is longer than maxDelay ({max_delay}); set both"));
    }
    Some(restart)
}

/// Decodes `spec.rerun`. The value `boot`, which runs a finished workload again at each boot, is
/// rejected with restart policy `always`, because such a workload never finishes.
fn rerun(field: &Field, policy: Option<RestartPolicy>) -> Option<Rerun> {
    let rerun = choice(enums::RERUN)(field)?;
    if rerun == Rerun::Boot && policy == Some(RestartPolicy::Always) {
        let message = "rerunning at boot only applies to jobs, but restart.policy is always; \
             set the policy to on-failure or never";
        return field.reject(message);
    }
    Some(rerun)
}

fn update(field: &Field, pull: PullPolicy, image: Option<&str>) -> Option<UpdateSpec> {
    let members = field.members(&schema::UPDATE)?;
    let strategy = members.or_default("strategy", choice(enums::UPDATE_STRATEGY));
    let verify_for = members.optional("verifyFor", duration(MIN_UPDATE_PERIOD_MS));
    let update = UpdateSpec {
        strategy,
        verify_for: verify_for.filter(|period| period.0 != MIN_STABLE_MS),
        progress_deadline: members.optional("progressDeadline", duration(MIN_UPDATE_PERIOD_MS)),
        on_failure: members.or_default("onFailure", choice(enums::ON_UPDATE_FAILURE)),
        snapshot: members.or_default("snapshot", volumes::snapshot_paths),
        poll: members.optional("poll", |field| match pull {
            PullPolicy::Never => field.reject("polling has to pull images, but pull is never"),
            _ if image.is_some_and(|image| image.contains('@')) => {
                field.reject("polling follows a tag, but the image is given by digest")
            }
            _ => duration(MIN_UPDATE_PERIOD_MS)(field),
        }),
        window: members.optional("window", window::window).map(Box::new),
    };
    if strategy == UpdateStrategy::RemoveFirst && pull == PullPolicy::Never {
        return field.reject("the strategy remove-first has to pull images, but pull is never");
    }
    members.if_valid(update)
}

fn stop(field: &Field) -> Option<StopSpec> {
    let members = field.members(&schema::STOP)?;
    let signal = members.optional("signal", quantity::signal);
    let grace = members.or("grace", StopSpec::default().grace, duration(0));
    members.if_valid(StopSpec { signal, grace })
}

fn resources(field: &Field) -> Option<(Resources, Reservations)> {
    let members = field.members(&schema::RESOURCES)?;
    let reservations = Reservations {
        gpus: members.or("gpus", 0, number(0..=MAX_GPUS)),
        storage_bytes: members.or("storage", 0, size),
    };
    let resources = members.if_valid(Resources {
        cpus_milli: members.optional("cpus", quantity::cpus),
        cpu_shares: members.optional("cpuShares", number(CPU_SHARES)),
        memory_bytes: members.optional("memory", size),
        memory_reservation_bytes: members.optional("memoryReservation", size),
        memory_swap_bytes: members.optional("memorySwap", size),
        cpuset: members.optional("cpuset", kernel::cpuset),
        cpu_bind: members.or("cpuBind", false, enums::flag),
        pids: members.optional("pids", number(1..=i32::MAX.unsigned_abs())),
    })?;
    let Some(conflict) = resource_conflict(&resources) else {
        return Some((resources, reservations));
    };
    field.reject(conflict)
}

/// Returns an error message if the resource limits contradict each other. Engines reject some such
/// combinations and silently ignore others.
fn resource_conflict(resources: &Resources) -> Option<String> {
    if resources.cpu_bind && resources.cpus_milli.is_none() {
        return Some("cpuBind requires cpus, which sets the number of dedicated CPUs".to_owned());
    }
    if resources.cpu_bind && resources.cpuset.is_some() {
        return Some("cpuBind and cpuset are mutually exclusive".to_owned());
    }
    let Some(memory) = resources.memory_bytes else {
        let message = "memorySwap is the total of memory and swap, so memory must also be set";
        return resources.memory_swap_bytes.map(|_| message.to_owned());
    };
    let limit = format_size(memory);
    if let Some(total) = resources.memory_swap_bytes.filter(|total| *total < memory) {
        return Some(format!(
            "memorySwap ({}) is the total of memory and swap, and must not be less than \
             memory ({limit})",
            format_size(total)
        ));
    }
    let reservation = resources.memory_reservation_bytes.filter(|bytes| *bytes > memory)?;
    Some(format!(
        "memoryReservation ({}) is greater than memory ({limit})",
        format_size(reservation)
    ))
}

fn log(field: &Field) -> Option<LogSpec> {
    let members = field.members(&schema::LOG)?;
    let default = LogSpec::default();
    let driver = members.or("driver", default.driver, enums::log_driver);
    let max_size_bytes = members.or("maxSize", default.max_size_bytes, size);
    let max_files = members.or("maxFiles", default.max_files, number(1..=MAX_LOG_FILES));
    let options = members.or_default("options", log_options);
    let log = members.if_valid(LogSpec { driver, max_size_bytes, max_files, options })?;
    if log.driver == "none" && !log.options.is_empty() {
        return field.reject("options have no effect with the driver none; remove them");
    }
    let limited = (max_size_bytes, max_files) != (default.max_size_bytes, default.max_files);
    if limited && !engine_support::keeps_files(&log.driver) {
        let message = format_args!(
            "maxSize and maxFiles have no effect with the driver {}, which writes no local \
             files; remove them",
            log.driver
        );
        return field.reject(message);
    }
    Some(log)
}

fn log_options(field: &Field) -> Option<BTreeMap<String, String>> {
    let name_error = |name: &str| match name {
        "max-size" => Some("is not allowed here; use log.maxSize".to_owned()),
        "max-file" => Some("is not allowed here; use log.maxFiles".to_owned()),
        _ if strings::is_object_name(name) => None,
        _ => Some("is not the name of a log option, such as tag".to_owned()),
    };
    field.map_of("a mapping such as {tag: web}", name_error, |value| {
        value.text("a string, number or boolean").map(str::to_owned)
    })
}
