//! Simulates a node's synchronization with an ioFog Controller: the real `ControllerSync`, a
//! simulated Controller, and a node that stores definitions but runs no containers.
//!
//! The injected faults are half-updated microservice lists, malformed responses, 404s from a proxy,
//! 401s, timeouts, lost responses, slow and failed database writes, and agent restarts.

mod controller;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bargee::domain::ids::Uid;
use bargee::domain::iofog::{
    ControllerDefinitions, ControllerRequest, ControllerResponse, ControllerSync, NodeSnapshot,
    SavedState, SyncEffect, SyncEvent,
};
use bargee::domain::status::{
    ControllerError, ControllerErrorReason, ControllerState, ManagedRejection, NodeStatus,
};
use bargee::domain::time::BootInstant;

use self::controller::{Controller, REDEPLOY_INTERVAL_MS, acknowledged_version};
use crate::env_number;
use crate::random::Random;

/// The number of steps to simulate when `BARGEE_SIM_STEPS` is not set.
const DEFAULT_STEPS: u64 = 50_000;
/// The simulated time after which there are no more operator changes or injected faults.
const FAULTS_END_MS: u64 = 240_000;
/// The time that the node has to converge after the faults end. It is shorter than the interval at
/// which the agent refetches all definitions, because a refetch would hide a missed change.
const CONVERGE_MS: u64 = 150_000;

/// Something that happens at a simulated time.
enum Happening {
    Operate,
    Redeploy,
    RestartAgent,
    /// A request reaches the Controller.
    Arrive(ControllerRequest),
    /// An event reaches the agent, with the rebuild requests that it contains.
    Deliver(SyncEvent, BTreeSet<String>),
    /// The node's database commits the latest definitions.
    Commit,
}

struct Simulation {
    seed: u64,
    random: Random,
    now: u64,
    steps: u64,
    /// One in this many Controller requests and database writes fails.
    fault_odds: u64,
    /// The scheduled events, ordered by time and then by when they were scheduled.
    agenda: BTreeMap<(u64, usize), Happening>,
    scheduled: usize,
    controller: Controller,
    sync: ControllerSync,
    saved: SavedState,
    connection: ControllerState,
    /// The Controller's definitions that the node has received but not yet written to its database.
    uncommitted: Vec<ControllerDefinitions>,
    durable: ControllerDefinitions,
    /// The rebuild requests that reached the agent and are not durable yet.
    owed_rebuilds: BTreeSet<String>,
}

/// Returns the Controller's version at the time when `definitions` were read.
fn version_of(definitions: &ControllerDefinitions) -> u64 {
    definitions.registries.first().map_or(0, |registry| registry.url.parse().unwrap())
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut simulation = Self {
            seed,
            fault_odds: random.pick(&[8, 30, 1_000]),
            random,
            now: 0,
            steps: 0,
            agenda: BTreeMap::new(),
            scheduled: 0,
            controller: Controller::default(),
            sync: ControllerSync::new(SavedState::default()),
            saved: SavedState::default(),
            connection: ControllerState::Connecting,
            uncommitted: Vec::new(),
            durable: ControllerDefinitions::default(),
            owed_rebuilds: BTreeSet::new(),
        };
        // Schedule changes in bursts, so that some fall between the requests of one agent poll.
        for _ in 0..12 {
            let burst_at = simulation.random.below(FAULTS_END_MS);
            for _ in 0..=simulation.random.below(8) {
                let at = burst_at + simulation.random.below(6_000);
                simulation.schedule(at, Happening::Operate);
            }
            if simulation.random.one_in(3) {
                for n in 0..simulation.random.below(50) {
                    simulation.schedule(burst_at + n * REDEPLOY_INTERVAL_MS, Happening::Redeploy);
                }
            }
            if simulation.random.one_in(3) {
                let at = burst_at + simulation.random.below(8_000);
                simulation.schedule(at, Happening::RestartAgent);
            }
        }
        simulation
    }

    fn schedule(&mut self, delay_ms: u64, happening: Happening) {
        self.scheduled += 1;
        self.agenda.insert((self.now + delay_ms, self.scheduled), happening);
    }

    fn deliver(&mut self, delay_ms: u64, event: SyncEvent) {
        self.schedule(delay_ms, Happening::Deliver(event, BTreeSet::new()));
    }

    fn is_fault(&mut self) -> bool {
        self.now < FAULTS_END_MS && self.random.one_in(self.fault_odds)
    }

    #[track_caller]
    fn check(&self, holds: bool, violation: &str) {
        let (seed, now) = (self.seed, self.now);
        let replay = "cargo test --test sim iofog";
        assert!(holds, "at {now} ms: {violation}\nto replay: BARGEE_SIM_SEED={seed} {replay}");
    }

    fn run(&mut self) {
        while self.now < FAULTS_END_MS + CONVERGE_MS {
            let next_at = self.agenda.keys().next().map_or(u64::MAX, |key| key.0);
            if let Some(deadline) = self.sync.next_deadline().filter(|at| at.0 < next_at) {
                self.now = self.now.max(deadline.0);
                self.step(SyncEvent::Tick);
                continue;
            }
            self.check(!self.agenda.is_empty(), "the agent waits for an answer that cannot come");
            self.now = next_at;
            match self.agenda.pop_first().unwrap().1 {
                Happening::Operate => self.controller.operate(self.now, &mut self.random),
                Happening::Redeploy => self.controller.redeploy(self.now),
                Happening::RestartAgent => self.restart_agent(),
                Happening::Arrive(request) => self.serve(&request),
                Happening::Commit => self.commit(),
                Happening::Deliver(event, rebuilds) => {
                    self.owed_rebuilds.extend(rebuilds);
                    self.step(event);
                }
            }
        }
        self.check_converged();
    }

    fn restart_agent(&mut self) {
        use Happening::{Operate, Redeploy, RestartAgent};
        self.agenda.retain(|_, next| matches!(next, Operate | Redeploy | RestartAgent));
        self.uncommitted.clear();
        self.connection = ControllerState::Connecting;
        self.sync = ControllerSync::new(self.saved.clone());
    }

    fn step(&mut self, event: SyncEvent) {
        self.steps += 1;
        self.check(self.steps < 100_000, "the agent is in a busy loop");
        for effect in self.sync.step(BootInstant(self.now), event) {
            match effect {
                SyncEffect::Send(request) => {
                    if request.method == "PATCH" {
                        let is_durable =
                            acknowledged_version(&request) <= version_of(&self.durable);
                        self.check(is_durable, "acknowledged a change that is not durable");
                    }
                    let delay_ms = self.random.below(50);
                    self.schedule(delay_ms, Happening::Arrive(request));
                }
                SyncEffect::CollectStatus => self.deliver(0, self.status()),
                SyncEffect::Apply(definitions) => self.apply(*definitions),
                SyncEffect::Save(saved) => self.saved = saved,
                SyncEffect::Connection(state) => self.connection = state,
                SyncEffect::Prune
                | SyncEffect::Reboot
                | SyncEffect::OpenSession(_)
                | SyncEffect::CloseSession(_) => self.check(false, "invented a request"),
            }
        }
    }

    /// Passes a request to the Controller, or injects a fault into the request or its response.
    fn serve(&mut self, request: &ControllerRequest) {
        let delay_ms = self.random.below(50);
        if !self.is_fault() {
            let response = self.controller.handle(self.now, request, &mut self.random);
            let rebuilds = self.controller.sent_rebuilds.clone();
            let event = SyncEvent::Response(Ok(response));
            return self.schedule(delay_ms, Happening::Deliver(event, rebuilds));
        }
        if self.random.one_in(4) {
            if self.random.one_in(2) {
                self.controller.handle(self.now, request, &mut self.random);
            }
            let (reason, message) = (ControllerErrorReason::Unreachable, "timed out".to_owned());
            let delay_ms = self.random.pick(&[10, 30_000]);
            let error = ControllerError { reason, message };
            return self.deliver(delay_ms, SyncEvent::Response(Err(error)));
        }
        let (status, body) = self.random.pick(&[
            (200, "<html>Please log in</html>"),
            (200, r#"{"microservices": ["#),
            (200, "[]"),
            (401, r#"{"message": "authorization failed"}"#),
            (404, "not found"),
            (500, r#"{"microservices": []}"#),
        ]);
        let response = ControllerResponse { status, body: body.into() };
        self.deliver(delay_ms, SyncEvent::Response(Ok(response)));
    }

    fn apply(&mut self, definitions: ControllerDefinitions) {
        for microservice in definitions.microservices.values() {
            let is_complete = microservice.json["portMappings"].as_array().unwrap().len() == 2;
            self.check(is_complete, "applied a torn microservice list");
            let version = microservice.json["version"].as_u64().unwrap();
            self.check(version <= version_of(&definitions), "applied a stale registry");
        }
        self.check(definitions.volume_mounts.len() == 1, "lost a volume mount");
        // A microservice that was removed needs no rebuild.
        let listed = &definitions.microservices;
        self.owed_rebuilds.retain(|uuid| listed.contains_key(&Uid::new(uuid.as_str())));
        self.uncommitted.push(definitions);
        let delay_ms = if self.is_fault() { 60_000 } else { self.random.below(500) };
        self.schedule(delay_ms, Happening::Commit);
    }

    fn commit(&mut self) {
        if self.uncommitted.is_empty() {
            return;
        }
        for definitions in std::mem::take(&mut self.uncommitted) {
            for (uid, _) in definitions.microservices.iter().filter(|(_, entry)| entry.rebuild) {
                self.owed_rebuilds.remove(uid.as_str());
            }
            self.durable = definitions;
        }
        self.step(SyncEvent::Stored);
    }

    /// Returns the node's status. The node runs no containers, so it shows each microservice as
    /// rejected, which the Controller sees as `FAILED`.
    fn status(&self) -> SyncEvent {
        let mut node = NodeStatus::default();
        for uid in self.durable.microservices.keys() {
            let rejection =
                ManagedRejection { display_name: String::new(), message: String::new() };
            node.managed.rejections.insert(uid.clone(), rejection);
        }
        SyncEvent::Status(Box::new(NodeSnapshot { node: Arc::new(node), ..Default::default() }))
    }

    fn check_converged(&self) {
        for (uuid, microservice) in &self.controller.microservices {
            let stored = self.durable.microservices.get(&Uid::new(uuid.as_str()));
            let version = stored.and_then(|stored| stored.json["version"].as_u64());
            let expected = microservice.is_listed.then_some(microservice.version);
            self.check(
                version == expected,
                "the node's microservices differ from the Controller's",
            );
            let is_reported = match microservice.reported.as_deref() {
                Some("FAILED") => microservice.is_listed,
                _ => !microservice.is_listed,
            };
            self.check(is_reported, "the Controller shows an outdated microservice state");
        }
        self.check(self.owed_rebuilds.is_empty(), "lost a rebuild request");
        self.check(self.controller.changes.is_empty(), "a change was never acknowledged");
        self.check(self.connection == ControllerState::Connected, "the agent did not reconnect");
        let microservices = self.durable.microservices.keys().cloned().collect();
        let expected = SavedState { microservices, rebuilds: BTreeSet::new() };
        self.check(self.saved == expected, "the saved state has outdated entries");
    }
}

/// Simulates consecutive seeds from `BARGEE_SIM_SEED` for `BARGEE_SIM_STEPS` steps. With a seed and
/// no step count, runs only that seed.
#[test]
fn iofog_nodes_converge() {
    let first_seed = env_number("BARGEE_SIM_SEED");
    let min_steps = env_number("BARGEE_SIM_STEPS").or(first_seed.map(|_| 1));
    let (mut steps, mut seed) = (0, first_seed.unwrap_or(0));
    while steps < min_steps.unwrap_or(DEFAULT_STEPS) {
        let mut simulation = Simulation::new(seed);
        simulation.run();
        (steps, seed) = (steps + simulation.steps, seed + 1);
    }
    println!("{steps} steps, up to seed {seed}");
}
