//! Checks that `docs/manifest.md` lists the same fields as the parser, in the same order, and shows
//! the same engine support as the table in the code.

use std::collections::BTreeSet;

use super::*;
use crate::domain::spec::Support;
use crate::domain::spec::engine_support::TABLE;
use crate::yaml::field::Schema;

const PAGE: &str = include_str!("../../../docs/manifest.md");

/// Returns each workload field listed in `docs/manifest.md`, with the table columns that show which
/// engines support it. `NAME` in a field path stands for a key that the user chooses.
fn documented() -> Vec<(String, Vec<String>)> {
    rows(PAGE.split("\n## Registries\n").next().unwrap())
}

fn rows(part: &str) -> Vec<(String, Vec<String>)> {
    let rows = part.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        assert_eq!(cells.len(), 7, "{row}");
        let engines = cells[4..].iter().map(|cell| (*cell).to_owned()).collect();
        (cells[0].trim_matches('`').to_owned(), engines)
    })
    .collect()
}

/// Returns the expected table cell in `docs/manifest.md` for how an engine supports a field: its
/// support in general, followed by any field values whose support differs.
fn cell(field: &str, engine: EngineKind) -> String {
    let describe = |support| match support {
        Support::Native => "native",
        Support::Emulated => "by the agent",
        Support::Ignored => "ignored with a warning",
        Support::Unsupported => "refused",
    };
    let rows = || TABLE.iter().filter(|row| row.field == field);
    let general = rows().find(|row| row.values.is_empty()).expect(field);
    let mut text = describe(general.support_on(engine)).to_owned();
    for row in rows().filter(|row| row.support_on(engine) != general.support_on(engine)) {
        text.push_str(&format!("; {}: {}", row.values, describe(row.support_on(engine))));
    }
    text
}

#[test]
fn docs_list_the_same_fields_as_the_parser() {
    let mut known = Vec::new();
    for schema in schema::ALL {
        let path = |key: &str| {
            if schema.path.is_empty() { key.to_owned() } else { format!("{}.{key}", schema.path) }
        };
        known.extend(schema.keys.iter().map(|key| path(key)));
    }
    let mut documented: Vec<String> = documented().into_iter().map(|(field, _)| field).collect();
    known.sort();
    documented.sort();
    assert_eq!(documented, known);
}

#[test]
fn docs_match_the_engine_support_table() {
    let documented = documented();
    let expected: Vec<(String, Vec<String>)> = documented
        .iter()
        .map(|(field, _)| (field.clone(), EngineKind::ALL.map(|e| cell(field, e)).into()))
        .collect();
    for (page, table) in documented.iter().zip(&expected) {
        assert_eq!(page, table);
    }
    let mut order: Vec<&str> = TABLE.iter().map(|row| row.field).collect();
    order.dedup();
    let known = documented.iter().filter(|(field, _)| order.contains(&field.as_str()));
    let page: Vec<&str> = known.map(|(field, _)| field.as_str()).collect();
    assert_eq!(order, page, "the fields must be documented in table order");
}

#[test]
fn docs_list_the_registry_fields() {
    let section = PAGE.split("\n## Registries\n").nth(1).unwrap().split("\n## ").next().unwrap();
    let shapes = [&schema::REGISTRY_METADATA, &schema::REGISTRY, &schema::PASSWORD];
    let keys =
        |schema: &'static Schema| schema.keys.iter().map(|key| format!("{}.{key}", schema.path));
    let known: BTreeSet<String> = shapes.into_iter().flat_map(keys).collect();
    assert_eq!(rows(section).into_iter().map(|(field, _)| field).collect::<BTreeSet<_>>(), known);
    let example = section.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let all = parse(&[("f.yaml".to_owned(), example.to_owned())], None).unwrap();
    assert_eq!(all.registries[0].host, "registry.example:5000");
}

#[test]
fn docs_list_the_catalog_item_fields() {
    let section = PAGE.split("\n## Models and knowledge\n").nth(1).unwrap();
    let section = section.split("\n## ").next().unwrap();
    let keys =
        |schema: &'static Schema| schema.keys.iter().map(|key| format!("{}.{key}", schema.path));
    let known: Vec<String> = keys(&schema::ITEM_METADATA).chain(keys(&schema::ITEM)).collect();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(rows.collect::<Vec<_>>(), known);
    let example = section.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    assert_eq!(parse(&[("f.yaml".to_owned(), example.to_owned())], None).unwrap().items.len(), 1);
}

#[test]
fn docs_list_the_cluster_fields() {
    let section = PAGE.split("\n## Clusters\n").nth(1).unwrap();
    let shapes = [
        &schema::PLACEMENT,
        &schema::ROLLOUT,
        &schema::NODE_ENV_VALUE,
        &schema::NODE_METADATA,
        &schema::NODE,
    ];
    let keys =
        |schema: &'static Schema| schema.keys.iter().map(|key| format!("{}.{key}", schema.path));
    let known: Vec<String> = shapes.into_iter().flat_map(keys).collect();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(rows.collect::<Vec<_>>(), known);
    let example = section.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let all = parse_for_cluster(&[("f.yaml".to_owned(), example.to_owned())], None).unwrap();
    assert_eq!((all.nodes.len(), all.workloads.len()), (1, 1));
}

#[test]
fn docs_example_is_a_valid_manifest() {
    let example = PAGE.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    assert_eq!(accepted(example).key.to_string(), "shop/web");
}
