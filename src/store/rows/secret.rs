//! Serializes the names and versions of the device's own secrets for the database and for
//! `workloads.json`. Neither has their values.

use serde::{Deserialize, Serialize};

use super::common::OriginRow;
use crate::domain::ids::Token;
use crate::domain::spec::{LocalSecret, LocalSecrets, SecretKey};

/// The stored JSON form of a secret.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretRow {
    key: SecretKey,
    version: Token,
    updated_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<OriginRow>,
}

/// Converts stored rows to secrets.
pub fn from_rows(rows: Vec<SecretRow>) -> LocalSecrets {
    let secrets = rows.into_iter().map(|SecretRow { key, version, updated_at_ms, origin }| {
        let origin = origin.map(OriginRow::into_domain);
        (key, LocalSecret { version: version.into(), updated_at_ms, origin })
    });
    secrets.collect()
}

/// Serializes the secrets as JSON.
pub fn encode(all: &LocalSecrets) -> String {
    let rows = all.iter().map(|(key, secret)| SecretRow {
        key: key.clone(),
        version: Token::clone(&secret.version),
        updated_at_ms: secret.updated_at_ms,
        origin: secret.origin.as_ref().map(OriginRow::from_domain),
    });
    serde_json::to_string(&rows.collect::<Vec<_>>()).expect("secret rows should serialize to JSON")
}

/// Parses secrets that were serialized by [`encode`]. Returns `None` if the text is invalid.
pub fn decode(text: &str) -> Option<LocalSecrets> {
    serde_json::from_str(text).ok().map(from_rows)
}
