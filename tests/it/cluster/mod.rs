//! Tests of cluster mode.

mod coordinator;
mod store;
