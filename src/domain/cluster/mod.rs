//! The keys and values of the cluster store.
//!
//! Three kinds of writers share the cluster store, and each owns its keys: coordinators write the
//! [`desired`] state, the leader writes each node's [`assignment`]s, and a node's session writes
//! its [`report`](super::report)s. Every value is JSON. Readers ignore unknown fields, so that
//! versions can be mixed.

pub mod api_token;
pub mod assignment;
pub mod coordination;
pub mod desired;
pub mod generation;
pub mod image;
pub mod keys;
pub mod membership;
pub(super) mod met_conditions;
pub mod node_env;
pub mod revision;
pub mod secret;
pub mod timing;
pub mod transaction;
