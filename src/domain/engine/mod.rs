//! Decisions about the container engine as a whole.

pub mod migration;
