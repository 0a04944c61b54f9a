//! Tests how host ports move between workloads, and which port conflicts are rejected.

use super::directory::valid_file;
use super::*;
use crate::domain::protocol::{HostListener, Rejection};
use crate::domain::spec::{Condition, Dependency, OnUpdate};
use crate::domain::status::ConditionType;

const MINUTE: u64 = 60_000;

/// Returns a workload that publishes `port`. Its image is named `<name>:<port>`, as in `a:80`.
fn server(name: &str, port: u16) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.image = format!("{name}:{port}");
        spec.ports = vec![tcp_port(port)];
    })
}

/// Returns a test world for each kind of engine, in which the workloads `a`, `b` and `c` publish
/// the host ports 80, 81 and 82.
fn worlds() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.apply(&[&server("a", 80), &server("b", 81), &server("c", 82)]);
        world.advance(MINUTE);
        world
    })
}

fn rotate(world: &mut World) {
    world.apply(&[&server("a", 81), &server("b", 82), &server("c", 80)]);
}

/// Asserts which images run, and that no start has failed because its port was in use.
#[track_caller]
fn assert_running(world: &World, images: &[&str]) {
    let running = world.engine.model.all().filter(|one| one.state == ContainerState::Running);
    let mut running: Vec<&str> = running.map(|container| &*container.image).collect();
    running.sort_unstable();
    assert_eq!((running.as_slice(), world.call_count("port conflict")), (images, 0));
}

#[test]
fn ports_are_swapped_rotated_and_moved_at_once() {
    for mut world in worlds() {
        rotate(&mut world);
        assert_running(&world, &["a:81", "b:82", "c:80"]);
        world.advance(MINUTE);
        world.apply(&[&server("a", 82), &server("b", 81)]);
        assert_running(&world, &["a:82", "b:81", "c:80"]);
        world.advance(MINUTE);
        let Request::Apply(apply) = world.build_apply(&[&server("a", 80), &server("d", 82)]) else {
            unreachable!()
        };
        world.send_request(Request::Apply(Apply { prune: true, ..apply }));
        assert_running(&world, &["a:80", "d:82"]);
        world.advance(MINUTE);
        assert_eq!(world.status_of("a").rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn rotation_continues_after_an_agent_crash() {
    for mut world in worlds() {
        world.engine.ignores_sigterm.push("b");
        rotate(&mut world);
        assert_reason!(world.status_of("a"), StatusReason::Blocked(Blocker::HostPort(_)));
        world.crash_and_restart();
        world.advance(11_000);
        assert_running(&world, &["a:81", "b:82", "c:80"]);
    }
}

#[test]
fn failed_pull_stops_no_container_and_all_updates_are_retried_together() {
    for mut world in worlds() {
        world.engine.missing_images.push("b:82".to_owned());
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        rotate(&mut world);
        assert_eq!(world.call_count("SIG"), 0);
        for name in ["a", "b", "c"] {
            assert_reason!(world.status_of(name), StatusReason::RolledBack { .. });
        }
        world.advance(5 * MINUTE);
        assert_running(&world, &["a:81", "b:82", "c:80"]);
    }
}

#[test]
fn rollback_of_one_workload_takes_back_all_rotated_ports() {
    for mut world in worlds() {
        // The new container of workload `a` starts 10 s after that of `c`, and crashes only after
        // `c` has run for long enough that its update would count as successful.
        world.engine.ignores_sigterm.push("b");
        world.engine.exiting_images.insert("a:81".to_owned(), (25_000, 1));
        rotate(&mut world);
        world.advance(MINUTE);
        assert_running(&world, &["a:80", "b:81", "c:82"]);
        // Fixing the manifest of workload `a` also retries the failed updates of `b` and `c`.
        let mut fixed = (*server("a", 81)).clone();
        fixed.spec.image = "a:fixed".to_owned();
        world.apply(&[&Arc::new(fixed)]);
        world.advance(MINUTE);
        assert_running(&world, &["a:fixed", "b:82", "c:80"]);
        assert_eq!(world.container_count(), 3);
    }
}

#[test]
fn rollback_takes_back_the_port_from_a_new_workload_unless_it_runs_only_once() {
    for (policy, running, waiting) in [
        (RestartPolicy::Always, ["a:80", "b:81", "c:82"], "new"),
        (RestartPolicy::Never, ["b:81", "c:82", "new:80"], "a"),
    ] {
        for mut world in worlds() {
            let mut new = (*server("new", 80)).clone();
            new.spec.restart.policy = policy;
            world.engine.exiting_images.insert("a:90".to_owned(), (5_000, 1));
            world.apply(&[&server("a", 90), &Arc::new(new)]);
            world.advance(MINUTE);
            assert_running(&world, &running);
            assert_reason!(world.status_of(waiting), StatusReason::Blocked(Blocker::HostPort(_)));
            world.engine.exiting_images.clear();
            world.advance(5 * MINUTE);
            assert_running(&world, &["a:90", "b:81", "c:82", "new:80"]);
            assert_eq!(world.status_of("new").failures.restart_count, 0);
        }
    }
}

#[test]
fn old_revision_is_not_restarted_during_a_pull_if_its_port_has_moved() {
    for mut world in worlds() {
        world.engine.missing_images.push("a:90".to_owned());
        world.faults.hanging_calls.push("pull");
        world.apply(&[&server("a", 90), &server("new", 80)]);
        crash_until_port_has_moved(&mut world);
    }
}

#[test]
fn update_that_has_lost_its_old_port_continues_once_its_dependency_runs() {
    for mut world in worlds() {
        let (mut updated, dependency) = ((*server("a", 90)).clone(), server("db", 91));
        let edge = Dependency {
            condition: Condition::Running,
            on_update: OnUpdate::Restart,
            required: true,
        };
        updated.spec.depends_on.insert(dependency.key.clone(), edge);
        world.apply(&[&Arc::new(updated), &server("new", 80)]);
        crash_until_port_has_moved(&mut world);
        world.apply(&[&dependency]);
        world.advance(MINUTE);
        assert_running(&world, &["a:90", "b:81", "c:82", "db:91", "new:80"]);
    }
}

/// Makes the old revision of workload `a` crash repeatedly, so that workload `new` takes its port
/// during the restart backoff.
#[track_caller]
fn crash_until_port_has_moved(world: &mut World) {
    world.engine.exiting_images.insert("a:80".to_owned(), (1_000, 1));
    world.exit("a", 1);
    world.advance(20_000);
    assert_running(world, &["b:81", "c:82", "new:80"]);
}

#[test]
fn workload_hands_its_port_to_its_own_dependency() {
    for mut world in worlds() {
        let proxy = server("proxy", 80);
        let mut dependent = (*server("a", 90)).clone();
        let edge = Dependency {
            condition: Condition::Running,
            on_update: OnUpdate::Restart,
            required: true,
        };
        dependent.spec.depends_on.insert(proxy.key.clone(), edge);
        world.apply(&[&Arc::new(dependent), &proxy]);
        assert_running(&world, &["a:90", "b:81", "c:82", "proxy:80"]);
    }
}

#[test]
fn rejects_a_port_that_another_workload_keeps() {
    let [mut world, _] = worlds();
    let conflict = |key: &str, port: &str, owner: &str| {
        let text =
            format!("default/{key}: host port {port} is already published by default/{owner}");
        Response::Rejected(Rejection::Conflict(text))
    };
    let local = Port { host_ip: Some([127, 0, 0, 1].into()), ..tcp_port(80) };
    let request = world.build_apply(&[&workload("d", |spec| spec.ports = vec![local])]);
    assert_eq!(world.send_request(request), conflict("d", "127.0.0.1:80/tcp", "a"));
    let udp = Port { protocol: Protocol::Udp, ..tcp_port(80) };
    world.apply(&[&workload("udp", |spec| spec.ports = vec![udp])]);

    world.request_action("a", WorkloadAction::Stop);
    world.apply(&[&server("d", 80)]);
    let start = Request::Action(WorkloadAction::Start, world.status_of("a").uid.clone());
    assert_eq!(world.send_request(start), conflict("a", "80/tcp", "d"));
}

#[test]
fn rejects_a_new_port_on_which_a_host_process_listens() {
    let [mut world, _] = worlds();
    let mut apply_with_listener = |port| {
        let updated = workload("a", |spec| spec.ports = vec![tcp_port(port)]);
        let Request::Apply(apply) = world.build_apply(&[&updated]) else { unreachable!() };
        let listener = HostListener { port: tcp_port(port), owner: "container web".to_owned() };
        world.send_request(Request::Apply(Apply { host_listeners: vec![listener], ..apply }))
    };
    let text = "default/a: host port 90/tcp is in use by container web".to_owned();
    assert_eq!(apply_with_listener(90), Response::Rejected(Rejection::Conflict(text)));
    assert!(matches!(apply_with_listener(80), Response::Applied(..)));
}

#[test]
fn directory_swaps_ports_once_both_files_have_changed() {
    let mut world = World::new();
    let mut scan = |a, b| {
        let (a, b) = (valid_file(&[&server("a", a)]), valid_file(&[&server("b", b)]));
        world.scan_files(&[("a.yaml", a), ("b.yaml", b)]);
        world.advance(1_000);
        world.condition(ConditionType::ManifestsRejected).is_some()
    };
    assert_eq!([scan(80, 81), scan(81, 81), scan(81, 80)], [false, true, false]);
    assert_running(&world, &["a:81", "b:80"]);
}

#[test]
fn directory_rejects_only_the_file_that_needs_too_many_exclusive_cpus() {
    let mut world = World::new();
    let mut scan = |a: u32, b: u32| {
        let file = |name, cpus: u32| {
            valid_file(&[&workload(name, |spec| {
                spec.resources.cpus_milli = Some(cpus * 1_000);
                spec.resources.cpu_bind = true;
            })])
        };
        world.scan_files(&[("a.yaml", file("a", a)), ("b.yaml", file("b", b))]);
        ["a", "b"].map(|name| world.status_of(name).generation)
    };
    assert_eq!([scan(60, 2), scan(2, 60), scan(10, 59)], [[1, 1], [2, 2], [2, 3]]);
    assert!(world.condition(ConditionType::ManifestsRejected).is_some());
}

#[test]
fn directory_accepts_a_file_once_the_job_with_its_port_has_finished() {
    let mut world = World::new();
    world.apply(&[&workload("job", |spec| {
        spec.restart.policy = RestartPolicy::Never;
        spec.ports = vec![tcp_port(80)];
    })]);
    world.scan_files(&[("a.yaml", valid_file(&[&server("a", 80)]))]);
    assert!(world.condition(ConditionType::ManifestsRejected).is_some());
    world.exit("job", 0);
    world.advance(1_000);
    assert_running(&world, &["a:80"]);
}

#[test]
fn wildcard_addresses_of_both_families_conflict_only_between_workloads() {
    let mut world = World::new();
    let on = |name, addresses: &[&str]| {
        let port = |ip: &&str| Port { host_ip: ip.parse().ok(), ..tcp_port(80) };
        workload(name, |spec| spec.ports = addresses.iter().map(port).collect())
    };
    world.apply(&[&on("a", &["0.0.0.0"])]);
    let request = world.build_apply(&[&on("b", &["::"])]);
    assert!(matches!(world.send_request(request), Response::Rejected(Rejection::Conflict(_))));
    world.request_action("a", WorkloadAction::Stop);
    world.apply(&[&on("b", &["0.0.0.0", "::"])]);
    assert_eq!(world.state("b"), State::RunningOk);
}
