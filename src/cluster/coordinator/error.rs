//! The reasons why a coordinator's requests and writes fail.

use crate::cluster::store::ClusterStoreError;
use crate::domain::protocol::Rejection;

/// Why a coordinator currently serves no requests. Another coordinator may be able to.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotServing {
    /// The coordinator has not read the cluster store yet.
    #[error("coordinator is starting")]
    Starting,
    /// A call to the cluster store failed.
    #[error(transparent)]
    Store(#[from] ClusterStoreError),
    /// The coordinator's cached copy of the cluster store is outdated, for the given reason.
    #[error("coordinator is catching up with the cluster store: {0}")]
    Behind(&'static str),
    /// The cluster store has a key layout that this version does not know.
    #[error("cluster store was created by a newer version of bargee; upgrade this coordinator")]
    NewerSchema,
    /// The key that holds the schema version and the cluster ID is damaged.
    #[error(
        "failed to decode cluster store key meta; check cluster.prefix, or delete the key so that \
         a coordinator writes it again"
    )]
    UnreadableMeta,
    /// The cluster store has another CA than the coordinator's data directory.
    #[error(
        "cluster store has the CA of another cluster; check cluster.store and cluster.prefix, or, \
         to serve that cluster, stop the agent and delete cluster/coordinator/trust.json in its \
         data directory"
    )]
    OtherCluster,
    /// The coordinator's copy of the CAs and revoked keys cannot be read, for the given reason.
    #[error(
        "{0}; repair it, or delete it to copy it from the cluster store again, which forgets the \
         revocations that a wiped or restored store lacks"
    )]
    UnreadableTrust(String),
    /// The coordinator's address is registered, possibly by its own previous process.
    #[error(
        "address {0} is already registered; waiting for the registration to expire, in case it \
         belongs to an earlier process of this coordinator"
    )]
    AddressNotExpired(String),
    /// The registration of the coordinator's address has outlasted its TTL, so its holder is alive.
    #[error(
        "another running coordinator has registered address {0}; give each coordinator its own \
         cluster.advertise"
    )]
    AddressInUse(String),
    /// Another coordinator is replaying this coordinator's journal of unfinished operations.
    #[error("coordinator is waiting for the leader to replay this coordinator's journal")]
    Replaying,
    /// A restore of a backup is running, or was interrupted.
    #[error(
        "a backup is being restored into the cluster store; if that was interrupted, run 'bargee \
         cluster restore' again"
    )]
    Restoring,
    /// A final backup has stopped the cluster store.
    #[error(
        "cluster store was stopped for good by 'bargee cluster backup --final'; restore that \
         backup into a new store"
    )]
    Retired,
    /// The coordinator's process is exiting.
    #[error("coordinator is shutting down")]
    ShuttingDown,
}

/// Why a request to change the cluster failed.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum ClusterError {
    /// The request is not acceptable. Nothing has changed.
    #[error("{}", .0.message())]
    Rejected(Rejection),
    /// The coordinator could not process the request. Nothing has changed.
    #[error(transparent)]
    NotServing(#[from] NotServing),
    /// The cluster store did not acknowledge a write, for the given reason.
    #[error("the request may or may not have taken effect: {0}")]
    OutcomeUnknown(String),
}

impl From<ClusterStoreError> for ClusterError {
    fn from(error: ClusterStoreError) -> Self {
        Self::NotServing(error.into())
    }
}

/// Why a sequence of conditional writes to the cluster store did not finish.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Store(#[from] ClusterStoreError),
    #[error("another coordinator changed the cluster store in the meantime")]
    Conflict,
    #[error("timed out waiting for the cluster store")]
    TimedOut,
    #[error("this version of bargee cannot decode cluster store key {0}")]
    Unreadable(String),
}

/// Converts the error of a preparatory write. The request has not been committed at that point, so
/// the desired state is unchanged.
impl From<WriteError> for ClusterError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Store(error) => error.into(),
            error => Self::Rejected(Rejection::Busy(format!(
                "failed to prepare the change, so it was not applied: {error}"
            ))),
        }
    }
}
