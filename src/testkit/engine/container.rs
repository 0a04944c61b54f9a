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
    /// bargee's labels; `None` for a foreign container.
    pub labels: Option<OwnerLabels>,
    /// The image reference given at creation.
    pub image: Arc<str>,
    /// The network that must exist when the container starts, if any.
    pub network: Option<String>,
    /// The state that the engine reports.
    pub state: ContainerState,
    /// Start of the last run in Unix nanoseconds; 0 if the container never ran.
    pub started_at_ns: u64,
    /// Time of the last exit in Unix nanoseconds, or 0. As on Docker, a restart keeps it.
    pub ended_at_ns: u64,
    /// Exit code of the last run.
    pub exit_code: i32,
    /// Process id of the last run.
    pub last_pid: u32,
    /// Number of successful starts.
    pub runs: u32,
    /// Health of the last run; `None` if the container has no health check.
    pub health: Option<Health>,
    /// The agent runs the health check, so the engine does not report `health`.
    pub agent_runs_check: bool,
    /// The current resource limits.
    pub limits: Resources,
    /// The resource limits given at creation.
    pub initial_limits: Resources,
    /// The container's sandbox was stopped, for example by a reboot.
    pub sandbox_stopped: bool,
    /// Whether the container's process is gone although the engine has not noticed and still
    /// reports `state`.
    pub process_lost: bool,
}

impl FakeContainer {
    /// Returns a container that was never started and has no network, health check or limits.
    pub fn new(id: ContainerId, name: &str, tags: Option<OwnerLabels>, image: Arc<str>) -> Self {
        Self {
            id,
            name: name.to_owned(),
            labels: tags,
            image,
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
        }
    }

    /// Returns bargee's labels.
    ///
    /// # Panics
    /// If the container is foreign.
    pub fn labels(&self) -> &OwnerLabels {
        self.labels.as_ref().expect("the container has bargee's labels")
    }

    /// Like [`Self::labels`], but for editing the labels.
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

    /// Returns true if the container's name differs from its instance label.
    pub fn is_misnamed(&self) -> bool {
        self.labels.as_ref().is_some_and(|tags| tags.container_name.as_str() != self.name)
    }

    /// Returns the workload that owns the container, unless it is foreign or misnamed.
    pub fn owner(&self) -> Option<&Uid> {
        self.labels.as_ref().filter(|_| !self.is_misnamed()).map(|tags| &tags.uid)
    }

    pub(super) fn summary(&self) -> Option<ContainerSummary> {
        let tags = self.labels.clone()?;
        let misnamed = self.is_misnamed();
        let (id, phase) = (self.id.clone(), self.state.clone());
        let health =
            self.health.filter(|_| phase == ContainerState::Running && !self.agent_runs_check);
        Some(ContainerSummary { id, state: phase, labels: tags, misnamed, health })
    }

    /// Returns the result of inspecting the container.
    pub fn details(&self) -> ContainerDetails {
        ContainerDetails {
            id: self.id.clone(),
            state: self.state.clone(),
            labels: self.labels.clone(),
            started_at_ns: self.started_at_ns,
            ended_at_ns: if self.state.is_live() { 0 } else { self.ended_at_ns },
            exit_code: self.exit_code,
            oom_killed: false,
            exit_code_unreliable: false,
            error: String::new(),
            pid: self.pid(),
            ip: None,
            ports: Vec::new(),
            image_id: String::new(),
            stop_signal: None,
            health: self.health_result().filter(|_| !self.agent_runs_check),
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
