//! Tests how dependencies between workloads appear in the API, in `bargee graph`, and in CLI
//! commands that wait.

use std::collections::BTreeSet;
use std::sync::Arc;

use bargee::cli::Clock;
use bargee::domain::cluster::assignment::RemoteDependency;
use bargee::domain::ids::{DnsLabel, InstanceId, Source, Uid, WorkloadKey};
use bargee::domain::protocol::{Applied, Change};
use bargee::domain::record::{AppliedAssignment, Desired};
use bargee::domain::runtime::Health;
use bargee::domain::spec::{Condition, Dependency, OnUpdate, RestartPolicy, UnmetDependency};
use bargee::domain::status::{
    Blocker, ClusterInstanceStatus, State, StatusReason, TaskState, WorkloadStatus,
};
use bargee::domain::time::Millis;
use insta::assert_snapshot;
use serde_json::json;

use crate::api::http::get;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, TestServer, WEB, modified, serve, stopped, view,
};

fn shop(name: &str) -> WorkloadKey {
    let label = |text| DnsLabel::parse(text).unwrap();
    WorkloadKey { application: label("shop"), name: label(name) }
}

/// Adds dependencies to a workload's manifest.
fn with_dependencies(
    mut view: WorkloadStatus,
    dependencies: &[(&str, Condition)],
) -> WorkloadStatus {
    let dependency = |(name, condition): &(&str, Condition)| {
        (
            shop(name),
            Dependency { condition: *condition, on_update: OnUpdate::Ignore, required: true },
        )
    };
    let declared = Arc::make_mut(&mut view.manifest);
    declared.spec.depends_on = dependencies.iter().map(dependency).collect();
    view
}

/// Adds dependencies to a workload and makes it wait for all of them.
fn waiting(view: WorkloadStatus, dependencies: &[(&str, Condition)]) -> WorkloadStatus {
    let unmet = |(name, condition): &(&str, Condition)| UnmetDependency {
        key: shop(name),
        condition: *condition,
        is_being_replaced: false,
    };
    let unmet_dependencies: Vec<_> = dependencies.iter().map(unmet).collect();
    let state = State::PendingWaitingToStart;
    let reason = StatusReason::Blocked(Blocker::Dependencies(unmet_dependencies.clone()));
    with_dependencies(
        modified(view, |status| {
            status.state = state;
            status.waits.unmet_dependencies = unmet_dependencies;
            status.reason = reason;
            status.container.id = None;
            status.container.pid = 0;
        }),
        dependencies,
    )
}

/// Returns a workload that has been in `state` for 12 seconds.
fn in_state(name: &str, uid: &str, state: State) -> WorkloadStatus {
    WorkloadStatus { state, state_since: NOW.instant - Millis(12_000), ..view("shop", name, uid) }
}

fn status_message(views: impl IntoIterator<Item = WorkloadStatus>) -> String {
    let server = serve(FakeBackend::new().with(views));
    get(&server.socket, "/v1/ms/web").json()["stateInfo"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn deploy_warns_about_a_healthy_dependency_without_a_health_check() {
    let with_image_check =
        WorkloadStatus { health: Some(Health::Healthy), ..view("shop", "job", JOB) };
    let server = serve(FakeBackend::new().with([view("shop", "db", DB), with_image_check]));
    let dependencies = [("db", Condition::Healthy), ("job", Condition::Healthy)];
    let web = with_dependencies(view("shop", "web", WEB), &dependencies);
    server.fake.set(|state| state.applied_manifests = vec![web.manifest]);
    let terminal = Terminal { stdin: "kind: Workload", ..Terminal::of(&server) };
    let warnings = terminal.run("deploy -f - --dry-run").err;
    assert!(warnings.contains("warning: shop/web waits for shop/db to be healthy"), "{warnings}");
    assert!(!warnings.contains("shop/job"), "{warnings}");
}

#[test]
fn api_shows_the_state_of_a_dependency_on_another_node() {
    let (met, state) = (BTreeSet::new(), "AgentDisconnected".to_owned());
    let known = [(shop("db"), RemoteDependency { met, state })].into();
    for (remote, state, message) in [
        (Some(known), "AgentDisconnected", "(AgentDisconnected)"),
        (None, "Unknown", "(no state from a coordinator yet)"),
    ] {
        let assignment = AppliedAssignment {
            instance: InstanceId::new(WEB),
            generation: 1,
            controls: Default::default(),
            stopped_for: BTreeSet::new(),
            stopped_locally: false,
            started_locally: false,
            stop_after_disconnect: None,
            soak: None,
            keep_snapshot: false,
            last_completed: 0,
            node_variables: Default::default(),
            pruned: false,
        };
        let (met, active, updating, restart_pending) = (BTreeSet::new(), false, false, false);
        let instance = ClusterInstanceStatus {
            assignment,
            met,
            active,
            updating,
            old_version: None,
            failed_with_release: false,
            update: Default::default(),
            restart_pending,
            remote,
        };
        let web = modified(view("shop", "web", WEB), |status| {
            (status.source, status.instance) = (Source::Cluster, Some(Box::new(instance)));
        });
        let views = [waiting(web, &[("db", Condition::Running)]), view("shop", "job", JOB)];
        let server = serve(FakeBackend::new().with(views));
        let list = get(&server.socket, "/v1/ms?source=cluster").json();
        let [web] = &list["items"].as_array().unwrap()[..] else { panic!("{list}") };
        let mut expected = json!([{
            "name": "shop/db", "condition": "running", "met": false, "awaited": true,
            "state": state,
        }]);
        if state == "AgentDisconnected" {
            expected[0]["nodeDown"] = true.into();
        }
        assert_eq!(web["result"]["reason"], "Pending", "the dependency is not missing");
        assert_eq!(web["dependencies"], expected);
        assert_eq!(web["stateInfo"], format!("waiting for shop/db to be running {message}"));
    }
}

#[test]
fn api_shows_the_state_of_each_dependency() {
    let needs = [("db", Condition::Running), ("gone", Condition::Succeeded)];
    let web = waiting(view("shop", "web", WEB), &needs);
    let server = serve(FakeBackend::new().with([web, in_state("db", DB, State::PendingStarting)]));
    let expected = json!([
        {"name": "shop/db", "condition": "running", "met": false, "state": "Pending(Starting)",
         "awaited": true, "since": NOW.wall_ms - 12_000},
        {"name": "shop/gone", "condition": "succeeded", "met": false,
         "awaited": true, "blockedReason": "the workload does not exist; deploy it"},
    ]);
    assert_eq!(get(&server.socket, "/v1/ms/web").json()["dependencies"], expected);
    let list = get(&server.socket, "/v1/ms?state=pending").json();
    let web = &list["items"][0];
    assert_eq!((&web["name"], &web["dependencies"]), (&json!("web"), &expected));
    assert_eq!(get(&server.socket, "/v1/ms/db").json().get("dependencies"), None);
}

#[test]
fn running_workload_is_not_blocked_by_a_stopped_dependency() {
    let web = with_dependencies(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let server = serve(FakeBackend::new().with([web, stopped("shop", "db", DB)]));
    let web = get(&server.socket, "/v1/ms/web").json();
    assert_eq!(web["dependencies"][0]["met"], false);
    assert_eq!(web["dependencies"][0].get("blockedReason"), None);
    assert_eq!(web.get("stateInfo"), None);
}

#[test]
fn dependency_resolves_to_the_replacement_of_a_deleted_workload() {
    let old = WorkloadStatus {
        desired: Desired::Deleted,
        ..in_state("db", JOB, State::StoppingDeleteFailed)
    };
    let web = with_dependencies(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let new = view("shop", "db", DB);
    for views in [[old.clone(), new.clone()], [new, old]] {
        let server = serve(FakeBackend::new().with(views).with([web.clone()]));
        let state = get(&server.socket, "/v1/ms/web").json()["dependencies"][0]["state"].clone();
        assert_eq!(state, "Running(Ok)");
    }
}

#[test]
fn status_message_names_all_awaited_dependencies() {
    let needs = [("db", Condition::Running), ("job", Condition::Succeeded)];
    let web = || waiting(view("shop", "web", WEB), &needs);
    let needs_health = waiting(view("shop", "web", WEB), &[("db", Condition::Healthy)]);
    let unhealthy =
        WorkloadStatus { health: Some(Health::Unhealthy), ..in_state("db", DB, State::RunningOk) };
    let messages = [
        status_message([web(), in_state("db", DB, State::PendingStarting)]),
        status_message([needs_health, unhealthy]),
        status_message([web()]),
    ];
    assert_snapshot!(messages.join("\n"));
}

#[test]
fn status_message_names_dependents_that_block_a_removal() {
    let blocked_by = |names: &[&str]| {
        modified(in_state("web", WEB, State::StoppingWaitingToStop), |status| {
            status.desired = Desired::Deleted;
            status.waits.blocking_dependents.listed = names.iter().map(|name| shop(name)).collect();
        })
    };
    let single = status_message([blocked_by(&["a"])]);
    let many = status_message([blocked_by(&["a", "b", "c", "d", "e", "f", "g"])]);
    assert_snapshot!([single, many].join("\n"));
}

fn agent_with_graph() -> TestServer {
    use Condition::{Healthy, Running, Succeeded};
    let web = waiting(view("shop", "web", WEB), &[("api", Healthy), ("db", Running)]);
    let api =
        with_dependencies(view("shop", "api", "a"), &[("db", Running), ("migrate", Succeeded)]);
    let api = WorkloadStatus { health: Some(Health::Healthy), ..api };
    let db = with_dependencies(stopped("shop", "db", DB), &[("disk", Succeeded)]);
    serve(FakeBackend::new().with([web, api, db, view("lab", "other", "b")]))
}

#[test]
fn graph_as_tree_dot_and_yaml() {
    let commands = ["graph", "graph -o dot", "graph -o yaml"];
    assert_snapshot!(Terminal::of(&agent_with_graph()).transcript(&commands));
}

/// The agent rejects dependency cycles, so `bargee graph` can only get one from a faulty agent, but
/// must still terminate.
#[test]
fn graph_terminates_on_a_cycle() {
    let a = with_dependencies(view("shop", "a", WEB), &[("b", Condition::Running)]);
    let b = with_dependencies(view("shop", "b", DB), &[("a", Condition::Running)]);
    assert_snapshot!(Terminal::of(&serve(FakeBackend::new().with([a, b]))).transcript(&["graph"]));
}

/// Starts a fake agent in which the removal of workload `shop/db` is blocked by its dependent
/// `shop/web`, whose desired state is `web`.
fn blocked_removal(web: Desired) -> TestServer {
    let db = modified(in_state("db", DB, State::StoppingWaitingToStop), |status| {
        status.desired = Desired::Deleted;
        status.waits.blocking_dependents.listed = vec![shop("web")];
    });
    let server = serve(
        FakeBackend::new().with([db, WorkloadStatus { desired: web, ..view("shop", "web", WEB) }]),
    );
    server.fake.set(|state| {
        state.tasks.insert(1, [TaskState::Pending, TaskState::Done].into());
    });
    server
}

#[test]
fn rm_does_not_wait_for_running_dependents() {
    let server = blocked_removal(Desired::Running);
    assert_snapshot!(Terminal::of(&server).transcript(&["rm db"]));
    let server = blocked_removal(Desired::Running);
    assert_eq!(Terminal::of(&server).run("rm db --no-wait").exit, 0);
    let task = get(&server.socket, "/v1/tasks/1").json();
    assert_eq!((&task["blocked"], &task["blockedBy"]), (&json!(true), &json!(["shop/web"])));
}

#[test]
fn rm_waits_for_dependents_that_are_stopping() {
    for desired in [Desired::Deleted, Desired::Stopped] {
        let output = Terminal::of(&blocked_removal(desired)).run("rm db");
        assert_eq!(
            (output.exit, output.out.as_str(), output.err.as_str()),
            (0, "shop/db removed\n", "")
        );
    }
}

/// Runs `bargee deploy --wait` while the fake agent reports the workload statuses `statuses_at(time
/// in ms)`. Returns the command's output and the elapsed time.
fn deploy(
    names: &[(&str, &str)],
    statuses_at: impl Fn(u64) -> Vec<WorkloadStatus>,
) -> (String, u64) {
    let server = serve(FakeBackend::new());
    let applied = names.iter().map(|(name, uid)| Applied {
        key: shop(name),
        uid: Uid::new(*uid),
        generation: 1,
        change: Change::Created,
    });
    let applied = applied.collect();
    server.fake.set(|state| state.apply_results.push_back(Ok(applied)));
    let update = |now| server.fake.publish_at(now, statuses_at(now));
    update(0);
    let terminal = Terminal::of(&server).on_sleep(update);
    (terminal.transcript(&["deploy -f - --wait"]), terminal.clock.now_ms())
}

#[test]
fn deploy_fails_at_once_if_a_dependency_is_stopped() {
    let web = || waiting(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let (transcript, elapsed_ms) =
        deploy(&[("web", WEB)], |_| vec![web(), stopped("shop", "db", DB)]);
    assert_eq!(elapsed_ms, 0);
    assert_snapshot!(transcript);
}

#[test]
fn deploy_fails_if_a_deployed_dependency_is_unsatisfiable() {
    let web = || waiting(view("shop", "web", WEB), &[("db", Condition::Succeeded)]);
    let db = || in_state("db", DB, State::PendingStarting);
    let (transcript, _) = deploy(&[("web", WEB), ("db", DB)], |now| match now {
        0..4_000 => vec![web(), db()],
        _ => vec![web(), view("shop", "db", DB)],
    });
    assert_snapshot!(transcript);
}

#[test]
fn deploy_waits_for_a_dependency_that_it_deployed() {
    let job = |state| {
        let mut job = in_state("job", JOB, state);
        Arc::make_mut(&mut job.manifest).spec.restart.policy = RestartPolicy::OnFailure;
        job
    };
    let web = || waiting(view("shop", "web", WEB), &[("job", Condition::Succeeded)]);
    let (transcript, _) = deploy(&[("web", WEB), ("job", JOB)], |now| match now {
        0..4_000 => vec![web(), job(State::PendingStarting)],
        _ => vec![view("shop", "web", WEB), job(State::SucceededOk)],
    });
    assert_snapshot!(transcript);
}

#[test]
fn deploy_reports_transitively_blocked_workloads() {
    let (transcript, elapsed_ms) = deploy(&[("web", WEB), ("api", DB)], |_| {
        let web = waiting(view("shop", "web", WEB), &[("api", Condition::Running)]);
        vec![web, waiting(view("shop", "api", DB), &[("gone", Condition::Running)])]
    });
    assert!(elapsed_ms < 1_000, "{elapsed_ms}");
    assert_snapshot!(transcript);
}
