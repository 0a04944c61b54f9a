//! Tests of `bargee node`, `pool` and `cluster`, and of `status` and `registry` in a cluster.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;

use bargee::cluster::backup::{Backup, restore};
use bargee::cluster::store::ClusterStore;
use bargee::domain::cluster::coordination::Halt;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::{Challenge, Member};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::{NodeName, Token};
use bargee::domain::report::ReportedCondition;
use bargee::testkit::cluster::{FakePlatform, MemoryStore};
use insta::assert_snapshot;
use serde_json::json;

use super::{set_status, web_on_two_nodes};
use crate::api::cluster::{Cluster, manifest};
use crate::cli::terminal::Terminal;

#[test]
fn node_settings_can_be_changed_and_listed() {
    let cluster = web_on_two_nodes();
    cluster.expire_heartbeat("n2");
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&[
        "node label n1 tier=edge site-",
        "node label n1 pool=edge",
        "node update n1 --pool edge --heartbeat 2m",
        "node update n3 --pool lab --test",
        "node update n3 --pool lab --test --create",
        "node cordon n1 n3 n4",
        "node ls",
        "pool ls",
        "node inspect n1 n4",
        "node uncordon n3",
        "node update n3 --no-pool --test=false",
        "node rm n2",
        "node rm --force n2",
        "node ls",
    ]));
}

#[test]
fn list_shows_what_is_wrong_with_each_node() {
    let name = |name| NodeName::parse(name).unwrap();
    let cluster = Cluster::with_nodes(&["behind", "clock", "cloned", "verbose"]);
    cluster.deploy("web", "node=behind");
    cluster.edit_heartbeat("clock", |heartbeat| heartbeat.clock_offset_ms = -3 * 86_400_000);
    cluster.edit_heartbeat("cloned", |heartbeat| heartbeat.clock_offset_ms = 2_000);
    let challenge = Challenge {
        holder: Token::new(""),
        holder_address: "192.0.2.1:40001".into(),
        newcomer_address: "192.0.2.2:40002".into(),
        answered: true,
        probe: None,
    };
    cluster.store.put(Entry::json(&Key::Challenge(name("cloned")), &challenge));
    let member = Member { key: "key".into(), approved: false, token: None };
    cluster.store.put(Entry::json(&Key::Member(name("new")), &member));
    cluster.edit_node_report("verbose", |report| report.version = "9".repeat(10_000));
    cluster.pass_seconds(10);
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&["node ls", "node inspect cloned"]));
}

#[test]
fn nodes_are_reconnecting_until_a_starting_coordinator_has_heard_from_them() {
    let (old, new) = (web_on_two_nodes(), Cluster::starting());
    old.edit_heartbeat("n1", |heartbeat| heartbeat.coordinator = "c1:7373".into());
    let is_lost = |key: &str| key.starts_with("se") || key == "report/n2/heartbeat";
    let kept = old.store.list("").unwrap().into_iter().filter(|entry| !is_lost(&entry.key));
    kept.for_each(|entry| new.store.put(entry));
    new.settle();
    assert_snapshot!(Terminal::of(&new.server).transcript(&["node ls", "ps --cluster"]));
}

#[test]
fn confirm_lists_the_claims_and_honors_those_of_uncordoned_nodes() {
    let cluster = Cluster::with_nodes(&["n1", "n2", "n3", "n4"]);
    cluster.store.put(Entry::json(&Key::Unconfirmed, &Token::new("wipe")));
    let vault = manifest("vault", "placement: {replicas: 1}");
    cluster.change("POST", "/deploy/microservices:apply", &vault);
    cluster.change("POST", "/nodes/n2/cordon", "");
    cluster.report_unassigned("n2", "made-up", "shop/vault");
    cluster.report_unassigned("n3", "old", "shop/vault");
    cluster.expire_heartbeat("n4");
    let terminal = Terminal::of(&cluster.server);
    let before =
        terminal.transcript(&["cluster confirm --dry-run", "ps --cluster", "cluster confirm"]);
    cluster.settle();
    assert_snapshot!([before, terminal.transcript(&["ps --cluster"])].join("\n"));
}

#[test]
fn confirm_lists_the_instances_that_a_restored_store_changes() {
    let cluster = web_on_two_nodes();
    cluster.deploy("gone", "node=n1");
    cluster.deploy("old", "node=n2");
    cluster.report("n2", |report| report.status.as_mut().unwrap().generation = 2);
    for node in ["n1", "n2"] {
        cluster.edit_node_report(node, |report| report.applied_change = Some(Token::new("lost")));
    }
    cluster.store.put(Entry::json(&Key::Unconfirmed, &Halt::Restoring(Token::new("restore"))));
    cluster.settle();
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&[
        "rm --cluster shop/old",
        "cluster confirm --dry-run",
        "cluster confirm",
    ]));
}

#[test]
fn heartbeat_of_a_node_is_exported_and_can_be_reset() {
    let (old, new) = (Cluster::with_nodes(&["n1"]), Cluster::with_nodes(&[]));
    let terminal = Terminal::of(&old.server);
    assert_eq!(terminal.run("node update n1 --heartbeat 2h").exit, 2);
    assert_eq!(terminal.run("node update n1 --heartbeat 120s").exit, 0);
    new.change("POST", "/deploy/microservices:apply", &terminal.run("cluster export").out);
    assert_eq!(new.get("/nodes/n1")["heartbeat"], "2m");
    assert_eq!(terminal.run("node update n1 --heartbeat default").exit, 0);
    assert_eq!(old.get("/nodes/n1")["heartbeat"], json!(null));
}

#[test]
fn resources_show_the_allocation_and_differences() {
    let cluster = web_on_two_nodes();
    cluster.change("POST", "/nodes/n1/set", r#"{"pool":"edge"}"#);
    let db = manifest("db", "resources: {memoryReservation: 64Mi}");
    cluster.change("POST", "/deploy/microservices:apply?node=n1", &db);
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&[
        "node resources",
        "node resources n1",
        "pool resources edge --fix",
        "pool resources lab",
    ]));
}

#[test]
fn status_and_info_of_a_coordinator() {
    let (starting, leader) = (Cluster::starting(), web_on_two_nodes());
    let transcripts = [
        Terminal::of(&starting.server).transcript(&["status", "ps --cluster"]),
        Terminal::of(&leader.server).transcript(&[
            "status",
            "cluster info",
            "cluster confirm",
            "ps",
        ]),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn backup_is_a_private_file_and_a_wrong_path_stops_no_coordinator() {
    let (cluster, directory) = (web_on_two_nodes(), tempfile::tempdir().unwrap());
    let run = |name: &str| {
        let command = format!("cluster backup --final {}", directory.path().join(name).display());
        Terminal::of(&cluster.server).run(&command).exit
    };
    assert_eq!((run("missing/file"), run("")), (1, 1));
    cluster.change("POST", "/nodes/n1/cordon", "");

    assert_eq!(run("file"), 0);
    let file = File::open(directory.path().join("file")).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let platform = FakePlatform::new(2);
    let backup = Backup::read(file).unwrap();
    let restored = restore(&MemoryStore::new(&platform), &platform, backup).unwrap();
    assert_eq!((restored.workloads, restored.needs_confirm), (1, false));
}

#[test]
fn export_can_be_deployed_to_an_empty_cluster() {
    let (old, new) = (web_on_two_nodes(), Cluster::with_nodes(&[]));
    let registry = "{apiVersion: bargee/v1, kind: Registry, metadata: {name: hub}, \
                    spec: {url: hub.example.com, insecure: true}}";
    old.change("POST", "/deploy/microservices:apply", registry);
    let export = Terminal::of(&old.server).run("cluster export").out;
    assert_snapshot!(Terminal { stdin: &export, ..Terminal::of(&new.server) }.transcript(&[
        "deploy --cluster -f -",
        "registry ls --cluster",
        "registry rm --cluster hub",
        "registry rm --cluster hub",
    ]));
}

#[test]
fn control_characters_in_reports_do_not_reach_the_terminal() {
    const TEXT: &str = "evil\u{1b}[2J\u{9b}\u{7f}\r";
    let cluster = web_on_two_nodes();
    let details =
        json!({"stateInfo": [TEXT], "image": TEXT, "dependencies": {"shop/db": {"state": TEXT}}});
    cluster.report("n1", |report| set_status(report, TEXT, details.clone()));
    cluster.edit_node_report("n1", |report| {
        report.version = TEXT.into();
        report.conditions = vec![ReportedCondition { kind: TEXT.into(), message: TEXT.into() }];
    });
    let commands = ["ps", "inspect web", "graph", "events"].map(|it| format!("{it} --cluster"));
    for command in commands.iter().map(String::as_str).chain(["node ls", "cluster info"]) {
        for format in ["", "-o json", "-o yaml"] {
            let out = Terminal::of(&cluster.server).run(&format!("{command} {format}")).out;
            let is_clean = !out.replace('\n', "").contains(char::is_control);
            assert!(is_clean && out.contains("evil"), "{command} {format}: {out:?}");
        }
    }
}

#[test]
fn selector_edits_several_nodes_and_large_removals_must_be_allowed() {
    let cluster = Cluster::with_nodes(&["n1", "n2", "n3"]);
    cluster.deploy("web", "selector=site%3Doslo");
    assert_snapshot!(Terminal::of(&cluster.server).transcript(&[
        "node label n1 ring=first",
        "node label --selector site=oslo region=north",
        "node pin -l region=north,ring=first",
        "node cordon -l site=oslo",
        "node uncordon n2 n3",
        "node ls",
        "node unpin n1",
        "node ls -l ring=first",
        "node cordon -l site=olso",
        "node label -l site=oslo n1 a=b",
        "node label -l site=oslo site=olso",
        "node label --create n4 site=oslo",
        "node label -l site=oslo site=olso --allow-removal",
    ]));
}
