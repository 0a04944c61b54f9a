//! Builds sample workload statuses and state transitions for tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::ids::{BootId, ContainerId, DnsLabel, Source, Uid, WorkloadKey};
use bargee::domain::message::Message;
use bargee::domain::record::Desired;
use bargee::domain::record::container::{Exit, ExitReason};
use bargee::domain::spec::workload::{Spec, WorkloadManifest};
use bargee::domain::status::reason::{Pull, PullStage, StatusReason};
use bargee::domain::status::state::{RuntimeState, State};
use bargee::domain::status::transition::{Transition, TransitionReason};
use bargee::domain::status::workload::{RolloutPhase, WorkloadStatus};
use bargee::domain::time::BootInstant;

use super::{NOW, WEB};

/// Returns the status of a running workload.
pub fn view(application: &str, name: &str, uid: &str) -> WorkloadStatus {
    let label = |text| DnsLabel::parse(text).unwrap();
    let key = WorkloadKey { application: label(application), name: label(name) };
    let manifest = format!(r#"{{"kind":"Workload","metadata":{{"name":"{name}"}}}}"#);
    WorkloadStatus {
        limits: Default::default(),
        uid: Uid::new(uid),
        manifest: Arc::new(WorkloadManifest {
            key,
            labels: BTreeMap::new(),
            spec: Spec::new("nginx:1.27"),
            json: manifest.into(),
        }),
        rollback_manifests: Vec::new(),
        kept_images: Vec::new(),
        is_verifying_rollout: false,
        rollout_phase: RolloutPhase::Complete,
        rejected_resize: None,
        observed_at: Some(BootInstant(0)),
        is_unresponsive: false,
        source: Source::Local,
        is_one_off: false,
        desired: Desired::Running,
        generation: 1,
        observed_generation: 1,
        state: State::RunningOk,
        reason: StatusReason::Running { unhealthy: None, crash_looping: false },
        next_attempt: None,
        awaits_resume: false,
        unmet_dependencies: Vec::new(),
        blocking_dependents: Vec::new(),
        state_since: BootInstant(0),
        runtime_state: RuntimeState::Running,
        health: None,
        pull: None,
        pull_progress_at: None,
        pull_error_reason: None,
        container: Some(ContainerId::new(format!("c-{name}"))),
        container_name: Some(format!("bargee-{name}-00000001")),
        pid: 77,
        started_at_ms: NOW.wall_ms - 61_000,
        previous_process: None,
        run_observed_at: None,
        ip: Some("10.0.0.2".into()),
        ports: vec!["0.0.0.0:8080->80/tcp".into()],
        image: None,
        image_id: "sha256:abc".into(),
        created_at_ms: NOW.wall_ms - 90_000,
        exit_code: None,
        exit_error: String::new(),
        error_message: Message::default(),
        last_error: Message::default(),
        last_error_at_ms: 0,
        restart_count: 0,
        failure_count: 0,
        failed_update: None,
        failed_output: Arc::default(),
        output_pending: false,
        update_will_retry: false,
    }
}

/// Returns the status of a stopped workload that has never run.
pub fn stopped(application: &str, name: &str, uid: &str) -> WorkloadStatus {
    WorkloadStatus {
        desired: Desired::Stopped,
        state: State::StoppedOk,
        reason: StatusReason::Stopped,
        runtime_state: RuntimeState::Stopped,
        container: None,
        container_name: None,
        pid: 0,
        started_at_ms: 0,
        previous_process: None,
        run_observed_at: None,
        ip: None,
        ports: Vec::new(),
        image_id: String::new(),
        observed_generation: 0,
        ..view(application, name, uid)
    }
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
        container: None,
    })
}

/// Returns the reason of a workload that exited with code 1 and waits for restart number `restart`.
pub fn restarting(restart: u64) -> StatusReason {
    let reason = ExitReason::Exited { code: 1, error: String::new() };
    let exit = Exit::new(None, 1, reason);
    StatusReason::Restarting { exit, restart }
}

/// Returns the reason of a workload whose image is being downloaded.
pub fn downloading(attempt: u32) -> StatusReason {
    let stage = PullStage::Downloading { attempt, last_failure: None };
    StatusReason::Pulling(Pull { image: "nginx:1.27".into(), stage })
}
