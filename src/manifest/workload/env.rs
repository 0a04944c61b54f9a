//! Parses `spec.env` and `spec.envFile`, the container's environment variables.

use std::collections::BTreeMap;

use crate::domain::cluster::node_env::check_key;
use crate::domain::spec::EnvFile;
use crate::limits::MAX_ENV_FILES;
use crate::manifest::strings::name_error;
use crate::manifest::{schema, strings};
use crate::yaml::Value;
use crate::yaml::field::Field;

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
pub fn env(field: &Field) -> Option<Env> {
    let members = field.mapping("a mapping such as {NAME: value}")?;
    let ((mut env, mut files), mut all_valid) = (Env::default(), true);
    for (name, value) in members.all() {
        if let Some(error) = env_name_error(name) {
            value.report(error);
            all_valid = false;
        }
        if is_node_value(&value) {
            continue;
        }
        if value.is_mapping()
            && let Some(file) = file(&value)
        {
            files.insert(name.to_owned(), file);
        } else if !value.is_mapping()
            && let Some(text) = value_text(&value)
        {
            env.insert(name.to_owned(), text.to_owned());
        } else {
            all_valid = false;
        }
    }
    all_valid.then_some((env, files))
}

/// Parses an environment variable's value of the form `{file: /path}`, which is read from a host
/// file.
pub fn file(value: &Field) -> Option<EnvFile> {
    let members = value.members(&schema::ENV_VALUE)?;
    let path = members.required("file", strings::absolute)?;
    Some(EnvFile { path, secret_digest: None })
}

fn is_node_value(value: &Field) -> bool {
    value.is_mapping() && value.mapping("a mapping").is_some_and(|it| it.get("nodeEnv").is_some())
}

/// Parses the values in `spec.env` of the form `{nodeEnv: KEY}`, which [`env`] skips. They are
/// errors unless `is_allowed`.
pub fn node_env(field: &Field, is_allowed: bool) -> Option<BTreeMap<String, String>> {
    let members = Some(field).filter(|it| it.is_mapping())?.mapping("a mapping")?;
    let key = |value: &Field| {
        if !is_allowed {
            return value.reject("nodeEnv only applies to a cluster; deploy with --cluster");
        }
        value.members(&schema::NODE_ENV_VALUE)?.required("nodeEnv", |key| {
            key.parse("a key such as STORE_ID", |text| check_key(text).map(|()| text.to_owned()))
        })
    };
    let references = members.all().filter(|(_, value)| is_node_value(value));
    let keys = references.map(|(name, value)| Some((name.to_owned(), key(&value)?)));
    keys.collect::<Vec<_>>().into_iter().collect()
}

/// Parses `spec.envFile`: the path of a host file with `NAME=value` lines, or a list of such paths.
pub fn dotenv_files(field: &Field) -> Option<Vec<EnvFile>> {
    let mut paths = match field.is_list() {
        true => field.list_of("a list of paths", |_, item| strings::absolute(item))?,
        false => vec![strings::absolute(field)?],
    };
    if paths.len() > MAX_ENV_FILES {
        return field.reject(format_args!("has more than {MAX_ENV_FILES} entries"));
    }
    // A later file overrides an earlier one, so only the last mention of a path has an effect.
    let mut files: Vec<EnvFile> = Vec::new();
    while let Some(path) = paths.pop() {
        if files.iter().all(|file| file.path != path) {
            files.insert(0, EnvFile { path, secret_digest: None });
        }
    }
    Some(files)
}

fn value_text<'a>(value: &Field<'a>) -> Option<&'a str> {
    match &value.node.value {
        Value::Scalar(scalar) if scalar.is_null() => {
            value.reject(format!("must be {EXPECTED}, found nothing; write \"\" for empty"))
        }
        _ => value.text(EXPECTED),
    }
}

fn env_name_error(name: &str) -> Option<String> {
    if INJECTED.contains(&name) {
        return Some(
            "this environment variable is set by bargee itself; use another name".to_owned(),
        );
    }
    if name.contains('=') {
        return Some("an environment variable must not contain '=' in its name".to_owned());
    }
    name_error(name)
}
