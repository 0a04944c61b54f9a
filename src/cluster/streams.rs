//! The interface through which a coordinator's API reaches the API of a node, for `logs`, `exec`
//! and the output of `run`. `net::streams` implements it.

use std::any::Any;
use std::io;
use std::os::unix::net::UnixStream;

use super::coordinator::NotServing;
use crate::domain::ids::NodeName;
use crate::os::cancel::Cancel;

/// Opens streams to nodes.
pub trait NodeStreams: Send + Sync {
    /// Asks `node` to connect, and waits for it until `deadline_ms` on the boot clock or until
    /// `cancel` is canceled.
    fn open(
        &self,
        node: &NodeName,
        cancel: &Cancel,
        deadline_ms: u64,
    ) -> Result<NodeStream, StreamError>;
}

/// A connection to a node's API, for one HTTP request and its response.
pub struct NodeStream {
    /// The plaintext socket. It is shut down if the node is removed from the cluster.
    pub socket: UnixStream,
    /// Counts the stream as running until it is dropped.
    pub guard: Box<dyn Any + Send>,
}

/// Why a stream to a node could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The coordinator does not know the state of the cluster.
    #[error("{0}")]
    NotServing(#[from] NotServing),
    /// The coordinator has no CA with which to authenticate the node.
    #[error("the cluster has no CA; run `bargee cluster init`")]
    NoAuthority,
    /// The node has not joined, is not approved, or was removed.
    #[error("the node is not a member of the cluster")]
    NotMember,
    /// The node's heartbeat has expired.
    #[error("the node is down")]
    Down,
    /// The coordinator has reached its limit of streams, for the node or in total.
    #[error("too many open streams; close one and try again")]
    TooMany,
    /// The coordinator is waiting for its running streams to finish.
    #[error("the coordinator is stopping")]
    Stopping,
    /// Another coordinator is needed, but its address is not registered in the cluster store.
    #[error("coordinator {0} is no longer registered; try again")]
    UnknownCoordinator(String),
    /// Another coordinator is needed, but cannot be reached.
    #[error("failed to connect to coordinator {address}: {cause}; check its cluster.advertise")]
    UnreachableCoordinator {
        /// The coordinator's registered address.
        address: String,
        /// Why the connection failed.
        cause: String,
    },
    /// The node did not connect in time.
    #[error("timed out waiting for the node to open a stream")]
    TimedOut,
    /// The request was canceled.
    #[error("the request was canceled")]
    Canceled,
    /// A socket or thread could not be created.
    #[error("{0}")]
    System(#[from] io::Error),
}
