//! Workloads and transitions to begin with.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::cause::Cause;
use bargee::domain::declared::{Declared, Spec};
use bargee::domain::names::{BootId, ContainerId, Key, Label, Source, Uid};
use bargee::domain::record::Desired;
use bargee::domain::time::Tick;
use bargee::domain::view::{RuntimeState, State, Transition, View};

use super::{NOW, WEB};

/// A running workload.
pub fn view(application: &str, name: &str, uid: &str) -> View {
    let label = |text| Label::parse(text).unwrap();
    let key = Key { application: label(application), name: label(name) };
    let manifest = format!(r#"{{"kind":"Workload","metadata":{{"name":"{name}"}}}}"#);
    View {
        limits: Default::default(),
        uid: Uid::new(uid),
        declared: Arc::new(Declared {
            key,
            labels: BTreeMap::new(),
            spec: Spec::new("nginx:1.27"),
            manifest: manifest.into(),
        }),
        returns_to: Vec::new(),
        kept_images: Vec::new(),
        on_probation: false,
        source: Source::Local,
        is_errand: false,
        desired: Desired::Running,
        generation: 1,
        observed_generation: 1,
        state: State::RunningOk,
        info: String::new(),
        next_attempt: None,
        awaits_resume: false,
        waits_for: Vec::new(),
        held_by: Vec::new(),
        state_since: Tick(0),
        runtime_state: RuntimeState::Running,
        health: None,
        pull: None,
        pull_moved_at: None,
        pull_trouble: None,
        container: Some(ContainerId::new(format!("c-{name}"))),
        instance: Some(format!("bargee-{name}-00000001")),
        pid: 77,
        started_at_ms: NOW.wall_ms - 61_000,
        beside: None,
        run_seen: None,
        ip: Some("10.0.0.2".into()),
        ports: vec!["0.0.0.0:8080->80/tcp".into()],
        image: None,
        image_id: "sha256:abc".into(),
        created_at_ms: NOW.wall_ms - 90_000,
        exit_code: None,
        exit_error: String::new(),
        error_message: String::new(),
        last_error: String::new(),
        last_error_at_ms: 0,
        restart_count: 0,
        failure_count: 0,
        failed_update: None,
        failed_output: Arc::default(),
        awaits_output: false,
        update_retries: false,
    }
}

/// A stopped workload, never run.
pub fn stopped(application: &str, name: &str, uid: &str) -> View {
    View {
        desired: Desired::Stopped,
        state: State::StoppedOk,
        runtime_state: RuntimeState::Stopped,
        container: None,
        instance: None,
        pid: 0,
        started_at_ms: 0,
        beside: None,
        run_seen: None,
        ip: None,
        ports: Vec::new(),
        image_id: String::new(),
        observed_generation: 0,
        ..view(application, name, uid)
    }
}

/// A change of state of shop/web.
pub fn transition(from: Option<State>, to: State, info: &str) -> Arc<Transition> {
    Arc::new(Transition {
        at_ms: NOW.wall_ms,
        at: NOW.tick,
        boot: BootId::new("b007"),
        cause: Cause::Engine,
        uid: Uid::new(WEB),
        key: "shop/web".into(),
        generation: 1,
        from,
        to,
        health: None,
        info: info.into(),
        container: None,
    })
}
