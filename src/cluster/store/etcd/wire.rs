//! The responses of etcd's JSON gateway. It encodes 64-bit numbers as strings and bytes as base64,
//! and omits fields that are false, zero or empty.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, de};

/// The response to `auth/authenticate`.
#[derive(Deserialize)]
pub struct Authenticated {
    pub token: String,
}

/// The header of every etcd response, with the store's current revision.
#[derive(Deserialize)]
pub struct Header {
    #[serde(default, deserialize_with = "number")]
    pub revision: i64,
}

/// The response to `kv/range`.
#[derive(Deserialize)]
pub struct Range {
    pub header: Header,
    #[serde(default)]
    pub kvs: Vec<KeyValue>,
    #[serde(default)]
    pub more: bool,
}

/// An etcd key, including the cluster's key prefix, and its value.
#[derive(Deserialize)]
pub struct KeyValue {
    #[serde(deserialize_with = "bytes")]
    pub key: Vec<u8>,
    #[serde(default, deserialize_with = "bytes")]
    pub value: Vec<u8>,
    #[serde(deserialize_with = "number")]
    pub mod_revision: i64,
}

/// The response to `kv/txn`.
#[derive(Deserialize)]
pub struct TransactionResult {
    #[serde(default)]
    pub succeeded: bool,
}

/// The response to `lease/grant`, and a message of `lease/keepalive`.
#[derive(Deserialize)]
pub struct LeaseState {
    #[serde(rename = "ID", deserialize_with = "number")]
    pub id: i64,
    /// The TTL in seconds, or 0 if the lease has expired.
    #[serde(rename = "TTL", default, deserialize_with = "number")]
    pub ttl: i64,
}

/// One line of a streamed response. A line that reports an error has no `result`.
#[derive(Deserialize)]
pub struct Streamed<T> {
    pub result: T,
}

/// A message of `watch`.
#[derive(Deserialize)]
pub struct WatchMessage {
    pub header: Header,
    #[serde(default)]
    pub created: bool,
    #[serde(default)]
    pub canceled: bool,
    #[serde(default)]
    pub events: Vec<Event>,
}

/// A put or a deletion of one key, as an etcd watch reports it.
#[derive(Deserialize)]
pub struct Event {
    /// `DELETE` for a deletion.
    #[serde(rename = "type", default)]
    pub kind: String,
    pub kv: KeyValue,
}

/// Encodes a key or value for a request.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(de::Error::custom)
}

fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
}
