//! Tests of cluster mode.

mod store;
