//! Tests of the content of status reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::domain::dependencies::unsatisfiable::tests::new_status;
use crate::domain::ids::{ContainerId, DnsLabel, Source};
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind, ItemSpec, RegistryKind};
use crate::domain::status::{
    Blocker, ItemError, ItemErrorReason, ItemState, ItemStatus, LastPull, ManagedRejection,
    RegistryStatus, RolloutPhase, RuntimeState, State, StatusReason, WorkloadStatus,
};

fn workload(uid: &str, change: impl FnOnce(&mut WorkloadStatus)) -> WorkloadSample {
    let mut status = new_status();
    (status.uid, status.source) = (Uid::new(uid), Source::Managed);
    status.runtime_state = RuntimeState::Running;
    change(&mut status);
    WorkloadSample { status: Arc::new(status), cpu_percent: Some(1.234), memory_bytes: Some(4096) }
}

/// Returns a model or knowledge base whose download failed with `message`.
fn failed_item(kind: ItemKind, name: &str, source: Source, message: &str) -> ItemStatus {
    let name = DnsLabel::parse(name).unwrap();
    let (registry, repo) = (name.clone(), "a/b".to_owned());
    let spec = ItemSpec { registry, repo, revision: None, files: Vec::new(), format: None };
    let controller_id = (source == Source::Managed).then(|| "id".to_owned());
    let key = ItemKey { kind, name };
    let error = ItemError { reason: ItemErrorReason::Other, message: message.to_owned() };
    ItemStatus {
        item: CatalogItem { key, spec, source, origin: None, controller_id },
        state: ItemState::Failed { error, retry_at: None },
        content: None,
        is_refreshing: false,
    }
}

impl World {
    fn last_report(&self) -> Value {
        serde_json::from_str(self.last_body(STATUS)).unwrap()
    }

    /// Parses the JSON list that the last status report holds as a string under `key`.
    fn reported(&self, key: &str) -> Vec<Value> {
        serde_json::from_str(self.last_report()[key].as_str().unwrap()).unwrap()
    }

    /// Runs for `seconds`, and returns the microservice states in the last status report.
    fn states_after(&mut self, seconds: u64) -> Vec<Value> {
        self.run(seconds);
        self.reported("microserviceStatus").iter().map(|entry| entry["status"].clone()).collect()
    }
}

#[test]
fn running_microservice_is_reported_on_the_controllers_clock() {
    let mut world = World::synced();
    (world.snapshot.now.wall_ms, world.snapshot.controller_time_ms) = (9_000, 1_000_000);
    let running = workload("a", |status| {
        (status.container.id, status.container.pid) = (Some(ContainerId::new("c1")), 7);
        status.container.started_at_ms = 4_000;
        status.failures.last_error = Message::from("unhealthy").with_probe_output("s3cret");
        (status.failures.last_error_at_ms, status.failures.restart_count) = (3_000, 2);
    });
    world.snapshot.workloads = vec![running, workload("b", |local| local.source = Source::Local)];
    world.run(10);
    let expected = json!({
        "id": "a", "status": "RUNNING", "errorMessage": "", "containerId": "c1", "ipAddress": "",
        "healthStatus": "", "startTime": 995_000, "operatingDuration": 5_000, "cpuUsage": 1.23,
        "memoryUsage": 4096, "percentage": 0, "lastError": "unhealthy", "lastErrorAt": 994_000,
        "restartCount": 2,
    });
    assert_eq!(world.reported("microserviceStatus"), [expected]);
    let report = world.last_report();
    assert_eq!(report["lastStatusTime"], 1_000_000);
    assert_eq!(
        (&report["daemonStatus"], &report["warningMessage"]),
        (&json!("RUNNING"), &json!(""))
    );
    assert!(!report.as_object().unwrap().values().any(Value::is_null), "{report}");
}

#[test]
fn waiting_and_rejected_microservices_and_an_unreachable_engine_are_explained() {
    let mut world = World::synced();
    let waiting = workload("a", |status| {
        (status.state, status.runtime_state) = (State::PendingWaitingToStart, RuntimeState::Queued);
        status.reason = StatusReason::Blocked(Blocker::HostPath("no /srv".into()));
    });
    world.snapshot.workloads = vec![waiting, workload("b", |_| {})];
    let node = Arc::make_mut(&mut world.snapshot.node);
    node.unreachable_since = Some(BootInstant(0));
    for uid in ["b", "c"] {
        let rejection = ManagedRejection { display_name: uid.into(), message: "bad port".into() };
        node.managed.rejections.insert(Uid::new(uid), rejection);
    }
    assert_eq!(world.states_after(10), ["QUEUED", "FAILED", "FAILED"]);
    let entries = world.reported("microserviceStatus");
    let messages: Vec<_> = entries.iter().map(|entry| entry["errorMessage"].clone()).collect();
    assert_eq!(messages, ["no /srv", "bad port", "bad port"]);
    assert_eq!(world.last_report()["daemonStatus"], "WARNING");
}

#[test]
fn workload_that_was_stopped_on_the_device_is_explained() {
    let mut world = World::synced();
    world.snapshot.workloads = vec![workload("a", |status| status.desired = Desired::Stopped)];
    world.run(10);
    let message = world.reported("microserviceStatus")[0]["errorMessage"].to_string();
    assert!(message.contains("stopped on the device"), "{message}");
}

#[test]
fn rollback_is_named_after_any_error_of_the_restored_container() {
    let mut world = World::synced();
    let rolled_back = |uid, current: &str| {
        workload(uid, |status| {
            status.rollout.phase = RolloutPhase::RolledBack;
            status.rollout.failed_update = Some((2, Message::from("new").with_probe_output("pw")));
            status.failures.message = Message::from(current).with_probe_output("pw");
        })
    };
    world.snapshot.workloads = vec![rolled_back("a", "new"), rolled_back("b", "old")];
    world.run(10);
    let entries = world.reported("microserviceStatus");
    assert_eq!(entries[0]["errorMessage"], "the update failed and was rolled back: new");
    assert_eq!(entries[1]["errorMessage"], "old; the update failed and was rolled back: new");
}

#[test]
fn controllers_registries_are_listed_with_the_result_of_the_last_pull() {
    let mut world = World::synced();
    let since = world.snapshot.now;
    let registry = |id: u64, source, result: Option<&'static str>| RegistryStatus {
        name: DnsLabel::parse(&format!("iofog-{id}")).unwrap(),
        kind: RegistryKind::Oci,
        host: "r.example".into(),
        source,
        secret: None,
        last: result.map(|result| LastPull { result, since }),
    };
    Arc::make_mut(&mut world.snapshot.node).registries = vec![
        registry(1, Source::Managed, None),
        registry(3, Source::Managed, Some("ok")),
        registry(4, Source::Managed, Some("auth")),
        registry(5, Source::Local, Some("ok")),
    ];
    world.run(10);
    let expected = [(1, "UNKNOWN"), (3, "CONNECTED"), (4, "FAILED_LOGIN")];
    let expected = expected.map(|(id, status)| json!({"id": id, "linkStatus": status}));
    assert_eq!(world.reported("repositoryStatus"), expected);
}

#[test]
fn deleted_is_reported_once_the_workload_is_gone_until_a_report_succeeds() {
    let mut world = World::synced();
    assert!(world.states_after(10).is_empty(), "the workload has not been created yet");
    world.snapshot.workloads = vec![workload("a", |a| a.runtime_state = RuntimeState::Deleting)];
    world.once(CHANGES, changes(&["microserviceList"]));
    world.always(LIST, ok(json!({ "microservices": [] })));
    assert_eq!(world.states_after(20), ["DELETING"]);

    world.snapshot.workloads.clear();
    let healthy = world.answers.clone();
    world.always(STATUS, unreachable());
    assert_eq!(world.states_after(20), ["DELETED"]);
    world.restart_agent();
    world.answers = healthy;
    assert!(world.states_after(0).is_empty(), "the microservice list has not been read yet");
    assert_eq!(world.states_after(10), ["DELETED"]);
    assert!(world.states_after(10).is_empty());
    assert_eq!(world.saved, SavedState::default());
}

#[test]
fn catalog_items_are_listed_by_kind_with_managed_ones_first() {
    let mut world = World::synced();
    Arc::make_mut(&mut world.snapshot.node).catalog = Arc::new([
        failed_item(ItemKind::Model, "a", Source::Directory, "x"),
        failed_item(ItemKind::Model, "b", Source::Managed, "y"),
    ]);
    let definition = ControllerItem { name: "C!".into(), ..Default::default() };
    let invalid = InvalidItem { kind: ItemKind::Model, definition, error: "z".into() };
    world.snapshot.invalid_items = vec![invalid];
    world.run(10);
    let expected = [
        json!({
            "uuid": "id", "name": "b", "source": "managed", "state": "Failed", "lastError": "y",
        }),
        json!({ "name": "C!", "source": "managed", "state": "Failed", "lastError": "z" }),
        json!({ "name": "a", "source": "local", "state": "Failed", "lastError": "x" }),
    ];
    assert_eq!(world.reported("modelStatus"), expected);
    assert!(world.reported("knowledgeStatus").is_empty());
    assert_eq!(world.last_report()["activeModels"], 2);
}

#[test]
fn reports_fit_the_body_limit_and_cover_all_microservices_in_turn() {
    let (mut world, long) = (World::synced(), "\"".repeat(2_000));
    let failing = |n: u32| workload(&n.to_string(), |w| w.failures.message = long.as_str().into());
    world.snapshot.workloads = (0..60).map(failing).collect();
    let item = |n: usize| failed_item(ItemKind::ALL[n % 2], "a", Source::Managed, &long);
    Arc::make_mut(&mut world.snapshot.node).catalog = (0..40).map(item).collect();
    let mut seen = BTreeSet::new();
    for _ in 0..3 {
        world.run(10);
        assert!(world.last_body(STATUS).len() < 100_000);
        let entries = world.reported("microserviceStatus");
        seen.extend(entries.iter().map(|entry| entry["id"].to_string()));
    }
    assert_eq!(seen.len(), 60);
}
