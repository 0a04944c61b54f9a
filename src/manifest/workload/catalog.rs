//! Parses and renders a workload's `spec.models` and `spec.knowledge`, which mount models and
//! knowledge bases into its container.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use super::decode::label;
use super::render::Object;
use super::volumes::is_target;
use crate::domain::ids::DnsLabel;
use crate::domain::spec::engine_support::CSV_CHARACTERS;
use crate::domain::spec::{CatalogMount, CatalogMounts, ItemKind, Spec};
use crate::manifest::catalog::{NOT_IN_CLUSTER, require_feature};
use crate::manifest::enums::{choice, name_of};
use crate::manifest::schema;
use crate::manifest::validate_set::ParseContext;
use crate::yaml::field::{Field, Members};

/// The allowed values of `permissions`, each with whether the mount is read-only.
const PERMISSIONS: &[(&str, bool)] = &[("ro", true), ("rw", false)];
/// Maximum number of models, and of knowledge bases, that one workload can mount.
const MAX_MOUNTED_ITEMS: usize = 64;

/// Parses the keys `models` and `knowledge` of a workload's `spec`.
pub fn mounts(spec: &Members, context: &ParseContext) -> CatalogMounts {
    let parse = |kind: ItemKind| {
        let mount = spec.or_default(kind.plural(), |field| match context.is_cluster {
            true => field.reject(NOT_IN_CLUSTER),
            // Every build runs the workloads that a full build has stored.
            false if context.is_stored => mount(field),
            false => require_feature(field).and_then(|()| mount(field)),
        });
        Some((kind, mount?))
    };
    ItemKind::ALL.into_iter().filter_map(parse).collect()
}

/// Parses a workload's `spec.models` or `spec.knowledge`. Returns `Some(None)` if its `items` list
/// is empty, and `None` after recording a validation error.
fn mount(field: &Field) -> Option<Option<CatalogMount>> {
    let members = field.members(&schema::CATALOG_MOUNT)?;
    let read_only = members.or("permissions", true, choice(PERMISSIONS));
    let items = members.required("items", item_names);
    if items.as_ref().is_some_and(BTreeSet::is_empty) {
        return members.if_valid(None);
    }
    let bind_path = members.required("bindPath", bind_path);
    members.if_valid(Some(CatalogMount { bind_path: bind_path?, read_only, items: items? }))
}

fn bind_path(field: &Field) -> Option<String> {
    field.parse_opt("an absolute path other than /, without .., commas or quotes", |text| {
        let has_parent = text.split('/').any(|component| component == "..");
        (is_target(text) && !has_parent && !text.contains(CSV_CHARACTERS)).then(|| text.to_owned())
    })
}

fn item_names(field: &Field) -> Option<BTreeSet<DnsLabel>> {
    let mut names = BTreeSet::new();
    field.list_of("a list such as [{name: detector}]", |_, item| {
        let members = item.members(&schema::MOUNTED_ITEM)?;
        let name = members.required("name", label)?;
        match names.replace(name) {
            Some(name) => item.reject(format_args!("{name} is listed twice")),
            None => Some(()),
        }
    })?;
    if names.len() > MAX_MOUNTED_ITEMS {
        return field.reject(format_args!("has more than {MAX_MOUNTED_ITEMS} entries"));
    }
    Some(names)
}

/// Reports an error if the `bindPath` of `spec.models` or `spec.knowledge` equals, contains or lies
/// inside the container path of another mount, or if `workingDir` lies inside it. Returns `None` if
/// an error was reported.
pub fn check_overlaps(members: &Members, spec: &Spec) -> Option<()> {
    let volumes = spec.mounts.iter().map(|mount| ("a volume", &mount.target));
    let tmpfs = spec.security_context.tmpfs.iter().map(|tmpfs| ("a tmpfs mount", &tmpfs.target));
    let configs = spec.configs.iter().map(|config| ("a config file", &config.target));
    let mut targets: Vec<_> = volumes.chain(tmpfs).chain(configs).collect();
    let mut is_valid = true;
    for (kind, CatalogMount { bind_path, .. }) in &spec.catalog {
        let overlaps = |target: &str| {
            Path::new(target).starts_with(bind_path) || Path::new(bind_path).starts_with(target)
        };
        if let Some((owner, target)) = targets.iter().find(|(_, target)| overlaps(target)) {
            let message = format!("{bind_path} overlaps {target}, which is the path of {owner}");
            members.get(kind.plural())?.report_at("bindPath", message);
            is_valid = false;
        }
        let is_inside = |dir: &Path| dir.starts_with(bind_path) && dir != Path::new(bind_path);
        if spec.working_dir.as_deref().map(Path::new).is_some_and(is_inside) {
            members.get("workingDir")?.reject::<()>(format_args!(
                "must not be below {bind_path}, because an update of spec.{} replaces the \
                 directories there; use {bind_path} itself",
                kind.plural()
            ));
            is_valid = false;
        }
        targets.push((kind.plural(), bind_path));
    }
    is_valid.then_some(())
}

/// Renders `spec.models` or `spec.knowledge`.
pub fn render(CatalogMount { bind_path, read_only, items }: &CatalogMount) -> Object {
    let items: Vec<Value> = items.iter().map(|name| json!({"name": name})).collect();
    Object::default()
        .with("bindPath", bind_path)
        .with("permissions", name_of(PERMISSIONS, read_only))
        .with("items", items)
}
