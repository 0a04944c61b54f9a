//! Tests of the coordinator role. They call `CoordinatorLoop::tick` on one thread. No nodes run:
//! the tests write the nodes' status reports to the cluster store themselves.

mod access;
mod admission;
mod backups;
mod harness;
mod interruptions;
mod joins;
mod leadership;
mod requests;
mod trust;
