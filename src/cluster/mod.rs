//! Cluster mode: the node and coordinator roles, their connection, and the cluster store.
//! The stored values are in `domain::cluster` and `domain::report`, and the decisions in
//! `domain::coordinator` and `domain::sources::cluster`.
//!
//! The roles reach the outside world only through [`store::ClusterStore`], [`node::Dialer`] and
//! [`Platform`], and do their work in `tick` methods. The simulator therefore runs the same code as
//! the agent's threads.

use crate::domain::ids::Token;
use crate::domain::time::{Millis, Now};

pub mod backup;
pub mod coordinator;
pub mod identity;
pub mod lease;
#[cfg(feature = "cluster")]
pub mod net;
pub mod node;
pub mod pki;
pub mod protocol;
pub mod session;
pub mod store;
mod streams;

pub use streams::{NodeStream, NodeStreams, StreamError};

/// The clock and the random numbers of a node or coordinator.
pub trait Platform: Send + Sync {
    /// Returns the current time.
    fn now(&self) -> Now;
    /// Returns 16 random bytes.
    fn random(&self) -> [u8; 16];
    /// Blocks the calling thread for `duration`.
    fn sleep(&self, duration: Millis);

    /// Returns a new random token.
    fn token(&self) -> Token {
        Token::new(format!("{:016x}", u128::from_be_bytes(self.random()) >> 64))
    }

    /// Returns a random delay between half of `limit` and `limit`, so that many agents do not retry
    /// at the same time.
    fn jitter(&self, limit: Millis) -> Millis {
        let random = u128::from_be_bytes(self.random()) % u128::from(limit.0 / 2 + 1);
        Millis(limit.0 - random as u64)
    }
}
