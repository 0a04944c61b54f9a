//! Small pure helpers for text and units, shared by all other modules.

pub(crate) mod text;
