//! Tests of the coordinator role. They call its `tick` on one thread, and play the nodes by writing
//! reports.

mod admission;
mod harness;
mod interruptions;
mod leadership;
mod requests;
