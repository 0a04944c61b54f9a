//! Tests for parsing, validating, rendering and hashing `spec.healthCheck`.

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{Check, HealthCheck, OnUnhealthy, Test};
use crate::domain::time::Millis;

/// Parses `line` as a workload's `healthCheck`.
#[track_caller]
fn check(line: &str) -> Check {
    match accepted(&workload(&format!("  healthCheck: {line}\n"))).spec.health_check {
        Some(HealthCheck::On(check)) => check,
        other => panic!("{other:?}"),
    }
}

/// Returns the `healthCheck` part of the rendered JSON manifest.
fn rendered(spec: &str) -> String {
    let manifest = accepted(&workload(spec)).json;
    let (_, check) = manifest.split_once("\"healthCheck\":").expect("manifest has a healthCheck");
    check.split_once(",\"schedule\"").expect("schedule follows healthCheck").0.to_owned()
}

#[test]
fn defaults_match_docker() {
    let args = vec!["/bin/probe".to_owned()];
    let probe = check("{test: [CMD, /bin/probe]}");
    assert_eq!(probe, Check::new(Test::Exec(args)));
    assert_eq!((probe.interval, probe.timeout), (Millis(30_000), Millis(30_000)));
    assert_eq!((probe.start_period, probe.retries), (Millis(0), 3));
    assert_eq!(probe.on_unhealthy, OnUnhealthy::Restart);
    assert_eq!(accepted(&workload("")).spec.health_check, None);
}

#[test]
fn parses_and_renders_every_form_of_test() {
    let shell = Test::Shell("wget -q localhost || exit 1".to_owned());
    assert_eq!(check("{test: wget -q localhost || exit 1}").test, shell);
    assert_eq!(check("{test: [CMD-SHELL, wget -q localhost || exit 1]}").test, shell);
    let args = ["/p", "8080", "", "no"].map(str::to_owned).to_vec();
    assert_eq!(check("{test: [CMD, /p, 8080, \"\", no]}").test, Test::Exec(args));
    let off = accepted(&workload("  healthCheck: {test: [NONE]}\n"));
    assert_eq!(off.spec.health_check, Some(HealthCheck::Off));
    // A health check's `test` that is a plain string is always treated as a shell command.

    assert_eq!(
        rendered("  healthCheck: {test: exit 0}\n"),
        "{\"test\":[\"CMD-SHELL\",\"exit 0\"],\"interval\":\"30s\",\"timeout\":\"30s\",\
         \"startPeriod\":\"0s\",\"retries\":3,\"onUnhealthy\":\"restart\"}"
    );
    assert_eq!(
        rendered(
            "  healthCheck: {test: [CMD, /p, -q], interval: 1m, timeout: 500ms, startPeriod: 5s, \
             retries: 100, onUnhealthy: none}\n"
        ),
        "{\"test\":[\"CMD\",\"/p\",\"-q\"],\"interval\":\"60s\",\"timeout\":\"500ms\",\
         \"startPeriod\":\"5s\",\"retries\":100,\"onUnhealthy\":\"none\"}"
    );
    assert_eq!(rendered("  healthCheck: {test: [NONE]}\n"), "{\"test\":[\"NONE\"]}");
}

#[test]
fn restart_policy_never_disallows_restart_on_unhealthy() {
    let never = "  restart: {policy: never}\n";
    let with = |more: &str| format!("  healthCheck: {{test: exit 0{more}}}\n{never}");
    assert!(rendered(&with("")).ends_with("\"onUnhealthy\":\"none\"}"));
    assert!(rendered(&with(", onUnhealthy: none")).ends_with("\"onUnhealthy\":\"none\"}"));
    assert_each_rejected(&[(
        &with(", onUnhealthy: restart"),
        "7: spec.healthCheck.onUnhealthy: onUnhealthy is restart, but restart.policy is never; \
         use none or change the policy",
    )]);
}

/// A Dockerfile puts `CMD` or `NONE` before the command. Passed to a shell, these keywords would
/// make every probe fail.
#[test]
fn dockerfile_keywords_are_rejected_in_shell_command() {
    for (line, word) in [("NONE", "NONE"), ("CMD wget -q localhost", "CMD")] {
        let error = format!(
            "f.yaml:7: spec.healthCheck.test: the health check has {word} at the start of a \
             shell command; use a command such as [CMD, /bin/probe], [CMD-SHELL, \"wget -q \
             localhost\"] or [NONE], or a shell command string"
        );
        assert_rejected(&workload(&format!("  healthCheck: {{test: {line}}}\n")), &[&error]);
    }
}

#[test]
fn validates_health_check_fields() {
    let test = "a command such as [CMD, /bin/probe], [CMD-SHELL, \"wget -q localhost\"] or [NONE], \
             or a shell command string";
    let keys = "test, interval, timeout, startPeriod, startInterval, retries, onUnhealthy";
    let with = |field: &str| format!("  healthCheck:\n    test: [CMD, /p]\n    {field}\n");
    for (line, error) in [
        (
            "[CMD, a]",
            "spec.healthCheck: must be a mapping such as {test: ...}, found a list".to_owned(),
        ),
        ("{test: }", format!("spec.healthCheck.test: must be {test}, found nothing")),
        ("{test: {a: b}}", format!("spec.healthCheck.test: must be {test}, found a mapping")),
        ("{test: []}", format!("spec.healthCheck.test: must be {test}, found an empty list")),
        (
            "{test: [curl, localhost]}",
            "spec.healthCheck.test: the health check must begin with CMD, CMD-SHELL or NONE, \
             found \"curl\""
                .into(),
        ),
        (
            "{test: [CMD]}",
            "spec.healthCheck.test: the health check has no program after CMD".into(),
        ),
        (
            "{test: [CMD, \"\", x]}",
            "spec.healthCheck.test: the health check has no program after CMD".into(),
        ),
        (
            "{test: [CMD-SHELL, a, b]}",
            "spec.healthCheck.test: the health check must have exactly one string after \
             CMD-SHELL, found 2; use CMD to pass arguments"
                .into(),
        ),
        (
            "{test: [CMD-SHELL]}",
            "spec.healthCheck.test: the health check must have exactly one string after \
             CMD-SHELL, found 0; use CMD to pass arguments"
                .into(),
        ),
        (
            "{test: \" \"}",
            "spec.healthCheck.test: the health check is an empty shell command, which would \
             always succeed"
                .into(),
        ),
        (
            "{test: [NONE, x]}",
            "spec.healthCheck.test: the health check must not have arguments after NONE".into(),
        ),
        ("{test: [CMD, [a]]}", "spec.healthCheck.test[1]: must be a string, found a list".into()),
        (
            "{test: [NONE], retries: 3}",
            "spec.healthCheck.retries: this health check setting has no effect when test is \
             NONE; remove it"
                .into(),
        ),
        (
            "{test: a, intervall: 3s}",
            format!(
                "spec.healthCheck.intervall: is unknown; did you mean interval? Allowed keys: \
                 {keys}"
            ),
        ),
    ] {
        assert_rejected(
            &workload(&format!("  healthCheck: {line}\n")),
            &[&format!("f.yaml:7: {error}")],
        );
    }
    let duration = "must be a duration such as 500ms, 10s, 2m or 1h30m";
    for (field, error) in [
        ("interval: 99ms", "interval: must be at least 100ms, found \"99ms\"".to_owned()),
        ("timeout: 0s", "timeout: must be at least 100ms, found \"0s\"".to_owned()),
        ("interval: 1w", format!("interval: {duration}, found \"1w\"")),
        ("startPeriod: soon", format!("startPeriod: {duration}, found \"soon\"")),
        ("timeout: 25h", "timeout: \"25h\" is longer than 24h".to_owned()),
        ("retries: 0", "retries: must be a number from 1 to 100, found \"0\"".to_owned()),
        ("retries: 101", "retries: must be a number from 1 to 100, found \"101\"".to_owned()),
        ("retries: +3", "retries: must be a number from 1 to 100, found \"+3\"".to_owned()),
        ("onUnhealthy: stop", "onUnhealthy: must be restart or none, found \"stop\"".to_owned()),
    ] {
        let error = format!("9: spec.healthCheck.{error}");
        assert_each_rejected(&[(&with(field), &error)]);
    }
    assert_eq!(check("{test: a, startPeriod: 0s, interval: 100ms}").interval, Millis(100));
}

#[test]
fn all_fields_except_on_unhealthy_affect_spec_hash() {
    let hash = |line: &str| spec_hash(&accepted(&workload(line)));
    let with = |fields: &str| hash(&format!("  healthCheck: {{{fields}}}\n"));
    // A workload without a health check must keep the spec hash that it had before bargee supported
    // health checks, or an upgrade would recreate its container.
    assert_eq!(hash("").as_str(), "2-d2fb003724d3cb0bb63476cbdf39815f");
    let plain = with("test: [CMD, a, b]");
    assert_eq!(with("test: [CMD, a, b], onUnhealthy: none"), plain);
    assert_eq!(with("test: [CMD, a, b], interval: 30s, retries: 3"), plain);
    let mut all = vec![hash(""), plain];
    for fields in [
        "test: [NONE]",
        "test: a",
        "test: a b",
        "test: [CMD, a b]",
        "test: [CMD, a, b], interval: 31s",
        "test: [CMD, a, b], timeout: 31s",
        "test: [CMD, a, b], startPeriod: 1s",
        "test: [CMD, a, b], retries: 4",
    ] {
        let hash = with(fields);
        assert!(!all.contains(&hash), "{fields}");
        all.push(hash);
    }
}
