//! Classifies every key of the Compose specification as honored, ignored or unsupported.
//! `docs/reference/compose.md` lists the same keys.

use super::Project;
use super::values::{is_blank, parse_boolean, scalar};
use crate::compose::EXTENSION_KEY;
use crate::yaml::Value;
use crate::yaml::field::{Field, Members};
use crate::yaml::nearest::did_you_mean;

/// The keys allowed in one kind of Compose mapping, such as a service or a health check. Each
/// string of keys is a space-separated list.
pub struct Keys {
    /// The keys that are converted, or that were already applied when the files were loaded.
    honored: &'static str,
    /// Keys that only cause a warning because they do not affect the container, as
    /// `(keys, reason)`.
    ignored: &'static [(&'static str, &'static str)],
    /// Keys that cause an error because ignoring them would change how the container runs, as
    /// `(keys, default value, reason or advice)`. Setting such a key to its default is allowed.
    unsupported: &'static [(&'static str, &'static str, &'static str)],
}

impl Keys {
    const fn honored(honored: &'static str) -> Self {
        Self { honored, ignored: &[], unsupported: &[] }
    }

    pub fn all(&self) -> impl Iterator<Item = &'static str> {
        let ignored = self.ignored.iter().map(|row| row.0);
        let unsupported = self.unsupported.iter().map(|row| row.0);
        [self.honored].into_iter().chain(ignored).chain(unsupported).flat_map(str::split_whitespace)
    }
}

impl Project<'_> {
    /// Returns the entries of the Compose mapping `field`, after reporting its unknown and
    /// unsupported keys and warning about its ignored keys.
    pub fn section<'f>(&self, field: &'f Field, keys: &Keys) -> Option<Members<'f>> {
        let members = field.mapping("a mapping")?;
        let Value::Mapping(entries) = &field.node.value else { return None };
        for (entry, (key, value)) in entries.iter().zip(members.all()) {
            let has_key = |names: &str| names.split_whitespace().any(|name| name == key);
            if has_key(keys.honored) || key.starts_with("x-") && key != EXTENSION_KEY {
                continue;
            }
            if let Some((_, reason)) = keys.ignored.iter().find(|row| has_key(row.0)) {
                if !is_blank(&value) {
                    let message = format_args!("is ignored, because {reason}");
                    self.warnings.borrow_mut().add(entry.line, || value.path(), message);
                }
            } else if let Some((_, default, why)) = keys.unsupported.iter().find(|r| has_key(r.0)) {
                if !is_default(&value, default) {
                    field.report_key(key, entry.line, format_args!("is not supported: {why}"));
                }
            } else {
                let hint = did_you_mean(key, keys.all());
                field.report_key(key, entry.line, format_args!("is not a Compose key here{hint}"));
            }
        }
        Some(members)
    }
}

fn is_default(field: &Field, default: &str) -> bool {
    let is_same = |text: &str| match parse_boolean(default) {
        Some(default) => parse_boolean(text) == Some(default),
        None => text == default,
    };
    is_blank(field) || scalar(field).is_some_and(is_same)
}

const SWARM: &str = "it only applies to Docker Swarm";
const NO_LABELS: &str = "bargee sets labels only on containers";

pub const PROJECT: Keys = Keys {
    honored: "services volumes networks secrets configs name include x-bargee",
    ignored: &[
        ("version", "it is obsolete; remove it"),
        ("models", "bargee does not use Docker Model Runner"),
    ],
    unsupported: &[],
};

pub const SERVICE: Keys = Keys {
    honored: "image build pull_policy platform entrypoint command working_dir user group_add \
        environment env_file labels label_file extends profiles container_name scale deploy \
        restart stop_signal stop_grace_period healthcheck depends_on logging tty stdin_open init \
        post_start pre_stop \
        runtime privileged read_only cap_add cap_drop security_opt sysctls ulimits pid ipc \
        shm_size oom_score_adj devices device_cgroup_rules gpus cpus cpu_quota cpu_period \
        cpu_shares cpuset mem_limit mem_reservation memswap_limit pids_limit volumes volumes_from \
        tmpfs secrets configs ports expose network_mode networks links mac_address hostname \
        domainname extra_hosts dns dns_search dns_opt annotations userns_mode x-bargee",
    ignored: &[
        ("attach", "bargee deploy does not show the output of containers"),
        ("develop", "it only applies to docker compose watch"),
        ("cpu_count cpu_percent credential_spec", "it only applies to Windows containers"),
        ("pull_refresh_after", "set update.poll under x-bargee to follow a tag"),
    ],
    unsupported: &[
        ("blkio_config", "", "bargee cannot limit block I/O; remove it"),
        ("cgroup", "private", "bargee cannot share the host's cgroup namespace; remove it"),
        ("cgroup_parent", "", "the engine chooses the container's cgroup; remove it"),
        ("cpu_rt_period cpu_rt_runtime", "0", "bargee cannot grant real-time CPU time; remove it"),
        ("external_links", "", "join the other container's network with external: true instead"),
        ("isolation", "default", "it only applies to Windows containers; remove it"),
        ("mem_swappiness", "0", "cgroup v2 has no such setting; limit swap with memswap_limit"),
        ("models", "", "bargee does not use Docker Model Runner; deploy a Model manifest instead"),
        ("oom_kill_disable", "false", "cgroup v2 has no such setting; use oom_score_adj instead"),
        ("pre_start", "", "make the command a service, and list that in depends_on"),
        ("provider", "", "bargee only runs containers; run this service separately"),
        ("storage_opt", "", "bargee passes no options to the storage driver; remove it"),
        ("use_api_socket", "false", "mount the engine's socket under volumes instead"),
        ("uts", "", "bargee cannot share the host's UTS namespace; set hostname instead"),
    ],
};

pub const BUILD: Keys = Keys {
    honored: "context dockerfile dockerfile_inline args target labels tags platforms cache_from \
        cache_to no_cache no_cache_filter pull network extra_hosts shm_size ulimits secrets ssh \
        additional_contexts privileged entitlements provenance sbom",
    ignored: &[("isolation", "it only applies to Windows containers")],
    unsupported: &[],
};

/// The keys of an item in a build's `secrets`.
pub const BUILD_SECRET: Keys = Keys {
    honored: "source target",
    ignored: &[("uid gid mode", "the Dockerfile sets it where it mounts the secret")],
    unsupported: &[],
};

pub const HEALTHCHECK: Keys =
    Keys::honored("test interval timeout retries start_period start_interval disable");
pub const HOOK: Keys = Keys::honored("command user privileged working_dir environment");
pub const LOGGING: Keys = Keys::honored("driver options");
pub const DEPENDENCY: Keys = Keys::honored("condition restart required");
pub const ULIMIT: Keys = Keys::honored("soft hard");
pub const DEVICE: Keys = Keys::honored("source target permissions");

pub const DEPLOY: Keys = Keys {
    honored: "replicas resources restart_policy update_config",
    ignored: &[("mode endpoint_mode labels placement rollback_config", SWARM)],
    unsupported: &[],
};

pub const RESTART_POLICY: Keys = Keys {
    honored: "condition max_attempts",
    ignored: &[("delay window", SWARM)],
    unsupported: &[],
};

pub const UPDATE_CONFIG: Keys = Keys {
    honored: "monitor failure_action",
    ignored: &[
        ("parallelism delay max_failure_ratio", "bargee updates each replica on its own"),
        ("order", "bargee always stops the old container before it starts the new one"),
    ],
    unsupported: &[],
};

pub const RESOURCES: Keys = Keys::honored("limits reservations");
pub const LIMITS: Keys = Keys::honored("cpus memory pids");

pub const RESERVATIONS: Keys = Keys {
    honored: "memory devices",
    ignored: &[("cpus generic_resources", SWARM)],
    unsupported: &[],
};

pub const DEVICE_REQUEST: Keys = Keys {
    honored: "driver count device_ids capabilities",
    ignored: &[],
    unsupported: &[("options", "", "bargee cannot pass options to a GPU driver; remove it")],
};

pub const PORT: Keys = Keys {
    honored: "target published host_ip protocol mode",
    ignored: &[("name app_protocol", "it only describes the port")],
    unsupported: &[],
};

pub const MOUNT: Keys = Keys {
    honored: "type source target read_only bind volume tmpfs",
    ignored: &[("consistency", "it has no effect on Linux")],
    unsupported: &[("image", "", "bargee cannot mount images; copy the files to a volume")],
};

pub const MOUNT_BIND: Keys = Keys {
    honored: "create_host_path propagation selinux",
    ignored: &[],
    unsupported: &[("recursive", "enabled", "bind mounts always include submounts; remove it")],
};

pub const MOUNT_VOLUME: Keys =
    Keys { honored: "nocopy subpath", ignored: &[("labels", NO_LABELS)], unsupported: &[] };

pub const MOUNT_TMPFS: Keys = Keys::honored("size mode");

pub const VOLUME: Keys = Keys {
    honored: "name external driver driver_opts",
    ignored: &[("labels", NO_LABELS)],
    unsupported: &[],
};

/// The keys of the deprecated form `external: {name: ...}` of a volume or network.
pub const EXTERNAL: Keys = Keys::honored("name");

/// The keys of an item in a service's `secrets` or `configs`.
pub const FILE_REFERENCE: Keys = Keys::honored("source target uid gid mode");

/// The keys of a top-level secret or config.
pub const FILE: Keys = Keys {
    honored: "file content environment",
    ignored: &[("name", SWARM), ("labels", NO_LABELS)],
    unsupported: &[
        ("external", "false", "it needs Docker Swarm; use file instead"),
        ("driver driver_opts template_driver", "", "it needs Docker Swarm; use file instead"),
    ],
};

/// The keys of a top-level secret that is external or becomes a secret of a cluster.
pub const SECRET: Keys = Keys {
    honored: "file content environment external name",
    ignored: &[("labels", NO_LABELS)],
    unsupported: &[("driver driver_opts template_driver", "", "it needs Docker Swarm; remove it")],
};

/// The keys of an entry in a service's `networks`.
pub const ATTACHMENT: Keys = Keys {
    honored: "aliases ipv4_address ipv6_address mac_address priority",
    ignored: &[],
    unsupported: &[
        ("driver_opts", "", "bargee passes driver options only for a whole network; remove it"),
        ("gw_priority", "0", "the engine chooses the default gateway; remove it"),
        ("interface_name", "", "the engine names the container's interfaces; remove it"),
        ("link_local_ips", "", "bargee cannot assign link-local addresses; use ipv4_address"),
    ],
};

pub const NETWORK: Keys = Keys {
    honored: "name external driver driver_opts internal enable_ipv6 ipam",
    ignored: &[("attachable", SWARM), ("labels", NO_LABELS)],
    unsupported: &[("enable_ipv4", "true", CREATE_NETWORK)],
};

const CREATE_NETWORK: &str = "create the network with the engine, and declare it external: true";

pub const IPAM: Keys = Keys {
    honored: "config",
    ignored: &[],
    unsupported: &[("driver", "default", CREATE_NETWORK), ("options", "", CREATE_NETWORK)],
};

pub const SUBNET: Keys = Keys {
    honored: "subnet gateway ip_range",
    ignored: &[],
    unsupported: &[("aux_addresses", "", "keep the addresses outside ip_range instead")],
};

#[cfg(test)]
pub const ALL: &[Keys] = &[
    PROJECT,
    SERVICE,
    BUILD,
    BUILD_SECRET,
    HEALTHCHECK,
    HOOK,
    LOGGING,
    DEPENDENCY,
    ULIMIT,
    DEVICE,
    DEPLOY,
    RESTART_POLICY,
    UPDATE_CONFIG,
    RESOURCES,
    LIMITS,
    RESERVATIONS,
    DEVICE_REQUEST,
    PORT,
    MOUNT,
    MOUNT_BIND,
    MOUNT_VOLUME,
    MOUNT_TMPFS,
    VOLUME,
    EXTERNAL,
    FILE_REFERENCE,
    SECRET,
    FILE,
    ATTACHMENT,
    NETWORK,
    IPAM,
    SUBNET,
];
