//! The whole program and registries that are not as they should be, on each engine: why a pull
//! failed is told, what heals is found by itself, and nobody else is held up.

mod trusting;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;

use bargee::api::wire::{List, Registry as Shown, Workload};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, shared_of};
use crate::support::manifest::Manifest;
use crate::support::registry::{CUT_BYTES, LAYER_BYTES, Registry};

fn of(name: &str, registry: &Registry, tag: &str) -> Manifest {
    Manifest::new(name, &["/busybox", "sleep", "100000"])
        .with("image", registry.image(tag))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .hasty()
}

fn failing(agent: &Agent, name: &str, class: &str) -> Workload {
    let one = agent.until(name, class, |one| one.pull_error == class && one.failure_count > 0);
    assert_eq!(
        (one.state_words().as_str(), one.restart_count),
        ("Pending(Starting)", 0),
        "{one:?}"
    );
    one
}

/// Declares `registry` as `name` with this password.
fn declare(agent: &Agent, name: &str, registry: &Registry, password: &str) {
    let text = registry.declared(name, password);
    let told = agent.run_with(&["deploy", "-f", "-"], &text).expect(0, &["deploy"]);
    assert!(told.starts_with(&format!("registry {name} ")), "{told}");
}

fn last_pull(agent: &Agent, name: &str) -> String {
    let all = agent.json::<List<Shown>>(&["registry", "ls"]).items;
    all.into_iter().find(|one| one.name == name).unwrap().last_pull
}

/// Each trouble has its class, is tried again, and heals; a workload beside them is left alone.
fn check(kind: Kind) {
    let engine = shared_of(kind);
    let mut agent = Agent::new(engine, &engine.url());
    // Whatever the libraries have to say of what they send.
    agent.set("BARGEE_LOG_LEVEL", "trace");
    agent.start();
    agent.deploy(&[Manifest::service("other")]);
    let other = agent.until_running(&["other"]).remove(0);
    // It holds one of two places for a minute.
    let stalls = Registry::start();
    stalls.stall();
    agent.deploy(&[of("stalled", &stalls, "1")]);

    let locked = Registry::start();
    locked.want_login("me:s3cret");
    agent.deploy(&[of("locked", &locked, "1")]);
    let refused = failing(&agent, "locked", "auth");
    assert!(refused.error_message.contains("the registry refuses access"), "{refused:?}");
    let file = agent.data_dir().join("password");
    write_file(&file, b"wr0ng\n");
    declare(&agent, "shop", &locked, &format!("{{file: {}}}", file.display()));
    agent.until("locked", "refused again", |one| one.failure_count > refused.failure_count);
    assert_eq!(last_pull(&agent, "shop"), "auth");
    // The file is read at each try.
    write_file(&file, b"s3cret\n");
    agent.until_running(&["locked"]);
    assert_eq!(last_pull(&agent, "shop"), "ok");

    agent.deploy(&[of("missing", &locked, "2")]);
    failing(&agent, "missing", "notFound");
    locked.publish("2");
    agent.until_running(&["missing"]);

    // Engines go on where the connection was cut, or the next try does.
    let cuts = Registry::start();
    cuts.publish_large("3", 3 * CUT_BYTES);
    cuts.cut();
    // It wants none, and is told none.
    declare(&agent, "cutting", &cuts, "inl1ne");
    agent.deploy(&[of("cut", &cuts, "3")]);
    let cut = agent.until("cut", "pulled", |one| {
        let class = one.pull_error.as_str();
        assert!(matches!(class, "" | "connect"), "{one:?}");
        one.state_words() == "Running(Ok)" || one.failure_count > 2
    });
    if cut.failure_count > 0 {
        cuts.go_on();
        agent.until_running(&["cut"]);
    }

    failing(&agent, "stalled", "stalled");
    stalls.go_on();
    agent.until_running(&["stalled"]);
    let now = agent.workload("other");
    assert_eq!((now.container_id, now.started_at), (other.container_id, other.started_at));
    fs::remove_file(file).unwrap();
    expect_untold(&agent);
}

/// A link on which a pull takes longer than one that has stalled may.
fn check_slow(kind: Kind) {
    let agent = Agent::on(shared_of(kind));
    let slow = Registry::start();
    // containerd keeps apart what is pulled from hosts with different names, but not by port.
    let image = slow.image("1").replace("127.0.0.1", "localhost");
    slow.publish_large("1", 2 * LAYER_BYTES);
    slow.dawdle();
    agent.deploy(&[of("slow", &slow, "1").with("image", image)]);
    let told = RefCell::new(BTreeSet::new());
    let running = agent.until("slow", "pulled", |one| {
        assert_eq!((one.failure_count, one.pull_error.as_str()), (0, ""), "{one:?}");
        told.borrow_mut().extend(one.pull_progress.map(|pull| pull.done_bytes));
        one.state_words() == "Running(Ok)"
    });
    assert_eq!((running.restart_count, slow.left()), (0, 0));
    // Podman says nothing of a pull over plain HTTP but that it goes on.
    let told = told.into_inner();
    assert!(told.len() > 2 || kind == Kind::Podman, "{told:?}");
}

/// No password is in anything that people or programs are shown, nor in a file that others may
/// read; one that was read from a file is in no other.
fn expect_untold(agent: &Agent) {
    let mut told = agent.settled_log();
    for words in [
        &["ps", "-a", "-o", "yaml"][..],
        &["registry", "ls", "-o", "yaml"],
        &["status", "-o", "yaml"],
        &["events", "-o", "json"],
        &["journal", "ls", "-o", "json"],
        &["config", "show"],
        &["inspect", "locked"],
    ] {
        told += &agent.ok(words);
    }
    assert!(told.contains("locked"));
    let encoded = |secret: &str| [URL_SAFE, STANDARD].map(|way| way.encode(format!("me:{secret}")));
    for secret in ["s3cret", "wr0ng", "inl1ne"] {
        assert!(!told.contains(secret), "{secret}: {told}");
        assert!(!encoded(secret).iter().any(|one| told.contains(one)), "{secret}: {told}");
    }
    let mut holders = Vec::new();
    for file in fs::read_dir(agent.data_dir()).unwrap().map(Result::unwrap) {
        let Ok(bytes) = fs::read(file.path()) else { continue };
        let has = |secret: &str| bytes.windows(secret.len()).any(|part| part == secret.as_bytes());
        assert!(!has("s3cret") && !has("wr0ng"), "{file:?}");
        if has("inl1ne") {
            assert_eq!(file.metadata().unwrap().mode() & 0o077, 0, "{file:?}");
            holders.push(file.file_name().into_string().unwrap());
        }
    }
    assert!(holders.contains(&"workloads.json".to_owned()), "{holders:?}");
}

#[test]
#[ignore = "test.sh --full docker"]
fn on_docker() {
    check(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn on_podman() {
    check(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn on_containerd() {
    check(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full docker"]
fn a_slow_link_on_docker() {
    check_slow(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn a_slow_link_on_podman() {
    check_slow(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn a_slow_link_on_containerd() {
    check_slow(Kind::Containerd);
}
