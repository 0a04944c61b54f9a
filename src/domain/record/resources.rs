//! The resource limits that a container is known to have, and changes to them.

use crate::domain::spec::Resources;
use crate::domain::time::BootInstant;

/// The resource limits that have been applied to a container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AppliedResources {
    /// The resource limits that the container was last known to have.
    pub limits: Resources,
    /// True if the limits were changed after the container was created. Podman forgets such changes
    /// when the container exits, so they are applied again before each start.
    pub resized: bool,
    /// Resource limits that were sent to the engine without a definite response, so the container
    /// may or may not have them.
    pub unconfirmed: Option<Box<Resources>>,
    /// The earliest time at which the agent tries again to change the container's resource limits,
    /// after the engine rejected a change. Limits that are sent along with a container start do not
    /// wait for this time.
    pub retry_at: Option<BootInstant>,
}

impl AppliedResources {
    /// Returns the applied resources of a container that is created with `limits`.
    pub fn at_creation(limits: Resources) -> Self {
        Self { limits, ..Self::default() }
    }
}

/// A change to a container's resource limits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ResourceUpdate {
    /// The resource limits that the container may have before the change. A limit that is set
    /// neither before nor after is not sent to the engine, because removing a memory limit fails on
    /// kernels without memory accounting.
    pub from: Resources,
    /// The container's new resource limits. A limit that is unset is removed from the container.
    pub to: Resources,
}

impl ResourceUpdate {
    pub(crate) fn new(applied: &AppliedResources, to: Resources) -> Self {
        let Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } = applied.limits;
        let (known, sent) = (&applied.limits, applied.unconfirmed.clone().unwrap_or_default());
        let from = Resources {
            cpus_milli: cpus_milli.or(sent.cpus_milli),
            cpu_shares: known.cpu_shares.or(sent.cpu_shares),
            memory_bytes: memory_bytes.or(sent.memory_bytes),
            memory_reservation_bytes: memory_reservation_bytes.or(sent.memory_reservation_bytes),
            memory_swap_bytes: known.memory_swap_bytes.or(sent.memory_swap_bytes),
            cpuset: known.cpuset.clone().or(sent.cpuset),
            cpu_bind: false,
            pids: known.pids.or(sent.pids),
        };
        Self { from, to }
    }

    /// Returns the CPU shares to send to the engine, or `None` if neither the old nor the new
    /// limits set them. Engines cannot unset CPU shares, so removing them sends the kernel's
    /// default value.
    pub(crate) fn cpu_shares(&self) -> Option<u32> {
        const DEFAULT_CPU_SHARES: u32 = 1_024;
        self.to.cpu_shares.or(self.from.cpu_shares.map(|_| DEFAULT_CPU_SHARES))
    }

    /// Returns true if the resource limit selected by `field` is set before or after this change of
    /// limits.
    pub fn touches<T>(&self, field: impl Fn(&Resources) -> Option<T>) -> bool {
        field(&self.from).is_some() || field(&self.to).is_some()
    }
}
