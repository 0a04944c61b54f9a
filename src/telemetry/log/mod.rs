//! The log of the agent: a non-blocking writer, file rotation and suppression of repeated lines.

pub mod dedup;
pub mod file;
pub mod writer;
