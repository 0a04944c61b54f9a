//! Tests of `bargee quiesce`, which pauses reconciliation. While paused, the agent only reads from
//! the engine, and applies the pending changes when it resumes.

use serde_json::Value;

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::proxy::{Proxy, is_change};
use crate::support::until;
use bargee::api::wire;

fn mutating_requests(proxy: &Proxy) -> Vec<String> {
    proxy.requests().into_iter().filter(|line| is_change(line)).collect()
}

#[test]
#[ignore = "test.sh --full docker"]
fn quiesce_defers_repairs_and_requests_across_agent_crash() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    let names = ["crashing", "drifting", "stopping", "going"];
    agent.deploy(&names.map(|name| Manifest::service(name).fast_restart()));
    agent.until_running(&names);
    let stopping = agent.container("stopping");
    assert!(agent.ok(&["quiesce"]).starts_with("reconciliation paused for 15m; "));
    proxy.take_requests();

    // While reconciliation is paused, the agent observes a crash and an external removal but
    // repairs neither.
    let crashing = agent.container("crashing").id;
    agent.docker().post(&format!("/containers/{crashing}/kill"), &Value::Null);
    assert!(
        agent.docker().delete(&format!("/containers/{}?force=1", agent.container("drifting").id))
    );
    agent.until("crashing", "observed as exited", |workload| {
        workload.runtime_state == wire::RuntimeState::Exiting && workload.quiesced
    });
    agent.until("drifting", "observed as removed", |workload| {
        workload.runtime_state == wire::RuntimeState::Queued && workload.quiesced
    });

    // User requests made while reconciliation is paused are not carried out yet, and the CLI exits
    // with code 5.
    let stop = agent.run(&["stop", "stopping"]);
    assert!(stop.err.contains("stop is queued: reconciliation is paused"), "{stop:?}");
    assert_eq!(stop.code, 5);
    assert_eq!(agent.run(&["rm", "going"]).code, 5);
    assert_eq!(agent.run(&["kill", "stopping"]).code, 5);
    assert_eq!(agent.deploy_with(&["--wait"], &[Manifest::service("late")]).code, 5);
    agent.kill9_and_start();
    let status = agent.status();
    assert!(status.ready && status.quiesced.is_some(), "{status:?}");
    agent.until("crashing", "quiesced", |workload| workload.quiesced);
    assert!(agent.workload("late").quiesced);
    let states = ["stopping", "going"].map(|name| agent.workload(name).desired_state);
    assert_eq!(states, [wire::DesiredState::Stopped, wire::DesiredState::Deleted]);
    assert_eq!(mutating_requests(&proxy), [""; 0]);
    assert_eq!(agent.container("stopping"), stopping);

    agent.ok(&["resume"]);
    agent.until_running(&["crashing", "drifting", "late"]);
    agent.until_state("stopping", "Stopped(Ok)");
    until("the workload to be removed", || (agent.workloads().len() == 4).then_some(()));
    assert_eq!(agent.container("crashing").id, crashing);
    assert_eq!(agent.workload("crashing").restart_count, 1);
    assert_eq!(agent.status().quiesced, None);
    assert_eq!(agent.containers().len(), 4);
}

#[test]
#[ignore = "test.sh --full docker"]
fn quiesce_expires_after_its_duration() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web").fast_restart()]);
    agent.until_running(&["web"]);
    let before = agent.container("web");
    agent.ok(&["quiesce", "--for", "3s"]);
    assert!(agent.docker().delete(&format!("/containers/{}?force=1", before.id)));
    until("the quiesce to expire", || agent.status().quiesced.is_none().then_some(()));
    agent.until("web", "recreated", |workload| {
        workload.state == wire::State::Running && workload.container_id != before.id
    });
    assert!(agent.log().contains("reconciliation resumed after 3 s: the pause expired"));
}
