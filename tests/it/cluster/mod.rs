//! Tests of cluster mode.

mod coordinator;
mod e2e;
mod store;
