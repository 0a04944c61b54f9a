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
fn default_timeout_allows_for_the_soak() {
    let cluster = web_on_all_nodes();
    let terminal = Terminal::of(&cluster.server).on_sleep(|now_ms| {
        cluster.settle();
        if now_ms > 290_000 {
            NODES.iter().for_each(|node| cluster.report(node, obey));
        }
    });
    let output = deploy(terminal, "user: app", "--progress-deadline 1m --soak 5m --wait");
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
fn first_generation_says_which_matching_nodes_it_misses() {
    let cluster = Cluster::with_nodes(&NODES[..3]);
    cluster.edit_node_report("n2", |report| report.memory_bytes = 1 << 20);
    cluster.expire_heartbeat("n3");
    let terminal = || terminal(&cluster, &NODES[..1], |_| {});
    let spec = "resources: {memoryReservation: 8Mi}, placement: {selector: {}}";
    let deployed = deploy(terminal(), spec, "--wait");
    let commands = terminal().transcript(&["rollout status", "rollout status web", "ps --cluster"]);
    assert_snapshot!([deployed, commands].join("\n"));
    let events = terminal().run("events --cluster web").out;
    assert_eq!(events.matches("1 of 3").count(), 1, "{events}");
}

#[test]
fn wait_fails_if_an_instance_of_a_complete_rollout_keeps_crashing() {
    let cluster = web_on_all_nodes();
    // Between two crashes, the container runs and its deploy result is `Ready`.
    cluster.report("n6", |report| {
        obey(report);
        report.status.as_mut().unwrap().update = UpdateState::Failed("exit code 1".into());
        set_result(report, "Ready", "");
    });
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&["rollout status web --wait"]));
}

#[test]
fn application_is_followed_and_controlled_as_one_release() {
    let cluster = Cluster::with_nodes(&NODES[..3]);
    let files = |extra| [manifest("api", extra), manifest("ui", extra)].join("\n---\n");
    cluster.change("POST", "/deploy/microservices:apply?selector=site%3Doslo", &files(""));
    NODES[..3].iter().for_each(|node| cluster.report(node, obey));
    cluster.change("POST", "/deploy/microservices:apply", &files("user: app"));
    let terminal = terminal(&cluster, &NODES[..3], |report| {
        if report.workload.name.as_str() == "ui" {
            fail_generation_2(report);
        }
    });
    assert_snapshot!(terminal.transcript(&[
        "rollout pause --application shop",
        "rollout resume --application shop",
        "rollout status api --wait",
        "rollout status --application shop",
        "rollout undo --application shop --to 1",
        "rollout undo --application shop --wait",
        "rollout history --application shop",
        "rollout pause",
    ]));
}

#[test]
fn wait_ends_if_no_canary_can_be_updated() {
    let cluster = web_on_all_nodes();
    let output = deploy(terminal(&cluster, NODES, |_| {}), "user: app", "--canary ring=a --wait");
    assert!(output.ends_with("[exit 5]\n"), "{output}");
    assert_eq!(cluster.get("/ms/web/rollout")["reason"], "WaitingForCanary");
}

#[test]
fn flags_override_the_rollout_options_of_the_manifest() {
    let cluster = web_on_all_nodes();
    let run = |flags| {
        deploy(Terminal::of(&cluster.server), "rollout: {batch: 3, progressDeadline: 5m}", flags)
    };
    run(
        "--batch 2,50% --canary ring=a,pool=lab --soak 3m --max-failures 10% --on-failure rollback",
    );
    let export = [("export".to_owned(), cluster.get("/export")["text"].as_str().unwrap().into())];
    let options = "rollout: {batch: [2, 50%], canary: {ring: a, pool: lab}, soak: 3m, \
                   maxFailures: 10%, onFailure: rollback, progressDeadline: 5m}";
    let [stored, expected] = [export, [("file".to_owned(), manifest("web", options))]]
        .map(|files| bargee::manifest::parse_for_cluster(&files, None).unwrap().workloads);
    assert_eq!(stored[0].policy, expected[0].policy);
    let refused = run("--progress-deadline 1s");
    assert!(refused.contains("progressDeadline: must be at least"), "{refused}");
}

#[test]
fn standalone_agent_points_to_the_local_commands() {
    let server = serve(FakeBackend::new());
    let output = Terminal::of(&server).run("rollout undo web");
    assert!(output.err.contains("use `bargee history` and `bargee rollback`"), "{output:?}");
}
