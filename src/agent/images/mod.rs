//! Performs the I/O that keeps the engine's images intact and its disk from filling up. The
//! decisions are in `domain::images`.

pub(crate) mod download;
pub(crate) mod gc;
pub(crate) mod journaled_pull;
pub(crate) mod origins;
pub(crate) mod poll;
mod pull;
pub(crate) mod staging;
pub(crate) mod trust;
pub(crate) mod upload;
