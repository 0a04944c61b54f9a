//! Parses manifest fields whose value is one of a fixed set of keywords.

use jiff::civil::Weekday;

use crate::domain::spec::{
    CrashLoopPolicy, OnUpdateFailure, PullPolicy, RegistryKind, Rerun, RestartPolicy,
    UpdateStrategy, engine_support,
};
use crate::yaml::field::{Decoder, Field};

/// The allowed values of `spec.pull`.
pub const PULL: &[(&str, PullPolicy)] = &[
    ("missing", PullPolicy::Missing),
    ("always", PullPolicy::Always),
    ("never", PullPolicy::Never),
];

/// The allowed values of a registry's `spec.type`.
pub const REGISTRY_KIND: &[(&str, RegistryKind)] =
    &[("oci", RegistryKind::Oci), ("hf", RegistryKind::HuggingFace)];

/// The allowed values of `spec.restart.policy`. The last two are Docker's names.
pub const RESTART_POLICY: &[(&str, RestartPolicy)] = &[
    ("always", RestartPolicy::Always),
    ("on-failure", RestartPolicy::OnFailure),
    ("never", RestartPolicy::Never),
    ("unless-stopped", RestartPolicy::Always),
    ("no", RestartPolicy::Never),
];

/// The allowed values of `spec.restart.stuck`, which says whether to keep restarting a container in
/// a crash loop.
pub const STUCK: &[(&str, CrashLoopPolicy)] =
    &[("retry", CrashLoopPolicy::Retry), ("hold", CrashLoopPolicy::GiveUp)];

/// The allowed values of `spec.rerun`, which says whether a finished workload runs again at each
/// boot.
pub const RERUN: &[(&str, Rerun)] = &[("never", Rerun::Never), ("boot", Rerun::Boot)];

/// The allowed values of `spec.update.strategy`.
pub const UPDATE_STRATEGY: &[(&str, UpdateStrategy)] =
    &[("pull-first", UpdateStrategy::PullFirst), ("remove-first", UpdateStrategy::RemoveFirst)];

/// The allowed values of `spec.update.onFailure`.
pub const ON_UPDATE_FAILURE: &[(&str, OnUpdateFailure)] =
    &[("rollback", OnUpdateFailure::Rollback), ("keep", OnUpdateFailure::Keep)];

/// The allowed values in `spec.update.window.days`.
pub const WEEKDAY: &[(&str, Weekday)] = &[
    ("mon", Weekday::Monday),
    ("tue", Weekday::Tuesday),
    ("wed", Weekday::Wednesday),
    ("thu", Weekday::Thursday),
    ("fri", Weekday::Friday),
    ("sat", Weekday::Saturday),
    ("sun", Weekday::Sunday),
];

/// Parses `spec.pid`. The result is true if the container shares the host's namespace.
pub fn host_namespace(field: &Field) -> Option<bool> {
    field.parse_opt("host, or \"\" for a private namespace", |text| {
        matches!(text, "" | "host").then_some(text == "host")
    })
}

/// Parses `true` or `false`. YAML's other booleans, such as `yes`, are rejected because they are
/// plain text in all other fields.
pub fn flag(field: &Field) -> Option<bool> {
    field.parse_opt("true or false", |text| text.parse().ok())
}

/// Returns a decoder for a field whose value must be one of `names`.
pub fn choice<T: Copy>(names: &'static [(&str, T)]) -> impl Decoder<T> {
    move |field| {
        field.parse_opt(&join_names(names), |text| {
            names.iter().find(|(name, _)| *name == text).map(|(_, value)| *value)
        })
    }
}

/// Parses `spec.log.driver`. Whether the engine in use supports the driver is checked separately.
pub fn log_driver(field: &Field) -> Option<String> {
    let all: Vec<&str> = engine_support::log_drivers().collect();
    let expected = format!("a log driver, {} or \"\" for the engine's default", all.join(", "));
    field.parse_opt(&expected, |text| {
        (text.is_empty() || all.contains(&text)).then(|| text.to_owned())
    })
}

/// Returns the manifest keyword for `value`.
pub fn name_of<T: PartialEq>(names: &[(&'static str, T)], value: &T) -> &'static str {
    let found = names.iter().find(|(_, known)| known == value);
    found.expect("every value has a name in the table").0
}

/// Joins the allowed keywords for an error message, as in `a, b or c`.
fn join_names<T>(names: &[(&str, T)]) -> String {
    let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => names.join(""),
    }
}
