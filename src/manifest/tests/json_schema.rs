//! Checks that `docs/manifest.schema.json` has the same fields as the parser.
//! `tests/it/formats/json_schema.rs` compares which values the two accept.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::manifest::schema;
use crate::yaml::field::Schema;

/// Adds the paths of all fields that the JSON Schema `node` defines below `path`.
fn collect_fields(node: &Value, path: &str, fields: &mut BTreeSet<String>) {
    for alternative in node["anyOf"].as_array().into_iter().flatten() {
        collect_fields(alternative, path, fields);
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", ".NAME")] {
        if node[keyword].is_object() {
            collect_fields(&node[keyword], &format!("{path}{suffix}"), fields);
        }
    }
    for (key, child) in node["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        collect_fields(child, &path, fields);
        // The parser has one list of keys for both fields of each pair.
        let path = path.replace("preStop[]", "postStart[]");
        fields.insert(path[1..].replace("spec.knowledge.", "spec.models."));
    }
}

#[test]
fn json_schema_has_the_same_fields_as_the_parser() {
    let text = include_str!("../../../docs/manifest.schema.json");
    let root: Value = serde_json::from_str(text).unwrap();
    let workload = [
        schema::ALL,
        &[&schema::CLUSTER_SPEC, &schema::NODE_ENV_VALUE, &schema::PLACEMENT, &schema::ROLLOUT],
    ]
    .concat();
    let kinds: [(&str, &[&Schema]); 5] = [
        ("Workload", &workload),
        ("Registry", &[&schema::REGISTRY_METADATA, &schema::REGISTRY, &schema::PASSWORD]),
        ("Secret", &[&schema::SECRET_METADATA, &schema::SECRET]),
        ("CatalogItem", &[&schema::ITEM_METADATA, &schema::ITEM]),
        ("Node", &[&schema::NODE_METADATA, &schema::NODE]),
    ];
    for (kind, mappings) in kinds {
        let mut published = BTreeSet::new();
        collect_fields(&root, "", &mut published);
        collect_fields(&root["definitions"][kind], "", &mut published);
        let parsed = mappings.iter().chain([&&schema::DOCUMENT]).flat_map(|mapping| {
            let path = |key| format!("{}.{key}", mapping.path).trim_start_matches('.').to_owned();
            mapping.keys.iter().map(path)
        });
        let parsed: BTreeSet<_> = parsed.collect();
        let differences: Vec<_> = published.symmetric_difference(&parsed).collect();
        assert!(differences.is_empty(), "{kind}: {differences:?}");
    }
}
