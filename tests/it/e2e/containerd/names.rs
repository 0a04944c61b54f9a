//! Tests of name resolution through hosts files on containerd.

use bargee::api::wire::{Reason, RolloutPhase};
use serde_json::json;

use crate::e2e::containerd::{kill9, wait_until_recreated};
use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine};
use crate::support::manifest::Manifest;
use crate::support::until;

/// The test has its own containerd, because another test's pod could take a released address.
#[test]
#[ignore = "test.sh --full containerd"]
fn name_and_address_survive_a_crash_an_update_and_a_rollback() {
    let engine = TestEngine::start_kind(Kind::Containerd);
    let mut agent = Agent::on(&engine);
    let shared = |manifest: Manifest| {
        let networks = json!({"link": {"engineName": "shared"}});
        manifest.without("network").with("networks", networks).with("stop.grace", "1s")
    };
    let server = |line: &str| shared(Manifest::shell("server", line)).fast_restart();
    let serving = |text: &str| {
        server(&format!("echo {text} >/tmp/index.html; exec httpd -f -p 80 -h /tmp"))
            .with("update.verifyFor", "1s")
    };
    let until_served = |agent: &Agent, text: &str| {
        until(format_args!("the client to read {text}"), || {
            let output = agent.run(&["exec", "client", "--", "wget", "-qO-", "http://server/"]);
            (output.out.trim() == text).then_some(())
        });
    };
    agent.deploy(&[shared(Manifest::service("client")).application("other")]);
    let client = agent.until_running(&["client"]).remove(0);
    agent.deploy(&[serving("one")]);
    let first = agent.until_running(&["server"]).remove(0);
    until_served(&agent, "one");
    let mac =
        |agent: &Agent| agent.ok(&["exec", "server", "--", "cat", "/sys/class/net/eth0/address"]);
    let first_mac = mac(&agent);

    agent.kill9_and_start();
    kill9(first.pid);
    assert_eq!(wait_until_recreated(&agent, &first).ip_address, first.ip_address);
    until_served(&agent, "one");

    agent.deploy(&[serving("two")]);
    let updated = agent.until("server", "updated", |server| {
        server.observed_generation == 2 && server.rollout.phase == RolloutPhase::Complete
    });
    assert_eq!(updated.ip_address, first.ip_address);

    agent.deploy(&[server("exit 7")]);
    let rolled_back = agent.until("server", "rolled back", |server| {
        server.full_state() == "Running(Ok)" && server.reason == Reason::RolledBack
    });
    assert_eq!((rolled_back.ip_address, mac(&agent)), (first.ip_address, first_mac));
    until_served(&agent, "two");

    agent.kill9();
    engine.kill();
    agent.set_boot_id("2");
    engine.start_again();
    agent.start();
    wait_until_recreated(&agent, &client);
    until_served(&agent, "two");
}
