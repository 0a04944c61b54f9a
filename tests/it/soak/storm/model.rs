//! The model behind the random crash test. It generates random commands and derives, from their
//! responses, the states that the workloads may be in after the agent has converged.

use std::collections::{BTreeMap, BTreeSet};

use bargee::api::wire;
use bargee::api::wire::Applied;
use serde_json::json;

use crate::support::agent::{Agent, Output};
use crate::support::converged::ExpectedState::{Gone, RolledBack, Running, Stopped, Waiting};
use crate::support::converged::{ExpectedState, ExpectedWorkload, SystemState};
use crate::support::engine::Kind;
use crate::support::manifest::Manifest;

/// The application names used in the crash test, one for each concurrent client.
pub const APPLICATIONS: [&str; 2] = ["left", "right"];
/// The workload names used within each application.
const NAMES: [&str; 3] = ["a", "b", "c"];

/// A seeded pseudo-random number generator (SplitMix64).
pub struct Random(u64);

impl Random {
    /// Creates a random number generator whose sequence is determined by all of `seeds`.
    pub fn new(seeds: &[u64]) -> Self {
        let mut random = Self(0);
        for seed in seeds {
            random.0 = random.next() ^ seed;
        }
        random
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Returns a random number in `0..limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap()]
    }
}

/// A randomly generated manifest change for one workload.
#[derive(Clone, Copy, Debug)]
struct Change {
    name: &'static str,
    /// A random value that makes the generated workload spec differ from all earlier ones.
    nonce: u64,
    /// Whether the manifest refers to an image that does not exist.
    has_missing_image: bool,
}

impl Change {
    fn random(name: &'static str, random: &mut Random) -> Self {
        Self { name, nonce: random.next(), has_missing_image: random.below(5) == 0 }
    }

    fn manifest(&self, application: &str) -> Manifest {
        let manifest =
            Manifest::service(self.name).application(application).bridged().fast_restart();
        let manifest = manifest.with("env", json!({"MARK": self.nonce.to_string()}));
        let manifest = manifest.with("stop.grace", "1s");
        let memory = format!("{}Mi", 16 + self.nonce % 16);
        let manifest = manifest.with("resources", json!({"memory": memory}));
        if self.has_missing_image { manifest.with("image", "localtest/none:1") } else { manifest }
    }
}

/// One CLI command that a test client sends for its application.
#[derive(Clone, Debug)]
pub struct Command {
    application: &'static str,
    kind: CommandKind,
}

#[derive(Clone, Debug)]
enum CommandKind {
    Apply(Vec<Change>),
    Action(&'static str, &'static str),
}

impl Command {
    /// Generates a random apply, stop, start, restart, rebuild or remove command for `application`.
    pub fn random(application: &'static str, random: &mut Random) -> Self {
        let name = random.one_of(&NAMES);
        let kind = match random.below(20) {
            0..10 => {
                let names = NAMES.iter().filter(|other| **other == name || random.below(3) == 0);
                let names: Vec<_> = names.collect();
                CommandKind::Apply(
                    names.into_iter().map(|name| Change::random(name, random)).collect(),
                )
            }
            10..13 => CommandKind::Action("stop", name),
            13..16 => CommandKind::Action("start", name),
            16 => CommandKind::Action("restart", name),
            17 => CommandKind::Action("rebuild", name),
            _ => CommandKind::Action("rm", name),
        };
        Self { application, kind }
    }

    /// Runs the CLI command and waits only for the agent's response, not for the command to take
    /// effect.
    pub fn run(&self, agent: &Agent) -> Output {
        match &self.kind {
            CommandKind::Apply(changes) => {
                let manifests = changes.iter().map(|change| change.manifest(self.application));
                agent.deploy_with(&["-o", "json"], &manifests.collect::<Vec<_>>())
            }
            CommandKind::Action(action, name) => {
                agent.run(&[action, &format!("{}/{name}", self.application), "--no-wait"])
            }
        }
    }
}

/// The result of a command, as seen by the client that sent it.
#[derive(Debug)]
pub enum CommandResult {
    /// The agent acknowledged the command, and the CLI printed this output.
    Acknowledged(String),
    /// The agent rejected the command, because the workload does not exist or is being removed.
    Rejected,
    /// The agent died without responding, so the command may or may not have been applied.
    NoResponse,
}

/// The expected state of one existing workload.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ModelWorkload {
    should_run: bool,
    generation: u64,
    has_missing_image: bool,
    /// The workload's generations that the agent could roll back to, because one of their
    /// containers may have run. The set contains 0 if there may be no such generation.
    runnable_generations: BTreeSet<u64>,
}

impl ModelWorkload {
    fn outcomes(&self) -> Vec<ExpectedState> {
        match self {
            Self { should_run: false, generation, .. } => vec![Stopped(*generation)],
            Self { has_missing_image: false, generation, .. } => vec![Running(*generation)],
            Self { generation: declared, runnable_generations: made, .. } => {
                let outcome_for = |&running: &u64| match running {
                    0 => Waiting(*declared),
                    running => RolledBack { running, desired: *declared },
                };
                made.iter().map(outcome_for).collect()
            }
        }
    }
}

/// The expected state of all workloads in an application, by name.
type ModelWorkloads = BTreeMap<&'static str, ModelWorkload>;

/// The crash test's model of one application's workloads, built from the CLI commands sent and
/// their results.
pub struct Model {
    application: &'static str,
    /// The expected workloads, assuming that a command that the agent died without answering was
    /// not applied.
    workloads: ModelWorkloads,
    /// The expected workloads, assuming that the command that the agent died without answering was
    /// applied. `None` if every command got a response.
    if_applied: Option<ModelWorkloads>,
}

impl Model {
    /// Creates the crash test's model of an application that has no workloads yet.
    pub fn new(application: &'static str) -> Self {
        Self { application, workloads: ModelWorkloads::new(), if_applied: None }
    }

    /// Updates the model of expected workloads with a CLI command and its result.
    pub fn record(&mut self, command: &Command, result: CommandResult) {
        match result {
            CommandResult::Rejected => {
                let CommandKind::Action(_, name) = command.kind else {
                    panic!("{command:?} was rejected")
                };
                assert!(
                    !self.workloads.contains_key(name),
                    "{command:?} was rejected: {:?}",
                    self.workloads
                );
            }
            CommandResult::Acknowledged(response) => {
                self.workloads = apply_command(&self.workloads, command);
                if let CommandKind::Apply(_) = command.kind {
                    self.assert_generations(command, &response);
                }
            }
            CommandResult::NoResponse => {
                self.if_applied = Some(apply_command(&self.workloads, command))
            }
        }
    }

    /// Asserts that the workload generations in an apply response are the ones that the crash
    /// test's model predicts.
    fn assert_generations(&self, command: &Command, response: &str) {
        let applied: Applied = serde_json::from_str(response).unwrap();
        for item in applied.items {
            let name = item.key.split_once('/').unwrap().1;
            let expected = &self.workloads[name];
            assert_eq!(
                item.generation, expected.generation,
                "{command:?}: {response} {expected:?}"
            );
        }
    }

    /// Returns the states that each workload may be in once the agent has converged.
    pub fn expected_states(&self) -> Vec<ExpectedWorkload> {
        let outcomes_of = |workloads: &ModelWorkloads, name| {
            workloads.get(name).map_or(vec![Gone], ModelWorkload::outcomes)
        };
        let expected_state = |name| {
            let mut outcomes = outcomes_of(&self.workloads, name);
            if let Some(if_applied) = &self.if_applied {
                outcomes.extend(outcomes_of(if_applied, name));
            }
            outcomes.dedup();
            ExpectedWorkload::any_of(&format!("{}/{name}", self.application), &outcomes)
        };
        NAMES.map(expected_state).to_vec()
    }

    /// Updates the crash test's model of expected workloads from the converged system. If the agent
    /// died without answering a command, the system's state shows whether that command was applied.
    /// Panics if it was applied only in part.
    pub fn resolve(&mut self, state: &SystemState) {
        let found = |name: &str| {
            let key = format!("{}/{name}", self.application);
            let workload = state.workloads.iter().find(|workload| workload.key() == key)?;
            Some((workload.desired_state == wire::DesiredState::Running, workload.generation))
        };
        let is_match = |workloads: &&ModelWorkloads| {
            NAMES.iter().all(|name| {
                workloads.get(name).map(|workload| (workload.should_run, workload.generation))
                    == found(name)
            })
        };
        let candidates = [Some(&self.workloads), self.if_applied.as_ref()];
        let Some(workloads) = candidates.into_iter().flatten().find(is_match).cloned() else {
            let both = (&self.workloads, &self.if_applied);
            panic!(
                "command was applied in part: {:?} matches neither of {both:?}",
                NAMES.map(found)
            );
        };
        self.workloads = workloads;
        self.if_applied = None;
        for (name, workload) in &mut self.workloads {
            let generations = generations_on_engine(state, self.application, name);
            if Kind::from_env().recreates_on_restart() {
                // On containerd, the agent keeps only a record of the generation to roll back to,
                // and no container, so earlier generations remain possible rollback targets.
                workload.runnable_generations.extend(generations);
            } else {
                workload.runnable_generations = generations;
            }
            // A workload that was stopped before it had a container gets one at its next start.
            if !workload.has_missing_image {
                workload.runnable_generations.insert(workload.generation);
            }
        }
    }
}

/// Returns the expected workloads after `command` has been applied.
fn apply_command(workloads: &ModelWorkloads, command: &Command) -> ModelWorkloads {
    let mut workloads = workloads.clone();
    match &command.kind {
        CommandKind::Apply(changes) => {
            for change in changes {
                let new = ModelWorkload {
                    should_run: true,
                    generation: 0,
                    has_missing_image: false,
                    runnable_generations: BTreeSet::from([0]),
                };
                let workload = workloads.entry(change.name).or_insert(new);
                workload.generation += 1;
                workload.has_missing_image = change.has_missing_image;
                if !change.has_missing_image {
                    workload.runnable_generations.insert(workload.generation);
                }
            }
        }
        CommandKind::Action("rm", name) => drop(workloads.remove(name)),
        CommandKind::Action(action, name) => {
            if let Some(workload) = workloads.get_mut(name) {
                workload.should_run = *action != "stop";
                if *action == "rebuild" {
                    workload.generation += 1;
                    if !workload.has_missing_image {
                        workload.runnable_generations.insert(workload.generation);
                    }
                }
            }
        }
    }
    workloads
}

/// Returns the generations of a workload whose containers may have run, according to the engine.
/// There can be two: if a workload is stopped during an update, the agent keeps the old container
/// for a rollback.
fn generations_on_engine(state: &SystemState, application: &str, name: &str) -> BTreeSet<u64> {
    let belongs_to_workload = |labels: &BTreeMap<String, String>| {
        labels["bargee.application"] == application && labels["bargee.name"] == name
    };
    let containers: Vec<_> = state
        .containers
        .iter()
        .filter(|container| belongs_to_workload(&container.labels))
        .collect();
    let generations =
        containers.iter().map(|container| container.labels["bargee.generation"].parse().unwrap());
    let mut result: BTreeSet<u64> = generations.collect();
    if containers.iter().all(|container| container.status == "created") {
        result.insert(0);
    }
    result
}
