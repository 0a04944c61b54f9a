//! Converts the `x-bargee` keys of a project and its services, which hold fields of a native
//! manifest's `spec`. The manifest parser validates them.

use super::output::ManifestValue;
use super::values::{given, is_null, items};
use crate::compose::EXTENSION_KEY;
use crate::yaml::Value;
use crate::yaml::field::{Field, Members, Schema};

const PROJECT_FIELDS: Schema = Schema { path: EXTENSION_KEY, keys: &["rollout", "placement"] };

/// Returns the native fields that a project sets for all of its services, if it has any.
pub fn project_fields(project: &Members) -> Option<ManifestValue> {
    let field = given(project, EXTENSION_KEY)?;
    field.members(&PROJECT_FIELDS)?;
    copy(&field)
}

/// Returns the native fields of a service, if it has any.
pub fn native_fields(service: &Members) -> Option<ManifestValue> {
    let field = given(service, EXTENSION_KEY)?;
    field.mapping("a mapping with fields of a manifest's spec, such as update")?;
    copy(&field)
}

/// Copies a YAML value. Null counts as not set, as it does for Compose keys.
fn copy(field: &Field) -> Option<ManifestValue> {
    match &field.node.value {
        Value::Scalar(_) if is_null(field) => None,
        Value::Scalar(scalar) if scalar.quoted => Some(ManifestValue::text(field, &scalar.text)),
        Value::Scalar(scalar) => Some(ManifestValue::literal(field, &scalar.text)),
        Value::Sequence(_) => ManifestValue::list(field, items(field, copy))
            .or_else(|| Some(ManifestValue::words(field, [""; 0]))),
        Value::Mapping(_) => {
            let members = field.mapping("a mapping")?;
            ManifestValue::mapping(field, members.all().map(|(key, value)| (key, copy(&value))))
                .or_else(|| Some(ManifestValue::empty_mapping(field)))
        }
    }
}
