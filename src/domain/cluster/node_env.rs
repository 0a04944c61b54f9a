//! The values that differ per node, which a manifest refers to as `{nodeEnv: KEY}`.

use std::collections::BTreeMap;

use crate::limits::MANIFEST_NAME_BYTES;

/// Maximum length of one value in bytes.
const VALUE_BYTES: usize = 4 << 10;

/// Validates the key of a node's value. The error states the violated rule.
pub fn check_key(key: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if (1..=MANIFEST_NAME_BYTES).contains(&key.len()) && key.bytes().all(is_plain) {
        return Ok(());
    }
    Err(format!("the key must have 1 to {MANIFEST_NAME_BYTES} letters, digits and underscores"))
}

/// Validates a node's value and its key. The error states the violated rule.
pub fn check(key: &str, value: &str) -> Result<(), String> {
    check_key(key)?;
    if value.len() > VALUE_BYTES || value.contains(char::is_control) {
        return Err(format!(
            "the value must have at most {VALUE_BYTES} bytes, and no control characters"
        ));
    }
    Ok(())
}

/// Returns the entries of `values` that have one of `keys`.
pub fn select<'a>(
    values: &BTreeMap<String, String>,
    keys: impl IntoIterator<Item = &'a String>,
) -> BTreeMap<String, String> {
    keys.into_iter().filter_map(|key| Some((key.clone(), values.get(key)?.clone()))).collect()
}
