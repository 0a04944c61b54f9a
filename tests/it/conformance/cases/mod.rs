//! The engine conformance cases, grouped by topic.

pub mod cri;
pub mod exec;
pub mod fields;
pub mod health;
pub mod life;
pub mod made;
pub mod network;
pub mod stock;
pub mod streams;
