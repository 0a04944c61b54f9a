//! Tests of the field-by-field comparison of two manifests.

use super::*;
use crate::limits::DIFF_FIELDS_HASHED;
use crate::manifest::diff::{FieldChange, changed_fields};

/// Describes each changed field. A final `!` marks a change that needs a new container.
fn describe(old: &WorkloadManifest, new: &WorkloadManifest) -> Vec<String> {
    let line = |FieldChange { path, old, new, new_container }| {
        format!("{path} {old} {new}{}", if new_container { "!" } else { "" }).replace('"', "")
    };
    changed_fields(old, new).into_iter().map(line).collect()
}

fn changes(old_spec: &str, new_spec: &str) -> Vec<String> {
    describe(&accepted(&workload(old_spec)), &accepted(&workload(new_spec)))
}

#[test]
fn each_field_is_judged_by_its_own_effect_on_the_spec_hash() {
    let old = "  healthCheck: {test: [CMD, a], onUnhealthy: restart}\n  ports: ['80']";
    let new = "  healthCheck: {test: [CMD, a], onUnhealthy: none, retries: 9}\n  \
               resources: {cpus: 2, cpuBind: true}";
    let expected = [
        "spec.healthCheck.onUnhealthy restart none",
        "spec.healthCheck.retries 3 9!",
        "spec.ports [80] null!",
        "spec.resources.cpuBind null true",
        "spec.resources.cpus null 2.0",
    ];
    assert_eq!(changes(old, new), expected);
    assert_eq!(changes(old, old), [""; 0]);
}

#[test]
fn field_that_is_invalid_alone_is_judged_with_the_others() {
    let changed =
        changes("  resources: {pids: 9}", "  resources: {cpus: 1, cpuBind: true}\n  user: a");
    let replacing: Vec<_> = changed.iter().filter(|line| line.ends_with('!')).collect();
    assert_eq!((changed.len(), replacing), (4, vec![&"spec.user null a!".to_owned()]));
    assert!(changes("  healthCheck: {test: [CMD, a]}", "").iter().all(|line| line.ends_with('!')));
}

#[test]
fn many_changes_in_one_field_are_judged_together() {
    let variables: String = (0..=DIFF_FIELDS_HASHED).map(|n| format!("V{n}: x, ")).collect();
    let changed = changes("", &format!("  env: {{{variables}}}"));
    assert_eq!(changed.len(), DIFF_FIELDS_HASHED + 1);
    assert!(changed.iter().all(|line| line.ends_with(" null ***!")), "{changed:?}");
}

#[test]
fn secret_values_are_masked() {
    let old = "  env: {A: hunter1, B: hunter1}";
    let new = "  env: {A: hunter2, B: {file: /b}}";
    assert_eq!(changes(old, new), ["spec.env.A *** ***!", "spec.env.B *** {file:/b}!"]);
    let spec = |secret: &str| {
        format!(
            "  configs: [{{target: /c, content: {secret}}}]\n  \
             volumes: [{{source: v, target: /v, driverOptions: {{o: {secret}}}}}]"
        )
    };
    let expected = ["spec.configs[0].content *** ***!", "spec.volumes[0].driverOptions.o *** ***"];
    let changed = changes(&spec("hunter1"), &spec("hunter2"));
    assert!(changed[0] == expected[0] && changed[1].starts_with(expected[1]), "{changed:?}");
    assert!(!changes("", &spec("hunter2")).concat().contains("hunter"));
}

#[test]
fn changed_content_of_a_secret_file_is_a_change() {
    let old = accepted(&workload("  env: {B: {file: /b}}\n  envFile: /e"));
    let mut new = old.clone();
    new.spec.secret_files_mut().for_each(|(_, file)| file.secret_digest = Some("5ea1".to_owned()));
    assert_eq!(describe(&old, &new), ["spec.env.B *** ***!", "spec.envFile *** ***!"]);
}
