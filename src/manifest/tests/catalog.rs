//! Tests for manifest documents of kind `Model` and `Knowledge`, and for their mounts in workloads.

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{ItemKind, ItemSpec};

fn item(kind: &str, spec: &str) -> String {
    format!("apiVersion: bargee/v1\nkind: {kind}\nmetadata: {{name: mini}}\nspec: {{{spec}}}\n")
}

fn files(text: &str) -> [(String, String); 1] {
    [("f.yaml".to_owned(), text.to_owned())]
}

fn invalid_fields(errors: Vec<ValidationError>) -> Vec<String> {
    errors.into_iter().map(|error| error.field).collect()
}

#[test]
fn model_and_knowledge_may_share_a_name_but_two_models_may_not() {
    let spec = "registry: hub, repo: Acme/mini-v2.1, revision: refs/pr/1, files: ['**/*.json'], \
                format: onnx";
    let model = item("Model", spec);
    let knowledge = item("Knowledge", "registry: hub, repo: docs, revision: ''");
    let items = parse(&files(&format!("{model}---\n{knowledge}")), None).unwrap().items;
    let keys: Vec<String> = items.iter().map(|item| item.key.to_string()).collect();
    assert_eq!(keys, ["model/mini", "knowledge/mini"]);
    let expected = ItemSpec {
        registry: crate::domain::ids::DnsLabel::parse("hub").unwrap(),
        repo: "Acme/mini-v2.1".to_owned(),
        revision: Some("refs/pr/1".to_owned()),
        files: vec!["**/*.json".to_owned()],
        format: Some("onnx".to_owned()),
    };
    assert_eq!((&items[0].spec, &items[1].spec.revision), (&expected, &None));
    let error = "f.yaml:8: metadata.name: model/mini is already defined in f.yaml:3";
    assert_rejected(&format!("{model}---\n{model}"), &[error]);
}

#[test]
fn values_that_could_change_a_url_or_leave_a_directory_are_rejected() {
    let assert_invalid = |spec: String, field: &str| {
        let text = item("Model", &format!("registry: hub, {spec}"));
        assert_eq!(parse(&files(&text), None).map_err(invalid_fields), Err(vec![field.into()]));
    };
    for value in ["../a", "a/../b", "/a", "a//b", "a?b", "a#b", "a%2e", "a b", "a:1", "a@b", "é"] {
        assert_invalid(format!("repo: '{value}'"), "spec.repo");
        assert_invalid(format!("repo: a, revision: '{value}'"), "spec.revision");
    }
    assert_invalid("repo: a, revision: 'sha256:abc'".to_owned(), "spec.revision");
    for pattern in ["", "/a", "../a", "a/./b", "a/", "a\\b", "a**", "[a", "*a*a*a*a*a*a*"] {
        assert_invalid(format!("repo: a, files: ['{pattern}']"), "spec.files[0]");
    }
}

#[test]
fn mounts_survive_being_stored() {
    let manifest = accepted(&workload(
        "  models: {bindPath: /models, items: [{name: b}, {name: a}]}\n  \
         workingDir: /models/\n  \
         knowledge: {bindPath: /models-kb, permissions: rw, items: [{name: a}]}\n",
    ));
    let summary = |kind| {
        let mount = &manifest.spec.catalog[&kind];
        (mount.bind_path.as_str(), mount.read_only, mount.items.len())
    };
    assert_eq!(summary(ItemKind::Model), ("/models", true, 2));
    assert_eq!(summary(ItemKind::Knowledge), ("/models-kb", false, 1));
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
}

#[test]
fn hash_covers_the_path_and_permissions_but_not_the_items() {
    let hash = |spec: &str| spec_hash(&accepted(&workload(spec)));
    let base = hash("  models: {bindPath: /m, items: [{name: a}]}");
    assert_eq!(base, hash("  models: {bindPath: /m, items: [{name: b}, {name: c}]}"));
    for other in [
        "",
        "  models: {bindPath: /n, items: [{name: a}]}",
        "  models: {bindPath: /m, permissions: rw, items: [{name: a}]}",
        "  knowledge: {bindPath: /m, items: [{name: a}]}",
    ] {
        assert_ne!(base, hash(other), "{other}");
    }
    assert_eq!(hash(""), hash("  models: {bindPath: /m, items: []}"));
}

#[test]
fn invalid_mounts_are_rejected() {
    let models = "  models: {bindPath: /data/m, items: [{name: a}]}\n";
    let overlap = "7: spec.models.bindPath: /data/m overlaps";
    assert_each_rejected(&[
        (
            "  models: {bindPath: /m, items: [{name: a}, {name: a}]}",
            "7: spec.models.items[1]: a is listed twice",
        ),
        ("  models: {items: [{name: a}]}", "7: spec.models.bindPath: is missing"),
        (
            "  models: {bindPath: /a/.., items: [{name: a}]}",
            "7: spec.models.bindPath: must be an absolute path other than /, without .., commas \
             or quotes, found \"/a/..\"",
        ),
        (
            &format!("{models}  volumes: ['v:/data']"),
            &format!("{overlap} /data, which is the path of a volume"),
        ),
        (
            &format!("{models}  workingDir: /data/m/a"),
            "8: spec.workingDir: must not be below /data/m, because an update of spec.models \
             replaces the directories there; use /data/m itself",
        ),
        (
            &format!("{models}  tmpfs: [/data//m/a]"),
            &format!("{overlap} /data//m/a, which is the path of a tmpfs mount"),
        ),
        (
            &format!("{models}  knowledge: {{bindPath: /data/m/, items: [{{name: a}}]}}"),
            "8: spec.knowledge.bindPath: /data/m/ overlaps /data/m, which is the path of models",
        ),
    ]);
}

#[test]
fn cluster_deploy_rejects_items_and_mounts() {
    let mounting = workload("  knowledge: {bindPath: /k, items: [{name: a}]}\n");
    let text = format!("{}---\n{mounting}", item("Model", "registry: hub, repo: a"));
    let errors = parse_for_cluster(&files(&text), None).unwrap_err();
    assert_eq!(invalid_fields(errors), ["kind", "spec.knowledge"]);
}
