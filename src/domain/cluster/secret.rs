//! The secrets in the cluster store. Each version of a value has a key of its own and never
//! changes. The leader copies a version to the keys of the nodes whose assignments refer to it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::transaction::{Value, encode};
use crate::domain::ids::Token;
use crate::domain::spec::SecretValue;

/// A secret of the cluster, without its value.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSecret {
    /// The version to which admission binds references.
    pub version: Token,
    /// When the value last changed, in Unix milliseconds.
    pub updated_at_ms: u64,
}

/// Returns a secret's value as it is stored: a JSON string in Base64.
pub fn encode_value(value: &SecretValue) -> Value {
    encode(&STANDARD.encode(value.reveal()))
}

/// Reverses [`encode_value`]. A failure has no message, because that could quote the value.
pub fn decode_value(stored: &[u8]) -> Option<SecretValue> {
    let text: String = serde_json::from_slice(stored).ok()?;
    SecretValue::new(STANDARD.decode(text).ok()?).ok()
}
