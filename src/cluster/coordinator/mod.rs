//! The coordinator role: it serves the cluster API and, while it is the leader, writes the nodes'
//! assignments. A coordinator keeps no state outside the cluster store.
//!
//! One thread drives the [`CoordinatorLoop`], which caches the cluster store in memory, holds the
//! leases, does the leader's work and replays journals of unfinished operations. API threads use a
//! [`Coordinator`] to read the cache and to commit changes. They share one lock, which is never
//! held during a call to the store.

mod commit;
mod control_loop;
mod error;
mod handle;
mod journal;
mod leases;
mod mirror;
mod shared;
mod term;

pub use control_loop::CoordinatorLoop;
pub use error::{ClusterError, NotServing};
pub use handle::{Coordinator, CoordinatorStatus, NodeCredentials};
pub use shared::Counters;

pub use crate::domain::coordinator::events::{ClusterEvent, ClusterEventKind};
