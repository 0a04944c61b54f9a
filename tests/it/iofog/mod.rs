//! Tests of an agent that is provisioned with an ioFog Controller.
//!
//! The Controller is a fake, which `recordings` checks against the traffic of real ones. To use a
//! real Controller 3.7 instead, set `BARGEE_TEST_CONTROLLER_URL` to its URL and
//! `BARGEE_TEST_CONTROLLER_TOKEN` to an operator's access token.

mod clock;
mod controller;
mod fake;
mod faults;
mod lifecycle;
mod local_api;
mod proxy;
mod recordings;
mod sessions;
mod sync;
