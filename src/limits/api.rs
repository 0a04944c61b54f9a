//! Limits, intervals and timeouts of the API server.

/// Maximum number of idle connections on the Unix socket, that is, before or between requests. A
/// new connection evicts the oldest.
pub const MAX_IDLE_UNIX_CONNECTIONS: usize = 128;
/// Maximum number of idle TCP connections. A new connection evicts the oldest.
pub const MAX_IDLE_TCP_CONNECTIONS: usize = 64;
/// Maximum number of TLS connections that this process has closed, but whose peer has not yet read
/// all data. The oldest is dropped.
pub const MAX_CLOSING_TLS_CONNECTIONS: usize = 16;
/// Maximum number of connections accepted from one listener before other sockets are served.
pub const MAX_ACCEPTS_PER_POLL: usize = 16;
/// How long the API server stops accepting connections after one could be neither accepted nor
/// rejected.
pub const ACCEPT_BACKOFF_MS: u64 = 50;
/// Maximum number of concurrent requests on the Unix socket, not counting streams. TCP clients
/// cannot use up this quota.
pub const MAX_LOCAL_REQUESTS: usize = 64;
/// Maximum number of concurrent TCP requests with an admin token.
pub const MAX_ADMIN_REQUESTS: usize = 16;
/// Maximum number of concurrent TCP requests with a read-only token.
pub const MAX_READ_ONLY_REQUESTS: usize = 8;
/// Maximum number of concurrent API requests over TCP that carry no authentication token.
pub const MAX_ANONYMOUS_REQUESTS: usize = 4;
/// Maximum size of a request line and its headers together.
pub const HEAD_BYTES: usize = 8 << 10;
/// Maximum number of headers in a request.
pub const MAX_HEADERS: usize = 64;
/// Timeout for receiving a request's headers. A rejected client gets the same time to read the
/// error response.
pub const HEADER_TIMEOUT_MS: u64 = 10_000;
/// How long an idle connection is kept open between requests.
pub const KEEP_ALIVE_MS: u64 = 60_000;
/// Maximum size of a request body.
pub const BODY_BYTES: usize = 1 << 20;
/// Base timeout for receiving a request body. Each byte received adds one millisecond.
pub const BODY_TIMEOUT_MS: u64 = 10_000;
/// How much of a rejected request's body is read and discarded, so that the client receives the
/// error response.
pub const BODY_DRAIN_BYTES: usize = 16 << 20;
/// Maximum length of the size line that precedes each chunk of a chunked request body.
pub const CHUNK_LINE_BYTES: usize = 128;
/// A client that reads nothing of a response for this long is disconnected. Streams on the Unix
/// socket are exempt, because the reader may be a pager.
pub const WRITE_TIMEOUT_MS: u64 = 60_000;
/// Interval at which an API server thread that is blocked on a client's socket checks whether it
/// should give up. A wait without a deadline is woken by its cancellation instead.
pub const CLIENT_POLL_INTERVAL_MS: u64 = 200;
/// Idle time in seconds before the first TCP keepalive probe, and the interval between the three
/// probes.
pub const KEEP_ALIVE_PROBE_S: u32 = 30;
/// How long the API's HTTP front end, which accepts client connections, waits for the response to a
/// request that it forwarded to tiny_http.
pub const PROXY_TIMEOUT_MS: u64 = 45_000;
/// How long a coordinator waits for a node to connect and to send a response that is not a stream.
/// That takes four round trips, each of which can take seconds and need retransmissions.
pub const NODE_CALL_TIMEOUT_MS: u64 = 30_000;
/// How long a coordinator keeps asking the nodes of a pool to check their containers' limits. The
/// remaining nodes are skipped.
pub const POOL_CHECK_TIMEOUT_MS: u64 = 15_000;
/// Number of threads that handle API requests.
pub const API_THREADS: usize = 4;
/// The `Retry-After` value, in seconds, that is sent when the agent is busy.
pub const RETRY_AFTER_S: u64 = 1;
/// How long open requests and streams may take to finish when the agent shuts down.
pub const API_STOP_MS: u64 = 1_000;
/// How long a message or expired timer may wait for the reconciler's thread before `/health/live`
/// fails.
pub const MONITOR_STALL_MS: u64 = 30_000;

/// Number of random bytes in an API token that the agent generates.
pub const TOKEN_BYTES: usize = 32;
/// Minimum length of an API token that the user provides.
pub const TOKEN_MIN_BYTES: usize = 16;
/// Maximum size of an API token file.
pub const TOKEN_FILE_BYTES: u64 = 16 << 10;
/// Maximum size of a file with TLS certificates or a private key.
pub const PEM_FILE_BYTES: u64 = 1 << 20;

/// How long a dashboard session lasts after the login.
pub const SESSION_MS: u64 = 12 * 3_600_000;
/// Maximum number of dashboard sessions of each role. A new one evicts the least recently used.
pub const MAX_SESSIONS: usize = 32;
/// Maximum number of concurrent log streams of all dashboard sessions together.
pub const MAX_SESSION_STREAMS: usize = 8;
/// How long the one-time URL of `bargee ui` is valid.
pub const LOGIN_CODE_MS: u64 = 5 * 60_000;
/// Maximum number of unused one-time URLs of `bargee ui`. A new one evicts the oldest.
pub const MAX_LOGIN_CODES: usize = 16;
/// Maximum size of the body of a request to log in to the dashboard.
pub const LOGIN_BODY_BYTES: usize = HEAD_BYTES;
/// Maximum number of concurrent requests for the dashboard's static files and login, on TCP and
/// again through `bargee ui`. A browser opens up to six connections.
pub const MAX_LOGIN_REQUESTS: usize = 8;
/// Maximum number of connections that one `bargee ui` process forwards.
pub const MAX_UI_CONNECTIONS: usize = 64;
/// Maximum number of idle connections of one `bargee ui` process. A new one evicts the oldest.
pub const MAX_IDLE_UI_CONNECTIONS: usize = 24;

/// Maximum number of concurrent streaming requests: logs, events, execs, and engine calls made on
/// behalf of a client.
pub const MAX_STREAMS: usize = 16;
/// Maximum number of concurrent streaming requests from clients with a read-only token.
pub const MAX_READ_ONLY_STREAMS: usize = 4;
/// How many of the [`MAX_STREAMS`] operators may have open.
pub const MAX_OPERATOR_STREAMS: usize = 10;
/// Maximum number of API clients that wait for a workload to finish. They are counted separately
/// from other streaming requests, with a higher limit, because each needs little more than a
/// thread.
pub const MAX_WAITING_CLIENTS: usize = 64;
/// Maximum number of container logs open at once, across all requests that combine the logs of
/// several workloads. Each log needs a connection to the engine, and a thread while it is followed.
pub const MAX_COMBINED_LOGS: usize = 128;
/// How long the agent waits for the container of an interactive `bargee run` to exit after its
/// output has ended.
pub const ATTACHED_EXIT_MS: u64 = 30_000;
/// Interval at which an idle stream checks its source, in case a change did not wake it.
pub const IDLE_STREAM_CHECK_MS: u64 = 15_000;
/// Interval between heartbeats on an idle event stream. They reassure the client and keep routers
/// from dropping the connection.
pub const EVENT_HEARTBEAT_MS: u64 = 15_000;
/// Number of consecutive attempts to resume reading a container log, while the engine is reachable,
/// before the stream fails.
pub const MAX_LOG_READ_ATTEMPTS: u32 = 5;
/// Number of times that the agent polls for a container's exit after the container's log stream has
/// ended. If the container is still running after that, the agent resumes reading the log.
pub const MAX_POLLS_AFTER_LOG_END: u64 = 20;
/// Number of containers per workload for which a log follower remembers its position.
pub const MAX_LOG_CURSORS: usize = 8;
/// Maximum number of distinct log lines with the same timestamp that a log follower can tell apart.
pub const MAX_LOG_LINES_PER_TIMESTAMP: usize = 8_192;
/// Maximum number of arguments of an exec command, including the program.
pub const MAX_EXEC_ARGS: usize = 4_096;

/// Number of workload state transitions kept for `GET /v1/events`.
pub const TRANSITIONS_KEPT: usize = 1_024;
/// Number of workload state transitions that the store may hold beyond `TRANSITIONS_KEPT`. Old ones
/// are deleted in batches, because each delete writes a database page.
pub const TRANSITIONS_SPARE: usize = 64;
/// Maximum length of the message stored with a workload's state transition.
pub const TRANSITION_INFO_BYTES: usize = 512;
/// Number of sequence numbers for workload state transitions that the store reserves in advance.
/// The unused ones are skipped after a crash.
pub const TRANSITION_BLOCK: u64 = 100_000;

/// Maximum number of instances that a client can request with the status of a cluster rollout.
pub const MAX_ROLLOUT_INSTANCES: usize = 100;

/// Maximum number of unfinished tasks, which are asynchronous API operations such as stopping a
/// workload. Further requests get HTTP 429.
pub const TASK_QUEUE: usize = 100;
/// Number of finished tasks (asynchronous operations such as stopping a workload) that remain
/// available through the API.
pub const TASKS_KEPT: usize = 200;
/// Maximum number of API requests whose changes are waiting to be written to the store. Further
/// requests get HTTP 429.
pub const REQUEST_QUEUE: usize = 100;
/// How long an API request waits for the reconciler and the store before it gets HTTP 504.
pub const REQUEST_TIMEOUT_MS: u64 = 30_000;
/// Size of one chunk of a container log that is streamed to a client.
pub const LOG_CHUNK_BYTES: usize = 8 << 10;

const _: () = assert!(BODY_BYTES < BODY_DRAIN_BYTES);
const _: () = assert!(MAX_READ_ONLY_STREAMS < MAX_STREAMS);
const _: () = assert!(MAX_READ_ONLY_STREAMS + MAX_SESSION_STREAMS < MAX_STREAMS);
const _: () = assert!(
    MAX_IDLE_UI_CONNECTIONS + MAX_LOGIN_REQUESTS + MAX_SESSION_STREAMS < MAX_UI_CONNECTIONS,
    "the agent must evict idle connections before `bargee ui` rejects new ones"
);
