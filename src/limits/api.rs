//! Bounds and periods of the API, and of all that watches the agent.

// --- the guard ---------------------------------------------------------------------------------

/// Connections on the local socket that have not sent a request yet, or are between two. One more
/// takes the place of the oldest.
pub const MAX_IDLE_UNIX_CONNECTIONS: usize = 128;
/// The same over TCP.
pub const MAX_IDLE_TCP_CONNECTIONS: usize = 64;
/// Connections that are accepted on one side before anybody else has a turn.
pub const MAX_ACCEPTS_PER_POLL: usize = 16;
/// After a connection could be neither accepted nor refused, nothing is for so long.
pub const ACCEPT_BACKOFF_MS: u64 = 50;
/// Requests under way on the local socket; streams do not count. Nobody else can take these.
pub const MAX_LOCAL_REQUESTS: usize = 64;
/// The same over TCP with a full token.
pub const MAX_ADMIN_REQUESTS: usize = 16;
/// With a read-only token.
pub const MAX_READ_ONLY_REQUESTS: usize = 8;
/// Without one.
pub const MAX_ANONYMOUS_REQUESTS: usize = 4;
/// Size of the head of a request.
pub const HEAD_BYTES: usize = 8 << 10;
/// Its headers.
pub const MAX_HEADERS: usize = 64;
/// It has to be there within this time. Who was refused has as long to read why.
pub const HEAD_MS: u64 = 10_000;
/// A connection is kept for this long between two requests.
pub const KEEP_ALIVE_MS: u64 = 60_000;
/// Size of a request body.
pub const BODY_BYTES: usize = 1 << 20;
/// A body has this time, and a millisecond more for each byte that came.
pub const BODY_MS: u64 = 10_000;
/// What somebody sends who was refused is read away up to this size, so that he gets the refusal.
pub const BODY_DRAIN_BYTES: usize = 16 << 20;
/// The line before a chunk of a body.
pub const CHUNK_LINE_BYTES: usize = 128;
/// A client that takes no byte of an answer for this long is cut off. Not so the reader of a
/// stream on the local socket, who may be a pager.
pub const WRITE_MS: u64 = 60_000;
/// Who waits for a client looks this often whether that still makes sense.
pub const CLIENT_POLL_INTERVAL_MS: u64 = 200;
/// A quiet TCP connection is probed after so many seconds, and again as often, three times.
pub const KEEP_ALIVE_PROBE_S: u32 = 30;
/// The guard waits this long for the answer to a request that it passed on.
pub const PROXY_TIMEOUT_MS: u64 = 45_000;
/// Threads that answer requests.
pub const API_THREADS: usize = 4;
/// What a client is told to wait when too much is under way.
pub const RETRY_AFTER_S: u64 = 1;
/// Open requests and streams get this long to end when the agent stops.
pub const API_STOP_MS: u64 = 1_000;

// --- access ------------------------------------------------------------------------------------

/// Random bytes in a token that bargee makes.
pub const TOKEN_BYTES: usize = 32;
/// Shortest token that somebody else may make.
pub const TOKEN_MIN_BYTES: usize = 16;
/// Size of a file of tokens.
pub const TOKEN_FILE_BYTES: u64 = 16 << 10;

// --- streams -----------------------------------------------------------------------------------

/// Logs, event streams, commands and calls of the engine for somebody, at once.
pub const MAX_STREAMS: usize = 16;
/// Of these, those of callers who may only read.
pub const MAX_READ_ONLY_STREAMS: usize = 4;
/// Those who wait for the end of a workload at once, beside that; they may be many, and each costs
/// little but a thread.
pub const MAX_WAITING_CLIENTS: usize = 64;
/// Who waits for events is found to have left this soon.
pub const EVENT_POLL_INTERVAL_MS: u64 = 1_000;
/// An event stream without events carries a sign of life this often, for its client and for
/// routers that forget quiet connections.
pub const EVENT_HEARTBEAT_MS: u64 = 15_000;
/// Tries in a row to read on in a log, while its engine answers, before it counts as broken off.
pub const MAX_LOG_READ_ATTEMPTS: u32 = 5;
/// Ticks that the end of a run is waited for after that of its log, which is read anew then.
pub const MAX_POLLS_AFTER_LOG_END: u64 = 20;
/// Containers of one workload in whose logs a follower knows its place.
pub const MAX_LOG_CURSORS: usize = 8;
/// Different lines of one moment that a follower tells apart.
pub const MAX_LOG_LINES_PER_TIMESTAMP: usize = 8_192;
/// Words of a command in a container.
pub const MAX_EXEC_ARGS: usize = 4_096;

// --- events ------------------------------------------------------------------------------------

/// Transitions kept for `GET /v1/events`.
pub const TRANSITIONS_KEPT: usize = 1_024;
/// The store has up to so many more: taking the oldest away costs a page each time.
pub const TRANSITIONS_SPARE: usize = 64;
/// The line beside a transition, as far as it is kept.
pub const TRANSITION_INFO_BYTES: usize = 512;
/// Numbers of transitions that the store is ahead of those in use, and that a crash leaves out.
pub const TRANSITION_BLOCK: u64 = 100_000;

// --- metrics, error reports, profiles ----------------------------------------------------------

/// Upper ends of the buckets of a histogram, in microseconds.
pub const BUCKETS_US: [u64; 8] =
    [10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000];
/// The metrics are sent to statsd this often.
pub const STATSD_MS: u64 = 10_000;
/// One datagram of them, which no link has to cut in pieces.
pub const STATSD_BYTES: usize = 1_200;
/// Error reports that wait to be sent; more are dropped.
pub const REPORTS_QUEUE: usize = 16;
/// Error reports in an hour: the link may be paid by the byte.
pub const REPORTS_PER_HOUR: u32 = 30;
/// Sending one of them.
pub const REPORT_MS: u64 = 10_000;
/// At the end, those that wait get this long.
pub const REPORTS_STOP_MS: u64 = 2_000;
/// Longest profile in seconds.
pub const PROFILE_MAX_S: u64 = 300;
/// That of somebody who names no time.
pub const PROFILE_S: u64 = 30;
/// Between two samples; no divisor of any period of the agent.
pub const PROFILE_STEP_MS: u64 = 11;
/// Different stacks in a profile.
pub const PROFILE_STACKS: usize = 2_000;
/// Frames of a stack.
pub const STACK_FRAMES: usize = 48;
/// A thread has this long to tell its stack.
pub const STACK_MS: u64 = 250;

const _: () = assert!(BODY_BYTES < BODY_DRAIN_BYTES);
const _: () = assert!(
    super::REQUEST_TIMEOUT_MS < PROXY_TIMEOUT_MS && PROXY_TIMEOUT_MS < super::CLI_ANSWER_MS
);
const _: () =
    assert!(CLIENT_POLL_INTERVAL_MS < API_STOP_MS && super::EXEC_POLL_INTERVAL_MS < API_STOP_MS);
const _: () = assert!(MAX_READ_ONLY_STREAMS < MAX_STREAMS);
const _: () = assert!(TRANSITION_BLOCK > 4 * super::MAX_WORKLOADS as u64);
