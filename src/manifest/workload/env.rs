//! Parses `spec.env`, the container's environment variables.

use std::collections::BTreeMap;

use crate::domain::spec::workload::EnvFile;
use crate::manifest::strings::name_error;
use crate::manifest::{schema, strings};
use crate::yaml::field::Field;
use crate::yaml::{Diagnostics, Value};

/// Environment variables that the agent sets in every container, and that a manifest may not set.
const INJECTED: &[&str] = &[
    "BARGEE_UID",
    "BARGEE_NAME",
    "BARGEE_APPLICATION",
    "BARGEE_NODE",
    "BARGEE_SOURCE",
    "BARGEE_ENGINE",
];

const EXPECTED: &str = "a string, number or boolean";

/// Environment variables with inline values, and those whose values are read from files.
type Env = (BTreeMap<String, String>, BTreeMap<String, EnvFile>);

/// Parses `spec.env`. Each value keeps its literal text, whatever type YAML would assign to it.
pub fn env(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Env> {
    let members = field.mapping("a mapping such as {NAME: value}", diagnostics)?;
    let ((mut env, mut files), mut all_valid) = (Env::default(), true);
    for (name, value) in members.all() {
        let error = env_name_error(name);
        if let Some(error) = &error {
            value.report(diagnostics, error);
        }
        let is_valid = match &value.node.value {
            Value::Mapping(_) => {
                let file = file(&value, diagnostics);
                file.map(|file| drop(files.insert(name.to_owned(), file))).is_some()
            }
            _ => {
                let text = value_text(&value, diagnostics);
                text.map(|text| drop(env.insert(name.to_owned(), text.to_owned()))).is_some()
            }
        };
        all_valid &= is_valid && error.is_none();
    }
    all_valid.then_some((env, files))
}

/// Parses a variable's value of the form `{file: /path}`.
fn file(value: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<EnvFile> {
    let members = value.members(&schema::ENV_VALUE, diagnostics)?;
    let path = members.required("file", diagnostics, strings::absolute)?;
    Some(EnvFile { path, secret_digest: None })
}

fn value_text<'a>(value: &Field<'a>, diagnostics: &mut Diagnostics) -> Option<&'a str> {
    match &value.node.value {
        Value::Scalar(scalar) if scalar.is_null() => {
            let message =
                "must be a string, number or boolean, found nothing; write \"\" for empty";
            value.reject(diagnostics, message)
        }
        _ => value.text(EXPECTED, diagnostics),
    }
}

fn env_name_error(name: &str) -> Option<String> {
    if INJECTED.contains(&name) {
        return Some("is set by bargee itself; use another name".to_owned());
    }
    if name.contains('=') {
        return Some("must not contain '=' in its name".to_owned());
    }
    name_error(name)
}
