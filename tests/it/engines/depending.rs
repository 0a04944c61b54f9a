//! Workloads that depend on others: in what order containers start, stop and go, by the times that
//! the engine noted.

use std::{env, fs};

use bargee::api::wire::Transition;
use bargee::limits;
use serde_json::{Value, json};

use crate::engines::adopting::runs;
use crate::support::agent::{Agent, write_file};
use crate::support::docker_api::Container;
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::until;

/// `manifest` with what it depends on, as `[("db", "running")]`.
fn needing(manifest: Manifest, others: &[(&str, &str)]) -> Manifest {
    let all = others.iter().map(|(name, condition)| ((*name).to_owned(), json!(condition)));
    manifest.with("dependsOn", Value::Object(all.collect()))
}

/// A service that others must be running for.
fn on(name: &str, others: &[&str]) -> Manifest {
    let running: Vec<_> = others.iter().map(|other| (*other, "running")).collect();
    needing(Manifest::service(name), &running)
}

/// `web` depends on `api`, and `api` on `db`.
fn chain() -> [Manifest; 3] {
    [on("web", &["api"]), on("api", &["db"]), Manifest::service("db")]
}

/// One more version of it.
fn changed(manifest: Manifest, version: &str) -> Manifest {
    manifest.with("env", json!({"VERSION": version}))
}

/// The names of the workloads in the order of what the engine says of their containers, without
/// those that an update returns to.
fn sorted(agent: &Agent, time: impl Fn(&Container) -> &str) -> Vec<String> {
    let (current, mut all) = (agent.workloads(), agent.containers());
    all.retain(|container| current.iter().any(|one| one.container_id == container.id));
    // Fractions of a second are as long as they have to be.
    all.sort_by_key(|one| time(one).trim_end_matches('Z').to_owned());
    all.into_iter().map(|one| one.workload).collect()
}

fn started(agent: &Agent) -> Vec<String> {
    sorted(agent, |one| &one.started_at)
}

/// `first` comes before `then`.
#[track_caller]
fn expect_order(all: &[String], first: &str, then: &str) {
    let place = |name: &str| all.iter().position(|one| one == name).unwrap();
    assert!(place(first) < place(then), "{first} before {then}: {all:?}");
}

/// All transitions so far.
fn told(agent: &Agent) -> Vec<Transition> {
    let text = agent.ok(&["events", "-o", "json"]);
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Which workloads were stopped and came to run after the transition `seq`, in that order.
fn deeds(agent: &Agent, seq: u64) -> Vec<String> {
    let deed = |one: &Transition| {
        let word = match one.to.as_str() {
            "Running(Ok)" => "runs",
            "Stopping(RequestedAtRuntime)" => "stops",
            _ => return None,
        };
        Some(format!("{} {word}", one.key.strip_prefix("default/")?))
    };
    told(agent).iter().filter(|one| one.seq > seq).filter_map(deed).collect()
}

fn now(agent: &Agent) -> u64 {
    told(agent).last().map_or(0, |one| one.seq)
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn each_starts_after_what_it_depends_on_and_no_short_job_is_missed() {
    let agent = Agent::on(shared());
    let job =
        |name, code| Manifest::shell(name, &format!("sleep 0.01; exit {code}")).restart("never");
    agent.deploy(&[
        on("a", &["b", "c"]),
        on("b", &["d"]),
        on("c", &["d"]),
        on("d", &["e"]),
        on("e", &["f"]),
        needing(Manifest::service("f"), &[("good", "succeeded")]),
        job("good", 0),
        job("bad", 3),
        needing(Manifest::service("rescue"), &[("bad", "failed")]),
        needing(Manifest::service("never"), &[("good", "failed"), ("bad", "succeeded")]),
    ]);
    agent.until_running(&["a", "rescue"]);
    let order = started(&agent);
    let pairs = [
        ("good", "f"),
        ("f", "e"),
        ("e", "d"),
        ("d", "b"),
        ("d", "c"),
        ("b", "a"),
        ("c", "a"),
        ("bad", "rescue"),
    ];
    pairs.iter().for_each(|(first, then)| expect_order(&order, first, then));
    assert_eq!(order.len(), 9, "one container each, and none for who waits: {order:?}");
    let never = agent.workload("never");
    assert_eq!(never.state_words(), "Pending(WaitingToStart)");
    for name in ["default/good", "default/bad"] {
        assert!(never.state_info.contains(name), "{never:?}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn what_others_depend_on_goes_after_them() {
    let agent = Agent::on(shared());
    agent.deploy(&chain());
    agent.until_running(&["web"]);
    let (before, begin) = (runs(&agent), now(&agent));

    let held = agent.run(&["rm", "db"]);
    assert_eq!(held.code, 5, "{held:?}");
    assert!(
        held.err.contains("its removal waits for default/api, which depends on it"),
        "{held:?}"
    );
    assert_eq!(agent.workload("db").state_words(), "Stopping(WaitingToStop)");
    assert_eq!(runs(&agent), before);
    // Declared again, it stays; and then it is to go all the same.
    agent.deploy(&[Manifest::service("db")]);
    agent.until_running(&["db"]);
    assert_eq!(agent.run(&["rm", "db"]).code, 5);
    assert_eq!(runs(&agent), before);
    agent.ok(&["rm", "web", "api"]);
    until("all to be gone", || agent.workloads().is_empty().then_some(()));
    agent.expect_no_trace();
    let stops = |begin| {
        let all = deeds(&agent, begin).into_iter();
        all.filter(|deed| deed.ends_with("stops")).collect::<Vec<_>>()
    };
    assert_eq!(stops(begin), ["web stops", "api stops", "db stops"]);

    agent.deploy(&chain());
    agent.until_running(&["web"]);
    agent.ok(&["stop", "--cascade", "db"]);
    assert_eq!(sorted(&agent, |one| &one.finished_at), ["web", "api", "db"]);
    assert!(agent.containers().iter().all(|one| !one.is_running()));

    // Somebody who starts one alone gets it when what it depends on runs.
    agent.ok(&["start", "--no-wait", "web", "api"]);
    agent.until_state("web", "Pending(WaitingToStart)");
    agent.ok(&["start", "db"]);
    agent.until_running(&["web"]);
    assert_eq!(started(&agent), ["db", "api", "web"]);

    let api = agent.container("api");
    agent.ok(&["rm", "--force", "db"]);
    assert_eq!(agent.container("api").started_at, api.started_at);
    agent.deploy(&[Manifest::service("db")]);
    agent.until_running(&["db"]);
    let begin = now(&agent);
    agent.ok(&["rm", "--cascade", "db"]);
    assert_eq!(stops(begin), ["web stops", "api stops", "db stops"]);
    agent.expect_no_trace();
}

/// What an engine itself told of starts and ends, in its order.
fn run_by_engine(events: &[Value]) -> Vec<String> {
    let told = events.iter().filter_map(|event| {
        let word = match event["Action"].as_str()? {
            "start" => "runs",
            "die" => "stops",
            _ => return None,
        };
        let name = event["Actor"]["Attributes"]["bargee.name"].as_str()?;
        Some(format!("{name} {word}"))
    });
    told.collect()
}

const REPLACED: [&str; 6] =
    ["web stops", "api stops", "db stops", "db runs", "api runs", "web runs"];

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn an_update_stops_those_who_depend_on_it_before_and_starts_them_after_it() {
    let agent = Agent::on(shared());
    let [web, api, db] = chain();
    agent.deploy(&[web, api.clone(), db.clone(), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    let runs_once = Kind::wanted().runs_once();
    let other = agent.container("other");
    let updated = |manifests: &[Manifest]| {
        let history = (!runs_once).then(|| agent.docker().history());
        let begin = now(&agent);
        agent.deploy(manifests);
        agent.until("db", "replaced", |one| one.observed_generation == one.generation);
        agent.until_running(&["db", "api", "web"]);
        assert_eq!(deeds(&agent, begin), REPLACED);
        if let Some(history) = history {
            assert_eq!(run_by_engine(&history.of_node(agent.node())), REPLACED);
        }
    };

    // What it depends on alone.
    let before = ["web", "api", "db"].map(|name| agent.container(name).id);
    updated(&[changed(db.clone(), "2")]);
    let after = ["web", "api", "db"].map(|name| agent.workload(name).container_id);
    assert_ne!(after[2], before[2]);
    assert!(runs_once || after[..2] == before[..2], "started again in place");

    // Both in one apply: each is replaced once.
    updated(&[changed(api.clone(), "3"), changed(db.clone(), "3")]);

    // A version that does not live: everybody is back, on the last one that has proved itself.
    agent.deploy(&[Manifest::shell("db", "exit 1")]);
    agent.until("db", "back", |one| one.failed_update.is_some() && one.state == "Running");
    agent.until_running(&["api", "web"]);
    let db = agent.workload("db");
    assert_eq!(db.observed_generation, 1);
    assert!(runs_once || db.container_id == before[2]);
    // They may have started while it was seen to run.
    expect_order(&started(&agent), "api", "web");

    for one in agent.workloads() {
        assert_eq!(one.restart_count, 0, "{}", one.name);
    }
    assert_eq!(agent.container("other").started_at, other.started_at);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn after_a_power_cut_all_start_in_order_and_jobs_that_are_done_stay_done() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    agent.deploy(&[
        on("a", &["b", "c"]),
        on("b", &["d"]),
        on("c", &["d"]),
        needing(Manifest::service("d"), &[("once", "succeeded"), ("each", "succeeded")]),
        Manifest::job("once"),
        Manifest::job("each").with("rerun", "boot"),
    ]);
    agent.until_running(&["a"]);
    let before = agent.containers();

    engine.kill();
    agent.kill9();
    agent.set_boot("second");
    engine.start_again();
    agent.start();
    let first = |name: &str| &before.iter().find(|one| one.workload == name).unwrap().started_at;
    until("a to run again", || {
        let mut now = agent.containers().into_iter();
        now.find(|one| one.workload == "a" && one.started_at != *first("a"))
    });
    agent.until_running(&["a", "b", "c", "d"]);
    let order = started(&agent);
    let pairs = [("once", "each"), ("each", "d"), ("d", "b"), ("d", "c"), ("b", "a"), ("c", "a")];
    pairs.iter().for_each(|(first, then)| expect_order(&order, first, then));
    assert_eq!(agent.container("once").started_at, *first("once"));
    assert_eq!(agent.workload("once").state_words(), "Succeeded(Ok)");
    assert_ne!(agent.container("each").started_at, *first("each"));
    for one in agent.workloads() {
        assert_eq!((one.restart_count, one.last_error.as_str()), (0, ""), "{}", one.name);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn a_circle_is_refused_and_changes_nothing_wherever_it_comes_from() {
    let mut agent = Agent::new(shared(), &shared().url());
    let directory = agent.use_manifests_dir();
    let put = |name: &str, manifests: &[Manifest]| {
        write_file(&directory.join(".new"), Manifest::file(manifests).as_bytes());
        fs::rename(directory.join(".new"), directory.join(name)).unwrap();
    };
    agent.start();
    // Names that are not there yet make no circle.
    agent.deploy(&[on("a", &["m"]), on("x", &["f"])]);
    agent.deploy(&[Manifest::service("b")]);
    agent.deploy(&[on("c", &["b"])]);
    agent.until_running(&["b", "c"]);
    let declared = || {
        let all = agent.workloads().into_iter();
        all.map(|one| (one.name, one.generation, one.state)).collect::<Vec<_>>()
    };
    let before = (declared(), runs(&agent));
    let last = [changed(Manifest::service("b"), "2"), on("m", &["a", "b", "c"]), on("n", &[])];
    for options in [&[][..], &["--dry-run"]] {
        let refused = agent.deploy_with(options, &last);
        assert_eq!(refused.code, 1, "{refused:?}");
        let circle = "dependency cycle: default/m -> default/a -> default/m\n";
        assert!(refused.err.contains(circle), "{refused:?}");
    }
    assert_eq!((declared(), runs(&agent)), before);

    // One half was deployed, the other one comes with a file.
    put("f.yaml", &[on("f", &["x"]), on("g", &[])]);
    let told = until("the refusal", || agent.condition("manifestsRefused"));
    assert!(told.contains("f.yaml") && told.contains("dependency cycle: default/"), "{told}");
    assert_eq!((declared(), runs(&agent)), before);
    put("f.yaml", &[Manifest::service("f")]);
    agent.until("x", "running", |one| one.state == "Running");
    assert_eq!(agent.condition("manifestsRefused"), None);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn a_deploy_does_not_wait_for_what_will_not_come() {
    let agent = Agent::on(shared());
    agent.deploy_with(&["--wait"], &[Manifest::service("db")]).expect(0, &["deploy"]);
    agent.ok(&["stop", "db"]);
    let all = [on("web", &["db"]), on("api", &["gone"])];
    // Had it waited to the end, it would say so.
    let given_up = agent.deploy_with(&["--wait"], &all);
    assert_eq!(given_up.code, 1, "{given_up:?}");
    for why in [
        "default/web: it waits for default/db: it is stopped on purpose; `bargee start default/db` \
         ends that\n",
        "default/api: it waits for default/gone: there is no such workload; deploy it\n",
    ] {
        assert!(given_up.err.contains(why), "{given_up:?}");
    }
    // Both start as soon as these are there.
    agent.ok(&["start", "db"]);
    agent.deploy(&[Manifest::service("gone")]);
    agent.until_running(&["web", "api"]);
    let order = started(&agent);
    expect_order(&order, "db", "web");
    expect_order(&order, "gone", "api");
}

/// Waits until each of `names` runs, and looks each time how many are being started.
fn until_started(agent: &Agent, names: &[String]) {
    for name in names {
        agent.until_state(name, "Running(Ok)");
        let mut starting = agent.workloads();
        starting.retain(|one| one.state_info == "being started");
        assert!(starting.len() <= limits::STARTS, "{starting:#?}");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn a_long_chain_starts_link_by_link() {
    let agent = Agent::on(shared());
    // Each needs the next one, so that the order of names is the wrong one.
    let names: Vec<String> = (0..50).map(|n| format!("c{n:02}")).collect();
    let needs = |n: usize| names.get(n + 1).map(String::as_str);
    let chain = names.iter().enumerate().map(|(n, name)| on(name, needs(n).as_slice()));
    agent.deploy(&chain.collect::<Vec<_>>());
    let order: Vec<String> = names.into_iter().rev().collect();
    until_started(&agent, &order);
    assert_eq!(started(&agent), order);
    assert!(agent.workloads().iter().all(|one| one.restart_count == 0));
}

/// `BARGEE_DEPENDENTS=1000` makes them more.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn none_of_many_starts_before_the_one_that_all_need() {
    // Each has a sandbox as well where containers run once, and takes twice as long.
    let usual = if Kind::wanted().runs_once() { 50 } else { 200 };
    let count = env::var("BARGEE_DEPENDENTS").map_or(usual, |text| text.parse().unwrap());
    let agent = Agent::on(shared());
    let names: Vec<String> = (0..count).map(|n| format!("a{n:04}")).collect();
    agent.deploy(&names.iter().map(|name| on(name, &["db"])).collect::<Vec<_>>());
    let waiting = agent.workloads();
    assert!(waiting.iter().all(|one| one.state_words() == "Pending(WaitingToStart)"));
    assert_eq!((waiting.len(), agent.containers()), (count, vec![]));
    agent.deploy(&[Manifest::service("db")]);
    until_started(&agent, &names);
    let order = started(&agent);
    assert_eq!((order.len(), order[0].as_str()), (count + 1, "db"));
}
