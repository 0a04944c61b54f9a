//! Tests how assignments and tombstones create, update, adopt and remove workloads and registries.

use super::*;
use crate::domain::cluster::desired::{ClusterRegistry, OneOff};
use crate::domain::spec::Registry;
use crate::limits::ONE_OFF_RETENTION_MS;

#[test]
fn assignment_creates_and_updates_a_workload_with_the_instance_id() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    let record = world.stored_record("web");
    assert_eq!((record.uid.as_str(), record.source), ("web", Source::Cluster));
    assert_eq!(world.state("web"), State::RunningOk);
    let first = world.container_id("web");
    cluster.assign(&with_image("web", "image:2")).assign(&with_image("web", "image:3"));
    cluster.send(&mut world);
    assert_ne!(world.container_id("web"), first);
    assert_eq!((world.status_of("web").generation, world.reported("web").generation), (2, 3));
    assert_eq!(world.node_report().applied_change, Some(Token::new("a-3")));
}

#[test]
fn snapshot_is_applied_and_acknowledged_as_a_whole_once_it_is_durable() {
    let (mut world, mut cluster) = node_with(&[&plain("old")]);
    world.store.fails = true;
    cluster.assign(&plain("new")).remove("old", Deletion::default());
    cluster.remove("unknown", Deletion::default()).send(&mut world);
    assert_eq!(world.instance_reports().unwrap().into_keys().collect::<Vec<_>>(), [id("old")]);
    assert_eq!(world.state("old"), State::RunningOk);
    assert_eq!(world.node_report().applied_change, Some(Token::new("a-1")));
    world.store.fails = false;
    world.advance(10_000);
    assert!(world.report("old").removed && world.report("unknown").removed);
    assert_eq!(world.state("new"), State::RunningOk);
    assert_eq!(world.store.durable.applied_change.as_ref().unwrap().change, Token::new("a-4"));
}

#[test]
fn unchanged_instances_write_nothing() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    cluster.assign_invalid("rejected").remove("gone", Deletion::default()).send(&mut world);
    world.advance(120_000);
    world.crash_and_restart();
    world.advance(120_000);
    let commits = world.store.commits;
    cluster.send(&mut world);
    cluster.remote("db", &[Condition::Running]).send(&mut world);
    world.advance(120_000);
    assert_eq!(world.store.commits, commits);
}

#[test]
fn missing_assignment_removes_nothing_but_a_later_tombstone_does() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    cluster.0.assignments.clear();
    cluster.add_change();
    cluster.send(&mut world);
    assert_eq!(world.reported("web").state, "Running(Ok)");
    cluster.remove("web", Deletion::default()).send(&mut world);
    assert_eq!((world.container_count(), world.store.durable.rows.len()), (0, 0));
}

#[test]
fn tombstone_options_apply_to_a_removal_that_is_already_waiting() {
    let (mut world, mut cluster) = node_with(&[&plain("db"), &dependent("web", "db")]);
    cluster.remove("db", Deletion::default()).send(&mut world);
    assert_eq!(world.state("db"), State::StoppingWaitingToStop);
    cluster.remove("db", Deletion { force: false, volumes: true }).send(&mut world);
    assert!(world.stored_record("db").remove_volumes && !world.report("db").removed);
    cluster.remove("db", Deletion { force: true, volumes: true }).send(&mut world);
    assert!(world.report("db").removed);
}

#[test]
fn waiting_removal_whose_tombstone_was_lost_is_still_reported_and_can_be_forced() {
    let (mut world, mut cluster) = node_with(&[&plain("db"), &dependent("web", "db")]);
    cluster.remove("db", Deletion::default()).send(&mut world);
    cluster.0.tombstones.clear();
    cluster.add_change();
    cluster.send(&mut world);
    assert_eq!(world.reported("db").state, State::StoppingWaitingToStop.text());
    cluster.remove("db", Deletion { force: true, volumes: false }).send(&mut world);
    assert!(world.report("db").removed);
}

#[test]
fn new_instance_replaces_one_that_has_a_tombstone() {
    let (mut world, mut cluster) = node_with(&[&with_port("web", 80)]);
    let old = world.container_id("web");
    cluster.remove("web", Deletion::default()).assign_as("second", &with_port("web", 80));
    cluster.send(&mut world);
    assert!(world.report("web").removed);
    assert_eq!(world.reported("second").state, "Running(Ok)");
    assert_ne!(world.container_id("web"), old);
    assert_eq!(world.live_duplicates, [""; 0]);
}

#[test]
fn unknown_instance_adopts_the_workload_of_its_name_without_a_restart() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    cluster.0.assignments.clear();
    cluster.assign_as("second", &plain("web")).control("second", |it| it.restarts = 5);
    world.engine.calls.clear();
    cluster.send(&mut world);
    assert_eq!(world.engine.calls, [""; 0]);
    assert_eq!(world.instance_reports().unwrap().into_keys().collect::<Vec<_>>(), [id("second")]);
    assert_eq!(world.reported("second").controls.restarts, 5);
    cluster.remove("web", Deletion::default()).send(&mut world);
    assert_eq!(world.state("web"), State::RunningOk, "the tombstone is for the old instance");
    cluster.control("second", |it| it.restarts = 6).send(&mut world);
    assert_eq!(world.call_count("start"), 1);
}

#[test]
fn job_times_out_but_is_left_for_the_leader_to_remove() {
    let (mut world, mut cluster) = node_with(&[]);
    let job = OneOff { timeout: Some(Millis(5_000)), auto_remove: true, abandoned: false };
    cluster.assign(&workload_with_policy("job", RestartPolicy::Never));
    cluster.edit("job", |assignment| assignment.one_off = Some(job)).send(&mut world);
    world.advance(2 * ONE_OFF_RETENTION_MS);
    cluster.send(&mut world);
    assert_eq!(world.status_of("job").container.exit_code, Some(124));
    assert_eq!(world.call_count("start"), 1);
}

fn use_registry(cluster: &mut Cluster, instance: &str, name: &str, host: &str) {
    let (name, host) = (DnsLabel::parse(name).unwrap(), host.to_owned());
    cluster.assign(&with_image(instance, &format!("{host}/app:1")));
    let registry = ClusterRegistry { name, host, login: None, ca: None, insecure: true };
    cluster.edit(instance, |assignment| assignment.registry = Some(registry));
}

fn registries(world: &World) -> Vec<(&str, Source)> {
    let all = world.store.durable.registries.values();
    all.map(|registry| (registry.name.as_str(), registry.source)).collect()
}

#[test]
fn registry_stays_as_long_as_a_cluster_workload_uses_it() {
    let (mut world, mut cluster) = node_with(&[]);
    use_registry(&mut cluster, "a", "one", "one.example");
    use_registry(&mut cluster, "b", "two", "two.example");
    cluster.send(&mut world);
    assert_eq!(registries(&world), [("one", Source::Cluster), ("two", Source::Cluster)]);
    world.assert_needs_cluster_flag(Request::RemoveRegistry(DnsLabel::parse("one").unwrap()));
    cluster.0.assignments.remove(&id("a"));
    cluster.edit("b", |assignment| assignment.registry = None).send(&mut world);
    assert_eq!(registries(&world), [("one", Source::Cluster)]);
    cluster.remove("a", Deletion::default()).send(&mut world);
    assert_eq!(registries(&world), []);
}

#[test]
fn local_registry_takes_precedence_until_it_is_removed() {
    let (mut world, mut cluster) = node_with(&[]);
    let (name, host) = (DnsLabel::parse("mine").unwrap(), "one.example".to_owned());
    let local = Registry::new(name.clone(), host);
    let Request::Apply(apply) = world.build_apply(&[]) else { unreachable!() };
    world.send_request(Request::Apply(Apply { registries: vec![local], ..apply }));
    use_registry(&mut cluster, "same-host", "one", "one.example");
    use_registry(&mut cluster, "same-name", "mine", "two.example");
    cluster.send(&mut world);
    assert_eq!(registries(&world), [("mine", Source::Local)]);
    world.send_request(Request::RemoveRegistry(name));
    assert_eq!(registries(&world), [("mine", Source::Cluster), ("one", Source::Cluster)]);
}

#[test]
fn secrets_of_the_cluster_become_local_only_by_leaving() {
    let (mut world, _) = node_with(&[&super::super::secrets::user("web", Some("one"))]);
    assert_eq!(world.status_of("web").reason, RUNS_NORMALLY);
    assert!(world.status.secrets.is_empty());
    world.send_request(Request::LeaveCluster);
    assert_eq!(world.status_of("web").reason, RUNS_NORMALLY);
    assert_eq!(
        Vec::from_iter(world.status.secrets.values().map(|it| it.version.as_str())),
        ["one"]
    );
}

#[test]
fn leaving_makes_workloads_and_registries_local_without_a_restart() {
    let (mut world, mut cluster) = node_with(&[]);
    use_registry(&mut cluster, "web", "one", "one.example");
    cluster.send(&mut world);
    world.crash_and_restart();
    world.engine.calls.clear();
    assert!(matches!(world.send_request(Request::LeaveCluster), Response::Done(_)));
    assert_eq!(world.engine.calls, [""; 0]);
    let record = world.stored_record("web");
    assert_eq!((record.source, &record.assignment), (Source::Local, &None));
    assert_eq!(registries(&world), [("one", Source::Local)]);
    assert_eq!(world.store.durable.applied_change, None);
    world.request_action("web", WorkloadAction::Remove);
    Cluster::new("b").assign(&plain("db")).send(&mut world);
    assert_eq!((world.state("db"), world.container_count()), (State::RunningOk, 1));
}
