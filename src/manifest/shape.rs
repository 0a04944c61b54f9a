//! Which keys each mapping of a manifest may have: what is read, and what is not built yet.
//! `docs/manifest.md` lists the same fields; a test holds the two together.

use crate::yaml::field::Schema;

/// The document.
pub const DOCUMENT: Schema =
    Schema { path: "", keys: &["apiVersion", "kind", "metadata", "spec"], reserved: &[] };

/// `metadata`
pub const METADATA: Schema =
    Schema { path: "metadata", keys: &["name", "application", "labels"], reserved: &[] };

/// `spec`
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
    reserved: &[],
};

/// A value of `spec.env` that is a mapping.
pub const ENV_VALUE: Schema = Schema { path: "spec.env.NAME", keys: &["file"], reserved: &[] };

/// `spec.resources`
pub const RESOURCES: Schema = Schema {
    path: "spec.resources",
    keys: &["cpus", "memory", "memoryReservation", "memorySwap", "cpuset", "cpuBind", "pids"],
    reserved: &[],
};

/// A value of `spec.ulimits` that is a mapping.
pub const ULIMIT: Schema =
    Schema { path: "spec.ulimits.NAME", keys: &["soft", "hard"], reserved: &[] };

/// `spec.restart`
pub const RESTART: Schema =
    Schema { path: "spec.restart", keys: &["policy", "delay", "maxDelay", "stuck"], reserved: &[] };

/// `spec.stop`
pub const STOP: Schema = Schema { path: "spec.stop", keys: &["signal", "grace"], reserved: &[] };

/// `spec.healthCheck`
pub const HEALTH_CHECK: Schema = Schema {
    path: "spec.healthCheck",
    keys: &["test", "interval", "timeout", "startPeriod", "retries", "onUnhealthy"],
    reserved: &[],
};

/// A value of `spec.dependsOn` that is a mapping.
pub const DEPENDENCY: Schema =
    Schema { path: "spec.dependsOn.NAME", keys: &["condition", "onUpdate"], reserved: &[] };

/// `spec.log`
pub const LOG: Schema =
    Schema { path: "spec.log", keys: &["driver", "maxSize", "maxFiles"], reserved: &[] };

/// `metadata` of a registry.
pub const REGISTRY_METADATA: Schema = Schema { path: "metadata", keys: &["name"], reserved: &[] };

/// `spec` of a registry.
pub const REGISTRY: Schema = Schema {
    path: "spec",
    keys: &["url", "username", "password", "ca", "insecure"],
    reserved: &[],
};

/// `spec.password` of a registry where that is a mapping.
pub const PASSWORD: Schema = Schema { path: "spec.password", keys: &["file"], reserved: &[] };

/// All those of a workload.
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
