//! Test support shared by the unit tests, the integration tests and the simulator.
//!
//! Compiled only with the `testkit` feature, which the crate's dev-dependency on itself enables.

pub mod engine;
pub mod timing;
