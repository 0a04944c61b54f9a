//! Observed state: what a container engine reports about containers, images and its own errors.

pub mod capabilities;
pub mod container;
pub mod detect;
pub mod error;
pub mod health;
pub mod inventory;
pub mod probe;
pub mod redact;
pub mod streams;
