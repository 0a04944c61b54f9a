//! The engine conformance cases, grouped by topic.

pub mod attachments;
pub mod create;
pub mod cri;
pub mod exec;
pub mod fields;
pub mod health;
pub mod inventory;
pub mod layers;
pub mod lifecycle;
pub mod mounts;
pub mod network;
pub mod runtime;
pub mod streams;
