//! Tests lifecycle requests from the cluster, and how they combine with requests on the node.

use super::*;

#[test]
fn each_counter_is_carried_out_once_across_agent_restarts() {
    type Increment = fn(&mut Controls);
    let cases: [(Increment, bool, usize); 3] = [
        (|it| it.starts += 1, true, 1),
        (|it| it.restarts += 2, false, 1),
        (|it| it.rebuilds += 1, false, 2),
    ];
    for (increment, has_finished, creates) in cases {
        let job = workload_with_policy("job", RestartPolicy::OnFailure);
        let (mut world, mut cluster) = node_with(&[&job]);
        if has_finished {
            world.exit("job", 0);
        }
        cluster.control("job", increment).send(&mut world);
        world.advance(60_000);
        world.exit("job", 0);
        world.advance(60_000);
        world.crash_and_restart();
        cluster.send(&mut world);
        assert_eq!(world.state("job"), State::SucceededOk);
        assert_eq!((world.call_count("start"), world.call_count("create")), (2, creates));
    }
}

#[test]
fn new_instance_starts_from_its_counters_and_may_be_stopped() {
    let (mut world, mut cluster) = node_with(&[]);
    let controls = Controls { stopped: true, starts: 1, restarts: 2, rebuilds: 3 };
    cluster.assign(&plain("web")).control("web", |it| *it = controls).send(&mut world);
    assert_eq!((world.state("web"), world.container_count()), (State::StoppedOk, 0));
    cluster.control("web", |it| it.stopped = false).send(&mut world);
    assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 1));
}

#[test]
fn stop_in_the_cluster_is_ended_only_by_the_cluster() {
    let (mut world, mut cluster) = node_with(&[&plain("web")]);
    cluster.control("web", |it| it.stopped = true).send(&mut world);
    assert_eq!(world.state("web"), State::StoppedOk);
    world.assert_needs_cluster_flag(Request::Action(WorkloadAction::Start, Uid::new("web")));
    cluster.control("web", |it| (it.stopped, it.restarts) = (false, 1)).send(&mut world);
    assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 2));
}

#[test]
fn local_stop_holds_until_an_explicit_start() {
    for starts_locally in [false, true] {
        let (mut world, mut cluster) = node_with(&[&plain("web")]);
        world.request_action("web", WorkloadAction::Stop);
        world.crash_and_restart();
        cluster.assign(&with_image("web", "image:2")).send(&mut world);
        cluster.edit("web", |it| it.stopped_for = [key("db")].into()).send(&mut world);
        cluster.edit("web", |it| it.stopped_for.clear()).send(&mut world);
        cluster.control("web", |it| it.stopped = true).send(&mut world);
        cluster.control("web", |it| (it.stopped, it.restarts) = (false, 1)).send(&mut world);
        assert_eq!(world.reported("web").state, "Stopped(Ok)");
        assert_eq!(world.call_count("start"), 1);
        if starts_locally {
            world.request_action("web", WorkloadAction::Start);
        } else {
            cluster.control("web", |it| it.starts += 1);
        }
        cluster.send(&mut world);
        assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 2));
    }
}

#[test]
fn local_remove_deploy_and_set_are_rejected() {
    let (mut world, _) = node_with(&[&plain("web")]);
    let (uid, changed) = (Uid::new("web"), with_image("web", "image:2"));
    let deploy = world.build_apply(&[&changed]);
    world.assert_needs_cluster_flag(deploy);
    world.assert_needs_cluster_flag(Request::Action(WorkloadAction::Remove, uid.clone()));
    world.assert_needs_cluster_flag(Request::SetResources(uid, 1, changed));
}
