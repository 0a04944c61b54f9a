//! Converts a loaded Compose project to bargee manifests, with one workload for each replica of
//! each service.
//!
//! This module reports only Compose-specific errors. The manifest parser validates everything else,
//! and [`Origins`] maps its errors back to the Compose fields. Input that Docker tolerates but the
//! manifest parser rejects, such as duplicate list items, is normalized here.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::iter::once;

use super::load::ClusterSecrets;
use crate::domain::ids::DnsLabel;
use crate::limits::{BODY_BYTES, MAX_WORKLOADS};
use crate::util::text::{number_in, quoted};
use crate::yaml::Diagnostics;
use crate::yaml::field::{Field, Members};
use crate::yaml::nearest::did_you_mean;

mod build;
mod extension;
mod files;
mod keys;
mod lifecycle;
mod mounts;
mod networks;
mod output;
mod ports;
mod resources;
mod security;
mod service;
mod values;

#[cfg(test)]
mod tests;

pub use build::{Build, BuildPolicy};
pub use output::Origins;
use output::{ManifestValue, Writer};
use values::{given, is_blank, read, text_at};

/// The bargee manifests generated from a Compose project.
pub struct Converted {
    pub application: DnsLabel,
    /// The manifests as YAML documents. They have not been validated.
    pub manifests: String,
    pub origins: Origins,
    pub builds: Vec<Build>,
}

/// Converts the merged Compose YAML `root` to bargee manifests. `project_name` is the name that
/// Docker Compose uses, which may contain underscores. On failure, adds the errors to the
/// diagnostics of `root` and returns `None`. The `unselected` services get no manifests.
/// `cluster` is `None` for a single device.
pub fn convert(
    root: &Field,
    project_name: &str,
    unselected: &BTreeSet<String>,
    cluster: Option<&ClusterSecrets>,
    warnings: &mut Diagnostics,
) -> Option<Converted> {
    let top = root.mapping("a mapping with the key services")?;
    let [services, volumes, networks, secrets, configs] =
        ["services", "volumes", "networks", "secrets", "configs"].map(|key| given(&top, key));
    let application = dns_label(project_name).map_err(|rule| {
        let name = quoted(project_name);
        root.report(format_args!("the project name {name} {rule}; set another name"));
    });
    let project = Project {
        name: project_name,
        application: application.ok()?,
        volumes: Definitions::new("volumes", volumes.as_ref()),
        networks: Definitions::new("networks", networks.as_ref()),
        secrets: Definitions::new("secrets", secrets.as_ref()),
        configs: Definitions::new("configs", configs.as_ref()),
        unselected,
        cluster,
        secret_documents: RefCell::default(),
        native: extension::project_fields(&top),
        warnings: RefCell::new(warnings),
    };
    project.section(root, &keys::PROJECT);
    let fields = entries(services.as_ref());
    let services = Services::new(&project, &fields);
    let mut writer = Writer::default();
    let mut selected = services.all.iter().filter(|service| !unselected.contains(service.name));
    for service in selected.clone() {
        let workloads = service::manifests(&project, &services, service);
        let mut manifests = project.secret_documents.take().into_iter().chain(workloads);
        if !manifests.all(|manifest| writer.document(&manifest).is_some()) {
            let message = format_args!(
                "the converted project has more than {BODY_BYTES} bytes; split it into several \
                 projects"
            );
            return service.field.reject(message);
        }
    }
    if selected.all(|service| service.workloads.is_empty()) && !root.has_errors() {
        root.report("the Compose project has no service to run; check its services and profiles");
    }
    let builds = services.all.iter().filter_map(|it| build::convert(&project, &services, it));
    let builds = builds.collect();
    let (application, Writer { text, origins }) = (project.application.clone(), writer);
    (!root.has_errors()).then_some(Converted { application, manifests: text, origins, builds })
}

/// Returns the workloads of the services that `is_included` accepts as `application/name`, without
/// converting them. Invalid names are skipped, because such workloads cannot have been deployed.
pub fn workload_keys(
    root: &Field,
    project_name: &str,
    is_included: impl Fn(&str) -> bool,
) -> Vec<String> {
    let Ok(application) = dns_label(project_name) else { return Vec::new() };
    let services = root.mapping("a mapping").and_then(|top| given(&top, "services"));
    let mut names = BTreeSet::new();
    for (name, field) in entries(services.as_ref()).into_iter().filter(|it| is_included(it.0)) {
        let replicas = field.mapping("a mapping").and_then(|service| replicas(&service));
        claim_names(name, &field, replicas.unwrap_or(1), &mut names);
    }
    names.iter().map(|name| format!("{application}/{name}")).collect()
}

/// The parts of a Compose project that all its services share.
struct Project<'a> {
    name: &'a str,
    application: DnsLabel,
    volumes: Definitions<'a, mounts::Volume>,
    networks: Definitions<'a, networks::Network>,
    secrets: Definitions<'a, files::File>,
    configs: Definitions<'a, files::File>,
    /// The services that get no manifests.
    unselected: &'a BTreeSet<String>,
    cluster: Option<&'a ClusterSecrets>,
    /// The documents of kind `Secret` that the services converted so far refer to.
    secret_documents: RefCell<Vec<ManifestValue>>,
    /// The project's `x-bargee`, which a service's own overrides.
    native: Option<ManifestValue>,
    warnings: RefCell<&'a mut Diagnostics>,
}

impl Project<'_> {
    fn warn(&self, field: &Field, message: impl Display) {
        self.warnings.borrow_mut().add(field.line(), || field.path(), message);
    }

    /// Returns whether a top-level Compose volume, network or secret is `external`, and its
    /// explicit `name`, if it has one.
    fn external_and_name(&self, definition: &Members) -> (bool, Option<String>) {
        let name = text_at(definition, "name").map(str::to_owned);
        match given(definition, "external") {
            Some(field) if field.is_mapping() => {
                let external = self.section(&field, &keys::EXTERNAL);
                let old_name = external.and_then(|external| text_at(&external, "name"));
                (true, old_name.map(str::to_owned).or(name))
            }
            _ => (values::is_true(definition, "external"), name),
        }
    }
}

/// The top-level volumes, networks, secrets or configs of a Compose project. Each is converted when
/// a service first uses it, so an unused definition causes no error, as in Docker Compose.
struct Definitions<'a, T> {
    section: &'static str,
    by_key: BTreeMap<&'a str, (Field<'a>, OnceCell<Option<T>>)>,
}

impl<'a, T> Definitions<'a, T> {
    fn new(section: &'static str, field: Option<&'a Field<'a>>) -> Self {
        let all = entries(field).into_iter().map(|(key, field)| (key, (field, OnceCell::new())));
        Self { section, by_key: all.collect() }
    }

    /// Returns the top-level volume, network, secret or config named `key`, converting it on first
    /// use. If it is not defined, reports an error at `reference`, the field that uses it.
    fn get(
        &self,
        key: &str,
        reference: &Field,
        convert: impl FnOnce(&Field) -> Option<T>,
    ) -> Option<&T> {
        let Some((field, converted)) = self.by_key.get(key) else {
            let hint = suggestion(reference, key, self.by_key.keys().copied());
            let (key, section) = (quoted(key), self.section);
            return reference
                .reject(format_args!("{key} is not defined in the top-level {section}{hint}"));
        };
        converted.get_or_init(|| convert(field)).as_ref()
    }
}

/// Returns a "did you mean" hint for an undefined name, such as a misspelled service or volume.
/// Only the project's first error gets a hint, because comparing every unknown name with every
/// defined name takes quadratic time.
fn suggestion<'k>(reference: &Field, name: &str, known: impl Iterator<Item = &'k str>) -> String {
    if reference.has_errors() {
        return String::new();
    }
    did_you_mean(name, known.filter(|known| !known.contains(char::is_control)))
}

/// Returns the entries of an optional mapping in file order.
fn entries<'a>(field: Option<&'a Field<'a>>) -> Vec<(&'a str, Field<'a>)> {
    let members = field.and_then(|field| field.mapping("a mapping"));
    members.map(|members| members.all().collect()).unwrap_or_default()
}

/// A Compose service, with the data that is needed to convert the services that refer to it.
struct Service<'a> {
    name: &'a str,
    field: &'a Field<'a>,
    members: Members<'a>,
    /// The names of the service's workloads, one for each replica.
    workloads: Vec<DnsLabel>,
    /// The name that the first replica has at the other scale, unless another service has it.
    alternate_name: Option<DnsLabel>,
    mounts: mounts::Mounts,
    /// The aliases that other services give this service in their `links`.
    link_aliases: Vec<networks::Alias>,
    /// True if another service joins this service's IPC namespace.
    has_joined_ipc: bool,
}

impl Service<'_> {
    /// Returns the workload name of a replica, counting from 0, followed by its alternate name if
    /// it has one.
    fn names_of(&self, replica: usize) -> impl Iterator<Item = &DnsLabel> {
        let alternate = self.alternate_name.as_ref().filter(|_| replica == 0);
        self.workloads.get(replica).into_iter().flat_map(move |name| once(name).chain(alternate))
    }
}

/// The services of a Compose project, in file order.
struct Services<'a> {
    all: Vec<Service<'a>>,
    /// Indexes into `all` by service name.
    by_name: BTreeMap<&'a str, usize>,
    /// Indexes into `all` by `container_name`.
    by_container_name: BTreeMap<&'a str, usize>,
}

impl<'a> Services<'a> {
    fn new(project: &Project, fields: &'a [(&'a str, Field<'a>)]) -> Self {
        let (mut all, mut by_name, mut by_container_name) =
            (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let mut taken = BTreeSet::new();
        for (name, field) in fields {
            let Some(members) = project.section(field, &keys::SERVICE) else { continue };
            by_name.insert(*name, all.len());
            by_container_name.extend(text_at(&members, "container_name").zip(Some(all.len())));
            let replicas = replicas(&members).unwrap_or(1);
            if replicas == 0 {
                project.warn(field, "the service has no replicas, so it is not deployed");
            }
            let workloads = claim_names(name, field, replicas, &mut taken).unwrap_or_default();
            let mounts = mounts::read_all(project, &members);
            let alternate = if replicas == 1 { format!("{name}-1") } else { (*name).to_owned() };
            all.push(Service {
                name,
                field,
                members,
                workloads,
                alternate_name: dns_label(&alternate).ok(),
                mounts,
                link_aliases: Vec::new(),
                has_joined_ipc: false,
            });
        }
        for service in &mut all {
            service.alternate_name.take_if(|name| !taken.insert(name.clone()));
        }
        let mut services = Self { all, by_name, by_container_name };
        for (index, alias) in networks::link_aliases(&services) {
            services.all[index].link_aliases.push(alias);
        }
        for index in 0..services.all.len() {
            if let Some(owner) = security::ipc_owner(&services, &services.all[index].members) {
                services.all[owner].has_joined_ipc = true;
            }
        }
        services
    }

    /// Looks up a service by name. If there is none, reports an error at the field `reference`.
    fn find(&self, name: &str, reference: &Field) -> Option<&Service<'a>> {
        let Some(index) = self.by_name.get(name) else {
            let hint = suggestion(reference, name, self.by_name.keys().copied());
            let message = "is not defined, or its profile is not active";
            return reference.reject(format_args!("the service {} {message}{hint}", quoted(name)));
        };
        self.all.get(*index)
    }

    /// Looks up a service by its `container_name`. If there is none, reports an error at the field
    /// `reference`.
    fn find_container(&self, name: &str, reference: &Field) -> Option<&Service<'a>> {
        let Some(index) = self.by_container_name.get(name) else {
            return reference.reject(format_args!(
                "no service of this project has the container_name {}, and bargee cannot use \
                 other containers; add the container to the project as a service",
                quoted(name)
            ));
        };
        self.all.get(*index)
    }
}

/// Reads a service's number of replicas from `scale` or `deploy.replicas`.
fn replicas(service: &Members) -> Option<usize> {
    let count = |field: &Field| field.parse("a number", |text| number_in(0..=MAX_WORKLOADS, text));
    let deploy = given(service, "deploy").filter(Field::is_mapping);
    let replicas = deploy.and_then(|deploy| read(&deploy.mapping("a mapping")?, "replicas", count));
    read(service, "scale", count).or(replicas)
}

/// Returns the workload name of each replica of a service, and adds the names to `taken`. Reports
/// an error if a name is invalid or already taken.
fn claim_names(
    service: &str,
    field: &Field,
    replicas: usize,
    taken: &mut BTreeSet<DnsLabel>,
) -> Option<Vec<DnsLabel>> {
    if taken.len() + replicas > MAX_WORKLOADS {
        return field.reject(format_args!("the project has more than {MAX_WORKLOADS} containers"));
    }
    let claim = |replica| {
        let name = if replicas == 1 { service.to_owned() } else { format!("{service}-{replica}") };
        let problem = match dns_label(&name) {
            Ok(label) if taken.insert(label.clone()) => return Some(label),
            Ok(label) => format!("{label} belongs to another service"),
            Err(rule) => format!("{} {rule}", quoted(&name)),
        };
        field.reject(format_args!("the workload name {problem}; rename the service"))
    };
    (1..=replicas).map(claim).collect()
}

/// Converts the name of a Compose project or service to a DNS label.
pub fn dns_label(name: &str) -> Result<DnsLabel, &'static str> {
    DnsLabel::parse(name.to_ascii_lowercase().replace(['_', '.'], "-").trim_matches('-'))
}

/// Returns the entries of a Compose mapping after checking its keys against `keys`. Returns `None`
/// if the mapping is missing or empty.
fn optional_section<'f>(
    project: &Project,
    field: Option<&'f Field<'f>>,
    keys: &keys::Keys,
) -> Option<Members<'f>> {
    project.section(field.filter(|field| !is_blank(field))?, keys)
}
