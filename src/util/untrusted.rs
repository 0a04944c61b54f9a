//! Makes the text that a node has sent safe to show in a terminal.

use serde::de::DeserializeOwned;
use serde_json::Value;

pub use crate::util::text::single_line as text;

/// Decodes `value` after passing each of its strings through [`text`]. Returns `None` if the value
/// has another shape than `T`.
pub fn decode<T: DeserializeOwned>(value: &Value) -> Option<T> {
    serde_json::from_value(clean(value)).ok()
}

// The JSON parser has already limited the depth of the recursion.
fn clean(value: &Value) -> Value {
    match value {
        Value::String(string) => Value::String(text(string)),
        Value::Array(items) => items.iter().map(clean).collect(),
        Value::Object(all) => all.iter().map(|(key, value)| (text(key), clean(value))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}
