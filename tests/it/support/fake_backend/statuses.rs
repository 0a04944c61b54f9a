//! Builds sample workload statuses and state transitions for tests.

use std::sync::Arc;

use bargee::domain::ids::{BootId, ContainerId, DnsLabel, Source, Uid, WorkloadKey};
use bargee::domain::message::Message;
use bargee::domain::record::{Desired, Exit, ExitReason};
use bargee::domain::spec::{Spec, WorkloadManifest};
use bargee::domain::status::{
    ContainerStatus, FailureStatus, Pull, PullStage, PullStatus, RolloutPhase, RolloutStatus,
    RuntimeState, State, StatusReason, Transition, TransitionReason, WaitStatus, WorkloadStatus,
};
use bargee::domain::time::BootInstant;

use super::{NOW, WEB};

/// Returns the status of a running workload.
pub fn view(application: &str, name: &str, uid: &str) -> WorkloadStatus {
    let label = |text| DnsLabel::parse(text).unwrap();
    let key = WorkloadKey { application: label(application), name: label(name) };
    let manifest = format!(r#"{{"kind":"Workload","metadata":{{"name":"{name}"}}}}"#);
    WorkloadStatus {
        uid: Uid::new(uid),
        manifest: Arc::new(WorkloadManifest {
            key,
            labels: Default::default(),
            spec: Spec::new("nginx:1.27"),
            json: manifest.into(),
        }),
        source: Source::Local,
        instance: None,
        is_one_off: false,
        cron: None,
        desired: Desired::Running,
        generation: 1,
        observed_generation: 1,
        state: State::RunningOk,
        reason: StatusReason::Running { unhealthy: None, crash_looping: false },
        next_attempt: None,
        state_since: BootInstant(0),
        runtime_state: RuntimeState::Running,
        health: None,
        created_at_ms: NOW.wall_ms - 90_000,
        container: ContainerStatus {
            generation: 1,
            lacks_manifest: false,
            limits: Default::default(),
            gpus: Box::default(),
            observed_at: Some(BootInstant(0)),
            is_unresponsive: false,
            id: Some(ContainerId::new(format!("c-{name}"))),
            name: Some(format!("bargee-{name}-00000001")),
            pid: 77,
            has_started: true,
            started_at_ms: NOW.wall_ms - 61_000,
            run_observed_at: None,
            ip: Some("10.0.0.2".into()),
            ports: vec!["0.0.0.0:8080->80/tcp".into()],
            image: None,
            image_id: "sha256:abc".into(),
            anonymous_volumes: Vec::new(),
            exit_code: None,
            exit_error: String::new(),
            last_exit: None,
            previous_run: None,
            replaced_output: None,
        },
        pull: PullStatus::default(),
        waits: WaitStatus {
            awaits_resume: false,
            unmet_dependencies: Vec::new(),
            blocking_dependents: Default::default(),
        },
        failures: FailureStatus {
            message: Message::default(),
            last_error: Message::default(),
            last_error_at_ms: 0,
            restart_count: 0,
            attempts: 0,
        },
        rollout: RolloutStatus {
            rollback_manifests: Vec::new(),
            kept_images: Vec::new(),
            digest: None,
            pinned_image_id: None,
            snapshot: None,
            is_verifying: false,
            is_outdated: false,
            running_since: None,
            phase: RolloutPhase::Complete,
            rejected_resize: None,
            previous_process: None,
            failed_update: None,
            failed_output: Arc::default(),
            output_pending: false,
            will_retry: false,
            failure_cause: None,
        },
    }
}

/// Returns the workload status `status` after applying `change` to it.
pub fn modified(
    mut status: WorkloadStatus,
    change: impl FnOnce(&mut WorkloadStatus),
) -> WorkloadStatus {
    change(&mut status);
    status
}

/// Returns the status of a stopped workload that has never run.
pub fn stopped(application: &str, name: &str, uid: &str) -> WorkloadStatus {
    modified(view(application, name, uid), |status| {
        status.desired = Desired::Stopped;
        status.state = State::StoppedOk;
        status.reason = StatusReason::Stopped;
        status.runtime_state = RuntimeState::Stopped;
        status.container.id = None;
        status.container.name = None;
        status.container.pid = 0;
        status.container.has_started = false;
        status.container.started_at_ms = 0;
        status.rollout.previous_process = None;
        status.container.run_observed_at = None;
        status.container.ip = None;
        status.container.ports = Vec::new();
        status.container.image_id = String::new();
        status.observed_generation = 0;
    })
}

/// Returns a state transition of the workload `shop/web`.
pub fn transition(from: Option<State>, to: State, message: impl Into<Message>) -> Arc<Transition> {
    Arc::new(Transition {
        at_ms: NOW.wall_ms,
        at: NOW.instant,
        boot: BootId::new("b007"),
        reason: TransitionReason::Engine,
        uid: Uid::new(WEB),
        key: "shop/web".into(),
        generation: 1,
        from,
        to,
        health: None,
        message: message.into(),
        exit_code: None,
        container: None,
        traffic: Default::default(),
    })
}

/// Returns the status reason of a workload that exited with code 1 and waits for restart number
/// `restart`.
pub fn restarting(restart: u64) -> StatusReason {
    let reason = ExitReason::Exited { code: 1, error: String::new() };
    let exit = Exit::new(None, std::num::NonZeroU64::new(1), reason);
    StatusReason::Restarting { exit, restart }
}

/// Turns `status` into that of a crash-looping workload: its container exited with `code` 5 s ago,
/// and its third restart is due in 32 s.
pub fn crashed(status: WorkloadStatus, code: i32) -> WorkloadStatus {
    let reason = ExitReason::Exited { code, error: String::new() };
    let exit = Exit::new(None, std::num::NonZeroU64::new(1), reason);
    let error = Message::from(format!("exitCode={code} oomKilled=false"));
    modified(status, |status| {
        (status.state, status.runtime_state) = (State::PendingStarting, RuntimeState::Exiting);
        status.reason = StatusReason::Restarting { exit: exit.clone(), restart: 3 };
        status.next_attempt = Some(BootInstant(NOW.instant.0 + 32_000));
        (status.container.pid, status.container.ip) = (0, None);
        status.container.ports.clear();
        status.container.exit_code = Some(code);
        status.container.last_exit = Some(Box::new(exit));
        (status.failures.message, status.failures.last_error) = (error.clone(), error);
        (status.failures.last_error_at_ms, status.failures.restart_count) =
            (NOW.wall_ms - 5_000, 2);
    })
}

/// Turns `status` into that of a workload whose update to generation 2 failed and was rolled back.
pub fn rolled_back(status: WorkloadStatus) -> WorkloadStatus {
    let error = Message::from("exited with code 1");
    modified(status, |status| {
        let desired = &mut Arc::make_mut(&mut status.manifest).spec.image;
        status.container.image = Some(std::mem::replace(desired, "nginx:1.28".into()));
        (status.generation, status.rollout.phase) = (2, RolloutPhase::RolledBack);
        (status.rollout.failed_update, status.rollout.will_retry) =
            (Some((2, error.clone())), true);
        status.next_attempt = Some(BootInstant(NOW.instant.0 + 300_000));
        status.reason = StatusReason::RolledBack {
            generation: 2,
            error,
            next_attempt: Some(2),
            unhealthy: None,
        };
    })
}

/// Returns the status reason of a workload whose image is being downloaded.
pub fn downloading(attempt: u32) -> StatusReason {
    let stage = PullStage::Downloading { attempt, last_failure: None };
    StatusReason::Pulling(Pull { image: "nginx:1.27".into(), stage })
}
