//! Tests of `bargee rollout`, and of `deploy --cluster --wait` during a staged rollout.

use std::cell::Cell;

use bargee::domain::report::{PullSample, UpdateState};
use insta::assert_snapshot;
use serde_json::json;

use super::{deploy, fail_generation_2, obey, set_result, set_status, terminal};
use crate::api::cluster::{Cluster, manifest};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, serve};

/// More nodes than `deploy --wait` watches individually.
const NODES: &[&str] = &["n1", "n2", "n3", "n4", "n5", "n6"];
const UPDATE: &str = "user: app, rollout: {batch: 2}";

fn web_on_all_nodes() -> Cluster {
    let cluster = Cluster::with_nodes(NODES);
    cluster.deploy("web", "selector=site%3Doslo");
    NODES.iter().for_each(|node| cluster.report(node, obey));
    cluster
}

fn apply(cluster: &Cluster, extra: &str) {
    cluster.change("POST", "/deploy/microservices:apply", &manifest("web", extra));
}

#[test]
fn deploy_follows_the_batches_and_names_unreachable_nodes() {
    let cluster = web_on_all_nodes();
    cluster.expire_heartbeat("n6");
    let mut reporting = NODES[..5].iter().cycle();
    let terminal = Terminal::of(&cluster.server).on_sleep(|_| {
        cluster.settle();
        cluster.report(reporting.next().unwrap(), obey);
    });
    assert_snapshot!(deploy(terminal, UPDATE, "--wait"));
}

#[test]
fn deploy_waits_for_a_slow_download_but_not_for_the_update_window() {
    let (cluster, minutes) = (web_on_all_nodes(), Cell::new(0));
    let terminal = Terminal::of(&cluster.server).on_sleep(|now_ms| {
        cluster.settle();
        if minutes.replace(now_ms / 60_000) == now_ms / 60_000 {
            return;
        }
        for node in &NODES[..2] {
            cluster.report(node, |report| {
                obey(report);
                let is_pulling = minutes.get() < 5;
                let reason = if is_pulling { "PullingImage" } else { "WaitingForUpdateWindow" };
                let details = json!({"reason": reason, "stateInfo": [reason]});
                set_status(report, "Running(Ok)", details);
                set_result(report, "Pending", "");
                let status = report.status.as_mut().unwrap();
                status.update = UpdateState::Progressing;
                // Only a pull with a rate is printed.
                let bytes_per_second = if (minutes.get(), *node) == (4, "n1") { 1_000 } else { 0 };
                let (done_bytes, total_bytes) = (now_ms, 300_000);
                let pull = PullSample { done_bytes, total_bytes, bytes_per_second, stalled_ms: 0 };
                status.pull = is_pulling.then_some(pull);
            });
        }
    });
    let update = "user: app, rollout: {batch: 2, progressDeadline: 1m}";
    assert_snapshot!(deploy(terminal, update, "--wait"));
}

#[test]
fn failed_rollout_pauses_until_it_is_undone() {
    let cluster = web_on_all_nodes();
    let terminal = || terminal(&cluster, NODES, fail_generation_2);
    let failed = deploy(terminal(), UPDATE, "--wait");
    let commands = terminal().transcript(&[
        "rollout status",
        "rollout status web",
        "ps --cluster",
        "restart --cluster --node n6 web",
        "rollout undo web --to 7",
        "rollout undo web --wait",
        "history --cluster web",
        "rollout --cluster pause web",
    ]);
    assert_snapshot!([failed, commands].join("\n"));
    let events = terminal().run("events --cluster web").out;
    assert!(events.contains("shop/web  generation 2 is paused: the update failed"), "{events}");
}

#[test]
fn automatic_rollback_fails_the_wait_also_after_it_has_finished() {
    let cluster = web_on_all_nodes();
    let terminal = || terminal(&cluster, NODES, fail_generation_2);
    let failed = deploy(terminal(), "user: app, rollout: {onFailure: rollback}", "--wait");
    assert_snapshot!([failed, terminal().transcript(&["rollout status web --wait"])].join("\n"));
}

#[test]
fn paused_rollout_continues_after_resume() {
    let cluster = web_on_all_nodes();
    apply(&cluster, UPDATE);
    assert_snapshot!(terminal(&cluster, NODES, |_| {}).transcript(&[
        "rollout pause web",
        "rollout status web --wait",
        "rollout resume web",
        "rollout status web --wait -o json",
    ]));
}

#[test]
fn deploy_stops_waiting_when_it_is_superseded() {
    let cluster = web_on_all_nodes();
    let terminal = Terminal::of(&cluster.server).on_sleep(|_| apply(&cluster, "user: other"));
    let output = deploy(terminal, UPDATE, "--wait");
    assert!(output.contains("generation 2 was superseded by generation 3"), "{output}");
    assert!(output.ends_with("[exit 1]\n"), "{output}");
}

#[test]
fn default_timeout_counts_from_the_last_progress() {
    let (cluster, polls) = (web_on_all_nodes(), Cell::new(0));
    // A batch takes about 100 s, so the rollout lasts longer than the default timeout of 3 minutes.
    let terminal = Terminal::of(&cluster.server).on_sleep(|_| {
        polls.set(polls.get() + 1);
        if polls.get() % 50 == 1 {
            cluster.settle();
            NODES.iter().for_each(|node| cluster.report(node, obey));
        }
    });
    let output = deploy(terminal, "user: app, rollout: {batch: 1, progressDeadline: 1m}", "--wait");
    assert!(output.ends_with("6/6 nodes ready\n"), "{output}");
}

#[test]
fn status_says_why_a_replica_is_not_scheduled() {
    let cluster = Cluster::with_nodes(&NODES[..3]);
    apply(&cluster, "placement: {replicas: 4}");
    for command in ["rollout status", "rollout status web"] {
        let out = Terminal::of(&cluster.server).run(command).out;
        let expected = "not all 4 replicas are scheduled: 3 nodes already have a replica";
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn standalone_agent_points_to_the_local_commands() {
    let server = serve(FakeBackend::new());
    let output = Terminal::of(&server).run("rollout undo web");
    assert!(output.err.contains("use `bargee history` and `bargee rollback`"), "{output:?}");
}
