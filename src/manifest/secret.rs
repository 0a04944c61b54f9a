//! Decodes manifest documents of kind `Secret`, and references to secrets. Error messages never
//! include a value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::schema;
use super::validate_set::ParseContext;
use super::workload::decode::label;
use crate::domain::ids::{DnsLabel, Token};
use crate::domain::spec::{SecretDocument, SecretKey, SecretRef, SecretValue, is_secret_version};
use crate::yaml::field::{Field, Members};

/// Decodes a manifest document of kind `Secret`. If it is invalid, records a validation error and
/// returns `None`.
pub fn secret(document: &Members, context: &mut ParseContext) -> Option<SecretDocument> {
    let key = document.required("metadata", |field| {
        let members = field.members(&schema::SECRET_METADATA)?;
        let name = members.required("name", label);
        let application = match members.get("application") {
            Some(field) => label(&field),
            None => DnsLabel::parse("default").ok(),
        };
        let key = SecretKey { application: application?, name: name? };
        context.claim_secret(&members.get("name")?, &key).then_some(key)
    });
    let value = document.required("spec", value);
    Some(SecretDocument { key: key?, value: value? })
}

/// Decodes a secret's `spec`. The usual errors would quote a scalar or an unknown key, and either
/// can be part of a value that lacks its quotes.
fn value(spec: &Field) -> Option<SecretValue> {
    let members = if spec.is_mapping() { spec.mapping("a mapping") } else { None };
    let entries: Vec<_> = members.iter().flat_map(Members::all).collect();
    match entries[..] {
        [("value", field)] => field.parse("a string", |text| SecretValue::new(text.as_bytes())),
        [("valueBase64", field)] => field.parse("a string", |text| {
            let bytes = STANDARD.decode(text.replace(char::is_whitespace, ""));
            SecretValue::new(bytes.map_err(|_| "is not valid base64")?)
        }),
        _ => {
            let keys = schema::SECRET.keys.join(" or ");
            spec.reject(format_args!("must be a mapping with one key, either {keys}"))
        }
    }
}

/// Decodes the keys `secret` and `version` of a mapping that refers to a secret. `rival` is the key
/// that the mapping would have otherwise.
pub fn reference(members: &Members, rival: Option<&str>) -> Option<SecretRef> {
    let name = members.required("secret", |field| {
        let expected = "the name of a secret in the workload's application, such as db-password";
        field.parse(expected, |text| {
            DnsLabel::parse(text).map_err(|_| format!("must be {expected}"))
        })
    });
    let version = members.optional("version", |field| {
        field.parse_opt("the version of a secret", |text| {
            is_secret_version(text).then(|| Token::new(text))
        })
    });
    if let Some(rival) = rival.and_then(|key| members.get(key)) {
        return rival.reject("cannot be combined with secret; remove one of them");
    }
    members.if_valid(SecretRef { name: name?, version })
}

/// Returns true if the mapping has a key of a [`reference`].
pub fn is_reference(members: &Members) -> bool {
    members.get("secret").or(members.get("version")).is_some()
}

/// Renders a reference to a secret as a mapping.
pub fn render_reference(SecretRef { name, version }: &SecretRef) -> Value {
    match version {
        Some(version) => json!({"secret": name, "version": version}),
        None => json!({"secret": name}),
    }
}

/// Parses a secret's full name: `application/name`, or the name alone in the application `default`.
/// The error states the violated rule.
pub fn parse_secret_key(text: &str) -> Result<SecretKey, &'static str> {
    let application = if text.contains('/') { "" } else { "default/" };
    SecretKey::parse(&format!("{application}{text}"))
}

/// Renders a manifest document of kind `Secret` as one line of JSON, which contains the value.
pub fn render_secret(key: &SecretKey, value: &[u8]) -> String {
    let metadata = json!({"name": key.name, "application": key.application});
    let spec = json!({"valueBase64": STANDARD.encode(value)});
    json!({"apiVersion": "bargee/v1", "kind": "Secret", "metadata": metadata, "spec": spec})
        .to_string()
}
