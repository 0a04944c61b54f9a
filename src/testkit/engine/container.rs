//! The state of one fake container, and how listings and inspections report it.

use std::sync::Arc;

use crate::domain::ids::{ContainerId, Uid};
use crate::domain::message::Message;
use crate::domain::runtime::health::failure_message;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, Health, HealthResult, OwnerLabels,
};
use crate::domain::spec::Resources;

/// A container of a [`FakeEngine`](super::FakeEngine).
#[derive(Clone, Debug, PartialEq)]
pub struct FakeContainer {
    /// The container id. Ids are never reused.
    pub id: ContainerId,
    /// The container name, unique within the engine.
    pub name: String,
    /// The container's ownership labels; `None` if bargee did not create the container.
    pub labels: Option<OwnerLabels>,
    /// The image reference that the container was created with.
    pub image: Arc<str>,
    /// The ID of the container's image. Empty unless a test sets it.
    pub image_id: String,
    /// The network that must exist when the container starts, if any.
    pub network: Option<String>,
    /// The container state that the engine reports.
    pub state: ContainerState,
    /// The container's last start time in Unix nanoseconds; 0 if it never ran.
    pub started_at_ns: u64,
    /// The container's last exit time in Unix nanoseconds, or 0. As on Docker, a restart does not
    /// reset it.
    pub ended_at_ns: u64,
    /// The exit code of the container's most recent process.
    pub exit_code: i32,
    /// The PID that the container's process got when the container was last started.
    pub last_pid: u32,
    /// How many times the container was started successfully.
    pub runs: u32,
    /// The container's health status since it was last started; `None` if it has no health check.
    pub health: Option<Health>,
    /// Whether the bargee agent, and not the engine, runs this container's health check. If so, the
    /// engine reports no health status.
    pub agent_runs_check: bool,
    /// The container's current resource limits.
    pub limits: Resources,
    /// The resource limits that the container was created with.
    pub initial_limits: Resources,
    /// The container's sandbox was stopped, for example by a reboot.
    pub sandbox_stopped: bool,
    /// Whether the container's process is gone although the engine has not noticed and still
    /// reports `state`.
    pub process_lost: bool,
    /// The paths at which the container has anonymous volumes.
    pub anonymous_volumes: Vec<String>,
}

impl FakeContainer {
    /// Returns a container that was never started and has no network, health check or limits.
    pub fn new(id: ContainerId, name: &str, tags: Option<OwnerLabels>, image: Arc<str>) -> Self {
        Self {
            id,
            name: name.to_owned(),
            labels: tags,
            image,
            image_id: String::new(),
            network: None,
            state: ContainerState::Created,
            started_at_ns: 0,
            ended_at_ns: 0,
            exit_code: 0,
            last_pid: 0,
            runs: 0,
            health: None,
            agent_runs_check: false,
            limits: Resources::default(),
            initial_limits: Resources::default(),
            sandbox_stopped: false,
            process_lost: false,
            anonymous_volumes: Vec::new(),
        }
    }

    /// Returns the ownership labels that bargee set on the container.
    ///
    /// # Panics
    /// If bargee did not create the container.
    pub fn labels(&self) -> &OwnerLabels {
        self.labels.as_ref().expect("the container has bargee's labels")
    }

    /// Returns the container's ownership labels for editing. Panics if bargee did not create the
    /// container.
    pub fn labels_mut(&mut self) -> &mut OwnerLabels {
        self.labels.as_mut().expect("the container has bargee's labels")
    }

    /// Returns the process id that the engine reports; 0 if it reports no process.
    pub fn pid(&self) -> u32 {
        if self.state.is_live() { self.last_pid } else { 0 }
    }

    /// Returns true if the container has a process.
    pub fn is_live(&self) -> bool {
        self.state.is_live() && !self.process_lost
    }

    /// Returns true if the container's name differs from the name that bargee recorded in its
    /// labels.
    pub fn is_misnamed(&self) -> bool {
        self.labels.as_ref().is_some_and(|tags| tags.container_name.as_str() != self.name)
    }

    /// Returns the UID of the workload that owns the container. `None` if bargee did not create the
    /// container, or its name differs from the one in its labels.
    pub fn owner(&self) -> Option<&Uid> {
        self.labels.as_ref().filter(|_| !self.is_misnamed()).map(|tags| &tags.uid)
    }

    pub(super) fn summary(&self) -> Option<ContainerSummary> {
        let tags = self.labels.clone()?;
        let misnamed = self.is_misnamed();
        let (id, phase) = (self.id.clone(), self.state.clone());
        let health =
            self.health.filter(|_| phase == ContainerState::Running && !self.agent_runs_check);
        Some(ContainerSummary {
            id,
            state: phase,
            labels: tags,
            misnamed,
            health,
            max_uptime: None,
        })
    }

    /// Returns the result of inspecting the container.
    pub fn details(&self) -> ContainerDetails {
        ContainerDetails {
            id: self.id.clone(),
            state: self.state.clone(),
            labels: self.labels.clone().map(Box::new),
            started_at_ns: self.started_at_ns,
            ended_at_ns: if self.state.is_live() { 0 } else { self.ended_at_ns },
            exit_code: self.exit_code,
            oom_killed: false,
            exit_code_unreliable: false,
            has_restart_policy: false,
            error: String::new(),
            pid: self.pid(),
            ip: None,
            ports: Vec::new(),
            image_id: self.image_id.clone(),
            stop_signal: None,
            health: self.health_result().filter(|_| !self.agent_runs_check),
            anonymous_volumes: self.anonymous_volumes.clone(),
            has_linked_devices: false,
        }
    }

    /// Returns the result of the health check, whether the engine or the agent runs it.
    pub fn health_result(&self) -> Option<HealthResult> {
        let failure = |health| match health {
            Health::Unhealthy => failure_message(1, "bad"),
            Health::Starting | Health::Healthy => Message::default(),
        };
        self.health.map(|health| HealthResult { health, last_failure: failure(health) })
    }
}
