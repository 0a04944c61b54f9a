//! Tests of cluster mode.

mod coordinator;
pub mod e2e;
mod store;
