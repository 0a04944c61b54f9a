//! Tests the ioFog Controller as a workload source.

use super::*;
use crate::domain::ids::Source;
use crate::domain::protocol::{ManagedSnapshot, ManagedWorkload, Rejection};
use crate::domain::spec::Registry;
use crate::domain::status::{
    ConditionType, ControllerConnection, ControllerError, ControllerErrorReason, ControllerState,
};
use crate::limits::MAX_REGISTRIES;

/// A fake of the definitions that an ioFog Controller has for one node.
#[derive(Default)]
struct Controller(ManagedSnapshot);

impl Controller {
    fn put(&mut self, uuid: &str, manifest: Arc<WorkloadManifest>) -> &mut Self {
        self.put_result(uuid, Ok(manifest))
    }

    fn put_result(
        &mut self,
        uuid: &str,
        manifest: Result<Arc<WorkloadManifest>, String>,
    ) -> &mut Self {
        let microservice = ManagedWorkload {
            display_name: uuid.into(),
            manifest,
            plain_manifest: None,
            rebuild: false,
        };
        self.0.workloads.insert(Uid::new(uuid), microservice);
        self
    }

    fn rebuild(&mut self, uuid: &str) -> &mut Self {
        self.0.workloads.get_mut(&Uid::new(uuid)).unwrap().rebuild = true;
        self
    }

    fn remove(&mut self, uuid: &str) -> &mut Self {
        self.0.workloads.remove(&Uid::new(uuid));
        self
    }

    /// Returns the next snapshot. Like the real Controller, it reports each rebuild only once.
    fn event(&mut self) -> Event {
        self.0.sequence += 1;
        let event = Event::Managed(Box::new(self.0.clone()));
        self.0.workloads.values_mut().for_each(|microservice| microservice.rebuild = false);
        event
    }

    fn send(&mut self, world: &mut World) {
        world.feed(self.event());
    }

    fn is_applied(&self, world: &World) -> bool {
        world.status.managed.applied_sequence == self.0.sequence
    }
}

/// Returns a node whose microservices run stably. Each one's UUID is its name.
fn node_with(manifests: &[Arc<WorkloadManifest>]) -> (World, Controller) {
    let (mut world, mut controller) = (World::new(), Controller::default());
    for manifest in manifests {
        controller.put(manifest.key.name.as_str(), manifest.clone());
    }
    controller.send(&mut world);
    world.advance(60_000);
    (world, controller)
}

fn plain(name: &str) -> Arc<WorkloadManifest> {
    workload(name, |_| {})
}

fn with_port(name: &str, port: u16) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.ports = vec![tcp_port(port)])
}

fn with_memory(name: &str, mebibytes: u64) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.resources.memory_reservation_bytes = Some(mebibytes << 20))
}

fn registry(name: &str) -> Registry {
    Registry::new(DnsLabel::parse(name).unwrap(), "r:5000")
}

fn rejected(world: &World) -> Vec<&str> {
    world.status.managed.rejections.keys().map(Uid::as_str).collect()
}

fn count_logs(world: &World, text: &str) -> usize {
    world.logs.iter().filter(|line| line.contains(text)).count()
}

#[test]
fn microservice_is_created_updated_and_removed_without_its_volumes() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    let record = world.stored_record("web");
    assert_eq!((record.uid.as_str(), record.source), ("web", Source::Managed));
    controller.put("web", with_port("web", 80)).send(&mut world);
    assert_eq!((world.status_of("web").observed_generation, world.running_count()), (2, 1));
    world.faults.hanging_calls.push("remove");
    controller.remove("web").send(&mut world);
    assert!(controller.is_applied(&world) && !world.stored_record("web").remove_volumes);
    world.release_responses();
    assert_eq!((world.store.durable.rows.len(), world.container_count()), (0, 0));
}

#[test]
fn restarted_agent_runs_from_the_store_and_an_equal_snapshot_writes_nothing() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    let container = world.container_id("web");
    world.crash_and_restart();
    world.advance(60_000);
    assert_eq!((world.state("web"), world.status.managed.applied_sequence), (State::RunningOk, 0));
    let commits = world.store.commits;
    controller.send(&mut world);
    assert!(controller.is_applied(&world));
    assert_eq!((world.store.commits, world.container_id("web")), (commits, container));
}

#[test]
fn workload_of_an_older_agent_gets_the_additions_only_with_a_change_or_rebuild() {
    let names = ["kept", "changed", "rebuilt"];
    let (mut world, mut controller) = node_with(&names.map(plain));
    let before = names.map(|name| world.container_id(name));
    for name in names {
        controller.put(name, with_memory(name, 8));
        let plain = if name == "changed" { with_port(name, 80) } else { plain(name) };
        controller.0.workloads.get_mut(&Uid::new(name)).unwrap().plain_manifest = Some(plain);
    }
    controller.rebuild("rebuilt").send(&mut world);
    world.advance(60_000);
    let is_complete = |name| world.stored_record(name).manifest == with_memory(name, 8);
    assert_eq!(names.map(is_complete), [false, true, true]);
    assert!(world.container_id("kept") == before[0] && world.container_id("rebuilt") != before[2]);
}

#[test]
fn crash_that_fails_an_update_has_the_format_for_iofog_clients() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    controller.put("web", with_port("web", 80)).send(&mut world);
    world.exit("web", 3);
    let error = world.status_of("web").rollout.failed_update.clone().unwrap().1;
    assert_eq!(error.full(), "exitCode=3 oomKilled=false");
}

#[test]
fn snapshot_is_applied_without_an_engine_and_while_paused() {
    let mut world = World::unconnected(Store::new(), Default::default());
    world.send_request(Request::Quiesce(Millis(60_000)));
    let mut controller = Controller::default();
    controller.put("web", plain("web")).send(&mut world);
    assert!(controller.is_applied(&world) && world.store.durable.rows.len() == 1);
}

#[test]
fn only_offending_microservices_are_rejected_until_the_cause_is_gone() {
    let (mut world, mut controller) = node_with(&[]);
    world.apply(&[&plain("name"), &with_port("holder", 80)]);
    let uid = world.status_of("holder").uid.clone();
    controller.put("name", plain("name")).put("port", with_port("port", 80));
    controller.put("memory", with_memory("memory", 2_000)).put(uid.as_str(), plain("same-uid"));
    controller.put("good", plain("good")).put("twin", plain("good"));
    controller.put_result("invalid", Err("no image".to_owned())).send(&mut world);
    assert_eq!(rejected(&world), ["invalid", "memory", "name", "port", "twin", uid.as_str()]);
    assert!(controller.is_applied(&world) && world.state("good") == State::RunningOk);
    controller.send(&mut world);
    assert_eq!(count_logs(&world, "no image"), 1);

    world.request_action("name", WorkloadAction::Remove);
    world.request_action("holder", WorkloadAction::Remove);
    assert_eq!(rejected(&world), ["invalid", "memory", "twin"]);
    assert_eq!(["name", "port", "same-uid"].map(|name| world.state(name)), [State::RunningOk; 3]);
    assert!(world.status.conditions.contains(ConditionType::MicroservicesRejected));
    controller.remove("invalid").remove("memory").remove("twin").send(&mut world);
    assert!(!world.status.conditions.contains(ConditionType::MicroservicesRejected));
}

#[test]
fn rejected_change_keeps_the_container_and_postpones_the_rebuild() {
    let too_large = [with_memory("web", 2_000), with_memory("renamed", 2_000)].map(Ok);
    for manifest in too_large.into_iter().chain([Ok(plain("local")), Err("invalid".to_owned())]) {
        let (mut world, mut controller) = node_with(&[plain("web")]);
        world.apply(&[&plain("local")]);
        let container = world.container_id("web");
        controller.put_result("web", manifest).rebuild("web").send(&mut world);
        assert_eq!((rejected(&world), &world.container_id("web")), (vec!["web"], &container));
        controller.put("web", plain("web")).send(&mut world);
        assert_ne!(world.container_id("web"), container);
    }
}

#[test]
fn uuid_that_returns_during_its_removal_is_applied_once_it_is_created_again() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    world.faults.hanging_calls.push("remove");
    controller.remove("web").send(&mut world);
    controller.put("web", plain("web")).send(&mut world);
    assert!(!controller.is_applied(&world) && rejected(&world).is_empty());
    world.release_responses();
    assert!(controller.is_applied(&world));
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
}

#[test]
fn names_move_between_uuids_without_a_rejection() {
    for names in [
        &[("a", "c"), ("b", "b")][..],
        &[("a", "b"), ("b", "a")],
        &[("new", "a"), ("b", "b")],
        &[("new", "a"), ("a", "b"), ("b", "c")],
    ] {
        let (mut world, mut controller) = node_with(&[plain("a"), plain("b")]);
        controller.0.workloads.clear();
        for (uuid, name) in names {
            controller.put(uuid, plain(name));
        }
        controller.send(&mut world);
        for (uuid, name) in names {
            let status = world.status_of(name);
            assert_eq!((status.uid.as_str(), status.state), (*uuid, State::RunningOk), "{names:?}");
        }
        assert_eq!((world.container_count(), count_logs(&world, "rejected")), (names.len(), 0));
        assert!(controller.is_applied(&world));
    }
}

#[test]
fn rebuild_is_one_replacement_also_with_a_new_spec_or_without_a_pull() {
    let never = workload("web", |spec| spec.pull = PullPolicy::Never);
    for (manifest, pulls) in [(plain("web"), 1), (with_port("web", 80), 1), (never, 0)] {
        let (mut world, mut controller) = node_with(&[plain("web")]);
        world.engine.calls.clear();
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        controller.put("web", manifest).rebuild("web").send(&mut world);
        controller.send(&mut world);
        world.advance(60_000);
        assert_eq!((world.call_count("create"), world.call_count("pull")), (1, pulls));
        assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    }
}

#[test]
fn rebuild_survives_a_failed_commit_and_a_newer_snapshot() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    world.store.fails = true;
    controller.rebuild("web").send(&mut world);
    controller.send(&mut world);
    world.advance(60_000);
    assert_eq!(world.status.managed.applied_sequence, 1);
    world.store.fails = false;
    world.advance(60_000);
    assert!(controller.is_applied(&world));
    assert_eq!(world.stored_record("web").generation, 2);
}

#[test]
fn removal_is_committed_before_other_changes_and_loses_no_rebuild() {
    let (mut world, mut controller) = node_with(&[with_port("old", 80), plain("web")]);
    controller.remove("old").put("new", with_port("new", 80)).rebuild("web").send(&mut world);
    world.advance(60_000);
    let commits = world.logs.iter().filter(|line| line.contains("ioFog Controller: "));
    let contents: Vec<_> =
        commits.map(|line| (line.contains("old"), line.contains("new"))).collect();
    assert_eq!(contents[1..], [(true, false), (false, true)], "{:?}", world.logs);
    assert!(controller.is_applied(&world) && world.state("new") == State::RunningOk);
    assert_eq!(world.stored_record("web").generation, 2);
}

#[test]
fn rebuild_is_ignored_without_a_container_and_after_a_local_stop() {
    let (mut world, mut controller) = node_with(&[plain("stopped")]);
    world.request_action("stopped", WorkloadAction::Stop);
    world.faults.hanging_calls.push("create");
    controller.put("new", plain("new")).rebuild("new").send(&mut world);
    controller.rebuild("new").rebuild("stopped").send(&mut world);
    world.release_responses();
    assert_eq!(
        ["new", "stopped"].map(|name| world.state(name)),
        [State::RunningOk, State::StoppedOk]
    );
    assert!(world.store.durable.rows.values().all(|row| row.generation == 1));
}

#[test]
fn registries_may_share_a_host_and_the_used_ones_are_kept_first() {
    let (mut world, mut controller) = node_with(&[]);
    let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
    let local = Request::Apply(Apply { registries: vec![registry("iofog-0")], ..apply });
    world.send_request(local.clone());
    controller.0.registries =
        (0..=MAX_REGISTRIES).map(|n| registry(&format!("iofog-{n}"))).collect();
    let last = controller.0.registries[MAX_REGISTRIES].name.clone();
    controller.put("web", workload("web", |spec| spec.registry = Some(last.clone())));
    controller.send(&mut world);
    let stored = world.store.durable.registries.clone();
    assert_eq!((stored.len(), stored[&last].source), (MAX_REGISTRIES, Source::Managed));
    assert!(matches!(world.send_request(local), Response::Applied(..)));
    controller.0.registries.clear();
    controller.send(&mut world);
    assert_eq!(Vec::from_iter(world.store.durable.registries.values()), [&registry("iofog-0")]);
}

#[test]
fn api_controls_managed_workloads_but_cannot_change_them() {
    let (mut world, mut controller) = node_with(&[plain("web")]);
    controller.0.registries.push(registry("iofog-3"));
    controller.send(&mut world);
    for request in [
        Request::Action(WorkloadAction::Remove, Uid::new("web")),
        Request::SetResources(Uid::new("web"), 1, with_memory("web", 10)),
        Request::RemoveRegistry(registry("iofog-3").name),
        world.build_apply(&[&plain("web")]),
    ] {
        let response = world.send_request(request);
        let Response::Rejected(Rejection::Conflict(text)) = response else {
            panic!("{response:?}")
        };
        assert!(text.contains("ioFog Controller"), "{text}");
    }
    for action in [WorkloadAction::Stop, WorkloadAction::Start, WorkloadAction::Restart] {
        let task = world.request_action("web", action);
        assert_eq!(world.task_state(task), TaskState::Done);
    }
}

#[test]
fn connection_failures_are_conditions_and_are_logged_once_per_reason() {
    use ConditionType::{ControllerUnauthorized, ControllerUnavailable};
    use ControllerErrorReason::{Unauthorized, Unreachable};
    let (mut world, _) = node_with(&[plain("web")]);
    let failed = |reason, message: &str| {
        Some(ControllerState::Failed(ControllerError { reason, message: message.to_owned() }))
    };
    for (state, condition, logs) in [
        (Some(ControllerState::Connecting), None, 0),
        (failed(Unreachable, "refused"), Some(ControllerUnavailable), 1),
        (failed(Unreachable, "timed out"), Some(ControllerUnavailable), 0),
        (Some(ControllerState::Connected), None, 1),
        (failed(Unreachable, "refused"), Some(ControllerUnavailable), 1),
        (failed(Unauthorized, "status 401"), Some(ControllerUnauthorized), 1),
        (None, None, 0),
    ] {
        let (url, agent_id) = (String::new(), String::new());
        let connection = state.map(|state| ControllerConnection { url, agent_id, state });
        world.logs.clear();
        world.feed(Event::ControllerConnection(connection.clone()));
        let conditions: Vec<_> = world.status.conditions.iter().map(|one| one.kind).collect();
        assert_eq!((conditions, world.logs.len()), (Vec::from_iter(condition), logs));
        assert_eq!((&world.status.managed.connection, world.running_count()), (&connection, 1));
    }
}

#[test]
fn missing_feature_advises_the_full_build() {
    let (mut world, _) = node_with(&[plain("web")]);
    let (reason, message) = (ControllerErrorReason::NotCompiledIn, "no iofog".to_owned());
    let state = ControllerState::Failed(ControllerError { reason, message });
    let connection = ControllerConnection { url: String::new(), agent_id: String::new(), state };
    world.feed(Event::ControllerConnection(Some(connection)));
    let message = world.status.conditions.message(ConditionType::ControllerUnavailable).unwrap();
    assert_eq!(message, "no iofog; workloads keep running; install the full build");
}
