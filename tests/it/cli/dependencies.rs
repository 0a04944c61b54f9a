//! Workloads that depend on others: how the API tells it, how it is drawn, and what commands say
//! that would wait for others.

use std::sync::Arc;

use bargee::domain::ids::{DnsLabel, Uid, WorkloadKey};
use bargee::domain::protocol::request::WorkloadAction;
use bargee::domain::protocol::response::{Applied, Change};
use bargee::domain::record::Desired;
use bargee::domain::runtime::health::Health;
use bargee::domain::spec::dependency::{Condition, Dependency, OnUpdate, UnmetDependency};
use bargee::domain::spec::workload::RestartPolicy;
use bargee::domain::status::state::State;
use bargee::domain::status::task::TaskState;
use bargee::domain::status::workload::WorkloadStatus;
use bargee::domain::time::Millis;
use serde_json::json;

use crate::api::http::get;
use crate::cli::terminal::{MadeUpTime, Ran, Terminal};
use crate::support::fake_backend::{
    DB, FakeBackend, JOB, NOW, TestServer, WEB, serve, stopped, view,
};

fn shop(name: &str) -> WorkloadKey {
    let label = |text| DnsLabel::parse(text).unwrap();
    WorkloadKey { application: label("shop"), name: label(name) }
}

/// `view` with dependencies in its manifest.
fn needing(mut view: WorkloadStatus, all: &[(&str, Condition)]) -> WorkloadStatus {
    let dependency = |(name, condition): &(&str, Condition)| {
        (shop(name), Dependency { condition: *condition, on_update: OnUpdate::Ignore })
    };
    let declared = Arc::make_mut(&mut view.manifest);
    declared.spec.depends_on = all.iter().map(dependency).collect();
    view
}

/// The same, and each keeps it from starting.
fn waiting(view: WorkloadStatus, all: &[(&str, Condition)]) -> WorkloadStatus {
    let unmet = |(name, condition): &(&str, Condition)| UnmetDependency {
        key: shop(name),
        condition: *condition,
        is_being_replaced: false,
    };
    let waits_for = all.iter().map(unmet).collect();
    let state = State::PendingWaitingToStart;
    let info = "waits for others".into();
    needing(
        WorkloadStatus {
            state,
            unmet_dependencies: waits_for,
            message: info,
            container: None,
            pid: 0,
            ..view
        },
        all,
    )
}

/// In this state for 12 s.
fn pending(name: &str, uid: &str, state: State) -> WorkloadStatus {
    WorkloadStatus { state, state_since: NOW.instant - Millis(12_000), ..view("shop", name, uid) }
}

fn info(views: impl IntoIterator<Item = WorkloadStatus>) -> String {
    let served = serve(FakeBackend::new().with(views));
    get(&served.socket, "/v1/ms/web").json()["stateInfo"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn each_dependency_has_the_state_of_the_other_side() {
    let needs = [("db", Condition::Running), ("gone", Condition::Succeeded)];
    let web = waiting(view("shop", "web", WEB), &needs);
    let served = serve(FakeBackend::new().with([web, pending("db", DB, State::PendingStarting)]));
    let expected = json!([
        {"name": "shop/db", "condition": "running", "met": false, "state": "Pending(Starting)",
         "since": NOW.wall_ms - 12_000},
        {"name": "shop/gone", "condition": "succeeded", "met": false,
         "blocked": "there is no such workload; deploy it"},
    ]);
    assert_eq!(get(&served.socket, "/v1/ms/web").json()["dependencies"], expected);
    let list = get(&served.socket, "/v1/ms?state=pending").json();
    let web = &list["items"][0];
    assert_eq!((&web["name"], &web["dependencies"]), (&json!("web"), &expected));
    assert_eq!(get(&served.socket, "/v1/ms/db").json().get("dependencies"), None);
}

/// A start is not recalled, so nothing is in its way.
#[test]
fn what_runs_is_blocked_by_nothing() {
    let web = needing(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let served = serve(FakeBackend::new().with([web, stopped("shop", "db", DB)]));
    let web = get(&served.socket, "/v1/ms/web").json();
    assert_eq!(web["dependencies"][0]["met"], false);
    assert_eq!(web["dependencies"][0].get("blocked"), None);
    assert_eq!(web.get("stateInfo"), None);
}

#[test]
fn one_that_is_being_removed_gives_way_to_its_successor() {
    let old = WorkloadStatus {
        desired: Desired::Deleted,
        ..pending("db", JOB, State::StoppingDeleteFailed)
    };
    let web = needing(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let new = view("shop", "db", DB);
    for views in [[old.clone(), new.clone()], [new, old]] {
        let served = serve(FakeBackend::new().with(views).with([web.clone()]));
        let state = get(&served.socket, "/v1/ms/web").json()["dependencies"][0]["state"].clone();
        assert_eq!(state, "Running(Ok)");
    }
}

#[test]
fn the_line_names_all_that_is_waited_for() {
    let needs = [("db", Condition::Running), ("job", Condition::Succeeded)];
    let web = || waiting(view("shop", "web", WEB), &needs);
    assert_eq!(
        info([web(), pending("db", DB, State::PendingStarting)]),
        "waits for shop/db to be running: it is Pending(Starting) for 12 s; there is no workload \
         shop/job"
    );
    let healthy = waiting(view("shop", "web", WEB), &[("db", Condition::Healthy)]);
    let db =
        WorkloadStatus { health: Some(Health::Unhealthy), ..pending("db", DB, State::RunningOk) };
    assert_eq!(
        info([healthy, db]),
        "waits for shop/db to be healthy: it is Running(Ok) for 12 s, health unhealthy"
    );
    let served = serve(FakeBackend::new().with([web()]));
    let out = Terminal::of(&served).run("ps").out;
    assert!(out.contains("there is no workload shop/db; there is no workload shop/job"), "{out}");
}

#[test]
fn the_line_names_who_holds_up_a_removal() {
    let held = |names: &[&str]| WorkloadStatus {
        desired: Desired::Deleted,
        blocking_dependents: names.iter().map(|name| shop(name)).collect(),
        ..pending("web", WEB, State::StoppingWaitingToStop)
    };
    let one = "its removal waits for shop/a, which depends on it";
    assert_eq!(info([held(&["a"])]), one);
    let many = "its removal waits for shop/a, shop/b, shop/c, shop/d, shop/e and 2 more, which \
                depend on it";
    assert_eq!(info([held(&["a", "b", "c", "d", "e", "f", "g"])]), many);
}

fn drawn() -> TestServer {
    use Condition::{Healthy, Running, Succeeded};
    let web = waiting(view("shop", "web", WEB), &[("api", Healthy), ("db", Running)]);
    let api = needing(view("shop", "api", "a"), &[("db", Running), ("migrate", Succeeded)]);
    let api = WorkloadStatus { health: Some(Health::Healthy), ..api };
    let db = needing(stopped("shop", "db", DB), &[("disk", Succeeded)]);
    serve(FakeBackend::new().with([web, api, db, view("lab", "other", "b")]))
}

#[test]
fn the_graph_is_a_tree_with_dependencies_below() {
    assert_eq!(
        Terminal::of(&drawn()).run("graph").out,
        "lab/other  Running(Ok)\n\
         shop/web  Pending(WaitingToStart)\n\
         ├─ shop/api  Running(Ok) healthy  (healthy)\n\
         │  ├─ shop/db  Stopped(Ok)  (running, not met)\n\
         │  │  └─ shop/disk  missing  (succeeded, not met)\n\
         │  └─ shop/migrate  missing  (succeeded, not met)\n\
         └─ shop/db  Stopped(Ok)  (running, not met)  see above\n"
    );
}

/// No agent lets one come to be.
#[test]
fn a_circle_is_drawn_once() {
    let a = needing(view("shop", "a", WEB), &[("b", Condition::Running)]);
    let b = needing(view("shop", "b", DB), &[("a", Condition::Running)]);
    let ran = Terminal::of(&serve(FakeBackend::new().with([a, b]))).run("graph");
    let tree = "shop/a  Running(Ok)\n└─ shop/b  Running(Ok)  (running)\n   \
                └─ shop/a  Running(Ok)  (running)  see above\n";
    assert_eq!(ran.out, tree);
}

#[test]
fn the_graph_is_for_programs_too() {
    let served = drawn();
    let dot = Terminal::of(&served).run("graph -o dot").out;
    for line in [
        "digraph bargee {\n",
        "  \"shop/api\" [label=\"shop/api\\nRunning(Ok) healthy\"];\n",
        "  \"shop/disk\" [label=\"shop/disk\\nmissing\", style=dashed];\n",
        "  \"shop/web\" -> \"shop/api\" [label=\"healthy\"];\n",
        "  \"shop/web\" -> \"shop/db\" [label=\"running\", style=dashed];\n",
    ] {
        assert!(dot.contains(line), "{line}: {dot}");
    }
    let json = Terminal::of(&served).run("graph -o json").out;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["workloads"].as_array().unwrap().len(), 6);
    assert_eq!(json["workloads"][4], json!({"name": "shop/disk"}));
    assert_eq!(
        json["dependencies"][0],
        json!({"from": "shop/api", "to": "shop/db", "condition": "running", "met": false})
    );
    for (words, message) in [
        ("graph -o xml", "-o xml: allowed are tree, dot, json, yaml"),
        ("graph -o table", "-o table: allowed are tree, dot, json, yaml"),
        ("graph web", "'web' is one word too many"),
        ("ps -o dot", "-o dot: allowed are table, json, yaml"),
        ("-o tree ps", "-o tree: allowed are table, json, yaml"),
    ] {
        let ran = Terminal::of(&served).run(words);
        assert_eq!(ran.exit, 2, "{words}");
        assert!(ran.err.contains(message), "{words}: {}", ran.err);
    }
}

/// shop/db is to be removed, and shop/web depends on it and is wanted like this.
fn held(web: Desired) -> TestServer {
    let db = WorkloadStatus {
        desired: Desired::Deleted,
        blocking_dependents: vec![shop("web")],
        ..pending("db", DB, State::StoppingWaitingToStop)
    };
    let served = serve(
        FakeBackend::new().with([db, WorkloadStatus { desired: web, ..view("shop", "web", WEB) }]),
    );
    served.fake.set(|inner| {
        inner.tasks.insert(1, [TaskState::Pending, TaskState::Done].into());
    });
    served
}

#[test]
fn a_removal_that_others_hold_up_says_so_at_once() {
    let served = held(Desired::Running);
    let ran = Terminal::of(&served).run("rm db");
    assert_eq!((ran.exit, ran.out.as_str()), (5, ""));
    assert_eq!(
        ran.err,
        "error: shop/db: rm was accepted and is kept, but its removal waits for shop/web, which \
         depends on it\nhint: it goes on when they are gone; `bargee rm --cascade` removes them \
         too, before it, and `bargee rm --force` does not wait for them\n"
    );
    let served = held(Desired::Running);
    assert_eq!(Terminal::of(&served).run("rm db --no-wait").exit, 0);
    let task = get(&served.socket, "/v1/tasks/1").json();
    assert_eq!((&task["held"], &task["heldBy"]), (&json!(true), &json!(["shop/web"])));
}

#[test]
fn a_removal_waits_for_those_that_are_going() {
    for desired in [Desired::Deleted, Desired::Stopped] {
        let ran = Terminal::of(&held(desired)).run("rm db");
        assert_eq!((ran.exit, ran.out.as_str(), ran.err.as_str()), (0, "shop/db removed\n", ""));
    }
}

#[test]
fn dependents_can_be_taken_along_or_left_behind() {
    let served = serve(FakeBackend::new().with([view("shop", "db", DB)]));
    for words in ["rm db --cascade", "rm db -f", "rm --force --cascade db", "stop --cascade db"] {
        assert_eq!(Terminal::of(&served).run(words).exit, 0, "{words}");
    }
    let (verbs, cascades) =
        served.fake.set(|inner| (inner.actions.clone(), inner.cascades.clone()));
    let verbs: Vec<WorkloadAction> = verbs.into_iter().map(|(_, verb)| verb).collect();
    assert_eq!(
        verbs,
        [
            WorkloadAction::Remove,
            WorkloadAction::RemoveNow,
            WorkloadAction::RemoveNow,
            WorkloadAction::Stop
        ]
    );
    assert_eq!(cascades, [WorkloadAction::Remove, WorkloadAction::RemoveNow, WorkloadAction::Stop]);
    for words in ["stop db --force", "start db --cascade"] {
        assert_eq!(Terminal::of(&served).run(words).exit, 2, "{words}");
    }
}

/// Waits for a deploy of these workloads, which stand like `world` after so many milliseconds.
fn deploy(names: &[(&str, &str)], world: impl Fn(u64) -> Vec<WorkloadStatus>) -> (Ran, u64) {
    let served = serve(FakeBackend::new());
    let applied = names.iter().map(|(name, uid)| Applied {
        key: shop(name),
        uid: Uid::new(*uid),
        generation: 1,
        change: Change::Created,
    });
    let applied = applied.collect();
    served.fake.set(|inner| inner.apply_results.push_back(Ok(applied)));
    let passed = std::cell::Cell::new(0);
    let show = |now: u64| {
        passed.set(now);
        served.fake.set(|inner| inner.views = world(now).into_iter().map(Arc::new).collect());
    };
    show(0);
    let mut terminal = Terminal::of(&served);
    terminal.time = MadeUpTime::new(show);
    let ran = terminal.run("deploy -f - --wait");
    drop(terminal);
    (ran, passed.get())
}

#[test]
fn a_deploy_does_not_wait_for_what_will_not_come() {
    let web = || waiting(view("shop", "web", WEB), &[("db", Condition::Running)]);
    let (ran, waited) = deploy(&[("web", WEB)], |_| vec![web(), stopped("shop", "db", DB)]);
    assert_eq!((ran.exit, waited), (1, 0));
    let error = "error: shop/web: it waits for shop/db: it is stopped on purpose; `bargee start \
                 shop/db` ends that\n";
    assert!(ran.err.contains(error), "{}", ran.err);
}

#[test]
fn nor_for_what_never_will_though_it_brings_it_itself() {
    let web = || waiting(view("shop", "web", WEB), &[("db", Condition::Succeeded)]);
    let db = || pending("db", DB, State::PendingStarting);
    let (ran, _) = deploy(&[("web", WEB), ("db", DB)], |now| match now {
        0..4_000 => vec![web(), db()],
        _ => vec![web(), view("shop", "db", DB)],
    });
    assert_eq!(ran.exit, 1);
    let error = "error: shop/web: it waits for shop/db: it is started again after every end";
    assert!(ran.err.contains(error), "{}", ran.err);
}

#[test]
fn a_deploy_waits_for_what_it_brings_itself() {
    let job = |state| {
        let mut job = pending("job", JOB, state);
        Arc::make_mut(&mut job.manifest).spec.restart.policy = RestartPolicy::OnFailure;
        job
    };
    let web = || waiting(view("shop", "web", WEB), &[("job", Condition::Succeeded)]);
    let (ran, _) = deploy(&[("web", WEB), ("job", JOB)], |now| match now {
        // As long as the clock of the agent stands still, its beginning moves.
        0..4_000 => {
            let state_since = NOW.instant - Millis(12_000 + now);
            vec![web(), WorkloadStatus { state_since, ..job(State::PendingStarting) }]
        }
        _ => vec![view("shop", "web", WEB), job(State::SucceededOk)],
    });
    assert_eq!(ran.exit, 0, "{}", ran.err);
    // For how long it has been so is no news.
    let told = "shop/web: Pending(WaitingToStart): waits for shop/job (succeeded), which is \
         Pending(Starting)\n";
    assert_eq!(ran.err.matches("shop/web: Pending(WaitingToStart)").count(), 1, "{}", ran.err);
    assert!(ran.err.contains(told), "{}", ran.err);
}

#[test]
fn a_deploy_names_all_that_wait_in_vain() {
    let (ran, waited) = deploy(&[("web", WEB), ("api", DB)], |_| {
        let web = waiting(view("shop", "web", WEB), &[("api", Condition::Running)]);
        vec![web, waiting(view("shop", "api", DB), &[("gone", Condition::Running)])]
    });
    assert_eq!(ran.exit, 1);
    assert!(waited < 1_000, "{waited}");
    for error in [
        "error: shop/api: it waits for shop/gone: there is no such workload; deploy it\n",
        "error: shop/web: it waits for shop/api, which did not get there\n",
    ] {
        assert!(ran.err.contains(error), "{}", ran.err);
    }
}
