//! The data and the decisions of cluster mode. The top-level `cluster` module does the I/O.
//!
//! Three kinds of writers share the cluster store, and each owns its keys: coordinators write the
//! [`desired`] state, the leader writes each node's [`assignment`]s, and a node writes its
//! [`report`]s. Every value is JSON. Readers ignore unknown fields, so that versions can be mixed.

pub mod admission;
pub mod assignment;
pub mod coordination;
mod dependencies;
pub mod desired;
pub mod drain;
pub mod events;
pub mod keys;
pub mod leader;
pub mod local;
mod met_conditions;
pub mod report;
pub mod resources;
pub mod revision;
pub mod rollout;
pub mod scheduler;
pub mod status;
pub mod timing;
pub mod transaction;
pub mod view;
