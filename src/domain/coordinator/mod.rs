//! The decisions of a cluster's coordinators: [`admission`] of requests, the [`leader`]'s plan, and
//! the derived [`status`]. All of them read a [`view`] of the cluster store. The top-level
//! `cluster::coordinator` module does the I/O.

pub mod admission;
pub mod claims;
pub mod confirmation;
mod dependencies;
pub mod drain;
pub mod events;
pub mod journal;
pub mod leader;
pub mod resources;
pub mod rollout;
pub mod scheduler;
pub mod secrets;
pub mod status;
pub mod tags;
pub mod trust;
pub mod view;
