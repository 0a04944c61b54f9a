//! Parses `spec.healthCheck`.

use crate::domain::spec::{Check, HealthCheck, OnUnhealthy, RestartPolicy, Test};
use crate::limits::{HEALTH_RETRIES_MAX, MIN_HEALTH_PERIOD_MS};
use crate::manifest::enums::choice;
use crate::manifest::quantity::{duration, number};
use crate::manifest::{schema, strings};
use crate::util::text::quoted;
use crate::yaml::Value;
use crate::yaml::field::{Field, Members};

/// The allowed values of `spec.healthCheck.onUnhealthy`, which says whether an unhealthy container
/// is restarted.
pub const ON_UNHEALTHY: &[(&str, OnUnhealthy)] =
    &[("restart", OnUnhealthy::Restart), ("none", OnUnhealthy::Report)];

const TEST: &str = "a command such as [CMD, /bin/probe], [CMD-SHELL, \"wget -q localhost\"] or \
                    [NONE], or a shell command string";

/// Parses `spec.healthCheck`. `policy` is the workload's restart policy, or `None` if that was
/// invalid.
pub fn health_check(field: &Field, policy: Option<RestartPolicy>) -> Option<HealthCheck> {
    let members = field.members(&schema::HEALTH_CHECK)?;
    let test = members.get("test").map_or(Some(Some(Test::Image)), |field| test(&field));
    if test == Some(None) {
        return reject_other_keys(&members).then_some(HealthCheck::Off);
    }
    let default = Check::new(Test::Shell(String::new()));
    let check = Check {
        interval: members.or("interval", default.interval, duration(MIN_HEALTH_PERIOD_MS)),
        timeout: members.or("timeout", default.timeout, duration(MIN_HEALTH_PERIOD_MS)),
        start_period: members.or("startPeriod", default.start_period, duration(0)),
        start_interval: members.optional("startInterval", duration(MIN_HEALTH_PERIOD_MS)),
        retries: members.or("retries", default.retries, number(1..=HEALTH_RETRIES_MAX)),
        on_unhealthy: on_unhealthy(&members, policy),
        test: test??,
    };
    let check = members.if_valid(check)?;
    if check.start_interval.is_some() && check.start_period.0 == 0 {
        return members.get("startInterval")?.reject("has no effect without startPeriod; set both");
    }
    Some(HealthCheck::On(check))
}

/// Rejects all keys other than `test` in a disabled health check. Returns true if there are none.
fn reject_other_keys(members: &Members) -> bool {
    let mut only_test = true;
    for (key, field) in members.all().filter(|(key, _)| *key != "test") {
        only_test = false;
        // Skip unknown `healthCheck` keys, which have already been reported as errors.
        if schema::HEALTH_CHECK.keys.contains(&key) {
            field.report("this health check setting has no effect when test is NONE; remove it");
        }
    }
    only_test
}

/// Parses a health check's `test`. `Some(None)` means that the check is disabled with `NONE`.
fn test(field: &Field) -> Option<Option<Test>> {
    if !matches!(field.node.value, Value::Sequence(_)) {
        let line = field.text(TEST)?;
        // A Dockerfile's `HEALTHCHECK` puts keywords such as `CMD` or `NONE` before the command.
        // Passed to a shell, they would make every probe fail.
        let word = line.split_whitespace().next().unwrap_or_default();
        if matches!(word, "NONE" | "CMD" | "CMD-SHELL") {
            let message =
                format!("the health check has {word} at the start of a shell command; use {TEST}");
            return field.reject(message);
        }
        return shell(field, line).map(Some);
    }
    let mut args = strings::list(field, TEST)?.into_iter();
    let form = args.next();
    let rest: Vec<String> = args.collect();
    let message = match (form.as_deref(), rest.as_slice()) {
        (Some("NONE"), []) => return Some(None),
        (Some("CMD"), [program, ..]) if !program.is_empty() => {
            return Some(Some(Test::Exec(rest)));
        }
        (Some("CMD-SHELL"), [line]) => return shell(field, line).map(Some),
        (Some("NONE"), _) => "the health check must not have arguments after NONE".to_owned(),
        (Some("CMD"), _) => "the health check has no program after CMD".to_owned(),
        (Some("CMD-SHELL"), _) => {
            let found = rest.len();
            format!(
                "the health check must have exactly one string after CMD-SHELL, found {found}; \
                 use CMD to pass arguments"
            )
        }
        (Some(other), _) => {
            format!(
                "the health check must begin with CMD, CMD-SHELL or NONE, found {}",
                quoted(other)
            )
        }
        (None, _) => format!("must be {TEST}, found an empty list"),
    };
    field.reject(message)
}

fn shell(field: &Field, line: &str) -> Option<Test> {
    if line.trim().is_empty() {
        return field
            .reject("the health check is an empty shell command, which would always succeed");
    }
    Some(Test::Shell(line.to_owned()))
}

/// Parses `spec.healthCheck.onUnhealthy`. With restart policy `never`, the default is `none` and
/// `restart` is rejected.
fn on_unhealthy(members: &Members, policy: Option<RestartPolicy>) -> OnUnhealthy {
    let never = policy == Some(RestartPolicy::Never);
    let default = if never { OnUnhealthy::Report } else { OnUnhealthy::Restart };
    members.or("onUnhealthy", default, |field| {
        let action = choice(ON_UNHEALTHY)(field)?;
        if never && action == OnUnhealthy::Restart {
            let message = "onUnhealthy is restart, but restart.policy is never; use none or \
                 change the policy";
            return field.reject(message);
        }
        Some(action)
    })
}
