//! Small pure helpers for text and units, shared by all other modules.

pub mod rfc3339;
pub(crate) mod text;
