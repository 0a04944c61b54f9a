//! Tests of the CLI's cluster commands, against a real coordinator on an in-memory cluster store.
//! No nodes run: the tests write the nodes' status reports while a command sleeps between polls.

mod members;
mod nodes;
mod rollouts;
mod setup;
mod workloads;

use bargee::domain::report::{InstanceReport, UpdateState};
use bargee::limits;
use serde_json::{Value, json};

use crate::api::cluster::{Cluster, manifest};
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::NOW;

/// Returns a terminal whose commands reach `cluster`. Whenever a command sleeps between polls, the
/// leader updates the assignments and `nodes` report them as applied. `edit` changes each report.
fn terminal<'a>(
    cluster: &'a Cluster,
    nodes: &'a [&str],
    edit: impl Fn(&mut InstanceReport) + 'a,
) -> Terminal<'a> {
    Terminal::of(&cluster.server).on_sleep(move |now_ms| {
        cluster.settle();
        for node in nodes {
            cluster.report(node, |report| {
                obey(report);
                if now_ms <= limits::DEPLOY_MIN_RUNNING_MS {
                    set_result(report, "WaitingForUptime", "");
                }
                edit(report);
            });
        }
    })
}

/// Deploys `shop/web` with `extra` fields in its spec, and returns the command and its output.
fn deploy(terminal: Terminal, extra: &str, options: &str) -> String {
    let (manifest, command) = (manifest("web", extra), format!("deploy --cluster -f - {options}"));
    Terminal { stdin: manifest.leak(), ..terminal }.transcript(&[&command])
}

/// Edits an instance's report as if its node had carried out the requested stop, start, restart or
/// rebuild.
fn obey(report: &mut InstanceReport) {
    let Some(controls) = report.status.as_ref().map(|status| status.controls) else { return };
    let (state, desired) =
        if controls.stopped { ("Stopped(Ok)", "stopped") } else { ("Running(Ok)", "running") };
    let details = json!({
        "desiredState": desired,
        "containerId": format!("c{}", controls.rebuilds),
        "startedAt": NOW.wall_ms - 7_000 + controls.restarts,
    });
    set_status(report, state, details);
}

/// Edits a report as if its node had rolled back the update to generation 2.
fn fail_generation_2(report: &mut InstanceReport) {
    let Some(status) = report.status.as_mut().filter(|it| it.generation == 2) else { return };
    status.update = UpdateState::Failed("exit code 1".into());
    let failed = json!({"generation": 2, "message": ["exit code 1"], "output": ["boom"]});
    let details =
        json!({"failedUpdate": failed, "rolloutPhase": "RolledBack", "observedGeneration": 1});
    set_status(report, "Running(Ok)", details);
    set_result(report, "RolledBack", "exit code 1");
}

/// Sets the deploy result in an instance's report, unless the instance is stopped.
fn set_result(report: &mut InstanceReport, reason: &str, message: &str) {
    if report.status.as_ref().is_some_and(|status| !status.controls.stopped) {
        let result = json!({"resultReason": reason, "resultMessage": [message]});
        set_status(report, "Running(Ok)", result);
    }
}

/// Sets the workload state in an instance's report, and overwrites the status fields in `details`.
fn set_status(report: &mut InstanceReport, state: &str, details: Value) {
    let Some(status) = &mut report.status else { return };
    status.state = state.to_owned();
    let mut merged = json!(status.details);
    merged.as_object_mut().unwrap().extend(details.as_object().unwrap().clone());
    status.details = serde_json::from_value(merged).unwrap();
}

/// Returns a cluster in which `shop/web` runs on the nodes `n1` and `n2`.
fn web_on_two_nodes() -> Cluster {
    let cluster = Cluster::with_nodes(&["n1", "n2"]);
    cluster.deploy("web", "selector=site%3Doslo");
    for node in ["n1", "n2"] {
        cluster.report(node, obey);
    }
    cluster
}
