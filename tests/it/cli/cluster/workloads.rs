//! Tests of the workload commands with `--cluster`.

use std::thread;

use bargee::domain::ids::Token;
use bargee::domain::report::{AssignmentRejection, InstanceReport, ReportedCondition};
use insta::assert_snapshot;
use serde_json::json;

use super::{deploy, fail_generation_2, obey, set_status, terminal, web_on_two_nodes};
use crate::api::cluster::{Cluster, manifest};
use crate::cli::terminal::{CommandOutput, Terminal};

const BOTH: &[&str] = &["n1", "n2"];

fn reject(report: &mut InstanceReport) {
    let status = report.status.as_mut().unwrap();
    let message = "not enough memory".to_owned();
    report.rejection = Some(AssignmentRejection { generation: status.generation, message });
    status.generation -= 1;
}

#[test]
fn deploy_waits_for_every_instance() {
    let cluster = Cluster::with_nodes(BOTH);
    assert_snapshot!(deploy(terminal(&cluster, BOTH, |_| {}), "", "--selector site=oslo --wait"));
}

#[test]
fn deploy_follows_a_workload_that_moves() {
    let cluster = Cluster::with_nodes(BOTH);
    cluster.deploy("web", "node=n1");
    cluster.report("n1", obey);
    cluster.expire_heartbeat("n1");
    assert_snapshot!(deploy(terminal(&cluster, &["n2"], |_| {}), "", "--node n2 --wait"));
}

#[test]
fn deploy_waits_for_the_new_placement_before_the_leader_has_acted() {
    for (old, new) in [("typo", "--node n2"), ("n1", "--node n2"), ("n1", "--selector site=oslo")] {
        let cluster = Cluster::with_nodes(BOTH);
        cluster.deploy("web", &format!("node={old}"));
        cluster.report("n1", obey);
        let output = deploy(terminal(&cluster, BOTH, |_| {}), "", &format!("{new} --wait"));
        assert!(output.contains("on n2: ready") && !output.contains("[exit"), "{output}");
    }
}

#[test]
fn diff_and_delete_work_on_cluster_workloads() {
    let (cluster, changed) = (Cluster::with_nodes(&[]), manifest("web", "user: app"));
    cluster.deploy("web", "node=n1");
    let terminal = Terminal { stdin: &changed, ..terminal(&cluster, &[], |_| {}) };
    let output = terminal.run("diff --cluster --node n1 -f -");
    assert!(output.out.contains("spec.user: (unset) -> app (new container)"), "{output:?}");
    assert_eq!(terminal.run("delete --cluster -f -").exit, 0);
    assert_eq!(terminal.run("inspect --cluster web").exit, 4);
}

#[test]
fn typo_in_a_selector_is_shown_refused_and_undone() {
    let (cluster, web) = (web_on_two_nodes(), manifest("web", ""));
    assert_snapshot!(Terminal { stdin: &web, ..terminal(&cluster, BOTH, |_| {}) }.transcript(&[
        "diff --cluster -f - --selector site=olso",
        "deploy --cluster -f - --selector site=olso",
        "deploy --cluster -f - --selector site=olso --allow-removal",
        "rollout status web",
        "rollout history web",
        "rollout undo web",
    ]));
}

#[test]
fn deploy_warns_if_no_workload_takes_the_placement_of_its_options() {
    let (cluster, web) = (Cluster::with_nodes(&["n1"]), manifest("web", "placement: {node: n1}"));
    for (node, warnings) in [("n1", 0), ("n2", 1)] {
        let command = format!("deploy --cluster -f - --dry-run --node {node} -o json");
        let output = Terminal { stdin: &web, ..terminal(&cluster, &[], |_| {}) }.run(&command);
        assert_eq!(
            output.json()["warnings"].as_array().map_or(0, Vec::len),
            warnings,
            "{output:?}"
        );
    }
}

#[test]
fn rm_does_not_need_a_node_that_has_never_connected() {
    let cluster = Cluster::with_nodes(&[]);
    cluster.deploy("web", "node=typo");
    let output = terminal(&cluster, &[], |_| {}).run("rm --cluster web");
    assert_eq!(output.exit, 0, "{output:?}");
}

#[test]
fn commands_point_to_cluster_confirm_after_a_loss_of_data() {
    let cluster = Cluster::with_nodes(&["n1"]);
    cluster.report_unassigned("n1", "old", "shop/web");
    cluster.edit_node_report("n1", |report| {
        report.applied_change = Some(Token::new("lost"));
        let kind = "ClusterStoreChanged".to_owned();
        report.conditions = vec![ReportedCondition { kind, message: String::new() }];
    });
    let run = |nodes, commands: &[&str]| terminal(&cluster, nodes, |_| {}).transcript(commands);
    let transcripts = [
        deploy(terminal(&cluster, &[], |_| {}), "", "--node n1 --wait"),
        run(&[][..], &["ps --cluster", "stop --cluster web"]),
        run(&["n1"][..], &["cluster confirm", "start --cluster web"]),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn deploy_says_why_it_stops_waiting() {
    let update = |nodes, edit: fn(&mut InstanceReport)| {
        deploy(terminal(&web_on_two_nodes(), nodes, edit), "user: '1'", "--wait=9s")
    };
    let (empty, degraded) = (Cluster::with_nodes(&["n1"]), web_on_two_nodes());
    degraded.expire_heartbeat("n2");
    let transcripts = [
        deploy(terminal(&empty, &[], |_| {}), "", "--selector site=rome,pool=edge --wait"),
        deploy(terminal(&empty, &[], |_| {}), "", "--node unknown --wait"),
        update(BOTH, reject),
        update(BOTH, fail_generation_2),
        update(&["n1"], |_| {}),
        deploy(terminal(&degraded, &["n1"], |_| {}), "user: '1'", "--wait"),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn read_commands_show_each_instance() {
    let cluster = web_on_two_nodes();
    let api = manifest("api", "dependsOn: {db: running, web: running}");
    cluster.deploy("db", "node=n2");
    cluster.change("POST", "/deploy/microservices:apply?node=n1", &api);
    cluster.deploy("idle", "");
    cluster.expire_heartbeat("n2");
    let terminal = Terminal::of(&cluster.server);
    assert_snapshot!(terminal.transcript(&[
        "ps --cluster",
        "ps --cluster --node n2",
        "ps --cluster -q",
        "describe --cluster web",
        "graph --cluster",
        "events --cluster --node n2 --since 1",
        "logs --cluster web",
        "logs --cluster --node n2 web",
        "exec --cluster --node n1 web ls",
        "inspect --cluster cache",
    ]));
    assert_eq!(terminal.run("ps --cluster -o json").json()["items"][4]["node"], "n2");
    assert_eq!(terminal.run("inspect --cluster web -o json").json()[1]["node"], "n2");
    assert_eq!(terminal.run("inspect --cluster --node n1 web -o json").json()["node"], "n1");
}

#[test]
fn actions_wait_for_each_instance() {
    let cluster = web_on_two_nodes();
    assert_snapshot!(terminal(&cluster, BOTH, |_| {}).transcript(&[
        "stop --cluster --node n2 web",
        "ps --cluster",
        "start --cluster web cache",
        "restart --cluster web",
        "rebuild --cluster web",
        "set --cluster web --memory 64Mi",
        "stop --cluster --no-wait web",
        "rm --cluster --node n1 web",
        "rm --cluster web",
        "ps --cluster",
    ]));
}

#[test]
fn actions_do_not_wait_for_a_node_that_is_down() {
    let cluster = web_on_two_nodes();
    cluster.expire_heartbeat("n2");
    assert_snapshot!(terminal(&cluster, &["n1"], |_| {}).transcript(&[
        "restart --cluster web",
        "set --cluster web --pids 9",
        "rm --cluster web",
    ]));
}

#[test]
fn actions_report_what_the_node_could_not_do() {
    let run = |command, edit: &dyn Fn(&mut InstanceReport)| {
        terminal(&web_on_two_nodes(), BOTH, edit).transcript(&[command])
    };
    let with = |command, state, details: serde_json::Value| {
        run(command, &|report| set_status(report, state, details.clone()))
    };
    let failed_start = json!({"lastError": ["port in use"], "lastErrorAt": 1, "failureCount": 1});
    let failed_pull = json!({"resultReason": "RolledBack", "resultMessage": ["no image"]});
    let too_small = json!({"rejectedResize": {"generation": 2, "message": "too small"}});
    let transcripts = [
        with("start --cluster --node n1 web", "Pending(Starting)", failed_start),
        with("rebuild --cluster --node n1 web", "Running(Ok)", failed_pull),
        with(
            "rebuild --cluster --node n1 web",
            "Running(Ok)",
            json!({"resultReason": "Verifying"}),
        ),
        with("stop --cluster --node n1 web", "Running(Ok)", json!({"quiesced": true})),
        with("stop --cluster --node n1 web", "Running(Ok)", json!({"desiredState": "running"})),
        with("restart --cluster --node n1 web", "Stopped(Ok)", json!({"desiredState": "stopped"})),
        with("set --cluster web --memory 8Mi", "Running(Ok)", too_small),
        run("set --cluster web --memory 8Mi", &reject),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn rm_waits_only_for_dependents_that_are_going_away() {
    let cluster = || {
        let cluster = Cluster::with_nodes(BOTH);
        let web = manifest("web", "dependsOn: {db: running}");
        cluster.deploy("db", "node=n1");
        cluster.change("POST", "/deploy/microservices:apply?node=n2", &web);
        for node in BOTH {
            cluster.report(node, |report| report.status.as_mut().unwrap().active = true);
        }
        cluster
    };
    let degraded = cluster();
    degraded.expire_heartbeat("n2");
    let transcripts = [
        terminal(&cluster(), &[], |_| {}).transcript(&["rm --cluster db"]),
        terminal(&cluster(), BOTH, |_| {}).transcript(&["rm --cluster --cascade db"]),
        terminal(&degraded, &["n1"], |_| {})
            .transcript(&["rm --cluster --cascade db", "rm --cluster --force db"]),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn rm_stops_waiting_when_a_deploy_cancels_the_removal() {
    let cluster = web_on_two_nodes();
    let deploy_again = |_: &mut InstanceReport| drop(cluster.deploy("web", "selector=site%3Doslo"));
    let output = terminal(&cluster, &["n1"], deploy_again).run("rm --cluster web");
    assert!(output.err.contains("rm was superseded by a later deploy"), "{output:?}");
}

#[test]
fn run_removes_a_job_that_no_node_fits() {
    let cluster = Cluster::with_nodes(&["n1"]);
    let output = Terminal::of(&cluster.server).run("run --cluster --selector site=rome busybox");
    assert_eq!(output.exit, 125, "{output:?}");
    cluster.settle();
    assert_eq!(cluster.get("/ms")["items"], json!([]));
}

/// Runs `bargee run --cluster` for node `n1`, while ticking the leader and reporting for the node
/// that the job exited with code 3.
fn run_job(cluster: &Cluster) -> CommandOutput {
    let socket = &cluster.server.socket;
    thread::scope(|scope| {
        let command = "run --cluster --node n1 --name job busybox";
        let client = scope.spawn(|| Terminal::at(socket).run(command));
        crate::support::until("the run to end", || {
            cluster.settle();
            cluster.report("n1", |it| set_status(it, "Failed(ExecFailed)", json!({"exitCode": 3})));
            client.is_finished().then_some(())
        });
        client.join().unwrap()
    })
}

#[test]
fn run_does_not_wait_for_a_node_that_is_down() {
    let cluster = web_on_two_nodes();
    cluster.expire_heartbeat("n1");
    let output = run_job(&cluster);
    assert_eq!(output.exit, 125, "{output:?}");
    assert!(output.err.contains("run is queued: node n1 is down"), "{output:?}");
}

#[test]
fn deploy_that_fails_in_two_ways_prints_one_hint() {
    let cluster = web_on_two_nodes();
    let unplaceable = manifest("db", "placement: {selector: {site: rome}}").replace("shop", "lab");
    let stdin = format!("{}\n---\n{unplaceable}", manifest("web", "user: '1'"));
    let output = Terminal { stdin: &stdin, ..terminal(&cluster, BOTH, fail_generation_2) }
        .transcript(&["deploy --cluster -f - --wait"]);
    assert!(output.contains("lab/db: NotScheduled") && output.contains("is paused"), "{output}");
    let hints: Vec<_> = output.lines().filter(|line| line.starts_with("hint:")).collect();
    assert!(matches!(hints[..], [hint] if hint.contains("rollout undo")), "{output}");
}
