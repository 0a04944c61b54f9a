//! Generates `components.schemas` of `docs/openapi.yaml` from the wire types, and tests that the
//! file is up to date.

use std::collections::BTreeMap;
use std::{env, fs};

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::{Value, json};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.yaml");

/// The line of `FILE` after which everything is generated.
const SCHEMAS_KEY: &str = "\n  schemas:\n";

/// Returns the schemas of the types that the paths name, and of all types that those contain.
fn schemas() -> BTreeMap<String, Schema> {
    let mut settings = SchemaSettings::openapi3();
    settings.transforms.insert(0, Box::new(RecursiveTransform(simplify)));
    let mut schemas = serde_json::Map::new();
    macro_rules! add {
        ($settings:expr => $($name:ident)*) => {
            let mut generator = $settings.into_generator();
            $(generator.subschema_for::<super::$name>();)*
            schemas.extend(generator.take_definitions(true));
        };
    }
    // A field with a default is optional in a request, but may always be present in a response.
    add! { settings.clone().for_deserialize() =>
        ClusterPatch JoinTokenBody
        ApplyBody ExecBody ExecControl NodePatch ProvisionBody
        InitBody JoinBody
    }
    add! { settings.for_serialize() =>
        AgentMemory ApiTokenInfo AuditEntry CreatedJoinToken JoinTokenInfo
        Accepted Applied CatalogItem ClusterAccepted ClusterExport ClusterInfo ClusterNode
        ClusterRollout DrainedInstance ErrorBody ExecResult ExecSession HealthResponse HistoryEntry
        Image ImageLayers
        JournalEntry ClusterJournalEntry LoginCode MessageResponse NodeResources OutputEvent Pool
        PrunedImages Registry ResourceCheck Status Task ThreadSamples Token Transition Version
        ClusterConfirmation ClusterRelease NodesChanged Secret SetupResult Volume Workload
    }
    // In the other enums, `Unknown` is only a client's fallback.
    schemas["Substate"]["enum"].as_array_mut().unwrap().push("Unknown".into());
    schemas.into_iter().map(|(name, schema)| (name, schema.try_into().unwrap())).collect()
}

fn simplify(schema: &mut Schema) {
    // Most of serde's defaults stand for "not set", such as 0 for a terminal's width.
    schema.remove("default");
    if let Some(description) = schema.get_mut("description") {
        *description = join_lines(description).into();
    }
    merge_variants(schema);
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    if let Some(Value::Object(properties)) = schema.get_mut("properties") {
        let optional = properties.iter_mut().filter(|(name, _)| !required.contains(&json!(name)));
        optional.for_each(|(_, property)| remove_null(property));
        // With this, schemathesis reports a response that has another type than its path says.
        schema.insert("additionalProperties".into(), false.into());
    }
}

/// Removes the line breaks within the paragraphs of a doc comment.
fn join_lines(description: &Value) -> String {
    let paragraphs = description.as_str().unwrap().split("\n\n");
    paragraphs.map(|paragraph| paragraph.replace('\n', " ")).collect::<Vec<_>>().join("\n\n")
}

/// Turns the `oneOf` that schemars generates for an enum with documented variants into a plain
/// `enum`, which client generators understand, and lists the variants in the description.
fn merge_variants(schema: &mut Schema) {
    let Some(Value::Array(variants)) = schema.remove("oneOf") else { return };
    let mut values = Vec::new();
    let mut description = format!("{}\n\n", schema.as_value()["description"].as_str().unwrap());
    for variant in &variants {
        if let Some(value) = variant["const"].as_str() {
            description += &format!("- `{value}`: {}\n", join_lines(&variant["description"]));
            values.push(json!(value));
        } else {
            values.extend_from_slice(variant["enum"].as_array().expect("a variant has fields"));
        }
    }
    let description = description.trim_end();
    *schema =
        schemars::json_schema!({"description": description, "type": "string", "enum": values});
}

/// Removes `null` from the schema of an `Option` that is omitted when it is `None`.
fn remove_null(property: &mut Value) {
    if property["type"][1] == "null" {
        property["type"] = property["type"][0].take();
    } else if property["anyOf"][1]["type"] == "null" {
        let mut choices = property.as_object_mut().unwrap().remove("anyOf").unwrap();
        property["$ref"] = choices[0]["$ref"].take();
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "Git can restore a partly written file")]
fn documented_schemas_match_the_wire_types() {
    let committed = fs::read_to_string(FILE).unwrap();
    let (handwritten, _) = committed.split_once(SCHEMAS_KEY).unwrap();
    let schemas = schemas();
    for reference in handwritten.split("#/components/schemas/").skip(1) {
        let name = reference.split('"').next().unwrap();
        assert!(schemas.contains_key(name), "a path refers to {name}; add it to {}", file!());
    }
    let mut generated = format!("{handwritten}{SCHEMAS_KEY}");
    let options = serde_saphyr::ser_options! { compact_list_indent: false };
    for line in serde_saphyr::to_string_with_options(&schemas, options).unwrap().lines() {
        generated += format!("    {line}").trim_end();
        generated.push('\n');
    }
    if env::var_os("BARGEE_UPDATE_OPENAPI").is_some() {
        return fs::write(FILE, generated).unwrap();
    }
    assert!(
        generated == committed,
        "docs/openapi.yaml is stale; run `BARGEE_UPDATE_OPENAPI=1 cargo test --lib openapi`"
    );
}
