//! Converts the state of a cluster to the JSON types of the API.
//!
//! Nodes are not trusted. Text from a node passes through `util::untrusted`, and the names and
//! IDs in a response come from the desired state and from the keys of the cluster store.

pub mod details;
pub mod event;
pub mod instance;
pub mod node;
mod result;
pub mod rollout;
