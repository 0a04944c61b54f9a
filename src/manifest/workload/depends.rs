//! Parses and renders `spec.dependsOn`.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::spec::dependency::{Condition, Dependency, OnUpdate};
use crate::domain::spec::workload::Spec;
use crate::limits::MAX_DEPENDENCIES;
use crate::manifest::enums::choice;
use crate::manifest::validate_set::ParseContext;
use crate::manifest::{enums, schema};
use crate::util::text::quoted;
use crate::yaml::field::Field;
use crate::yaml::{Diagnostics, Value};

/// The allowed values of `onUpdate`.
const ON_UPDATE: &[(&str, OnUpdate)] =
    &[("restart", OnUpdate::Restart), ("wait", OnUpdate::Wait), ("ignore", OnUpdate::Ignore)];

/// Parses `spec.dependsOn`. A name without an application refers to the workload's own application.
pub fn depends_on(
    field: &Field<'_>,
    context: &mut ParseContext<'_>,
) -> Option<BTreeMap<WorkloadKey, Dependency>> {
    // If the workload's own name is invalid, that is already reported. Use a placeholder
    // application that matches no other.
    let own_application = context.application().unwrap_or_else(DnsLabel::lowest);
    let diagnostics = &mut context.diagnostics;
    let members = field.mapping("a mapping such as {db: running}", diagnostics)?;
    let count = members.all().count();
    if count > MAX_DEPENDENCIES {
        let message =
            format_args!("lists {count} workloads; at most {MAX_DEPENDENCIES} are allowed");
        return field.reject(diagnostics, message);
    }
    let (mut all, mut all_valid) = (BTreeMap::new(), true);
    for (name, value) in members.all() {
        let key =
            key(name, &own_application).map_err(|message| value.report(diagnostics, message)).ok();
        let Some((key, dependency)) = key.zip(dependency(&value, diagnostics)) else {
            all_valid = false;
            continue;
        };
        if all.contains_key(&key) {
            value.report(
                diagnostics,
                format_args!("is {key}, which is already listed; remove the duplicate"),
            );
            all_valid = false;
        }
        all.insert(key, dependency);
    }
    all_valid.then_some(all)
}

fn key(name: &str, own_application: &DnsLabel) -> Result<WorkloadKey, String> {
    let part = |text: &str| {
        DnsLabel::parse(text).map_err(|rule| {
            format!("is not a workload name such as db or shop/db: {} {rule}", quoted(text))
        })
    };
    let (application, name) = match name.split_once('/') {
        Some((application, name)) => (part(application)?, name),
        None => (own_application.clone(), name),
    };
    Ok(WorkloadKey { application, name: part(name)? })
}

/// Parses one dependency: either just a condition, or a mapping with `condition` and `onUpdate`.
fn dependency(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Dependency> {
    let condition = choice(Condition::NAMES);
    if !matches!(field.node.value, Value::Mapping(_)) {
        let condition = condition(field, diagnostics)?;
        return Some(Dependency { condition, on_update: condition.default_on_update() });
    }
    let members = field.members(&schema::DEPENDENCY, diagnostics)?;
    let condition = members.required("condition", diagnostics, condition);
    let on_update = members.optional("onUpdate", diagnostics, choice(ON_UPDATE));
    let (condition, on_update) = (condition?, on_update?);
    Some(Dependency { condition, on_update: on_update.unwrap_or(condition.default_on_update()) })
}

/// One dependency in the JSON form of a manifest.
#[derive(Serialize)]
#[serde(untagged)]
pub enum DependencyJson {
    Short(&'static str),
    #[serde(rename_all = "camelCase")]
    Long {
        condition: &'static str,
        on_update: &'static str,
    },
}

/// Renders the dependencies of a workload in `own_application`, each in its shortest form.
pub fn render(spec: &Spec, own_application: &DnsLabel) -> BTreeMap<String, DependencyJson> {
    let all = spec.depends_on.iter().map(|(key, dependency)| {
        let name = if key.application == *own_application {
            key.name.to_string()
        } else {
            key.to_string()
        };
        let Dependency { condition, on_update } = dependency;
        let json = if *on_update == condition.default_on_update() {
            DependencyJson::Short(condition.as_str())
        } else {
            let on_update = enums::name_of(ON_UPDATE, on_update);
            DependencyJson::Long { condition: condition.as_str(), on_update }
        };
        (name, json)
    });
    all.collect()
}
