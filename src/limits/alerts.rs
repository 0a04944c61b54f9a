//! Limits and periods of alerts and of the webhook that delivers them.

/// Number of restarts at which a workload's crash loop alert fires. The count starts over once the
/// workload has run for `ALERT_RESOLVE_MS`. `CRASH_LOOP_RESTARTS` is too high for an alert, because
/// with the default backoff a process that exits immediately never reaches it.
pub const ALERT_RESTARTS: u64 = 3;
/// How long disk pressure must last, or a node must be down, before its alert fires.
pub const ALERT_PENDING_MS: u64 = 60_000;
/// How long a problem must be absent before its alert is resolved.
pub const ALERT_RESOLVE_MS: u64 = 300_000;
/// How long a notification waits for others to share its webhook request. Longer than the interval
/// between a node's heartbeats, so that nodes that fail together are reported together.
pub const ALERT_GROUP_MS: u64 = 15_000;
/// Minimum interval between two evaluations of the alerts, which bounds their cost on a busy agent.
pub const ALERT_EVALUATION_MS: u64 = 250;
/// Maximum number of notifications that wait for delivery. Beyond it, the oldest are dropped.
pub const ALERT_QUEUE: usize = 1_000;
/// Maximum length of an alert's description.
pub const ALERT_DESCRIPTION_BYTES: usize = 512;
/// Maximum number of alerts that the chat message of a webhook request lists.
pub const ALERTS_LISTED: usize = 10;
/// Timeout for one webhook request.
pub const WEBHOOK_TIMEOUT_MS: u64 = 10_000;
/// The longest delay between two attempts to reach the webhook.
pub const WEBHOOK_MAX_RETRY_MS: u64 = 300_000;
/// Maximum size of the file that holds the webhook's URL or bearer token.
pub const WEBHOOK_SECRET_BYTES: usize = 8 << 10;
