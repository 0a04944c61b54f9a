//! Observable differences between the supported container engines.

use crate::domain::runtime::Capabilities;

/// Selects which real engine a [`FakeEngine`](super::FakeEngine) imitates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EngineBehavior {
    /// The product name that the fake engine reports, such as `docker`.
    pub name: &'static str,
    /// Length of container ids in hex digits, a multiple of 16. Short ids keep traces readable.
    pub id_digits: usize,
    /// Whether a container that has exited or failed to start must be recreated to run again, as on
    /// CRI engines. If so, each container has its own pod sandbox. The sandbox is created before
    /// the container, removed with the container, and stopped by a reboot.
    pub recreate_on_restart: bool,
    /// Containers keep running when the engine stops.
    pub live_restore: bool,
    /// A signaled container is reported as `stopping` until its process exits.
    pub reports_stopping: bool,
    /// Whether the fake engine delivers container events late, and some of them twice.
    pub delays_events: bool,
    /// Updated resource limits revert to the initial ones when the container exits.
    pub resets_limits_on_exit: bool,
    /// Whether the engine runs health checks itself. Otherwise the agent has to run them.
    pub runs_health_checks: bool,
}

impl EngineBehavior {
    /// The behavior of Docker with its default configuration.
    pub const DOCKER: Self = Self {
        name: "docker",
        id_digits: 16,
        recreate_on_restart: false,
        live_restore: false,
        reports_stopping: false,
        delays_events: false,
        resets_limits_on_exit: false,
        runs_health_checks: true,
    };

    /// The behavior of Docker with `live-restore` enabled.
    pub const DOCKER_LIVE_RESTORE: Self = Self { live_restore: true, ..Self::DOCKER };

    /// The behavior of Podman with its default configuration.
    pub const PODMAN: Self = Self {
        name: "podman",
        reports_stopping: true,
        delays_events: true,
        resets_limits_on_exit: true,
        runs_health_checks: false,
        ..Self::DOCKER_LIVE_RESTORE
    };

    /// The behavior of containerd, or another engine that is used through the CRI.
    pub const CRI: Self = Self {
        name: "containerd",
        recreate_on_restart: true,
        runs_health_checks: false,
        ..Self::DOCKER_LIVE_RESTORE
    };

    /// Returns the capabilities that bargee's client reports for this engine.
    pub fn capabilities(&self) -> Capabilities {
        // The Docker client does not check whether `live-restore` is enabled.
        let is_docker = self.name == Self::DOCKER.name;
        Capabilities {
            live_restore: self.live_restore && !is_docker,
            recreate_on_restart: self.recreate_on_restart,
            agent_runs_probes: !self.runs_health_checks,
            binds_host_at_create: !is_docker,
            pulls_without_sizes: false,
        }
    }
}
