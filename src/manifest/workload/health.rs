//! Parses and renders `spec.healthCheck`.

use serde::Serialize;

use crate::domain::spec::health_check::{Check, HealthCheck, OnUnhealthy, Test};
use crate::domain::spec::workload::RestartPolicy;
use crate::limits::{HEALTH_RETRIES_MAX, MIN_HEALTH_PERIOD_MS};
use crate::manifest::enums::choice;
use crate::manifest::quantity::{duration, number};
use crate::manifest::{enums, schema, strings};
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};
use crate::yaml::{Diagnostics, Value};

/// The allowed values of `onUnhealthy`.
const ON_UNHEALTHY: &[(&str, OnUnhealthy)] =
    &[("restart", OnUnhealthy::Restart), ("none", OnUnhealthy::Report)];

const TEST: &str = "a command such as [CMD, /bin/probe], [CMD-SHELL, \"wget -q localhost\"] or \
                    [NONE], or a shell command string";

/// Parses `spec.healthCheck`. `policy` is the workload's restart policy, or `None` if that was
/// invalid.
pub fn health_check(
    field: &Field<'_>,
    policy: Option<RestartPolicy>,
    diagnostics: &mut Diagnostics,
) -> Option<HealthCheck> {
    let members = field.members(&schema::HEALTH_CHECK, diagnostics)?;
    let test = members.required("test", diagnostics, test);
    if test == Some(None) {
        return reject_other_keys(&members, diagnostics).then_some(HealthCheck::Off);
    }
    let default = Check::new(Test::Shell(String::new()));
    let interval =
        members.or("interval", default.interval, diagnostics, duration(MIN_HEALTH_PERIOD_MS));
    let timeout =
        members.or("timeout", default.timeout, diagnostics, duration(MIN_HEALTH_PERIOD_MS));
    let start_period = members.or("startPeriod", default.start_period, diagnostics, duration(0));
    let retries =
        members.or("retries", default.retries, diagnostics, number(1..=HEALTH_RETRIES_MAX));
    let on_unhealthy = on_unhealthy(&members, policy, diagnostics);
    Some(HealthCheck::On(Check {
        test: test??,
        interval: interval?,
        timeout: timeout?,
        start_period: start_period?,
        retries: retries?,
        on_unhealthy: on_unhealthy?,
    }))
}

/// Rejects all keys other than `test` in a disabled health check. Returns true if there are none.
fn reject_other_keys(members: &Members<'_>, diagnostics: &mut Diagnostics) -> bool {
    let mut only_test = true;
    for (key, field) in members.all().filter(|(key, _)| *key != "test") {
        only_test = false;
        // Unknown keys have already been reported.
        if schema::HEALTH_CHECK.keys.contains(&key) {
            field.report(diagnostics, "has no effect when test is NONE; remove it");
        }
    }
    only_test
}

/// Parses a health check's `test`. `Some(None)` means that the check is disabled with `NONE`.
fn test(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Option<Test>> {
    if !matches!(field.node.value, Value::Sequence(_)) {
        let line = field.text(TEST, diagnostics)?;
        // A Dockerfile puts these keywords before the command. Passed to a shell, they would make
        // every probe fail.
        let word = line.split_whitespace().next().unwrap_or_default();
        if matches!(word, "NONE" | "CMD" | "CMD-SHELL") {
            let message = format!("has {word} at the start of a shell command; use {TEST}");
            return field.reject(diagnostics, message);
        }
        return shell(field, line, diagnostics).map(Some);
    }
    let mut args = strings::list(field, TEST, diagnostics)?.into_iter();
    let form = args.next();
    let rest: Vec<String> = args.collect();
    let message = match (form.as_deref(), rest.as_slice()) {
        (Some("NONE"), []) => return Some(None),
        (Some("CMD"), [program, ..]) if !program.is_empty() => {
            return Some(Some(Test::Exec(rest)));
        }
        (Some("CMD-SHELL"), [line]) => return shell(field, line, diagnostics).map(Some),
        (Some("NONE"), _) => "must not have arguments after NONE".to_owned(),
        (Some("CMD"), _) => "has no program after CMD".to_owned(),
        (Some("CMD-SHELL"), _) => {
            let found = rest.len();
            format!(
                "must have exactly one string after CMD-SHELL, found {found}; use CMD to pass \
                 arguments"
            )
        }
        (Some(other), _) => {
            format!("must begin with CMD, CMD-SHELL or NONE, found {}", quoted(other))
        }
        (None, _) => format!("must be {TEST}, found an empty list"),
    };
    field.reject(diagnostics, message)
}

fn shell(field: &Field<'_>, line: &str, diagnostics: &mut Diagnostics) -> Option<Test> {
    if line.trim().is_empty() {
        return field.reject(diagnostics, "is an empty shell command, which would always succeed");
    }
    Some(Test::Shell(line.to_owned()))
}

/// Parses `onUnhealthy`. With restart policy `never`, the default is `none` and `restart` is
/// rejected.
fn on_unhealthy(
    members: &Members<'_>,
    policy: Option<RestartPolicy>,
    diagnostics: &mut Diagnostics,
) -> Option<OnUnhealthy> {
    let never = policy == Some(RestartPolicy::Never);
    let default = if never { OnUnhealthy::Report } else { OnUnhealthy::Restart };
    members.or("onUnhealthy", default, diagnostics, |field, diagnostics| {
        let action = choice(ON_UNHEALTHY)(field, diagnostics)?;
        if never && action == OnUnhealthy::Restart {
            let message = "is restart, but restart.policy is never; use none or change the policy";
            return field.reject(diagnostics, message);
        }
        Some(action)
    })
}

/// `spec.healthCheck` in the JSON form of a manifest.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthCheckJson<'a> {
    test: Vec<&'a str>,
    #[serde(flatten)]
    on: Option<EnabledCheckJson>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EnabledCheckJson {
    interval: String,
    timeout: String,
    start_period: String,
    retries: u32,
    on_unhealthy: &'static str,
}

/// Renders a health check with its defaults filled in.
pub fn render(check: &HealthCheck) -> HealthCheckJson<'_> {
    let HealthCheck::On(check) = check else {
        return HealthCheckJson { test: vec!["NONE"], on: None };
    };
    let on = EnabledCheckJson {
        interval: check.interval.to_string(),
        timeout: check.timeout.to_string(),
        start_period: check.start_period.to_string(),
        retries: check.retries,
        on_unhealthy: enums::name_of(ON_UNHEALTHY, &check.on_unhealthy),
    };
    HealthCheckJson { test: check.test.to_list(), on: Some(on) }
}
