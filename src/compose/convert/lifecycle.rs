//! Converts a Compose service's restart policy, stop settings, hooks, health check, dependencies
//! and logging. Where bargee's default differs from Compose's, the manifest sets Compose's
//! explicitly.

use std::collections::BTreeSet;

use super::output::{ManifestValue, Pair};
use super::values::{self, given, integer, is_true, items, positive, read, text, text_at};
use super::{Project, Service, Services, keys, optional_section};
use crate::limits::{HEALTH_RETRIES_MAX, MIN_HEALTH_PERIOD_MS, MIN_UPDATE_PERIOD_MS};
use crate::util::text::digits;
use crate::yaml::field::{Field, Members};

const NEVER: &str = "never";
const STARTED: &str = "started";
const HEALTHY: &str = "healthy";

pub fn fields(
    project: &Project,
    services: &Services,
    service: &Service,
    deploy: Option<&Members>,
) -> Vec<Pair> {
    let Service { field, members, .. } = service;
    let deploy_policy = deploy
        .and_then(|deploy| read(deploy, "restart_policy", |field| restart_policy(project, field)));
    let (policy, restart) = deploy_policy
        .or_else(|| read(members, "restart", restart))
        .unwrap_or_else(|| (NEVER, ManifestValue::text(field, NEVER)));
    let grace = |field: &Field| values::duration(project, field, values::duration_ms(field)?, 0);
    let stop = [
        ("signal", read(members, "stop_signal", text)),
        ("grace", read(members, "stop_grace_period", grace)),
    ];
    let hooks = [("postStart", "post_start"), ("preStop", "pre_stop")].map(|(name, key)| {
        let list = |list: &Field| ManifestValue::list(list, items(list, |it| hook(project, it)));
        (name, read(members, key, list))
    });
    vec![
        ("restart", Some(restart)),
        (
            "update",
            deploy.and_then(|deploy| read(deploy, "update_config", |it| update(project, it))),
        ),
        ("stop", ManifestValue::mapping(field, stop)),
        ("hooks", ManifestValue::mapping(field, hooks)),
        ("healthCheck", read(members, "healthcheck", |field| health_check(project, field, policy))),
        ("dependsOn", depends_on(project, services, service)),
        ("log", read(members, "logging", |field| log(project, field))),
    ]
}

/// Converts an item of `post_start` or `pre_stop`.
fn hook(project: &Project, field: &Field) -> Option<ManifestValue> {
    let members = project.section(field, &keys::HOOK)?;
    let Some(command) = given(&members, "command") else {
        return field.reject("the hook has no command; set command");
    };
    // Docker Compose does not look up a hook's variables in the project's environment.
    let variable = |value: &Field| {
        if values::is_null(value) {
            project
                .warn(value, "is ignored, because it has no value; write ${NAME} to pass one on");
            return None;
        }
        text(value)
    };
    let words = values::command(project, &command);
    let pairs = [
        ("command", words.map(|words| ManifestValue::words(&command, words))),
        ("user", read(&members, "user", super::service::user)),
        ("privileged", read(&members, "privileged", values::flag)),
        ("workingDir", read(&members, "working_dir", text)),
        ("env", read(&members, "environment", |field| values::map_values(field, variable))),
    ];
    ManifestValue::mapping(field, pairs)
}

/// The name of a bargee restart policy, and the complete `spec.restart` value for the manifest.
type Restart = (&'static str, ManifestValue);

fn restart(field: &Field) -> Option<Restart> {
    let expected = "no, always, unless-stopped, on-failure or on-failure:RETRIES";
    let (policy, retries) = field.parse_opt(expected, |text| {
        let (name, retries) = text.split_once(':').unwrap_or((text, "0"));
        policy(name).zip(digits::<u32>(retries))
    })?;
    with_retries(field, policy, (retries > 0).then(|| ManifestValue::literal(field, retries)))
}

fn restart_policy(project: &Project, field: &Field) -> Option<Restart> {
    let members = project.section(field, &keys::RESTART_POLICY)?;
    // Without a condition, Docker Compose does not restart the container, although Swarm does.
    let policy =
        read(&members, "condition", |field| field.parse_opt("none, on-failure or any", policy));
    with_retries(field, policy.unwrap_or(NEVER), read(&members, "max_attempts", positive))
}

fn policy(name: &str) -> Option<&'static str> {
    match name {
        "no" | "none" | "false" => Some(NEVER),
        "always" | "unless-stopped" | "any" => Some("always"),
        "on-failure" => Some("on-failure"),
        _ => None,
    }
}

fn with_retries(
    field: &Field,
    policy: &'static str,
    retries: Option<ManifestValue>,
) -> Option<Restart> {
    let name = ManifestValue::text(field, policy);
    if retries.is_none() || policy == NEVER {
        return Some((policy, name));
    }
    Some((
        policy,
        ManifestValue::mapping(field, [("policy", Some(name)), ("maxRetries", retries)])?,
    ))
}

/// Converts `deploy.update_config`. Swarm's `pause` and `continue` both keep the new version.
fn update(project: &Project, field: &Field) -> Option<ManifestValue> {
    let members = project.section(field, &keys::UPDATE_CONFIG)?;
    // For Docker, a duration of zero selects the default.
    let verify_for = read(&members, "monitor", |field| {
        let ms = values::duration_ms(field).filter(|ms| *ms > 0)?;
        values::duration(project, field, ms, MIN_UPDATE_PERIOD_MS)
    });
    let on_failure = read(&members, "failure_action", |field| {
        let action = field.parse_opt("rollback, pause or continue", |text| match text {
            "rollback" => Some("rollback"),
            "pause" | "continue" => Some("keep"),
            _ => None,
        })?;
        Some(ManifestValue::text(field, action))
    });
    ManifestValue::mapping(field, [("verifyFor", verify_for), ("onFailure", on_failure)])
}

fn health_check(project: &Project, field: &Field, restart_policy: &str) -> Option<ManifestValue> {
    let members = project.section(field, &keys::HEALTHCHECK)?;
    let test = read(&members, "test", test).zip(members.get("test"));
    let is_none = test.as_ref().is_some_and(|(words, _)| words.starts_with(&["NONE".to_owned()]));
    if is_none || is_true(&members, "disable") {
        return ManifestValue::mapping(
            field,
            [("test", Some(ManifestValue::words(field, ["NONE"])))],
        );
    }
    // For Docker, a duration or count of zero selects the default.
    let duration = |key, min_ms| {
        read(&members, key, |field| {
            let ms = values::duration_ms(field).filter(|ms| *ms > 0)?;
            values::duration(project, field, ms, min_ms)
        })
    };
    let retries = |field: &Field| {
        let (retries, max) = (integer(field)?, i64::from(HEALTH_RETRIES_MAX));
        if retries > max {
            project.warn(field, format_args!("is outside the supported range; using {max}"));
        }
        (retries != 0).then(|| ManifestValue::literal(field, retries.min(max)))
    };
    let start_period = duration("start_period", 0);
    let mut start_interval = duration("start_interval", MIN_HEALTH_PERIOD_MS);
    if start_period.is_none() && start_interval.take().is_some() {
        project
            .warn(&members.get("start_interval")?, "is ignored, because start_period is not set");
    }
    let mut pairs = vec![
        ("test", test.map(|(words, field)| ManifestValue::words(&field, words))),
        ("interval", duration("interval", MIN_HEALTH_PERIOD_MS)),
        ("timeout", duration("timeout", MIN_HEALTH_PERIOD_MS)),
        ("startPeriod", start_period),
        ("startInterval", start_interval),
        ("retries", read(&members, "retries", retries)),
    ];
    if restart_policy != NEVER && pairs.iter().any(|(_, value)| value.is_some()) {
        pairs.push(("onUnhealthy", Some(ManifestValue::text(field, "none"))));
    }
    ManifestValue::mapping(field, pairs)
}

/// Reads a health check's `test`, and returns it as a list such as `[CMD-SHELL, command]`.
fn test(field: &Field) -> Option<Vec<String>> {
    let mut words = if field.is_list() {
        items(field, |item| item.text("a string").map(str::to_owned))
    } else {
        vec!["CMD-SHELL".to_owned(), field.text("a command")?.to_owned()]
    };
    // Docker allows several arguments after `CMD-SHELL`, but a bargee manifest allows only one.
    if words.len() > 2 && words[0] == "CMD-SHELL" {
        words.splice(..1, ["CMD", "/bin/sh", "-c"].map(str::to_owned));
    }
    Some(words)
}

/// Converts `depends_on`, and adds the dependencies that Compose derives from `links` and
/// `volumes_from`. Depending on a service means depending on all of its replicas.
fn depends_on(project: &Project, services: &Services, service: &Service) -> Option<ManifestValue> {
    let (mut pairs, mut seen) = (Vec::new(), BTreeSet::new());
    let mut add =
        |target: &Service, field: &Field, condition: &str, restart: bool, required: bool| {
            if !seen.insert(target.name.to_owned()) {
                return;
            }
            let name = Some(ManifestValue::text(field, condition));
            // By default, bargee restarts a workload after an update of its dependency only if the
            // condition is `healthy`. Set `onUpdate` if Compose's `restart` differs from that.
            let on_update = (restart != (condition == HEALTHY))
                .then(|| ManifestValue::text(field, if restart { "restart" } else { "ignore" }));
            // With `up --no-deps`, the dependency may not be deployed.
            let optional = (!required || project.unselected.contains(target.name))
                .then(|| ManifestValue::literal(field, false));
            let value = if on_update.is_none() && optional.is_none() {
                name
            } else {
                let pairs = [("condition", name), ("onUpdate", on_update), ("required", optional)];
                ManifestValue::mapping(field, pairs)
            };
            pairs.extend(target.workloads.iter().map(|name| (name.to_string(), value.clone())));
        };
    let declared = given(&service.members, "depends_on");
    for (name, field) in super::entries(declared.as_ref()) {
        let members = optional_section(project, Some(&field), &keys::DEPENDENCY);
        let members = members.as_ref();
        let condition = members.and_then(|members| read(members, "condition", condition));
        let restart = members.is_some_and(|members| is_true(members, "restart"));
        let required = members.and_then(|it| read(it, "required", values::boolean)).unwrap_or(true);
        if !required && !services.by_name.contains_key(name) {
            continue;
        }
        if let Some(target) = services.find(name, &field) {
            add(target, &field, condition.unwrap_or(STARTED), restart, required);
        }
    }
    if let Some(links) = given(&service.members, "links") {
        items(&links, |link| {
            let name = link.text("a link such as db or db:alias")?.split(':').next()?;
            add(services.find(name, link)?, link, STARTED, true, true);
            Some(())
        });
    }
    if let Some(field) = service.members.get("volumes_from") {
        let sources = service.mounts.sources.iter().filter_map(|source| source.service(services));
        sources.for_each(|target| add(target, &field, STARTED, false, true));
    }
    ManifestValue::mapping(declared.as_ref().unwrap_or(service.field), pairs)
}

fn condition(field: &Field) -> Option<&'static str> {
    let expected = "service_started, service_healthy or service_completed_successfully";
    field.parse_opt(expected, |text| match text {
        "service_started" => Some(STARTED),
        "service_healthy" => Some(HEALTHY),
        "service_completed_successfully" => Some("succeeded"),
        _ => None,
    })
}

fn log(project: &Project, field: &Field) -> Option<ManifestValue> {
    let members = project.section(field, &keys::LOGGING)?;
    // Omit `json-file`: bargee uses it by default on Docker, and omitting the driver also works on
    // the other engines.
    let driver = text_at(&members, "driver").filter(|driver| *driver != "json-file");
    let driver =
        members.get("driver").zip(driver).map(|(field, name)| ManifestValue::text(&field, name));
    let options = given(&members, "options");
    let (mut max_size, mut max_files, mut others) = (None, None, Vec::new());
    for (key, value) in super::entries(options.as_ref()) {
        match key {
            _ if values::is_blank(&value) => {}
            "max-size" => max_size = log_size(&value),
            "max-file" => max_files = positive(&value),
            _ => others.push((key, text(&value))),
        }
    }
    let others = options.as_ref().and_then(|options| ManifestValue::mapping(options, others));
    let pairs =
        [("driver", driver), ("maxSize", max_size), ("maxFiles", max_files), ("options", others)];
    ManifestValue::mapping(field, pairs)
}

/// Converts the log option `max-size`, whose units Docker reads as powers of 1000.
fn log_size(field: &Field) -> Option<ManifestValue> {
    let bytes = field.parse_opt("a size such as 10m", |text| values::parse_bytes(text, 1000))?;
    let units = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k"), (1, "")];
    let (factor, unit) = units.into_iter().find(|(factor, _)| bytes.is_multiple_of(*factor))?;
    Some(ManifestValue::literal(field, format!("{}{unit}", bytes / factor)))
}
