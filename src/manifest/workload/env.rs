//! Parses `spec.env` and `spec.envFile`, the container's environment variables.

use std::collections::BTreeMap;

use crate::domain::cluster::node_env::check_key;
use crate::domain::spec::{EnvFile, SecretRef};
use crate::limits::MAX_ENV_FILES;
use crate::manifest::strings::name_error;
use crate::manifest::{schema, secret, strings};
use crate::yaml::Value;
use crate::yaml::field::{Field, Members};

/// Environment variables that the agent sets in every container, and that a manifest may not set.
const INJECTED: &[&str] = &[
    "BARGEE_UID",
    "BARGEE_NAME",
    "BARGEE_APPLICATION",
    "BARGEE_NODE",
    "BARGEE_SOURCE",
    "BARGEE_ENGINE",
];

/// The error message for a reference to a secret in a `ControlPlane`.
pub const NO_SECRETS: &str = "a ControlPlane cannot use secrets; use {file: /path}";

const EXPECTED: &str = "a string, number or boolean";

/// The variables of `spec.env`, by where their values come from.
#[derive(Default)]
pub struct Env {
    pub values: BTreeMap<String, String>,
    pub files: BTreeMap<String, EnvFile>,
    pub secrets: BTreeMap<String, SecretRef>,
}

/// Parses `spec.env`. Each value keeps its literal text, whatever type YAML would assign to it.
pub fn env(field: &Field) -> Option<Env> {
    let members = field.mapping("a mapping such as {NAME: value}")?;
    let (mut env, mut all_valid) = (Env::default(), true);
    for (name, value) in members.all() {
        if let Some(error) = env_name_error(name) {
            value.report(error);
            all_valid = false;
        }
        if is_node_value(&value) {
            continue;
        }
        all_valid &= add_variable(&mut env, name.to_owned(), &value).is_some();
    }
    all_valid.then_some(env)
}

/// Parses environment variables whose values can only be text.
pub fn plain(field: &Field) -> Option<BTreeMap<String, String>> {
    field.map_of("a mapping such as {NAME: value}", env_name_error, |value| {
        value_text(value).map(str::to_owned)
    })
}

/// Adds a variable whose value is text, `{file: /path}` or `{secret: NAME}`.
fn add_variable(env: &mut Env, name: String, value: &Field) -> Option<()> {
    if !value.is_mapping() {
        env.values.insert(name, value_text(value)?.to_owned());
        return Some(());
    }
    let members = value.members(&schema::ENV_VALUE)?;
    if secret::is_reference(&members) {
        env.secrets.insert(name, secret::reference(&members, Some("file"))?);
    } else {
        env.files.insert(name, host_file(&members)?);
    }
    Some(())
}

/// Parses a value of a `ControlPlane` that has the form `{file: /path}`.
pub fn file(value: &Field) -> Option<EnvFile> {
    let members = value.members(&schema::ENV_VALUE)?;
    if secret::is_reference(&members) { value.reject(NO_SECRETS) } else { host_file(&members) }
}

fn host_file(members: &Members) -> Option<EnvFile> {
    Some(EnvFile { path: members.required("file", strings::absolute)?, secret_digest: None })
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

/// Parses `spec.envFile`: a host file with `NAME=value` lines, or a list of such files and secrets.
pub fn dotenv_files(field: &Field) -> Option<(Vec<EnvFile>, Vec<SecretRef>)> {
    let (mut files, mut secrets) = (Vec::<EnvFile>::new(), Vec::new());
    let mut add = |item: &Field| {
        if item.is_mapping() && field.is_list() {
            secrets.push(secret::reference(&item.members(&schema::ENV_FILE)?, None)?);
            return Some(());
        }
        let path = strings::absolute(item)?;
        if !secrets.is_empty() {
            return item.reject("a host file cannot override a secret; list it before the secrets");
        }
        // A later file overrides an earlier one, so only the last mention of a path has an effect.
        files.retain(|file| file.path != path);
        files.push(EnvFile { path, secret_digest: None });
        Some(())
    };
    match &field.node.value {
        Value::Sequence(items) if items.len() > MAX_ENV_FILES => {
            return field.reject(format_args!("has more than {MAX_ENV_FILES} entries"));
        }
        Value::Sequence(_) => drop(field.list_of("a list of paths", |_, item| add(item))?),
        _ => add(field)?,
    }
    Some((files, secrets))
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
