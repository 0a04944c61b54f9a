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

const fn key(name: &'static str, variable: &'static str, flag: &'static str) -> Key {
    Key { name, variable, flag }
}

pub(super) const NODE: Key = key("node", "BARGEE_NODE", "--node");
pub(super) const ENGINE: Key = key("engine", "BARGEE_ENGINE", "--engine");
pub(super) const ENGINE_URL: Key = key("engineUrl", "BARGEE_ENGINE_URL", "--engine-url");
pub(super) const DATA_DIR: Key = key("dataDir", "BARGEE_DATA_DIR", "--data-dir");
pub(super) const MANIFESTS_DIR: Key =
    key("manifestsDir", "BARGEE_MANIFESTS_DIR", "--manifests-dir");
pub(super) const API_SOCKET: Key = key("api.socket", "BARGEE_API_SOCKET", "--socket");
pub(super) const WORKER_COUNT: Key = key("workers", "BARGEE_WORKERS", "--workers");
pub(super) const LOG_LEVEL: Key = key("log.level", "BARGEE_LOG_LEVEL", "--log-level");
pub(super) const MEMORY: Key = key("memory", "BARGEE_MEMORY", "");
pub(super) const SHUTDOWN_POLICY: Key = key("shutdown.policy", "BARGEE_SHUTDOWN_POLICY", "");
pub(super) const SHUTDOWN_PER_CONTAINER: Key =
    key("shutdown.perContainer", "BARGEE_SHUTDOWN_PER_CONTAINER", "");

pub(super) const LOG_FILE: Key = key("log.file", "BARGEE_LOG_FILE", "--log-file");
pub(super) const LOG_MAX_SIZE: Key = key("log.maxSize", "BARGEE_LOG_MAX_SIZE", "--log-max-size");
pub(super) const RECONCILE_EVERY: Key =
    key("log.reconcileEvery", "BARGEE_LOG_RECONCILE_EVERY", "--log-reconcile-every");

pub(super) const API_GROUP: Key = key("api.group", "BARGEE_API_GROUP", "");
pub(super) const API_LISTEN: Key = key("api.listen", "BARGEE_API_LISTEN", "");
pub(super) const API_HOSTS: Key = key("api.hosts", "BARGEE_API_HOSTS", "");
pub(super) const API_PUBLIC: Key = key("api.public", "BARGEE_API_PUBLIC", "");
pub(super) const API_TOKEN_FILE: Key = key("api.tokenFile", "BARGEE_API_TOKEN_FILE", "");
pub(super) const API_READ_TOKEN_FILE: Key =
    key("api.readTokenFile", "BARGEE_API_READ_TOKEN_FILE", "");
pub(super) const STATSD: Key = key("statsd", "BARGEE_STATSD", "");
pub(super) const SENTRY_DSN: Key = key("sentryDsn", "BARGEE_SENTRY_DSN", "");
pub(super) const DEBUG: Key = key("debug", "BARGEE_DEBUG", "");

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
