//! Test support shared by the unit tests, the integration tests and the simulator.
//!
//! Compiled only with the `testkit` feature, which the crate's dev-dependency on itself enables.

pub mod cluster;
mod engine;
pub mod timing;

pub use engine::{EngineBehavior, FakeContainer, FakeEngine, StartOutcome};
