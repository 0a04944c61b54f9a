//! Parses and renders `spec.dependsOn`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::spec::{Condition, Dependency, OnUpdate};
use crate::limits::MAX_DEPENDENCIES;
use crate::manifest::enums::{self, choice};
use crate::manifest::schema;
use crate::manifest::validate_set::ParseContext;
use crate::util::text::quoted;
use crate::yaml::field::Field;

/// The allowed values of `onUpdate` in `spec.dependsOn`, which says how a workload reacts when its
/// dependency is updated.
const ON_UPDATE: &[(&str, OnUpdate)] =
    &[("restart", OnUpdate::Restart), ("wait", OnUpdate::Wait), ("ignore", OnUpdate::Ignore)];

/// Parses `spec.dependsOn`. A name without an application refers to the workload's own application.
pub fn depends_on(
    field: &Field,
    context: &mut ParseContext,
) -> Option<BTreeMap<WorkloadKey, Dependency>> {
    // Dependency names default to the workload's own application. If the workload's name is
    // invalid, which has already been reported, use a placeholder application and keep validating.
    let own_application = context.application().unwrap_or_else(DnsLabel::lowest);
    let members = field.mapping("a mapping such as {db: running}")?;
    let count = members.all().count();
    if count > MAX_DEPENDENCIES {
        return field.reject(format!(
            "the manifest lists {count} workloads as dependencies; at most \
                 {MAX_DEPENDENCIES} are allowed"
        ));
    }
    let (mut all, mut all_valid) = (BTreeMap::new(), true);
    for (name, value) in members.all() {
        let key = key(name, &own_application).map_err(|message| value.report(message)).ok();
        let Some((key, dependency)) = key.zip(dependency(&value)) else {
            all_valid = false;
            continue;
        };
        if all.contains_key(&key) {
            value.report(format_args!(
                "this dependency is {key}, which is already listed; remove the duplicate"
            ));
            all_valid = false;
        }
        all.insert(key, dependency);
    }
    all_valid.then_some(all)
}

fn key(name: &str, own_application: &DnsLabel) -> Result<WorkloadKey, String> {
    let part = |text: &str| {
        DnsLabel::parse(text).map_err(|rule| {
            format!(
                "the dependency is not a workload name such as db or shop/db: {} {rule}",
                quoted(text)
            )
        })
    };
    let (application, name) = match name.split_once('/') {
        Some((application, name)) => (part(application)?, name),
        None => (own_application.clone(), name),
    };
    Ok(WorkloadKey { application, name: part(name)? })
}

/// Parses one entry of `spec.dependsOn`: either just a condition such as `healthy`, or a mapping
/// with `condition`, `onUpdate` and `required`.
fn dependency(field: &Field) -> Option<Dependency> {
    let condition = choice(Condition::NAMES);
    if !field.is_mapping() {
        return condition(field).map(Dependency::new);
    }
    let members = field.members(&schema::DEPENDENCY)?;
    let condition = members.required("condition", condition);
    let on_update = members.optional("onUpdate", choice(ON_UPDATE));
    let required = members.optional("required", enums::flag).unwrap_or(true);
    let condition = condition?;
    let on_update = on_update.unwrap_or(condition.default_on_update());
    members.if_valid(Dependency { condition, on_update, required })
}

/// Renders `spec.dependsOn` in its shortest form, omitting a default `onUpdate` and the application
/// of dependencies in `own_application`.
pub fn render(
    depends_on: &BTreeMap<WorkloadKey, Dependency>,
    own_application: &DnsLabel,
) -> BTreeMap<String, Value> {
    let all = depends_on.iter().map(|(key, dependency)| {
        let Dependency { condition, on_update, required } = dependency;
        let is_own = key.application == *own_application;
        let name = if is_own { key.name.to_string() } else { key.to_string() };
        if *dependency == Dependency::new(*condition) {
            return (name, json!(condition.as_str()));
        }
        let on_update = enums::name_of(ON_UPDATE, on_update);
        let mut value = json!({"condition": condition.as_str(), "onUpdate": on_update});
        if !required {
            value["required"] = false.into();
        }
        (name, value)
    });
    all.collect()
}
