//! Tests for parsing, validating and rendering `spec.dependsOn`.

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{Condition, OnUpdate};
use crate::limits::MAX_DEPENDENCIES;

/// Parses `line` as the `dependsOn` of a workload in the application `default`.
#[track_caller]
fn read(line: &str) -> Vec<(String, Condition, OnUpdate)> {
    let spec = accepted(&workload(&format!("  dependsOn: {line}\n"))).spec;
    let all = spec.depends_on.iter();
    all.map(|(key, dependency)| (key.to_string(), dependency.condition, dependency.on_update))
        .collect()
}

#[test]
fn bare_name_refers_to_the_same_application() {
    let found = read("{db: running, default/a: healthy, shop/db: failed, job: succeeded}");
    let expected = [
        ("default/a", Condition::Healthy, OnUpdate::Restart),
        ("default/db", Condition::Running, OnUpdate::Restart),
        ("default/job", Condition::Succeeded, OnUpdate::Ignore),
        ("shop/db", Condition::Failed, OnUpdate::Ignore),
    ];
    assert_eq!(found, expected.map(|(key, condition, update)| (key.into(), condition, update)));
    assert_eq!(read("{}"), []);
}

#[test]
fn on_update_overrides_the_default() {
    let long = |line: &str| read(&format!("{{db: {{{line}}}}}"))[0].2;
    assert_eq!(long("condition: running"), OnUpdate::Restart);
    assert_eq!(long("condition: succeeded"), OnUpdate::Ignore);
    assert_eq!(long("condition: running, onUpdate: wait"), OnUpdate::Wait);
    assert_eq!(long("condition: healthy, onUpdate: ignore"), OnUpdate::Ignore);
    assert_eq!(long("condition: failed, onUpdate: restart"), OnUpdate::Restart);
}

#[test]
fn dependencies_are_rendered_in_shortest_form() {
    let manifest = accepted(&workload(
        "  dependsOn:\n    default/a: {condition: running, onUpdate: restart}\n    \
         shop/b: failed\n    \
         c: {condition: running, onUpdate: wait}\n",
    ))
    .json;
    let expected = "\"dependsOn\":{\"a\":\"running\",\
                 \"c\":{\"condition\":\"running\",\"onUpdate\":\"wait\"},\"shop/b\":\"failed\"}";
    assert!(manifest.contains(expected), "{manifest}");
    assert!(!accepted(&workload("")).json.contains("dependsOn"));
}

#[test]
fn invalid_dependency_is_reported_with_its_field() {
    let conditions = "must be running, healthy, succeeded, failed or started, found";
    let label = "may only contain lowercase letters, digits and '-'";
    let cases = [
        ("[db]", "", "must be a mapping such as {db: running}, found a list"),
        ("{db: runing}", ".db", &format!("{conditions} \"runing\"")),
        ("{db: }", ".db", &format!("{conditions} nothing")),
        ("{db: {condition: up}}", ".db.condition", &format!("{conditions} \"up\"")),
        ("{db: {onUpdate: wait}}", ".db.condition", "is missing"),
        (
            "{db: {condition: running, onUpdate: stop}}",
            ".db.onUpdate",
            "must be restart, wait or ignore, found \"stop\"",
        ),
        (
            "{db: {condition: running, onupdate: wait}}",
            ".db.onupdate",
            "is unknown; did you mean onUpdate? Allowed keys: condition, onUpdate, required",
        ),
        (
            "{My_db: running}",
            ".My_db",
            &format!(
                "the dependency is not a workload name such as db or shop/db: \"My_db\" {label}"
            ),
        ),
        (
            "{shop/: running}",
            ".shop/",
            "the dependency is not a workload name such as db or shop/db: \"\" must have 1 to \
             63 characters",
        ),
        (
            "{a/b/c: running}",
            ".a/b/c",
            &format!(
                "the dependency is not a workload name such as db or shop/db: \"b/c\" {label}"
            ),
        ),
        (
            "{db: running, default/db: healthy}",
            ".default/db",
            "this dependency is default/db, which is already listed; remove the duplicate",
        ),
    ];
    for (line, field, message) in cases {
        let error = format!("f.yaml:7: spec.dependsOn{field}: {message}");
        assert_rejected(&workload(&format!("  dependsOn: {line}\n")), &[&error]);
    }
}

#[test]
fn invalid_workload_name_causes_no_dependency_errors() {
    let text = workload("  dependsOn: {db: running, default/db: running}\n");
    let errors = parse_files(&[("f.yaml", &text.replace("name: web", "name: Web"))]).unwrap_err();
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].starts_with("f.yaml:4: metadata.name: "), "{errors:?}");
}

#[test]
fn number_of_dependencies_is_limited() {
    let many = |count: usize| {
        let names: Vec<String> = (0..count).map(|n| format!("w{n}: running")).collect();
        workload(&format!("  dependsOn: {{{}}}\n", names.join(", ")))
    };
    assert_eq!(accepted(&many(MAX_DEPENDENCIES)).spec.depends_on.len(), MAX_DEPENDENCIES);
    let error = "f.yaml:7: spec.dependsOn: the manifest lists 65 workloads as dependencies; at \
         most 64 are allowed";
    assert_rejected(&many(MAX_DEPENDENCIES + 1), &[error]);
}

#[test]
fn dependencies_do_not_affect_spec_hash() {
    let (with, without) = (workload("  dependsOn: {db: running}\n"), workload(""));
    assert_eq!(spec_hash(&accepted(&with)), spec_hash(&accepted(&without)));
}
