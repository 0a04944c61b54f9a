//! Runs a typical Compose project with real servers on containerd.

use std::path::Path;
use std::process::Command;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, TestEngine};
use crate::support::{free_port, until};

const IMAGE: &str = "docker.io/localtest/stack:1";

#[test]
#[ignore = "test.sh --full containerd"]
fn nginx_api_and_postgres_work_through_an_update_and_a_reboot() {
    let engine = TestEngine::start_kind(Kind::Containerd);
    let mut agent = Agent::on(&engine);
    let (top, directory) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().unwrap());
    let mut build = Command::new(top.join("scripts/engines/postgres.sh"));
    assert!(build.arg(directory.path()).args([IMAGE, "nginx"]).status().unwrap().success());
    agent.ok(&["image", "load", directory.path().join("image.tar").to_str().unwrap()]);

    let (file, env) = (top.join("tests/fixtures/stack.compose.yaml"), directory.path().join("env"));
    let port = free_port();
    let deploy = |agent: &Agent, version: &str| {
        write_file(&env, format!("PORT={port}\nVERSION={version}\n").as_bytes());
        let [file, env] = [&file, &env].map(|path| path.to_str().unwrap());
        agent.ok(&["deploy", "--wait", "-f", file, "--env-file", env]);
    };
    let order = |name: &str, expected: &str| {
        let url = format!("http://127.0.0.1:{port}/orders?{name}");
        until(format_args!("{url} to return {expected}"), || {
            let curl = Command::new("curl").args(["-s", "-m10", "--noproxy", "*", &url]).output();
            (curl.unwrap().stdout.trim_ascii() == expected.as_bytes()).then_some(())
        });
    };
    deploy(&agent, "v1");
    order("a", "v1:a");
    let reaches_db =
        |name| agent.run(&["exec", name, "--", "pg_isready", "-U", "app", "-h", "db"]).code == 0;
    assert_eq!(["api", "web"].map(reaches_db), [true, false]);

    // The update replaces the database and the API, but not nginx.
    let web = agent.workload("web").container_id;
    deploy(&agent, "v2");
    order("b", "v2:a,b");
    assert_eq!(agent.workload("web").container_id, web);

    agent.kill9();
    order("c", "v2:a,b,c");

    engine.kill();
    agent.set_boot_id("second");
    engine.start_again();
    agent.start();
    order("d", "v2:a,b,c,d");
    for workload in agent.until_running(&["db", "api", "web"]) {
        assert_eq!(workload.restart_count, 0, "{workload:?}");
    }
}
