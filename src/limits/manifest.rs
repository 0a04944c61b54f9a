//! Limits on manifests and on the manifests directory.

use super::BODY_BYTES;

/// Maximum number of YAML nodes in one file. An alias counts all its nodes each time it is used.
pub const MANIFEST_NODES: usize = 50_000;
/// Maximum number of YAML indicator characters, such as `,` and `[`, in one file. The parser
/// tokenizes a whole flow-style document before it yields the first node, so the node limit alone
/// does not bound memory. A file within `MANIFEST_NODES` needs at most two per node; the rest
/// allows for quoted text.
pub const MANIFEST_INDICATORS: usize = 4 * MANIFEST_NODES;
/// Maximum number of manifest errors reported for one apply. Further errors are only counted.
pub const MANIFEST_ERRORS: usize = 20;
/// Maximum length of an environment variable name, label key or volume name in a manifest.
pub const MANIFEST_NAME_BYTES: usize = 128;
/// Maximum size of a secret value read from a host file. The kernel allows 128 KiB per environment
/// string.
pub const SECRET_BYTES: usize = 64 << 10;
/// Maximum number of files in a workload's `envFile`.
pub const MAX_ENV_FILES: usize = 16;
/// Maximum number of inline config files of one workload.
pub const MAX_CONFIGS: usize = 64;
/// Maximum total size of the inline config files of one workload.
pub const CONFIGS_BYTES: usize = 512 << 10;
/// Maximum size of the container label that lists the secret variables. containerd allows 4,096
/// bytes including the label's key.
pub const SECRET_NAMES_BYTES: usize = 4_000;
/// Maximum total size of the variable values that are substituted into one env file, or into the
/// Compose files of one project.
pub const INTERPOLATION_BYTES: usize = BODY_BYTES;
/// Maximum nesting depth of variable references, as in `${A:-${B}}`.
pub const INTERPOLATION_DEPTH: usize = 16;
/// Maximum number of files that one Compose project refers to. The same limit applies to the number
/// of YAML documents in the project.
pub const COMPOSE_FILES: usize = 256;
/// Maximum length of a chain of `extends` or of `include` in a Compose project.
pub const COMPOSE_REFERENCE_DEPTH: usize = 16;
/// Maximum estimated memory of a Compose project after aliases, `extends`, `include` and env files
/// are expanded. That is enough for about 30,000 values.
pub const COMPOSE_PROJECT_BYTES: usize = 8 * BODY_BYTES;
/// Maximum number of registries configured on one device.
pub const MAX_REGISTRIES: usize = 64;
/// Maximum number of secrets of one device, not counting those of its cluster.
pub const MAX_LOCAL_SECRETS: usize = 1_000;
/// Maximum value of any duration in a manifest.
pub const MAX_MANIFEST_DURATION_MS: u64 = 24 * 3_600_000;
/// Minimum value of `restart.delay`. A delay of zero would restart a crashing container in a busy
/// loop.
pub const RESTART_DELAY_MIN_MS: u64 = 100;
/// Minimum interval and timeout of a health check, because each probe starts a process.
pub const MIN_HEALTH_PERIOD_MS: u64 = 100;
/// Maximum value of a health check's `retries`.
pub const HEALTH_RETRIES_MAX: u32 = 100;
/// Maximum number of dependencies of one workload.
pub const MAX_DEPENDENCIES: usize = 64;
/// Maximum number of networks that one workload joins.
pub const MAX_NETWORKS: usize = 32;
/// Maximum total number of ports in the port ranges of one workload's `ports` or `expose`. Docker
/// runs a proxy process for each published port.
pub const MAX_RANGE_PORTS: usize = 1_024;
/// Maximum total number of ports in the port ranges of all manifests that are applied together.
pub const MAX_RANGE_PORTS_PER_APPLY: usize = 16 * MAX_RANGE_PORTS;
/// Maximum size of a stored manifest. It is larger than the limit for input, because defaults are
/// filled in and JSON escaping turns one byte into up to six.
pub const STORED_MANIFEST_BYTES: usize = 8 * BODY_BYTES;
/// Maximum number of files in the manifests directory.
pub const MANIFEST_FILES: usize = 10_000;
/// A file in the manifests directory is read once it has not changed for this long.
pub const MANIFEST_DEBOUNCE_MS: u64 = 1_000;
/// A manifest file that was written to and not closed is read after this time anyway, because some
/// writes are never followed by a close event.
pub const MANIFEST_WRITING_MS: u64 = 300_000;
/// Interval for scanning the manifests directory when the kernel does not report all changes, as on
/// a network file system or without inotify watches.
pub const MANIFEST_POLL_INTERVAL_MS: u64 = 10_000;
/// Interval for scanning the manifests directory when the kernel reports all changes. The scan
/// catches a parent directory being moved.
pub const MANIFEST_WATCHED_POLL_INTERVAL_MS: u64 = 60_000;
/// Maximum number of rejected manifest files listed in a status condition.
pub const MAX_MANIFEST_FILES_LISTED: usize = 10;
/// Maximum number of symbolic links that are followed in one host path, as in Linux.
pub const MAX_SYMBOLIC_LINKS: usize = 40;
/// Maximum number of workloads or ignored files listed by name in a message or status field.
pub const MAX_MANIFEST_NAMES_LISTED: usize = 20;

// YAML limits a simple key to 1,024 characters, and escaping may double the length of a name.
const _: () = assert!(MANIFEST_NAME_BYTES * 2 < 1_024);
const _: () = assert!(MANIFEST_DEBOUNCE_MS < MANIFEST_POLL_INTERVAL_MS);
const _: () = assert!(MANIFEST_POLL_INTERVAL_MS < MANIFEST_WATCHED_POLL_INTERVAL_MS);
const _: () = assert!(MANIFEST_WATCHED_POLL_INTERVAL_MS < MANIFEST_WRITING_MS);
/// Maximum number of changes under one field, such as `spec.env`, that a manifest diff checks
/// individually for whether they need a new container. Above this, they are checked as a group,
/// because each check parses the whole manifest.
pub const DIFF_FIELDS_HASHED: usize = 16;
