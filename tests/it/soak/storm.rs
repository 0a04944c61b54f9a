//! A stress test that repeatedly kills the agent at random moments while clients send random
//! commands. After each round, the restarted agent must converge to a state that matches the
//! acknowledged commands.
//!
//! `BARGEE_STORM_SEED` repeats the commands of an earlier run, and `BARGEE_STORM_ROUNDS` sets the
//! number of rounds.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use bargee::api::wire::NodeResources;
use bargee::os::clock;

use crate::e2e::convergence::{CRASH_TEST_PERMITS, assert_converged};
use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::proxy::{Proxy, kill_process};
use crate::support::{pause, run_each_in_parallel};
pub use model::Random;
use model::{APPLICATIONS, Command, CommandResult, Model};

mod model;

/// The total number of rounds in the random crash test, unless `BARGEE_STORM_ROUNDS` is set.
const ROUNDS: u64 = 30;
/// The number of agents that run in parallel, each executing a share of the crash test rounds. A
/// round mostly waits: 20 s for the agent to resolve an interrupted container creation, and 30 s
/// for an updated container to count as stable.
const PARALLEL_AGENTS: u64 = 10;
/// The number of CLI commands that each test client sends in one crash test round.
const COMMANDS_PER_ROUND: usize = 8;
/// The maximum time between the first command of a crash test round and killing the agent, in
/// milliseconds.
const MAX_KILL_DELAY_MS: u64 = 1_500;
/// The maximum time between restarting the agent and killing it a second time, which happens in
/// some crash test rounds, in milliseconds.
const MAX_SECOND_KILL_DELAY_MS: u64 = 300;

fn env_number(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// The random choices for one round of the crash test. They are generated up front, so that they do
/// not depend on the outcome of earlier rounds.
struct Round {
    commands: [Vec<Command>; 2],
    /// The time from the start of the crash test round until the agent is killed.
    kill_after: Duration,
    /// The time until the restarted agent is killed too, if this crash test round has a second
    /// kill.
    kill_again: Option<Duration>,
}

impl Round {
    fn new(seed: u64, agent_index: u64, round: u64) -> Self {
        let mut random = Random::new(&[seed, agent_index, round]);
        let commands = APPLICATIONS.map(|application| {
            let random_command = |_| Command::random(application, &mut random);
            (0..COMMANDS_PER_ROUND).map(random_command).collect()
        });
        let mut within = |longest| Duration::from_millis(random.below(longest));
        let kill_after = within(MAX_KILL_DELAY_MS);
        let again = within(MAX_SECOND_KILL_DELAY_MS);
        let kill_again = (random.below(3) == 0).then_some(again);
        Self { commands, kill_after, kill_again }
    }
}

/// Sends `commands` to the agent until it stops responding, and records each result in the crash
/// test's `model` of the expected workloads.
fn send(agent: &Agent, commands: &[Command], dead: &AtomicBool, model: &mut Model) {
    for command in commands {
        let output = command.run(agent);
        let result = match output.code {
            0 => CommandResult::Acknowledged(output.out),
            4 | 5 => CommandResult::Rejected,
            _ => {
                assert!(dead.load(Ordering::SeqCst), "{command:?}: {output:?}");
                CommandResult::NoResponse
            }
        };
        let responded = !matches!(result, CommandResult::NoResponse);
        model.record(command, result);
        if !responded {
            return;
        }
    }
}

struct CrashTest {
    proxy: Proxy,
    agent: Agent,
    models: [Model; 2],
}

impl CrashTest {
    fn new() -> Self {
        let proxy = Proxy::start(&shared().socket());
        let mut agent = Agent::new(shared(), &proxy.url());
        agent.start();
        Self { proxy, agent, models: APPLICATIONS.map(Model::new) }
    }

    /// Runs the commands of both test clients concurrently, kills the agent in the middle of them,
    /// and starts it again.
    fn send_commands_and_crash(&mut self, round: &Round) {
        let dead = AtomicBool::new(false);
        let Self { agent, models, .. } = self;
        let process = agent.pid();
        thread::scope(|scope| {
            for (commands, model) in round.commands.iter().zip(models) {
                let (agent, dead) = (&*agent, &dead);
                scope.spawn(move || send(agent, commands, dead, model));
            }
            pause(round.kill_after);
            dead.store(true, Ordering::SeqCst);
            kill_process(process);
        });
        agent.kill9();
        if let Some(time) = round.kill_again {
            agent.launch();
            pause(time);
            agent.kill9();
        }
        agent.start();
    }

    fn run_round(&mut self, round: &Round) {
        let mut permit = CRASH_TEST_PERMITS.acquire();
        self.send_commands_and_crash(round);
        let expected: Vec<_> = self.models.iter().flat_map(Model::expected_states).collect();
        let state = assert_converged(&mut self.agent, &self.proxy, &expected, &mut permit);
        for model in &mut self.models {
            model.resolve(&state);
        }
        let node: NodeResources = self.agent.json(&["node", "resources", "-o", "json"]);
        assert_eq!(
            node.differences, ["the cgroup limits must match the manifests"; 0],
            "as the kernel has it"
        );
    }

    /// Removes all remaining workloads and asserts that nothing is left on the engine. Returns how
    /// often the agent logged that it replayed unfinished operations from its journal at startup.
    fn finish(self) -> usize {
        for workload in self.agent.workloads() {
            self.agent.ok(&["rm", &workload.key()]);
        }
        self.agent.assert_engine_clean();
        let log = self.agent.log();
        let replay_messages = ["journal replay finished", "journal replay resolved"];
        replay_messages.iter().map(|message| log.matches(message).count()).sum()
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn random_agent_crashes_lose_duplicate_and_leak_nothing() {
    let seed = env_number("BARGEE_STORM_SEED").unwrap_or_else(clock::wall_ms);
    let rounds = env_number("BARGEE_STORM_ROUNDS").unwrap_or(ROUNDS);
    println!("BARGEE_STORM_SEED={seed} BARGEE_STORM_ROUNDS={rounds}");
    let agent_indexes: Vec<u64> = (0..PARALLEL_AGENTS).collect();
    run_each_in_parallel(&agent_indexes, |&number| {
        let mut test = CrashTest::new();
        let share = rounds / PARALLEL_AGENTS + u64::from(number < rounds % PARALLEL_AGENTS);
        for round in 0..share {
            println!("agent {number}, round {round}");
            test.run_round(&Round::new(seed, number, round));
        }
        let replays = test.finish();
        println!("agent {number}: {replays} starts found pending journal entries");
    });
}
