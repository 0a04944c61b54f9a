//! Limits on the agent's own log, metrics, error reports and profiles.

/// Upper bounds of the buckets of the agent's duration histograms, in microseconds.
pub const BUCKETS_US: [u64; 8] =
    [10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000];
/// Interval between sends of the metrics to statsd.
pub const STATSD_MS: u64 = 10_000;
/// Maximum size of one statsd datagram, small enough to avoid IP fragmentation.
pub const STATSD_BYTES: usize = 1_200;
/// Maximum duration of a CPU profile, in seconds.
pub const PROFILE_MAX_S: u64 = 300;
/// Default duration of a CPU profile, in seconds.
pub const DEFAULT_PROFILE_S: u64 = 30;
/// Interval between profiler samples. It divides none of the agent's other periods, so the samples
/// do not synchronize with periodic work.
pub const PROFILE_STEP_MS: u64 = 11;
/// Maximum number of distinct stacks in a CPU profile.
pub const PROFILE_STACKS: usize = 2_000;
/// Maximum number of frames captured per stack trace.
pub const STACK_FRAMES: usize = 48;

/// Default maximum size of the agent's log file. One rotated file of the same size is kept.
pub const AGENT_LOG_BYTES: u64 = 1 << 20;
/// Smallest size of the agent's log file that the config may set.
pub const AGENT_LOG_MIN_BYTES: u64 = 16 << 10;
/// Largest size of the agent's log file that the config may set.
pub const AGENT_LOG_MAX_BYTES: u64 = 1 << 30;
/// Maximum length of a line in the agent's log. Longer lines are truncated.
pub const AGENT_LOG_LINE_BYTES: usize = 8 << 10;
/// How long queued log lines may take to be written when the agent shuts down.
pub const AGENT_LOG_STOP_MS: u64 = 500;

const _: () = assert!(AGENT_LOG_LINE_BYTES as u64 <= AGENT_LOG_MIN_BYTES);
const _: () =
    assert!(AGENT_LOG_MIN_BYTES <= AGENT_LOG_BYTES && AGENT_LOG_BYTES <= AGENT_LOG_MAX_BYTES);
