//! Runs schemathesis, which generates API requests from `docs/openapi.yaml` and validates the
//! agent's responses against it.

use std::fs;
use std::process::Command;

use crate::support::agent::Agent;
use crate::support::engine::TestEngine;
use crate::support::manifest::Manifest;
use crate::support::until;

#[test]
#[ignore = "test.sh --full schemathesis"]
fn every_response_is_documented_and_none_is_5xx() {
    // Use a private engine, because the API requests that schemathesis generates delete any object
    // that they can name.
    let engine = TestEngine::start();
    let mut agent = Agent::new(&engine, &engine.url());
    agent.set_env("BARGEE_API_LISTEN", "127.0.0.1:0");
    agent.set_env("BARGEE_LOG_LEVEL", "info");
    // With this setting, a generated `cluster init` is refused and cannot restart the agent.
    agent.set_env("BARGEE_CLUSTER_ROLES", "node");
    agent.start();
    agent.deploy(&[Manifest::service("web"), Manifest::job("job"), Manifest::service("spare")]);
    agent.until_running(&["web", "spare"]);
    agent.until_state("job", "Succeeded(Ok)");
    let logged_address =
        || Some(agent.log().split_once("on TCP address ")?.1.lines().next()?.to_owned());
    let token = fs::read_to_string(agent.data_dir().join("token")).unwrap();
    let mut run = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/schemathesis.sh"));
    let output = run
        .arg(format!("http://{}", until("the agent to log its TCP address", logged_address)))
        .env("TOKEN", token.trim())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    println!("{report}");
    assert!(output.status.success() && report.contains(" generated"));
    assert!(!agent.flushed_log().contains("bug"));
}
