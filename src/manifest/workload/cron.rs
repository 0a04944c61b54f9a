//! Decodes and renders `spec.cron`.

use jiff::tz::TimeZone;

use super::render::Object;
use super::window::time_zone;
use crate::domain::spec::{Cron, OnUpdateFailure, Rerun, RestartPolicy, Spec};
use crate::manifest::schema;
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

/// Maximum length of a cron expression, which nodes include in their reports.
const MAX_EXPRESSION_BYTES: usize = 200;

/// Decodes `spec.cron`.
pub fn cron(field: &Field) -> Option<Cron> {
    let members = field.members(&schema::CRON)?;
    let time_zone = members.or("timeZone", TimeZone::UTC, time_zone);
    let cron = members.required("schedule", |field| {
        let expected = "a cron expression such as \"30 2 * * *\" or \"@daily\"";
        let text = field.text(expected)?;
        if text.len() > MAX_EXPRESSION_BYTES || text.contains(char::is_control) {
            return field
                .reject(format!("must be one line of at most {MAX_EXPRESSION_BYTES} bytes"));
        }
        Cron::new(text, time_zone.clone()).map_or_else(
            |error| field.reject(format!("must be {expected}, found {}: {error}", quoted(text))),
            Some,
        )
    });
    members.if_valid(cron?)
}

/// Rejects the fields of `spec` that have no meaning for a scheduled job.
pub fn check_conflicts(members: &Members, spec: &Spec) -> Option<()> {
    let Some(field) = members.get("cron") else { return Some(()) };
    let update = &spec.update;
    let conflicts = [
        ("restart.policy: always", spec.restart.policy == RestartPolicy::Always),
        ("rerun: boot", spec.rerun == Rerun::Boot),
        // An update of a scheduled job runs nothing that could be verified.
        ("update.verifyFor", update.verify_for.is_some()),
        ("update.progressDeadline", update.progress_deadline.is_some()),
        ("update.onFailure: keep", update.on_failure == OnUpdateFailure::Keep),
        ("update.snapshot", !update.snapshot.is_empty()),
    ];
    match conflicts.into_iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => field.reject(format!("a scheduled job cannot have {name}; remove it")),
        None => Some(()),
    }
}

/// Renders `spec.cron`.
pub fn render(cron: &Cron) -> Object {
    Object::default().with("schedule", cron.expression()).with("timeZone", cron.time_zone())
}
