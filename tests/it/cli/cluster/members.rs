//! Tests of the commands that manage a cluster's join tokens, members, CA and settings.

use bargee::cluster::coordinator::initialize;
use bargee::cluster::pki;
use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::{
    Authority, ClusterSettings, JoinToken, Member, token_id,
};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::NodeName;
use bargee::testkit::cluster::FakePlatform;
use insta::assert_snapshot;

use crate::api::cluster::Cluster;
use crate::cli::terminal::Terminal;

/// Returns a cluster whose nodes `n1` to `n3` have joined with the returned token, and are waiting
/// for approval.
fn with_pending_nodes() -> (Cluster, JoinToken) {
    let cluster = Cluster::with_nodes(&[]);
    let settings = ClusterSettings { addresses: vec!["fleet:7443".into()], heartbeat: None };
    initialize(&cluster.store, &FakePlatform::new(2), settings, "1d".into()).unwrap();
    cluster.settle();
    let options = "--ttl 30d --uses 5 --label site=oslo --label tier=edge --pool lab --approve";
    let created = Terminal::of(&cluster.server).run(&format!("node token create {options}"));
    let token: JoinToken = created.out.parse().unwrap();
    for name in ["n1", "n2", "n3"] {
        let key = pki::generate_key().unwrap().fingerprint();
        let member = Member { key, approved: false, token: Some(token_id(&token.secret)) };
        cluster.store.put(Entry::json(&Key::Member(NodeName::parse(name).unwrap()), &member));
    }
    cluster.settle();
    (cluster, token)
}

#[test]
fn nodes_are_approved_and_removed_and_tokens_are_listed_and_removed() {
    let (cluster, token) = with_pending_nodes();
    let (id, token) = (token_id(&token.secret), token.to_string());
    let transcript = Terminal::of(&cluster.server).transcript(&[
        "node token ls",
        "node token create --uses 0",
        "node token create --name n4 --uses 2",
        "node token create --label pool=lab",
        "node approve n1 n1 n4",
        "node approve --all",
        "node approve --all",
        "node rm n2",
        &format!("node token rm {token} {id} {}", &token[..20]),
        "node rm n3",
    ]);
    assert_snapshot!(transcript.replace(&token, "TOKEN").replace(id.as_str(), "000000000000"));
}

#[test]
fn settings_and_ca_are_changed_and_shown() {
    let (cluster, _) = with_pending_nodes();
    let terminal = Terminal::of(&cluster.server);
    let mut transcript = terminal.transcript(&[
        "cluster update --address a.example.com --address [::1]:443 --heartbeat 2m",
        "cluster update --heartbeat 2m",
        "cluster update --heartbeat 1d",
        "cluster update --address https://a.example.com",
        "cluster rotate-ca --force",
        "cluster rotate-ca",
        "cluster rotate-ca",
        "cluster info",
    ]);
    let authority: Authority = cluster.store.json(&Key::Authority).unwrap();
    for (fingerprint, name) in authority.fingerprints().iter().zip(["OLD", "NEW"]) {
        transcript = transcript.replace(fingerprint, name);
    }
    assert_snapshot!(transcript + &terminal.transcript(&["cluster rotate-ca --force"]));
}

#[test]
fn unreadable_journal_entries_raise_a_condition_and_can_be_dropped() {
    let cluster = Cluster::with_nodes(&[]);
    let later = serde_json::json!({"owner": "a", "event": "from-a-later-version"});
    for address in ["c2:7443", "c3:7443"] {
        cluster.store.put(Entry::json(&Key::Journal(address.to_owned(), 7), &later));
    }
    let run = |command: &str| Terminal::of(&cluster.server).run(command);
    let condition = || run("cluster info -o json").json()["conditions"][0]["type"].clone();
    assert_eq!(condition(), "JournalReplayFailed");
    assert!(run("journal ls --cluster").out.contains("from-a-later-version"));
    let drop = |options: &str| run(&format!("journal drop --cluster 7 {options}")).exit;
    let refused = [drop("--coordinator c2:7443"), drop("--yes"), drop("--yes --coordinator c4")];
    assert!(!refused.contains(&0) && cluster.store.keys("wal/").len() == 2, "{refused:?}");

    assert_eq!(drop("--yes --coordinator c2:7443"), 0);
    assert_eq!(run("journal ls --cluster -o json").json()["items"][0]["coordinator"], "c3:7443");
    assert_eq!(drop("--yes"), 0);
    assert!(condition().is_null());
}
