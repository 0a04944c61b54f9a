//! Helpers that tests use to send requests, trigger container events and query the state of the
//! test world.

use std::sync::Arc;

use super::{FaultPoint, World};
use crate::domain::ids::{ContainerId, RequestId, Source, TaskId, Uid};
use crate::domain::protocol::{
    Apply, Change, ContainerAction, ContainerEvent, Event, Found, Request, Response, WorkloadAction,
};
use crate::domain::record::WorkloadRecord;
use crate::domain::runtime::{Capabilities, ContainerState, EngineErrorKind, EngineInfo, Health};
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::{State, TaskState, WorkloadStatus};

impl World {
    /// Returns the event that reports an open event stream, with the fake engine's capabilities.
    pub fn stream_up_event(&self) -> Event {
        let recreate_on_restart = self.engine.model.behavior.recreate_on_restart;
        let agent_runs_probes = !self.engine.model.behavior.runs_health_checks;
        let capabilities = Capabilities {
            live_restore: recreate_on_restart,
            recreate_on_restart,
            agent_runs_probes,
            ..self.engine.model.behavior.capabilities()
        };
        Event::StreamUp(EngineInfo { capabilities, ..EngineInfo::default() })
    }

    /// Sends a request to the reconciler. Returns `None` if no response came, for example because
    /// the agent crashed.
    pub fn try_request(&mut self, request: Request) -> Option<Response> {
        let request_id = self.next_request_id();
        self.feed(Event::Request(request_id, request));
        self.responses.remove(&request_id)
    }

    /// Returns an unused request ID.
    pub fn next_request_id(&mut self) -> RequestId {
        self.counters.last_id += 1;
        RequestId(self.counters.last_id)
    }

    pub fn send_request(&mut self, request: Request) -> Response {
        self.try_request(request).expect("the request should get a response")
    }

    /// Builds an apply request for the manifests, with a fresh UID for each.
    pub fn build_apply(&mut self, manifests: &[&Arc<WorkloadManifest>]) -> Request {
        let uids = manifests.iter().map(|_| {
            self.counters.last_id += 1;
            Uid::new(format!("uid-{}", self.counters.last_id))
        });
        let uids = uids.collect();
        let manifest = manifests.iter().map(|d| (*d).clone()).collect();
        Request::Apply(Apply {
            source: Source::Local,
            manifests: manifest,
            control_plane: None,
            registries: Vec::new(),
            items: Vec::new(),
            uids,
            dry_run: false,
            prune: false,
            start: false,
            atomic: false,
            overcommit: false,
            keep: Default::default(),
            recreate: Default::default(),
            rerun: false,
            secrets: Vec::new(),
            host_listeners: Vec::new(),
            image_choice: Default::default(),
            found: Box::new(Found { image_ids: self.engine.tags.clone(), ..Found::default() }),
        })
    }

    pub fn apply(&mut self, manifests: &[&Arc<WorkloadManifest>]) -> Vec<(u64, Change)> {
        let request = self.build_apply(manifests);
        match self.send_request(request) {
            Response::Applied(applied, ..) => {
                applied.iter().map(|a| (a.generation, a.change)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn request_action(&mut self, name: &str, action: WorkloadAction) -> TaskId {
        let uid = self.status_of(name).uid.clone();
        match self.send_request(Request::Action(action, uid)) {
            Response::Accepted(task) => task,
            other => panic!("{other:?}"),
        }
    }

    pub fn task_state(&self, id: TaskId) -> TaskState {
        self.tasks[&id].state
    }

    pub fn status_of(&self, name: &str) -> &WorkloadStatus {
        let mut statuses = self.workload_statuses.values();
        statuses
            .find(|v| v.manifest.key.name.as_str() == name)
            .expect("the workload should have a published status")
    }

    pub fn state(&self, name: &str) -> State {
        self.status_of(name).state
    }

    pub fn stored_record(&self, name: &str) -> &WorkloadRecord {
        let mut rows = self.store.durable.rows.values();
        rows.find(|r| r.manifest.key.name.as_str() == name)
            .expect("the workload should have a stored record")
    }

    /// Returns the ID of the named workload's current container.
    pub fn container_id(&self, name: &str) -> ContainerId {
        self.status_of(name).container.id.clone().expect("the workload should have a container")
    }

    /// Makes the workload's process exit with `code` and delivers the exit event to the reconciler.
    pub fn exit(&mut self, name: &str, code: i32) {
        let event = self.exit_silently(name, code);
        self.feed(event);
    }

    /// Makes the workload's process exit with `code`, and returns the exit event so that the test
    /// can deliver it later.
    pub fn exit_silently(&mut self, name: &str, code: i32) -> Event {
        let id = self.container_id(name);
        assert_eq!(
            self.engine.find_mut(id.as_str()).state,
            ContainerState::Running,
            "{name} is not running"
        );
        self.engine.model.exit(id.as_str(), code, self.engine.wall_ns(self.now));
        Event::Container(self.engine.model.take_events().remove(0))
    }

    /// Sets the health of the workload's container on the engine, and returns the event without
    /// delivering it.
    pub fn set_health_silently(&mut self, name: &str, health: Health) -> ContainerEvent {
        let id = self.container_id(name);
        let container = self.engine.find_mut(id.as_str());
        assert!(container.health.is_some(), "{name} has no health check");
        container.health = Some(health);
        let uid = container.labels().uid.clone();
        ContainerEvent { id, uid, action: ContainerAction::Changed }
    }

    /// Sets the health of the workload's container and delivers the event to the reconciler.
    pub fn set_health(&mut self, name: &str, health: Health) {
        let event = self.set_health_silently(name, health);
        self.feed(Event::Container(event));
    }

    pub fn fail_next(&mut self, point: FaultPoint, kinds: &[EngineErrorKind]) {
        self.engine.fail_next(point, kinds);
    }

    /// Returns the number of logged engine calls that start with `prefix`.
    pub fn call_count(&self, prefix: &str) -> usize {
        self.engine.calls.iter().filter(|call| call.starts_with(prefix)).count()
    }

    pub fn container_count(&self) -> usize {
        self.engine.model.containers.len()
    }

    pub fn running_count(&self) -> usize {
        self.engine.running_count()
    }
}
