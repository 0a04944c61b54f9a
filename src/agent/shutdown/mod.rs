//! Handles termination signals and stops the threads of the agent in order.

pub(crate) mod signals;
pub(crate) mod threads;
