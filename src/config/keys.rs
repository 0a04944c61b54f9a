//! Defines the configuration keys: their position in the file, their environment variables and
//! their flags.

use crate::yaml::field::Schema;

pub(super) const ROOT: Schema = Schema {
    path: "",
    keys: &[
        "node",
        "engine",
        "engineUrl",
        "engineRecovery",
        "dataDir",
        "manifestsDir",
        "api",
        "workers",
        "memory",
        "gpus",
        "storage",
        "log",
        "shutdown",
        "images",
        "imageGc",
        "statsd",
        "sentryDsn",
        "alerts",
        "debug",
        "controller",
        "cluster",
        "policy",
    ],
};
pub(super) const API: Schema = Schema {
    path: "api",
    keys: &[
        "socket",
        "group",
        "listen",
        "hosts",
        "public",
        "tokenFile",
        "readTokenFile",
        "certFile",
        "keyFile",
        "clusterTls",
    ],
};
pub(super) const ENGINE_RECOVERY: Schema =
    Schema { path: "engineRecovery", keys: &["command", "minInterval"] };
pub(super) const LOG: Schema =
    Schema { path: "log", keys: &["level", "file", "maxSize", "reconcileEvery"] };

pub(super) const SHUTDOWN: Schema = Schema { path: "shutdown", keys: &["policy", "perContainer"] };

pub(super) const IMAGES: Schema = Schema {
    path: "images",
    keys: &[
        "download",
        "maxDownloadRate",
        "deltas",
        "maxDeltaWriteRatio",
        "authFile",
        "credentialHelpers",
        "trust",
    ],
};

pub(super) const IMAGE_GC: Schema =
    Schema { path: "imageGc", keys: &["highThresholdPercent", "lowThresholdPercent"] };

pub(super) const ALERTS: Schema =
    Schema { path: "alerts", keys: &["url", "urlFile", "tokenFile", "caFile"] };

pub(super) const CONTROLLER: Schema =
    Schema { path: "controller", keys: &["localApiPort", "rebootCommand", "remoteExec"] };

/// The environment variables that only the CLI reads.
pub(super) const CLI_VARIABLES: [&str; 5] =
    ["BARGEE_BUILDER", "BARGEE_CONTEXT", "BARGEE_HOST", "BARGEE_TOKEN", "BARGEE_CA_FILE"];

pub(super) const CLUSTER: Schema = Schema {
    path: "cluster",
    keys: &[
        "store",
        "prefix",
        "roles",
        "listen",
        "advertise",
        "joinTokenFile",
        "remoteExec",
        "streamDrainTimeout",
        "registrationTtl",
        "leaderTtl",
        "credentialsFile",
        "caFile",
        "certFile",
        "keyFile",
    ],
};

pub(super) const POLICY: Schema = Schema {
    path: "policy",
    keys: &[
        "allowPrivileged",
        "allowedHostNamespaces",
        "allowedCapabilities",
        "allowedDevices",
        "allowedHostPaths",
    ],
};

/// A configuration key, with the environment variable and the flag that can also set it.
pub(super) struct Key {
    pub name: &'static str,
    pub variable: &'static str,
    /// The command-line flag that sets this configuration key, or empty if there is none.
    pub flag: &'static str,
}

const fn key(name: &'static str, variable: &'static str, flag: &'static str) -> Key {
    Key { name, variable, flag }
}

/// All configuration keys, in the order of the documentation.
pub(super) const KEYS: [&Key; 65] = [
    &key("node", "BARGEE_NODE", "--node"),
    &key("engine", "BARGEE_ENGINE", "--engine"),
    &key("engineUrl", "BARGEE_ENGINE_URL", "--engine-url"),
    &key("engineRecovery.command", "BARGEE_ENGINE_RECOVERY_COMMAND", ""),
    &key("engineRecovery.minInterval", "BARGEE_ENGINE_RECOVERY_MIN_INTERVAL", ""),
    &key("dataDir", "BARGEE_DATA_DIR", "--data-dir"),
    &key("manifestsDir", "BARGEE_MANIFESTS_DIR", "--manifests-dir"),
    &key("api.socket", "BARGEE_API_SOCKET", "--socket"),
    &key("api.group", "BARGEE_API_GROUP", ""),
    &key("api.listen", "BARGEE_API_LISTEN", ""),
    &key("api.hosts", "BARGEE_API_HOSTS", ""),
    &key("api.public", "BARGEE_API_PUBLIC", ""),
    &key("api.tokenFile", "BARGEE_API_TOKEN_FILE", ""),
    &key("api.readTokenFile", "BARGEE_API_READ_TOKEN_FILE", ""),
    &key("api.certFile", "BARGEE_API_CERT_FILE", ""),
    &key("api.keyFile", "BARGEE_API_KEY_FILE", ""),
    &key("api.clusterTls", "BARGEE_API_CLUSTER_TLS", ""),
    &key("workers", "BARGEE_WORKERS", "--workers"),
    &key("log.level", "BARGEE_LOG_LEVEL", "--log-level"),
    &key("log.file", "BARGEE_LOG_FILE", "--log-file"),
    &key("log.maxSize", "BARGEE_LOG_MAX_SIZE", "--log-max-size"),
    &key("log.reconcileEvery", "BARGEE_LOG_RECONCILE_EVERY", "--log-reconcile-every"),
    &key("memory", "BARGEE_MEMORY", ""),
    &key("gpus", "BARGEE_GPUS", ""),
    &key("storage", "BARGEE_STORAGE", ""),
    &key("shutdown.policy", "BARGEE_SHUTDOWN_POLICY", ""),
    &key("shutdown.perContainer", "BARGEE_SHUTDOWN_PER_CONTAINER", ""),
    &key("images.download", "BARGEE_IMAGES_DOWNLOAD", ""),
    &key("images.maxDownloadRate", "BARGEE_IMAGES_MAX_DOWNLOAD_RATE", ""),
    &key("images.deltas", "BARGEE_IMAGES_DELTAS", ""),
    &key("images.maxDeltaWriteRatio", "BARGEE_IMAGES_MAX_DELTA_WRITE_RATIO", ""),
    &key("images.authFile", "BARGEE_IMAGES_AUTH_FILE", ""),
    &key("images.credentialHelpers", "BARGEE_IMAGES_CREDENTIAL_HELPERS", ""),
    &key("images.trust", "BARGEE_IMAGES_TRUST", ""),
    &key("imageGc.highThresholdPercent", "BARGEE_IMAGE_GC_HIGH_THRESHOLD_PERCENT", ""),
    &key("imageGc.lowThresholdPercent", "BARGEE_IMAGE_GC_LOW_THRESHOLD_PERCENT", ""),
    &key("statsd", "BARGEE_STATSD", ""),
    &key("sentryDsn", "BARGEE_SENTRY_DSN", ""),
    &key("alerts.url", "BARGEE_ALERTS_URL", ""),
    &key("alerts.urlFile", "BARGEE_ALERTS_URL_FILE", ""),
    &key("alerts.tokenFile", "BARGEE_ALERTS_TOKEN_FILE", ""),
    &key("alerts.caFile", "BARGEE_ALERTS_CA_FILE", ""),
    &key("debug", "BARGEE_DEBUG", ""),
    &key("controller.localApiPort", "BARGEE_CONTROLLER_LOCAL_API_PORT", ""),
    &key("controller.rebootCommand", "BARGEE_CONTROLLER_REBOOT_COMMAND", ""),
    &key("controller.remoteExec", "BARGEE_CONTROLLER_REMOTE_EXEC", ""),
    &key("cluster.store", "BARGEE_CLUSTER_STORE", ""),
    &key("cluster.prefix", "BARGEE_CLUSTER_PREFIX", ""),
    &key("cluster.roles", "BARGEE_CLUSTER_ROLES", ""),
    &key("cluster.listen", "BARGEE_CLUSTER_LISTEN", ""),
    &key("cluster.advertise", "BARGEE_CLUSTER_ADVERTISE", ""),
    &key("cluster.joinTokenFile", "BARGEE_CLUSTER_JOIN_TOKEN_FILE", ""),
    &key("cluster.remoteExec", "BARGEE_CLUSTER_REMOTE_EXEC", ""),
    &key("cluster.streamDrainTimeout", "BARGEE_CLUSTER_STREAM_DRAIN_TIMEOUT", ""),
    &key("cluster.registrationTtl", "BARGEE_CLUSTER_REGISTRATION_TTL", ""),
    &key("cluster.leaderTtl", "BARGEE_CLUSTER_LEADER_TTL", ""),
    &key("cluster.credentialsFile", "BARGEE_CLUSTER_CREDENTIALS_FILE", ""),
    &key("cluster.caFile", "BARGEE_CLUSTER_CA_FILE", ""),
    &key("cluster.certFile", "BARGEE_CLUSTER_CERT_FILE", ""),
    &key("cluster.keyFile", "BARGEE_CLUSTER_KEY_FILE", ""),
    &key("policy.allowPrivileged", "BARGEE_POLICY_ALLOW_PRIVILEGED", ""),
    &key("policy.allowedHostNamespaces", "BARGEE_POLICY_ALLOWED_HOST_NAMESPACES", ""),
    &key("policy.allowedCapabilities", "BARGEE_POLICY_ALLOWED_CAPABILITIES", ""),
    &key("policy.allowedDevices", "BARGEE_POLICY_ALLOWED_DEVICES", ""),
    &key("policy.allowedHostPaths", "BARGEE_POLICY_ALLOWED_HOST_PATHS", ""),
];
