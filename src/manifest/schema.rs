//! The keys allowed in each mapping of a manifest. A test checks that `docs/manifest.md` lists
//! the same fields.

use crate::yaml::field::Schema;

/// The top-level keys of a manifest document.
pub const DOCUMENT: Schema = Schema { path: "", keys: &["apiVersion", "kind", "metadata", "spec"] };

/// The keys of a workload's `metadata`.
pub const METADATA: Schema = Schema { path: "metadata", keys: &["name", "application", "labels"] };

/// The keys of a workload's `spec`.
pub const SPEC: Schema = Schema {
    path: "spec",
    keys: &[
        "image",
        "pull",
        "platform",
        "entrypoint",
        "command",
        "workingDir",
        "user",
        "groupAdd",
        "env",
        "ports",
        "volumes",
        "tmpfs",
        "devices",
        "network",
        "hostname",
        "extraHosts",
        "dns",
        "privileged",
        "readOnly",
        "capAdd",
        "capDrop",
        "securityOpt",
        "sysctls",
        "ulimits",
        "pid",
        "ipc",
        "shmSize",
        "init",
        "resources",
        "restart",
        "rerun",
        "stop",
        "healthCheck",
        "dependsOn",
        "schedule",
        "log",
    ],
};

/// The keys of a `spec.env` value that is given as a mapping.
pub const ENV_VALUE: Schema = Schema { path: "spec.env.NAME", keys: &["file"] };

/// The keys of `spec.resources`.
pub const RESOURCES: Schema = Schema {
    path: "spec.resources",
    keys: &["cpus", "memory", "memoryReservation", "memorySwap", "cpuset", "cpuBind", "pids"],
};

/// The keys of a `spec.ulimits` value that is given as a mapping.
pub const ULIMIT: Schema = Schema { path: "spec.ulimits.NAME", keys: &["soft", "hard"] };

/// The keys of `spec.restart`.
pub const RESTART: Schema =
    Schema { path: "spec.restart", keys: &["policy", "delay", "maxDelay", "stuck"] };

/// The keys of `spec.stop`.
pub const STOP: Schema = Schema { path: "spec.stop", keys: &["signal", "grace"] };

/// The keys of `spec.healthCheck`.
pub const HEALTH_CHECK: Schema = Schema {
    path: "spec.healthCheck",
    keys: &["test", "interval", "timeout", "startPeriod", "retries", "onUnhealthy"],
};

/// The keys of a `spec.dependsOn` value that is given as a mapping.
pub const DEPENDENCY: Schema =
    Schema { path: "spec.dependsOn.NAME", keys: &["condition", "onUpdate"] };

/// The keys of `spec.log`.
pub const LOG: Schema = Schema { path: "spec.log", keys: &["driver", "maxSize", "maxFiles"] };

/// The keys of a registry's `metadata`.
pub const REGISTRY_METADATA: Schema = Schema { path: "metadata", keys: &["name"] };

/// The keys of a registry's `spec`.
pub const REGISTRY: Schema =
    Schema { path: "spec", keys: &["url", "username", "password", "ca", "insecure"] };

/// The keys of a registry's `spec.password` when it is given as a mapping.
pub const PASSWORD: Schema = Schema { path: "spec.password", keys: &["file"] };

/// The schemas of all mappings in a workload manifest.
#[cfg(test)]
pub const ALL: &[&Schema] = &[
    &DOCUMENT,
    &METADATA,
    &SPEC,
    &ENV_VALUE,
    &ULIMIT,
    &RESOURCES,
    &RESTART,
    &STOP,
    &HEALTH_CHECK,
    &DEPENDENCY,
    &LOG,
];
