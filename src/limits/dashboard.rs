//! Limits of the dashboard. They keep a page small, however many workloads and nodes there are.

/// Number of points in a workload's usage history. Each takes four bytes.
pub const USAGE_HISTORY_POINTS: usize = 120;
/// The time that one point of a workload's usage history covers.
pub const USAGE_HISTORY_STEP_MS: u64 = 30_000;

/// Number of rows on one page of a list.
pub const DASHBOARD_PAGE_ROWS: usize = 50;
/// Maximum number of events that a page shows.
pub const DASHBOARD_EVENTS: usize = 15;
/// Maximum number of problems at the top of a page, and of labels in a row.
pub const DASHBOARD_LISTED: usize = 5;
/// Maximum number of node labels, and of versions, that are offered as filters.
pub const DASHBOARD_LABEL_FILTERS: usize = 24;
/// The length at which a message or another untrusted text is cut off.
pub const DASHBOARD_TEXT_BYTES: usize = 400;
/// The length at which a manifest or a container's saved output is cut off.
pub const DASHBOARD_DOCUMENT_BYTES: usize = 32 << 10;

/// Maximum number of workloads plus dependencies on one page of the dependency graph.
pub const GRAPH_PAGE_ELEMENTS: usize = 500;
/// Maximum number of boxes and bends in the layout of one connected group of workloads.
pub const GRAPH_LAYOUT_ELEMENTS: usize = 1_000;
/// Maximum number of boxes and bends for which the layout minimizes crossings, which takes cubic
/// time.
pub const GRAPH_OPTIMIZED_ELEMENTS: usize = 60;

// The dashboard's charts are labeled as the last hour.
const _: () = assert!(USAGE_HISTORY_POINTS as u64 * USAGE_HISTORY_STEP_MS == 3_600_000);
