//! Kills the agent around every mutating engine request of every journaled operation (create,
//! update, remove and so on). After a restart, the system must converge to the desired state.

use std::sync::Mutex;
use std::thread;

use serde_json::json;

use crate::e2e::convergence::{CRASH_TEST_PERMITS, assert_converged, read_system_state};
use crate::e2e::engine_down;
use crate::support::agent::Agent;
use crate::support::converged::ExpectedState::{self, Gone, RolledBack, Running, Stopped};
use crate::support::converged::{ExpectedWorkload, SystemState};
use crate::support::engine::{TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::permits::Permit;
use crate::support::proxy::{KillMoment, Proxy, is_change, is_sigkill_request};
use crate::support::{run_each_in_parallel, until};

const KEY: &str = "crash/web";
const BYSTANDER: &str = "default/bystander";

/// A crash scenario: one journaled operation on the workload `crash/web`, during which the agent is
/// killed.
struct Scenario {
    /// Puts the workload under test into the crash scenario's initial state and waits until it is
    /// there.
    prepare: fn(&Agent),
    /// Triggers the operation under test, such as a deploy. Returns whether all of its requests
    /// were acknowledged.
    trigger: fn(&Agent) -> bool,
    /// The acceptable final states of the workload if the agent died before it acknowledged the
    /// request that triggers the operation under test.
    if_unacknowledged: &'static [ExpectedState],
    /// The required final state of the workload if the request that triggers the operation under
    /// test was acknowledged.
    if_acknowledged: ExpectedState,
    /// The mutating engine requests that the operation under test makes when nothing fails, in
    /// order, each as a substring of the HTTP request line.
    requests: &'static [&'static str],
}

impl Scenario {
    fn expected_states(&self, acknowledged: bool) -> [ExpectedWorkload; 2] {
        let web = if acknowledged {
            ExpectedWorkload::exactly(KEY, self.if_acknowledged)
        } else {
            ExpectedWorkload::any_of(KEY, self.if_unacknowledged)
        };
        [web, ExpectedWorkload::exactly(BYSTANDER, Running(1))]
    }

    /// Starts an agent in the crash scenario's initial state, with an extra `bystander` workload
    /// that must stay unaffected.
    fn start_agent(&self, proxy: &Proxy) -> Agent {
        let mut agent = Agent::new(shared(), &proxy.url());
        agent.start();
        agent.deploy(&[Manifest::service("bystander").with("stop.grace", "1s")]);
        agent.until_running(&["bystander"]);
        (self.prepare)(&agent);
        proxy.take_requests();
        agent
    }

    /// Runs the crash scenario without killing the agent, and checks that the agent sends exactly
    /// the expected mutating requests to the engine.
    fn run_without_crash(&self) {
        let mut permit = CRASH_TEST_PERMITS.acquire();
        let proxy = Proxy::start(&shared().socket());
        let mut agent = self.start_agent(&proxy);
        assert!((self.trigger)(&agent), "{}", agent.log());
        permit.until_converged(&self.expected_states(true), || read_system_state(&agent));
        let changes = proxy
            .requests()
            .into_iter()
            .filter(|line| is_change(line) && !is_sigkill_request(line));
        let changes: Vec<_> = changes.collect();
        let is_match = |(line, fragment): (&String, &&str)| line.contains(fragment);
        assert!(
            changes.len() == self.requests.len() && changes.iter().zip(self.requests).all(is_match),
            "{changes:#?} do not match {:#?}",
            self.requests
        );
        assert_converged(&mut agent, &proxy, &self.expected_states(true), &mut permit);
    }

    /// Runs the crash scenario and kills the agent at its state-changing engine request with index
    /// `number`. `moment` says whether the engine executes that request, and when.
    fn run_with_crash(&self, number: usize, moment: KillMoment) {
        let mut permit = CRASH_TEST_PERMITS.acquire();
        let proxy = Proxy::start(&shared().socket());
        let mut agent = self.start_agent(&proxy);
        let bystander = agent.container("bystander");
        proxy.set_breakpoint(agent.pid(), number, moment);
        let acknowledged = (self.trigger)(&agent);
        let line = wait_until_agent_killed(&proxy, &agent, &mut permit);
        let expected = self.requests[number];
        assert!(line.contains(expected), "{line} does not contain {expected}");
        agent.kill9_and_start();
        if moment == KillMoment::Late {
            proxy.forward_late_request();
        }
        assert_converged(&mut agent, &proxy, &self.expected_states(acknowledged), &mut permit);
        assert_eq!(agent.container("bystander").started_at, bystander.started_at);
    }

    /// Runs the crash scenario once without a crash, and once for each combination of engine
    /// request and crash moment.
    fn assert_survives_every_crash(&self) {
        let moments = [KillMoment::Before, KillMoment::Late, KillMoment::After];
        let numbers = 0..self.requests.len();
        let crashes = numbers.flat_map(|number| moments.map(|moment| Some((number, moment))));
        let cases: Vec<_> = [None].into_iter().chain(crashes).collect();
        run_each_in_parallel(&cases, |case| match *case {
            None => self.run_without_crash(),
            Some((number, moment)) => self.run_with_crash(number, moment),
        });
    }
}

/// Waits until the test's engine proxy has killed the agent, and returns the engine request that
/// triggered the kill. The wait can be long, because the agent sends some requests only after an
/// updated container has run long enough to count as stable.
fn wait_until_agent_killed(proxy: &Proxy, agent: &Agent, permit: &mut Permit<'_>) -> String {
    let line = until("the proxy to kill the agent", || {
        if let Some(state) = SystemState::read(|path| agent.get(path)) {
            permit.release_if_waiting(&state);
        }
        proxy.killed_at()
    });
    permit.reacquire();
    line
}

/// Returns the manifest of the workload under test, with the environment variable `MARK` set to
/// `mark`. Changing that value causes a new generation.
fn web(mark: &str) -> Manifest {
    let web = Manifest::service("web").application("crash").bridged().fast_restart();
    web.with("env", json!({"MARK": mark})).with("stop.grace", "1s")
}

fn deploy(agent: &Agent, manifest: Manifest) -> bool {
    agent.deploy_with(&[], &[manifest]).code == 0
}

/// Runs a CLI action such as `stop` on the workload under test without waiting. Returns whether the
/// agent acknowledged it.
fn request_action(agent: &Agent, verb: &str) -> bool {
    agent.run(&[verb, KEY, "--no-wait"]).code == 0
}

fn deploy_and_wait(agent: &Agent) {
    agent.deploy(&[web("one")]);
    agent.until_running(&["web"]);
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_create() {
    Scenario {
        prepare: |_| {},
        trigger: |agent| deploy(agent, web("one")),
        if_unacknowledged: &[Gone, Running(1)],
        if_acknowledged: Running(1),
        requests: &["POST /v1.41/networks/create", "/containers/create", "/start"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_stop_and_start() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| request_action(agent, "stop"),
        if_unacknowledged: &[Running(1), Stopped(1)],
        if_acknowledged: Stopped(1),
        requests: &["/kill?"],
    }
    .assert_survives_every_crash();
    Scenario {
        prepare: |agent| {
            deploy_and_wait(agent);
            agent.ok(&["stop", "web"]);
        },
        trigger: |agent| request_action(agent, "start"),
        if_unacknowledged: &[Stopped(1), Running(1)],
        if_acknowledged: Running(1),
        requests: &["/start"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn b04_survives_crash_during_update() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| deploy(agent, web("two")),
        if_unacknowledged: &[Running(1), Running(2)],
        if_acknowledged: Running(2),
        requests: &["/containers/create", "/kill?", "/start", "DELETE /v1.41/containers/"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_rebuild() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| request_action(agent, "rebuild"),
        if_unacknowledged: &[Running(1), Running(2)],
        if_acknowledged: Running(2),
        requests: &["/containers/create", "/kill?", "/start", "DELETE /v1.41/containers/"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_rollback() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| deploy(agent, web("two").with("command", json!(["/no/such/command"]))),
        if_unacknowledged: &[Running(1), RolledBack { running: 1, desired: 2 }],
        if_acknowledged: RolledBack { running: 1, desired: 2 },
        requests: &[
            "/containers/create",
            "/kill?",
            "/start",
            "/start",
            "DELETE /v1.41/containers/",
        ],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_removal() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| request_action(agent, "rm"),
        if_unacknowledged: &[Running(1), Gone],
        if_acknowledged: Gone,
        requests: &["/kill?", "DELETE /v1.41/containers/", "DELETE /v1.41/networks/"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_while_recreating_removed_container() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| {
            let id = agent.container("web").id;
            agent.docker().delete(&format!("/containers/{id}?force=1"))
        },
        if_unacknowledged: &[],
        if_acknowledged: Running(1),
        requests: &["/containers/create", "/start"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_during_removal_and_redeploy() {
    Scenario {
        prepare: deploy_and_wait,
        trigger: |agent| request_action(agent, "rm") && deploy(agent, web("two")),
        if_unacknowledged: &[Running(1), Gone],
        if_acknowledged: Running(1),
        requests: &["/kill?", "DELETE /v1.41/containers/", "/containers/create", "/start"],
    }
    .assert_survives_every_crash();
}

#[test]
#[ignore = "test.sh --full docker"]
fn removes_container_created_after_its_workload_was_removed() {
    let mut permit = CRASH_TEST_PERMITS.acquire();
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    // Let the agent's first mutating engine request through, which creates the network, and delay
    // the container creation until after the agent has died.
    proxy.set_breakpoint(agent.pid(), 1, KillMoment::Late);
    agent.deploy(&[web("one")]);
    assert!(proxy.wait_killed().contains("/containers/create"));
    agent.kill9_and_start();
    agent.ok(&["rm", "web"]);
    assert!(agent.workloads().is_empty());
    proxy.forward_late_request();
    until("the delayed container to be created", || (agent.containers().len() == 1).then_some(()));
    // The engine executed the delayed create request, so a container exists that belongs to no
    // workload. The agent must remove it now, without waiting for its regular cleanup of orphaned
    // containers.
    assert_converged(&mut agent, &proxy, &[], &mut permit);
    assert_eq!(agent.containers(), []);
}

/// A test case that kills the agent just before or after one engine request of a workload update,
/// and then kills the engine too.
struct InterruptedUpdate {
    proxy: Proxy,
    agent: Agent,
    acknowledged: bool,
}

impl InterruptedUpdate {
    fn new(engine: &TestEngine, number: usize, moment: KillMoment) -> Self {
        let mut permit = CRASH_TEST_PERMITS.acquire();
        let proxy = Proxy::start(&engine.socket());
        let mut agent = Agent::new(engine, &proxy.url());
        agent.start();
        deploy_and_wait(&agent);
        proxy.set_breakpoint(agent.pid(), number, moment);
        let acknowledged = deploy(&agent, web("two"));
        wait_until_agent_killed(&proxy, &agent, &mut permit);
        agent.kill9();
        Self { proxy, agent, acknowledged }
    }

    fn assert_converges(mut self) {
        let mut permit = CRASH_TEST_PERMITS.acquire();
        self.agent.start();
        let expected =
            if self.acknowledged { &[Running(2)][..] } else { &[Running(1), Running(2)] };
        assert_converged(
            &mut self.agent,
            &self.proxy,
            &[ExpectedWorkload::any_of(KEY, expected)],
            &mut permit,
        );
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn survives_crash_of_agent_and_engine_during_update() {
    let engine = TestEngine::start();
    let moments = [KillMoment::Before, KillMoment::After];
    let cases: Vec<_> = (0..4).flat_map(|number| moments.map(|moment| (number, moment))).collect();
    let updates = Mutex::new(Vec::new());
    run_each_in_parallel(&cases, |&(number, moment)| {
        let update = InterruptedUpdate::new(&engine, number, moment);
        updates.lock().unwrap().push(update);
    });
    engine_down::kill9(&engine);
    engine.start_again();
    thread::scope(|scope| {
        for update in updates.into_inner().unwrap() {
            scope.spawn(|| update.assert_converges());
        }
    });
}
