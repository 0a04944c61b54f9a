//! The keys allowed in each mapping of a manifest. A test checks that `docs/manifest.md` lists
//! the same fields.

use crate::yaml::field::Schema;

/// The top-level keys of a manifest document.
pub const DOCUMENT: Schema = Schema { path: "", keys: &["apiVersion", "kind", "metadata", "spec"] };

/// The keys of a workload's `metadata`.
pub const METADATA: Schema = Schema { path: "metadata", keys: &["name", "application", "labels"] };

/// The keys of a workload's `spec` outside a cluster: all except `placement` and `rollout`.
pub const SPEC: Schema = Schema { path: "spec", keys: CLUSTER_SPEC.keys.split_at(2).1 };

/// The keys of a cluster workload's `spec`.
pub const CLUSTER_SPEC: Schema = Schema {
    path: "spec",
    keys: &[
        "placement",
        "rollout",
        "image",
        "registry",
        "pull",
        "platform",
        "entrypoint",
        "command",
        "workingDir",
        "user",
        "tty",
        "stdin",
        "runtime",
        "groupAdd",
        "env",
        "envFile",
        "ports",
        "expose",
        "volumes",
        "configs",
        "tmpfs",
        "devices",
        "cdiDevices",
        "deviceCgroupRules",
        "network",
        "networks",
        "hostname",
        "domainname",
        "extraHosts",
        "dns",
        "dnsSearch",
        "dnsOptions",
        "privileged",
        "readOnly",
        "capAdd",
        "capDrop",
        "securityOpt",
        "annotations",
        "sysctls",
        "ulimits",
        "pid",
        "ipc",
        "userns",
        "shmSize",
        "init",
        "oomScoreAdj",
        "resources",
        "restart",
        "rerun",
        "cron",
        "update",
        "stop",
        "hooks",
        "healthCheck",
        "dependsOn",
        "schedule",
        "log",
        "models",
        "knowledge",
        "compose",
    ],
};

/// The keys of a `spec.env` value that differs per cluster node.
pub const NODE_ENV_VALUE: Schema = Schema { path: "spec.env.NAME", keys: &["nodeEnv"] };

/// The keys of a `spec.env` value that is given as a mapping.
pub const ENV_VALUE: Schema =
    Schema { path: "spec.env.NAME", keys: &["file", "secret", "version"] };

/// The keys of a `spec.envFile` item that is given as a mapping.
pub const ENV_FILE: Schema = Schema { path: "spec.envFile[]", keys: &["secret", "version"] };

/// The keys of a `spec.volumes` item that is given as a mapping.
pub const VOLUME: Schema = Schema {
    path: "spec.volumes[]",
    keys: &[
        "source",
        "target",
        "readOnly",
        "mounted",
        "create",
        "selinux",
        "propagation",
        "external",
        "engineName",
        "noCopy",
        "subpath",
        "driver",
        "driverOptions",
    ],
};

/// The keys of a `spec.configs` item.
pub const CONFIG: Schema = Schema {
    path: "spec.configs[]",
    keys: &["target", "content", "secret", "version", "mode", "uid", "gid"],
};

/// The keys of a `spec.devices` item that is given as a mapping.
pub const DEVICE: Schema =
    Schema { path: "spec.devices[]", keys: &["source", "target", "permissions"] };

/// The keys of an entry in `spec.networks`.
pub const NETWORK: Schema = Schema {
    path: "spec.networks.NAME",
    keys: &[
        "aliases",
        "ipv4Address",
        "ipv6Address",
        "macAddress",
        "external",
        "engineName",
        "driver",
        "driverOptions",
        "internal",
        "ipv6",
        "subnets",
    ],
};

/// The keys of an item in a network's `subnets`.
pub const SUBNET: Schema =
    Schema { path: "spec.networks.NAME.subnets[]", keys: &["subnet", "gateway", "ipRange"] };

/// The keys allowed under `spec.resources` in a workload manifest.
pub const RESOURCES: Schema = Schema {
    path: "spec.resources",
    keys: &[
        "cpus",
        "cpuShares",
        "memory",
        "memoryReservation",
        "memorySwap",
        "cpuset",
        "cpuBind",
        "pids",
        "gpus",
        "storage",
    ],
};

/// The keys of a `spec.ulimits` value that is given as a mapping.
pub const ULIMIT: Schema = Schema { path: "spec.ulimits.NAME", keys: &["soft", "hard"] };

/// The keys allowed under `spec.restart` in a workload manifest.
pub const RESTART: Schema = Schema {
    path: "spec.restart",
    keys: &["policy", "maxRetries", "delay", "maxDelay", "stuck", "recreate"],
};

/// The keys allowed under `spec.update` in a workload manifest.
pub const UPDATE: Schema = Schema {
    path: "spec.update",
    keys: &["strategy", "verifyFor", "progressDeadline", "onFailure", "snapshot", "poll", "window"],
};

/// The keys allowed under `spec.update.window` in a workload manifest.
pub const UPDATE_WINDOW: Schema =
    Schema { path: "spec.update.window", keys: &["days", "start", "end", "timeZone"] };

/// The keys allowed under `spec.cron` in a workload manifest.
pub const CRON: Schema = Schema { path: "spec.cron", keys: &["schedule", "timeZone"] };

/// The keys allowed under `spec.stop` in a workload manifest.
pub const STOP: Schema = Schema { path: "spec.stop", keys: &["signal", "grace"] };

/// The keys allowed under `spec.hooks` in a workload manifest.
pub const HOOKS: Schema = Schema {
    path: "spec.hooks",
    keys: &["postStart", "postStartTimeout", "preStop", "preStopTimeout"],
};

/// The keys of an item of `spec.hooks.postStart` or `spec.hooks.preStop`.
pub const HOOK: Schema = Schema {
    path: "spec.hooks.postStart[]",
    keys: &["command", "user", "privileged", "workingDir", "env"],
};

/// The keys allowed under `spec.healthCheck` in a workload manifest.
pub const HEALTH_CHECK: Schema = Schema {
    path: "spec.healthCheck",
    keys: &[
        "test",
        "interval",
        "timeout",
        "startPeriod",
        "startInterval",
        "retries",
        "onUnhealthy",
    ],
};

/// The keys of a `spec.dependsOn` value that is given as a mapping.
pub const DEPENDENCY: Schema =
    Schema { path: "spec.dependsOn.NAME", keys: &["condition", "onUpdate", "required"] };

/// The keys allowed under `spec.log` in a workload manifest.
pub const LOG: Schema =
    Schema { path: "spec.log", keys: &["driver", "maxSize", "maxFiles", "options"] };

/// The keys allowed under `spec.models` and under `spec.knowledge` in a workload manifest.
pub const CATALOG_MOUNT: Schema =
    Schema { path: "spec.models", keys: &["bindPath", "permissions", "items"] };

/// The keys of an entry in `spec.models.items` or `spec.knowledge.items`.
pub const MOUNTED_ITEM: Schema = Schema { path: "spec.models.items[]", keys: &["name"] };

/// The keys allowed under `spec.compose` in a workload manifest.
pub const COMPOSE: Schema =
    Schema { path: "spec.compose", keys: &["project", "alternateName", "anonymousVolumes"] };

/// The keys allowed under `metadata` in a `Model` or `Knowledge` manifest.
pub const ITEM_METADATA: Schema = Schema { path: "metadata", keys: &["name"] };

/// The keys allowed under `spec` in a `Model` or `Knowledge` manifest.
pub const ITEM: Schema =
    Schema { path: "spec", keys: &["registry", "repo", "revision", "files", "format"] };

/// The keys allowed under `spec.placement` in a cluster workload's manifest.
pub const PLACEMENT: Schema = Schema {
    path: "spec.placement",
    keys: &["node", "selector", "pool", "replicas", "rescheduleAfter", "stopAfterDisconnect"],
};

/// The keys allowed under `spec.rollout` in a cluster workload's manifest.
pub const ROLLOUT: Schema = Schema {
    path: "spec.rollout",
    keys: &["batch", "canary", "soak", "maxFailures", "onFailure", "progressDeadline"],
};

/// The keys allowed under `metadata` in a `Node` manifest.
pub const NODE_METADATA: Schema = Schema { path: "metadata", keys: &["name", "labels"] };

/// The keys allowed under `spec` in a `Node` manifest.
pub const NODE: Schema =
    Schema { path: "spec", keys: &["pool", "bypass", "test", "heartbeat", "env"] };

/// The keys allowed under `metadata` in a `Registry` manifest.
pub const REGISTRY_METADATA: Schema = Schema { path: "metadata", keys: &["name"] };

/// The keys allowed under `spec` in a `Registry` manifest.
pub const REGISTRY: Schema =
    Schema { path: "spec", keys: &["type", "url", "username", "password", "ca", "insecure"] };

/// The keys of a registry's `spec.password` when it is given as a mapping.
pub const PASSWORD: Schema = Schema { path: "spec.password", keys: &["file", "secret"] };

/// The keys allowed under `metadata` in a `Secret` manifest.
pub const SECRET_METADATA: Schema = Schema { path: "metadata", keys: &["name", "application"] };

/// The keys allowed under `spec` in a `Secret` manifest.
pub const SECRET: Schema = Schema { path: "spec", keys: &["value", "valueBase64"] };

/// The schemas of all mappings in a workload manifest.
#[cfg(test)]
pub const ALL: &[&Schema] = &[
    &DOCUMENT,
    &METADATA,
    &SPEC,
    &ENV_VALUE,
    &ENV_FILE,
    &VOLUME,
    &CONFIG,
    &DEVICE,
    &NETWORK,
    &SUBNET,
    &ULIMIT,
    &RESOURCES,
    &RESTART,
    &CRON,
    &UPDATE,
    &UPDATE_WINDOW,
    &STOP,
    &HOOKS,
    &HOOK,
    &HEALTH_CHECK,
    &DEPENDENCY,
    &LOG,
    &CATALOG_MOUNT,
    &MOUNTED_ITEM,
    &COMPOSE,
];
