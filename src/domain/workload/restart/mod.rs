//! Handles container exits: classifies them, applies the restart policy and backoff, and detects
//! crash loops.

pub mod backoff;
pub(crate) mod boot;
pub mod crash_loop;
pub mod exit;
pub mod policy;
pub mod shutdown_exits;
pub(crate) mod stable;
