//! Compares two manifests of a workload field by field, for `bargee diff` and `bargee history`.
//!
//! To find out which changes need a new container, each changed field is applied to the other
//! manifest alone.

use std::collections::BTreeSet;

use serde_json::Value;

use super::parse_stored;
use crate::domain::spec::hash::needs_new_container;
use crate::domain::spec::{Spec, WorkloadManifest};
use crate::limits::DIFF_FIELDS_HASHED;

/// The text that is shown instead of a value that may be secret.
const MASK: &str = "***";

/// One field that differs between two manifests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FieldChange {
    /// The manifest field's path, such as `spec.resources.memory`.
    pub path: String,
    /// The field's value in the older manifest, with secrets masked. Null if the field is not set.
    pub old: Value,
    /// The field's value in the newer manifest, with secrets masked. Null if the field is not set.
    pub new: Value,
    /// True if the change needs a new container.
    pub new_container: bool,
}

/// One segment of a manifest field's path: a mapping key or a list index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step<'a> {
    Key(&'a str),
    Index(usize),
}

/// Returns the fields that differ between two manifests of one workload, sorted by path. Fields
/// that refer to a secret file whose content has changed come last.
pub fn changed_fields(old: &WorkloadManifest, new: &WorkloadManifest) -> Vec<FieldChange> {
    let (old_side, new_side) = (Side::new(old), Side::new(new));
    let mut paths = Vec::new();
    collect_paths(&old_side.json, &new_side.json, &mut Vec::new(), &mut paths);
    let mut changes: Vec<FieldChange> = Vec::new();
    // Each group holds the changes within one top-level field, such as `spec.env`.
    for group in paths.chunk_by(|a, b| a.get(..2) == b.get(..2)) {
        let top_level = group[0].get(..2).filter(|_| group.len() > DIFF_FIELDS_HASHED);
        let shared = top_level.map(|path| replaces_container(&old_side, &new_side, path));
        changes.extend(group.iter().map(|path| FieldChange {
            path: format_path(path),
            old: field(&old_side.masked, path).clone(),
            new: field(&new_side.masked, path).clone(),
            new_container: shared.unwrap_or_else(|| replaces_container(&old_side, &new_side, path)),
        }));
    }
    for path in changed_secrets(&old.spec, &new.spec) {
        // Report a variable only once if both its file's path and that file's content changed.
        let paths = [format!("{path}.file"), path.clone()];
        match changes.iter_mut().find(|change| paths.contains(&change.path)) {
            Some(change) => change.new_container = true,
            None => changes.push(FieldChange {
                path,
                old: MASK.into(),
                new: MASK.into(),
                new_container: true,
            }),
        }
    }
    changes
}

/// Returns the paths of the fields that name secret files, if the content of those files differs.
fn changed_secrets(old: &Spec, new: &Spec) -> Vec<String> {
    let variables = new.env_files.iter().filter_map(|(name, file)| {
        let is_changed = old.env_files.get(name)?.secret_digest != file.secret_digest;
        is_changed.then(|| format!("spec.env.{name}"))
    });
    let [old_digests, new_digests] =
        [old, new].map(|spec| spec.dotenv_files.iter().map(|file| &file.secret_digest));
    variables.chain(old_digests.ne(new_digests).then(|| "spec.envFile".to_owned())).collect()
}

/// One of the two manifests that are compared.
struct Side {
    json: Value,
    masked: Value,
    /// The manifest without the digests of secret files.
    parsed: Option<WorkloadManifest>,
}

impl Side {
    fn new(manifest: &WorkloadManifest) -> Self {
        let json: Value = serde_json::from_str(&manifest.json).unwrap_or_default();
        let mut masked = json.clone();
        if let Some(spec) = masked.get_mut("spec") {
            mask_secrets(spec);
        }
        Self { parsed: parse(&json), json, masked }
    }

    /// Returns this manifest with the field at `path` copied from `other`. Returns `None` if the
    /// field's parent is missing or the result is invalid.
    fn with_field_of(&self, other: &Self, path: &[Step]) -> Option<WorkloadManifest> {
        let (last, parents) = path.split_last()?;
        // If only one manifest has the parent mapping, such as `healthCheck`, the caller tests that
        // whole mapping instead.
        if field(&other.json, parents).is_null() {
            return None;
        }
        let mut json = self.json.clone();
        let parent = parents.iter().try_fold(&mut json, |value, step| match *step {
            Step::Key(key) => value.get_mut(key),
            Step::Index(index) => value.get_mut(index),
        })?;
        match (*last, field(&other.json, path).clone()) {
            (Step::Key(key), Value::Null) => drop(parent.as_object_mut()?.remove(key)),
            (Step::Key(key), value) => drop(parent.as_object_mut()?.insert(key.to_owned(), value)),
            (Step::Index(index), value) => *parent.get_mut(index)? = value,
        }
        parse(&json)
    }
}

fn parse(json: &Value) -> Option<WorkloadManifest> {
    parse_stored(&json.to_string()).ok()
}

/// Returns true if changing the field at `path` needs a new container. If changing only that field
/// makes the manifest invalid, its parent field is tested instead.
fn replaces_container(old: &Side, new: &Side, path: &[Step]) -> bool {
    let Some((from, to)) = old.parsed.as_ref().zip(new.parsed.as_ref()) else { return true };
    let mut paths = (1..=path.len()).rev().map(|length| &path[..length]);
    let test = |path| {
        let applied = old.with_field_of(new, path).map(|it| needs_new_container(from, &it));
        applied.or_else(|| new.with_field_of(old, path).map(|it| needs_new_container(&it, to)))
    };
    needs_new_container(from, to) && paths.find_map(test).unwrap_or(true)
}

/// Adds the path of each value that differs between `old` and `new` to `found`, prefixed with
/// `path`. Two lists are compared item by item only if they have the same length and all differing
/// items are mappings.
fn collect_paths<'a>(
    old: &'a Value,
    new: &'a Value,
    path: &mut Vec<Step<'a>>,
    found: &mut Vec<Vec<Step<'a>>>,
) {
    if old == new {
        return;
    }
    let is_comparable =
        |(old, new): (&Value, &Value)| old == new || old.is_object() && new.is_object();
    let steps: Vec<Step<'a>> = match (old, new) {
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let objects = [old, new].into_iter().filter_map(Value::as_object);
            let keys: BTreeSet<&'a String> = objects.flat_map(|object| object.keys()).collect();
            keys.into_iter().map(|key| Step::Key(key.as_str())).collect()
        }
        (Value::Array(old), Value::Array(new))
            if old.len() == new.len() && old.iter().zip(new).all(is_comparable) =>
        {
            (0..old.len()).map(Step::Index).collect()
        }
        _ => Vec::new(),
    };
    if steps.is_empty() {
        found.push(path.clone());
    }
    for step in steps {
        path.push(step);
        collect_paths(field(old, &[step]), field(new, &[step]), path, found);
        path.pop();
    }
}

/// Returns the value at `path`, or null if there is none.
fn field<'a>(root: &'a Value, path: &[Step]) -> &'a Value {
    path.iter().fold(root, |value, step| match *step {
        Step::Key(key) => &value[key],
        Step::Index(index) => &value[index],
    })
}

fn format_path(path: &[Step]) -> String {
    let steps = path.iter().map(|step| match step {
        Step::Key(key) => format!(".{key}"),
        Step::Index(index) => format!("[{index}]"),
    });
    steps.collect::<String>().trim_start_matches('.').to_owned()
}

/// Masks the values in a manifest's `spec` that commonly hold passwords: environment variables, the
/// content of config files, and driver options.
fn mask_secrets(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(mask_secrets),
        Value::Object(fields) => {
            for (key, value) in fields {
                match (key.as_str(), value) {
                    ("content", text @ Value::String(_)) => *text = MASK.into(),
                    ("env" | "options" | "driverOptions", Value::Object(values)) => {
                        for value in values.values_mut().filter(|value| value.is_string()) {
                            *value = MASK.into();
                        }
                    }
                    (_, value) => mask_secrets(value),
                }
            }
        }
        _ => {}
    }
}
