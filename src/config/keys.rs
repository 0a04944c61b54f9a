//! Defines the configuration keys: their position in the file, their environment variables and
//! their flags.

use crate::yaml::field::Schema;

pub(super) const ROOT: Schema = Schema {
    path: "",
    keys: &[
        "node",
        "engine",
        "engineUrl",
        "dataDir",
        "manifestsDir",
        "api",
        "workers",
        "memory",
        "log",
        "shutdown",
        "statsd",
        "sentryDsn",
        "debug",
    ],
};
pub(super) const API: Schema = Schema {
    path: "api",
    keys: &["socket", "group", "listen", "hosts", "public", "tokenFile", "readTokenFile"],
};
pub(super) const LOG: Schema =
    Schema { path: "log", keys: &["level", "file", "maxSize", "reconcileEvery"] };

pub(super) const SHUTDOWN: Schema = Schema { path: "shutdown", keys: &["policy", "perContainer"] };

/// A configuration key, with the environment variable and the flag that can also set it.
pub(super) struct Key {
    pub name: &'static str,
    pub variable: &'static str,
    /// The command-line flag, or empty if the key has none.
    pub flag: &'static str,
}

pub(super) const NODE: Key = Key { name: "node", variable: "BARGEE_NODE", flag: "--node" };
pub(super) const ENGINE: Key = Key { name: "engine", variable: "BARGEE_ENGINE", flag: "--engine" };
pub(super) const ENGINE_URL: Key =
    Key { name: "engineUrl", variable: "BARGEE_ENGINE_URL", flag: "--engine-url" };
pub(super) const DATA_DIR: Key =
    Key { name: "dataDir", variable: "BARGEE_DATA_DIR", flag: "--data-dir" };
pub(super) const MANIFESTS_DIR: Key =
    Key { name: "manifestsDir", variable: "BARGEE_MANIFESTS_DIR", flag: "--manifests-dir" };
pub(super) const API_SOCKET: Key =
    Key { name: "api.socket", variable: "BARGEE_API_SOCKET", flag: "--socket" };
pub(super) const WORKER_COUNT: Key =
    Key { name: "workers", variable: "BARGEE_WORKERS", flag: "--workers" };
pub(super) const LOG_LEVEL: Key =
    Key { name: "log.level", variable: "BARGEE_LOG_LEVEL", flag: "--log-level" };
pub(super) const MEMORY: Key = Key { name: "memory", variable: "BARGEE_MEMORY", flag: "" };
pub(super) const SHUTDOWN_POLICY: Key =
    Key { name: "shutdown.policy", variable: "BARGEE_SHUTDOWN_POLICY", flag: "" };
pub(super) const SHUTDOWN_PER_CONTAINER: Key =
    Key { name: "shutdown.perContainer", variable: "BARGEE_SHUTDOWN_PER_CONTAINER", flag: "" };

pub(super) const LOG_FILE: Key =
    Key { name: "log.file", variable: "BARGEE_LOG_FILE", flag: "--log-file" };
pub(super) const LOG_MAX_SIZE: Key =
    Key { name: "log.maxSize", variable: "BARGEE_LOG_MAX_SIZE", flag: "--log-max-size" };
pub(super) const RECONCILE_EVERY: Key = Key {
    name: "log.reconcileEvery",
    variable: "BARGEE_LOG_RECONCILE_EVERY",
    flag: "--log-reconcile-every",
};

pub(super) const API_GROUP: Key = Key { name: "api.group", variable: "BARGEE_API_GROUP", flag: "" };
pub(super) const API_LISTEN: Key =
    Key { name: "api.listen", variable: "BARGEE_API_LISTEN", flag: "" };
pub(super) const API_HOSTS: Key = Key { name: "api.hosts", variable: "BARGEE_API_HOSTS", flag: "" };
pub(super) const API_PUBLIC: Key =
    Key { name: "api.public", variable: "BARGEE_API_PUBLIC", flag: "" };
pub(super) const API_TOKEN_FILE: Key =
    Key { name: "api.tokenFile", variable: "BARGEE_API_TOKEN_FILE", flag: "" };
pub(super) const API_READ_TOKEN_FILE: Key =
    Key { name: "api.readTokenFile", variable: "BARGEE_API_READ_TOKEN_FILE", flag: "" };
pub(super) const STATSD: Key = Key { name: "statsd", variable: "BARGEE_STATSD", flag: "" };
pub(super) const SENTRY_DSN: Key =
    Key { name: "sentryDsn", variable: "BARGEE_SENTRY_DSN", flag: "" };
pub(super) const DEBUG: Key = Key { name: "debug", variable: "BARGEE_DEBUG", flag: "" };

/// All configuration keys, in the order of the documentation.
pub(super) const KEYS: [&Key; 23] = [
    &NODE,
    &ENGINE,
    &ENGINE_URL,
    &DATA_DIR,
    &MANIFESTS_DIR,
    &API_SOCKET,
    &API_GROUP,
    &API_LISTEN,
    &API_HOSTS,
    &API_PUBLIC,
    &API_TOKEN_FILE,
    &API_READ_TOKEN_FILE,
    &WORKER_COUNT,
    &LOG_LEVEL,
    &LOG_FILE,
    &LOG_MAX_SIZE,
    &RECONCILE_EVERY,
    &MEMORY,
    &SHUTDOWN_POLICY,
    &SHUTDOWN_PER_CONTAINER,
    &STATSD,
    &SENTRY_DSN,
    &DEBUG,
];
