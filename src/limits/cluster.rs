//! Limits of cluster mode. Its intervals and lease TTLs are in `domain::cluster::timing`.

/// Maximum length of a node name.
pub const NODE_BYTES: usize = 128;
/// The port on which a coordinator accepts nodes, unless another one is configured.
pub const CLUSTER_DEFAULT_PORT: u16 = 7443;
/// Maximum number of public addresses of a cluster.
pub const CLUSTER_ADDRESSES: usize = 8;
/// How long a join token is valid by default.
pub const JOIN_TOKEN_TTL_MS: u64 = 24 * 3_600_000;
/// How long an expired join token is kept at least, so that a device is told why it cannot join.
pub const JOIN_TOKEN_RETENTION_MS: u64 = 7 * 24 * 3_600_000;
/// How long a named API token is valid by default.
pub const API_TOKEN_TTL_MS: u64 = 90 * 24 * 3_600_000;
/// Maximum number of named API tokens in a cluster.
pub const MAX_API_TOKENS: usize = 256;
/// Maximum number of labels of a join token.
pub const JOIN_TOKEN_LABELS: usize = 64;
/// Number of members, join tokens or revoked keys that one transaction changes.
pub const CLUSTER_MEMBERSHIP_BATCH: usize = CLUSTER_TRANSACTION_OPERATIONS / 4;
/// How long one request to the cluster store may take.
pub const CLUSTER_STORE_TIMEOUT_MS: u64 = 3_000;
/// Maximum number of conditions plus writes in one transaction. etcd's default limit is 128.
pub const CLUSTER_TRANSACTION_OPERATIONS: usize = 128;
/// Maximum size of the keys and values in one transaction. etcd's default limit is 1.5 MiB.
pub const CLUSTER_TRANSACTION_BYTES: usize = 1 << 20;
/// Maximum size of one stored workload, registry or node object in the cluster store. A workload's
/// assignment is slightly larger, and must fit in half of a transaction.
pub const CLUSTER_OBJECT_BYTES: usize = CLUSTER_TRANSACTION_BYTES / 4;
/// How many times a coordinator tries to commit a request that conflicts with other changes.
pub const CLUSTER_COMMIT_ATTEMPTS: usize = 32;
/// How long a coordinator keeps trying to commit a request that conflicts with other changes.
pub const CLUSTER_COMMIT_RETRY_MS: u64 = 10_000;
/// How long an API request waits for the coordinator's cached copy of the cluster store to catch
/// up, for another large apply to finish, or for the leader to act.
pub const CLUSTER_REQUEST_WAIT_MS: u64 = 5_000;
/// How long a coordinator that shuts down waits for the requests in flight.
pub const CLUSTER_SHUTDOWN_WAIT_MS: u64 = 2_000;
/// How long the replay of one entry in a coordinator's journal may take before it is retried later.
pub const CLUSTER_REPLAY_TIMEOUT_MS: u64 = 32_000;
/// Maximum size of the file with a node's key and enrollment.
pub const CLUSTER_IDENTITY_FILE_BYTES: u64 = 256 << 10;
/// How long a TCP connection to one IP address of a coordinator may take to open. Linux sends five
/// SYN packets in this time.
pub const CLUSTER_CONNECT_TIMEOUT_MS: u64 = 18_000;
/// How long each of these may take: a proxy's answer, a TLS handshake with a coordinator, the
/// client's first message, and the answer to a join.
pub const CLUSTER_HANDSHAKE_TIMEOUT_MS: u64 = 30_000;
/// Maximum size of a client's TLS handshake, of a join request, and of a stream's first frame.
pub const CLUSTER_HANDSHAKE_BYTES: usize = 8 << 10;
/// How long a coordinator waits for a client to receive its last message and close the connection.
pub const CLUSTER_CLOSE_TIMEOUT_MS: u64 = 10_000;
/// Maximum size of the head of a proxy's response to `CONNECT`.
pub const CLUSTER_PROXY_RESPONSE_BYTES: usize = 16 << 10;
/// How much unsent data either end of a node's connection buffers before it closes the connection.
pub const CLUSTER_SEND_BUFFER_BYTES: usize = 256 << 10;
/// Maximum number of messages that wait for a node's cluster thread.
pub const CLUSTER_RECEIVE_QUEUE: usize = 16;
/// Maximum number of connections to a coordinator's port that are neither a node's nor a stream.
pub const CLUSTER_TRANSIENT_CONNECTIONS: usize = 1_024;
/// Maximum number of connections that one node's key may have to a coordinator, without streams.
pub const CLUSTER_CONNECTIONS_PER_NODE: usize = 4;
/// Number of connections that a coordinator accepts before it serves the open ones again.
pub const CLUSTER_ACCEPTS_PER_ROUND: usize = 128;
/// Number of handshakes from one source that a coordinator advances before it accepts again.
pub const CLUSTER_TURNS_PER_SOURCE: usize = 8;
/// How long a coordinator waits after it failed to accept a connection.
pub const CLUSTER_ACCEPT_RETRY_MS: u64 = 100;
/// Number of reads from one connection before a coordinator serves the other connections.
pub const CLUSTER_READS_PER_TURN: usize = 16;
/// Minimum time between two warnings of a coordinator's listener, and between two cleanups of its
/// rate limits.
pub const CLUSTER_LISTENER_UPKEEP_MS: u64 = 60_000;
/// The rate at which a coordinator reads from one node after a burst.
pub const CLUSTER_NODE_BYTES_PER_MS: u64 = 256;
/// How much a coordinator reads from one node at full speed.
pub const CLUSTER_NODE_BURST_BYTES: u64 = 4 << 20;
/// The cost of a message, and the minimum cost of a read, in a node's rate limit.
pub const CLUSTER_MESSAGE_COST_BYTES: usize = 512;
/// The cost of a new session in a node's rate limit, which allows about one a second.
pub const CLUSTER_SESSION_COST_BYTES: usize = 256 << 10;
/// Maximum number of a node's messages that wait for its session.
pub const CLUSTER_TICK_MESSAGES: usize = 32;
/// Number of a coordinator's threads that make store calls for nodes.
pub const CLUSTER_SESSION_WORKERS: usize = 16;
/// Maximum number of sessions, and of joins, in the queues of those threads.
pub const CLUSTER_WORKER_QUEUE: usize = 256;
/// Maximum number of requests for streams that wait for a coordinator's listener.
pub const CLUSTER_TICKET_QUEUE: usize = 1_024;
/// Number of events that a coordinator keeps for `bargee events --cluster`.
pub const CLUSTER_EVENTS_KEPT: usize = 4_096;
/// Number of kept events beyond which a node's new events replace only its own.
pub const CLUSTER_EVENTS_PER_NODE: usize = CLUSTER_EVENTS_KEPT / 4;
/// Maximum size of one report of a node. Coordinators refuse larger ones.
pub const CLUSTER_REPORT_BYTES: usize = 32 << 10;
/// How long a starting agent waits for a coordinator before it restarts workloads without
/// checking their dependencies on other nodes. Also how long it waits for the container engine
/// before it reports their status.
pub const CLUSTER_STARTUP_WAIT_MS: u64 = 10_000;
/// How long a starting agent lets the containers of workloads with `stopAfterDisconnect` run while
/// it regains its heartbeat lease. Must be well below the heartbeat's TTL, which the leader waits
/// in addition to `rescheduleAfter`.
pub const CLUSTER_LEASE_GRACE_MS: u64 = 10_000;
/// Maximum length of the message of a condition or rejection that a node reports.
pub const CLUSTER_REPORT_MESSAGE_BYTES: usize = 2 << 10;
/// Minimum time between two reports of status changes, which merges a burst into one write.
pub const CLUSTER_REPORT_INTERVAL_MS: u64 = 50;
/// The shortest delay between the joins that an agent attempts by itself.
pub const CLUSTER_JOIN_RETRY_MS: u64 = 1_000;
/// How long `bargee join` and the like wait for another such command or an unattended join.
pub const SETUP_LOCK_MS: u64 = 40_000;
/// The default of `cluster.streamDrainTimeout`. With `shutdown.policy: drain`, the agent still
/// stops within the 200 seconds that the service files allow.
pub const STREAM_DRAIN_DEFAULT_MS: u64 = 10_000;
/// Maximum value of `cluster.streamDrainTimeout`.
pub const STREAM_DRAIN_MAX_MS: u64 = 3_600_000;
/// Minimum value of `cluster.registrationTtl` and `cluster.leaderTtl`. A lease is renewed after a
/// third of its TTL, and the rest must outlast [`CLUSTER_STORE_TIMEOUT_MS`].
pub const COORDINATOR_TTL_MIN_MS: u64 = 5_000;
/// Maximum value of `cluster.registrationTtl` and `cluster.leaderTtl`.
pub const COORDINATOR_TTL_MAX_MS: u64 = 300_000;
/// How long a stopping agent waits for its coordinator role to unregister and finish its requests.
pub const COORDINATOR_STOP_MS: u64 = 3_000;
/// The delay before a node first tries to reconnect to a coordinator. It doubles each time.
pub const CLUSTER_RECONNECT_MS: u64 = 200;
/// Maximum size of one message on a node's connection.
pub const CLUSTER_MESSAGE_BYTES: usize = 64 << 10;
/// Maximum size of one message after decompression. Escaping can double the size of a report.
pub const CLUSTER_DECODED_MESSAGE_BYTES: usize = 3 * CLUSTER_REPORT_BYTES;
/// Size of the pieces into which a large assignment is split for a transfer.
pub const CLUSTER_PIECE_BYTES: usize = 4_000;
/// Maximum size of the pieces in one message before compression, unless there is only one.
pub const CLUSTER_UPDATE_BYTES: usize = 8_400;
/// Maximum number of changes in one message, all of which fit in one transaction.
pub const CLUSTER_UPDATE_CHANGES: usize = CLUSTER_TRANSACTION_OPERATIONS / 2;
/// Maximum size of the unacknowledged assignments or reports on a node's connection.
pub const CLUSTER_WINDOW_BYTES: usize = 16_000;
/// Maximum number of unacknowledged messages with assignments or reports on a node's connection.
pub const CLUSTER_WINDOW_MESSAGES: usize = 8;
/// Maximum number of pieces that one end of a connection remembers from the other's inventory.
pub const CLUSTER_INVENTORY_PIECES: usize = 32 << 10;
/// Maximum length of an instance ID or boot ID that a node sends.
pub const CLUSTER_ID_BYTES: usize = 64;
/// Number of earlier boots by which a rebooted node recognizes its own lease.
pub const CLUSTER_EARLIER_BOOTS: usize = 8;
/// The longest time that one end of a node's connection waits for an answer without any progress.
pub const CLUSTER_STALL_MAX_MS: u64 = 30_000;
/// The smallest change of a node's wall clock that it tells its coordinator about.
pub const CLUSTER_CLOCK_STEP_MS: u64 = 5_000;
/// Total size of the reports that a node may store, plus [`CLUSTER_QUOTA_INSTANCE_BYTES`] for each
/// instance that is assigned to it.
pub const CLUSTER_QUOTA_BYTES: usize = 2 << 20;
/// How much each assigned instance adds to a node's [`CLUSTER_QUOTA_BYTES`].
pub const CLUSTER_QUOTA_INSTANCE_BYTES: usize = 8 << 10;
/// The smallest size that one report or write counts for in a node's quota.
pub const CLUSTER_QUOTA_MIN_BYTES: usize = 512;
/// The period in which a node may write as much as its quota. etcd keeps every write until it is
/// compacted. A node that has been quiet may use two periods' worth at once.
pub const CLUSTER_QUOTA_PERIOD_MS: u64 = 600_000;
/// Maximum number of streams for `logs`, `exec` and `run` that a coordinator requests or forwards.
pub const CLUSTER_STREAMS: usize = 128;
/// Maximum number of one node's streams on a coordinator. Also the maximum number that a node is
/// opening, and that it keeps open without a request in progress.
pub const CLUSTER_STREAMS_PER_NODE: usize = 32;
/// Interval at which a coordinator repeats its request for a stream.
pub const CLUSTER_STREAM_REPEAT_MS: u64 = 10_000;
/// How long a node waits for the request on a stream that it has opened.
pub const CLUSTER_STREAM_REQUEST_MS: u64 = 45_000;
/// How long a node keeps a stream open after its response. Closing it earlier could lose the end of
/// the response, which may be waiting for a slow link or a pager.
pub const CLUSTER_STREAM_LINGER_MS: u64 = 3_600_000;
/// Number of unanswered TCP keepalive probes that end a stream. A lossy link often drops a few.
pub const CLUSTER_STREAM_PROBES: u32 = 6;
/// Interval at which a stopping coordinator checks whether its streams have finished.
pub const CLUSTER_STREAM_DRAIN_POLL_MS: u64 = 50;
/// Number of other coordinators' tickets that a coordinator remembers, to forward each only once.
pub const CLUSTER_FORWARDED_TICKETS_KEPT: usize = 1_024;
/// Maximum number of instance reports that a coordinator keeps for one node.
pub const CLUSTER_REPORTS_PER_NODE: usize = 2 * super::MAX_WORKLOADS;
/// Number of instances that `ps --cluster` reads from a coordinator's memory at a time. A page is
/// extended to the end of its last workload.
pub const CLUSTER_LIST_PAGE_INSTANCES: usize = 500;
/// Maximum number of batches of changes that wait in a watch's channel.
pub const CLUSTER_WATCH_QUEUE: usize = 256;
/// How late a lease may expire on SQLite and Redis, so that one check covers many leases.
pub const CLUSTER_LEASE_RESOLUTION_MS: u64 = 250;
/// Maximum number of transactions that wait for the embedded store. It syncs them together.
pub const CLUSTER_EMBEDDED_QUEUE: usize = 64;
/// Maximum number of changed keys that the embedded store keeps for a watch whose channel is full.
pub const CLUSTER_EMBEDDED_BACKLOG: usize = 1 << 18;
/// Maximum size of a backup file that can be restored.
pub const CLUSTER_BACKUP_BYTES: u64 = 4 << 30;
/// For how long a final backup can be restored without `bargee cluster confirm`.
pub const CLUSTER_FINAL_BACKUP_MS: u64 = 24 * 3_600_000;
/// Maximum number of change IDs in a node's `assign/{node}/head` key. A node that stays offline for
/// more changes than this still finds its last applied one, because IDs are dropped from the
/// middle.
pub const CLUSTER_HEAD_CHANGES: usize = 64;
/// Minimum value of the heartbeat interval that an operator sets.
pub const HEARTBEAT_MIN_MS: u64 = 1_000;
/// Maximum value of the heartbeat interval that an operator sets.
pub const HEARTBEAT_MAX_MS: u64 = 3_600_000;
/// How long a connected node may take to apply a change before it is shown as `OutOfSync`.
pub const NODE_SYNC_MS: u64 = 10_000;
/// The offset of a node's clock from which `node ls` shows it. A slow link adds a few seconds.
pub const NODE_CLOCK_OFFSET_SHOWN_MS: u64 = 30_000;
/// Maximum number of a node's reported conditions that the API shows.
pub const NODE_CONDITIONS_SHOWN: usize = 32;
/// Maximum length that the API shows of a name that a node reports, such as its version.
pub const NODE_REPORTED_NAME_BYTES: usize = 64;
/// Maximum value of `spec.placement.replicas`.
pub const MAX_REPLICAS: u32 = 10_000;
/// Minimum value of `spec.placement.stopAfterDisconnect`. The node sends a heartbeat every third
/// of it, so that one slow renewal does not stop the workload.
pub const STOP_AFTER_DISCONNECT_MIN_MS: u64 = 20_000;
/// Minimum value of `spec.rollout.progressDeadline`. A node needs 30 s to verify an update, plus the
/// time to start it.
pub const PROGRESS_DEADLINE_MIN_MS: u64 = 60_000;
/// Number of revisions that the cluster store keeps of each workload, as in Kubernetes.
pub const ROLLOUT_REVISIONS_KEPT: usize = 10;
/// Maximum size of the names of the nodes in one batch of a rollout. A batch has four such sets,
/// which must fit in half of a transaction.
pub const ROLLOUT_BATCH_BYTES: usize = CLUSTER_TRANSACTION_BYTES / 8;
/// Maximum number of failed nodes that a rollout stores and lists.
pub const ROLLOUT_FAILURES_LISTED: usize = 10;
/// Maximum length of the reason why a generation failed on one node.
pub const ROLLOUT_MESSAGE_BYTES: usize = 512;
/// How many more nodes than it has replicas may reject one generation of a workload before the
/// leader stops moving its rejected replicas.
pub const REPLICA_REJECTIONS: usize = 16;
