//! Checks `docs/manifest.schema.json` against the parser, with Debian's `python3-jsonschema`.

use std::fs;
use std::io::Write;
use std::process::Command;

use bargee::manifest;
use serde_json::{Value, json};

/// A Python script that validates each line of a file against the JSON Schema, and prints `true` or
/// `false` for it.
const VALIDATOR: &str = "
import json, sys, jsonschema
schema = json.load(open(sys.argv[1]))
jsonschema.Draft7Validator.check_schema(schema)
validator = jsonschema.Draft7Validator(schema)
for line in open(sys.argv[2]):
    print(json.dumps(validator.is_valid(json.loads(line))))
";

fn schema_accepts(documents: &[Value]) -> Vec<bool> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    documents.iter().for_each(|document| writeln!(file, "{document}").unwrap());
    let schema = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/manifest.schema.json");
    let mut python = Command::new("/usr/bin/python3");
    let output = python.args(["-c", VALIDATOR, schema]).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line.parse().unwrap()).collect()
}

fn parser_accepts(document: &Value) -> bool {
    let files = [("manifest.json".to_owned(), document.to_string())];
    manifest::parse(&files, None).is_ok() || manifest::parse_for_cluster(&files, None).is_ok()
}

/// Returns variants of the JSON `value`, each with one change: a replaced value, a removed key, or
/// an added unknown key. The boolean is true for the variants with an added key.
fn mutations(value: &Value) -> Vec<(Value, bool)> {
    let others = [json!(1), json!(true), json!("x"), json!([]), json!({}), json!(null)];
    let mut all: Vec<_> = others.into_iter().map(|other| (other, false)).collect();
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        for (item, is_added) in mutations(item) {
            let mut copy = value.clone();
            copy[index] = item;
            all.push((copy, is_added));
        }
    }
    let Value::Object(fields) = value else { return all };
    for (key, field) in fields {
        for (field, is_added) in mutations(field) {
            let mut copy = value.clone();
            copy[key] = field;
            all.push((copy, is_added));
        }
        let mut copy = fields.clone();
        copy.remove(key);
        all.push((copy.into(), false));
    }
    let mut copy = value.clone();
    copy["misspelled"] = json!([[]]);
    all.push((copy, true));
    all
}

/// An editor must never mark a valid manifest as wrong, and must mark every misspelled key.
#[test]
#[ignore = "test.sh system"]
fn json_schema_accepts_what_the_parser_accepts_and_rejects_unknown_keys() {
    let text = fs::read(super::fixture_path("all-fields.json")).unwrap();
    let manifests: Vec<Value> = serde_json::from_slice(&text).unwrap();
    let mut cases = Vec::new();
    for manifest in manifests {
        assert!(parser_accepts(&manifest), "{manifest}");
        for (mutation, has_unknown_key) in mutations(&manifest) {
            let is_valid = parser_accepts(&mutation);
            if is_valid || has_unknown_key {
                cases.push((mutation, is_valid));
            }
        }
        cases.push((manifest, true));
    }
    let (documents, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let actual = schema_accepts(&documents);
    assert_eq!(actual.len(), expected.len());
    let wrong = (0..actual.len()).filter(|&n| actual[n] != expected[n]);
    let wrong: Vec<_> = wrong.map(|n| format!("valid={}: {}", expected[n], documents[n])).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
