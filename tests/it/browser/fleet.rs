//! Tests of the dashboard's pages about a cluster. The test writes the reports of the nodes.

use bargee::domain::cluster::keys::Key;
use bargee::domain::cluster::membership::Member;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::NodeName;
use bargee::domain::report::UpdateState;

use super::{assert_clean_console, visit};
use crate::api::cluster::{Cluster, manifest};
use crate::support::fake_backend::{ADMIN_TOKEN, NOW};
use crate::support::webdriver::{Browser, ENTER};

/// Returns a cluster of `count` nodes, in which the second release of `shop` has failed on the
/// first one. The last node is down, and the one before it is pinned.
fn failed_release(count: usize) -> Cluster {
    let names: Vec<_> = (1..=count).map(|number| format!("shop-{number:03}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let cluster = Cluster::with_nodes(&names);
    let deploy = |extra: &str| {
        let manifests = ["api", "db", "ui"].map(|name| manifest(name, extra)).join("\n---\n");
        cluster.change("POST", "/deploy/microservices:apply?selector=site%3Doslo", &manifests);
    };
    deploy("");
    for (index, name) in names.iter().enumerate() {
        let version = if index % 10 == 1 { "0.1.0" } else { "0.2.0" };
        cluster.report(name, |_| {});
        cluster.edit_node_report(name, |report| report.version = version.to_owned());
    }
    let down = names[count - 1];
    cluster.expire_heartbeat(down);
    cluster.change("POST", &format!("/nodes/{}/set", names[count - 2]), r#"{"pinned": true}"#);
    deploy("env: {VERSION: '2'}");
    cluster.report(names[0], |report| {
        report.status.as_mut().unwrap().update = UpdateState::Failed("exit code 1".into());
    });
    let key = Key::LastSeen(NodeName::parse(down).unwrap());
    cluster.store.put(Entry::json(&key, &(NOW.wall_ms - 7_500_000)));
    cluster
}

fn confirm(browser: &Browser, button: &str) {
    browser.tab_to(button);
    browser.press(ENTER);
    browser.tab_to("dialog [data-confirm]");
    browser.press(ENTER);
}

#[test]
#[ignore = "test.sh --full browser"]
fn admin_approves_a_node_and_controls_a_release() {
    for count in [3, 200] {
        let (cluster, browser) = (failed_release(count), Browser::start());
        let key = bargee::cluster::pki::generate_key().unwrap().fingerprint();
        let member = Member { key, approved: false, token: None };
        cluster.store.put(Entry::json(&Key::Member(NodeName::parse("new").unwrap()), &member));
        browser.open(&format!("http://{}", cluster.server.address));
        browser.tab_to("form#login input[name=token]");
        browser.press(&format!("{ADMIN_TOKEN}{ENTER}"));
        let old_release = ".chip[data-key='shop: api 1, db 1, ui 1']";
        browser.until_text(&format!("{old_release} .muted"), &(count - 1).to_string());
        browser.save_screenshot(&format!("nodes-{count}"));
        confirm(&browser, "[data-node=new] [data-action=approve]");
        browser.until_visible("main:not(:has([data-action=approve]))");

        visit(&browser, "/cluster/rollouts");
        browser.until_text("[data-rollout=shop][data-state=Paused]", &format!("0 of {count}"));
        browser.tab_to(".missing summary");
        browser.press(ENTER);
        browser.until_text(".missing a", &format!("shop-{count:03}"));
        browser.save_screenshot(&format!("rollouts-{count}"));
        if count > 3 {
            browser.tab_to("[data-action=resume]");
            browser.press(ENTER);
            confirm(&browser, "[data-action=pause]");
            browser.until_visible("[data-action=resume]");
        }
        confirm(&browser, "[data-action=undo]");
        browser.until_text("[data-rollout=shop]", "ui generation 3");
        assert_clean_console(&browser);
    }
}
