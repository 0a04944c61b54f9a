//! Limits of the store, the agent's on-disk state: a SQLite database and `workloads.json`.

use super::{MAX_REGISTRIES, MAX_WORKLOADS};

/// Minimum interval between writes of counters and observed state. Desired state is written
/// immediately.
pub const ROW_WRITE_INTERVAL_MS: u64 = 5_000;
/// Size of SQLite's page cache in KiB. A larger cache uses more memory and is no faster for a
/// database this small.
pub const STORE_CACHE_KIB: i64 = 256;
/// Number of pages in SQLite's write-ahead log that triggers a checkpoint.
pub const STORE_CHECKPOINT_PAGES: i64 = 200;
/// SQLite's write-ahead log is truncated to this size after a checkpoint.
pub const STORE_LOG_BYTES: i64 = 1 << 20;
/// How long SQLite waits for a lock held by another process that has the database open.
pub const STORE_BUSY_MS: u64 = 5_000;
/// Maximum size of `workloads.json` that the agent reads: 16 KiB per workload and 32 KiB per
/// registry, at the maximum number of each.
pub const MAX_STORE_SNAPSHOT_BYTES: u64 =
    (MAX_WORKLOADS as u64) * (16 << 10) + (MAX_REGISTRIES as u64) * (32 << 10);
/// Number of manifests that are kept for each workload, including the current one.
pub const MANIFESTS_KEPT: usize = 10;
/// Number of damaged store files of each kind that are kept. Older ones are deleted.
pub const DAMAGED_FILES_KEPT: usize = 5;
/// Number of damaged database rows that are kept. Older ones are deleted.
pub const DAMAGED_ROWS_KEPT: usize = 1_000;
/// Size of the file that reserves disk space for the store. The file is deleted when the disk is
/// full, so that journal entries can still be written.
pub const STORE_RESERVE_BYTES: u64 = 1 << 20;
/// Minimum interval between attempts to recreate the file that reserves disk space for the store.
/// The agent deletes that file when the disk is full.
pub const STORE_RESERVE_POLL_INTERVAL_MS: u64 = 60_000;
/// Size of the file that reserves disk space for removing workloads, images and volumes.
pub const REMOVAL_RESERVE_BYTES: u64 = 4 << 20;
/// How much of the disk space reserved for removals is released at a time. Releasing all of it at
/// once would let a container that is filling the disk take the space that later steps of the
/// removal need.
pub const REMOVAL_RESERVE_STEP_BYTES: u64 = 512 << 10;
/// Number of sequence numbers for the operation journal that are reserved in advance each time the
/// desired state is written to `workloads.json`.
pub const SEQ_BLOCK: u64 = 1_000;
/// Maximum number of bytes displayed of an unreadable entry in the operation journal. The store
/// keeps the whole entry.
pub const ENTRY_TEXT_BYTES: usize = 4 << 10;

// SQLite's write-ahead log at checkpoint size, with 24 bytes of overhead per page, must fit in the
// disk space that the store reserves for when the disk is full.
const _: () = assert!(STORE_CHECKPOINT_PAGES as u64 * (4_096 + 24) < STORE_RESERVE_BYTES);
