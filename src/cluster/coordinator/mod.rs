//! The coordinator role: it serves the cluster API and, while it is the leader, writes the nodes'
//! assignments. Outside the cluster store, a coordinator keeps only a copy of the cluster's CAs,
//! addresses and revoked keys.
//!
//! One thread drives the [`CoordinatorLoop`], which caches the cluster store in memory, holds the
//! leases, does the leader's work and replays journals of unfinished operations. API threads use a
//! [`Coordinator`] to read the cache and to commit changes. They share one lock, which is never
//! held during a call to the store.

mod access;
mod commit;
mod control_loop;
mod error;
mod halt;
mod handle;
mod journal;
mod leases;
mod membership;
mod mirror;
mod nodes;
mod shared;
mod tags;
mod term;
mod trust;

pub use control_loop::CoordinatorLoop;
pub use error::{ClusterError, NotServing};
pub use handle::{Coordinator, CoordinatorStatus};
pub use membership::{Admission, InitError, initialize};
pub use nodes::NodeChanges;
pub(crate) use nodes::NodeSignals;
pub use shared::Counters;
pub use tags::TagResolver;

pub use crate::domain::coordinator::events::{ClusterEvent, ClusterEventKind};
