//! Tests of [`ControllerSync`] against fixed responses. `tests/sim/iofog` adds random faults.

mod polls;
mod reports;
mod responses;
mod sessions;

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use serde_json::{Value, json};

use super::*;
use crate::domain::ids::Uid;
use crate::domain::status::{ControllerError, ControllerErrorReason, ControllerState};
use crate::domain::time::{BootInstant, Millis};

type Answer = Result<ControllerResponse, ControllerError>;

const CHANGES: &str = "GET agent/config/changes";
const ACKNOWLEDGE: &str = "PATCH agent/config/changes";
const CONFIG: &str = "GET agent/config";
const REGISTRIES: &str = "GET agent/registries";
const MOUNTS: &str = "GET agent/volumeMounts";
const LIST: &str = "GET agent/microservices";
const STATUS: &str = "PUT agent/status";

fn response(status: u16, body: &Value) -> ControllerResponse {
    ControllerResponse { status, body: body.to_string().into_bytes() }
}

fn ok(body: Value) -> Answer {
    Ok(response(200, &body))
}

fn http_error(status: u16) -> Answer {
    Ok(response(status, &json!({ "message": "no" })))
}

fn unreachable() -> Answer {
    Err(ControllerError { reason: ControllerErrorReason::Unreachable, message: "refused".into() })
}

fn changes(flags: &[&str]) -> Answer {
    let mut body = json!({ "lastUpdated": "T1", "volumeMounts": false });
    flags.iter().for_each(|flag| body[*flag] = json!(true));
    ok(body)
}

/// Returns a microservice list whose only entry has the UUID `a`.
fn list(image: &str, rebuild: bool) -> Answer {
    ok(json!({ "microservices": [{ "uuid": "a", "imageId": image, "rebuild": rebuild }] }))
}

/// Drives a [`ControllerSync`], and answers each request at once.
struct World {
    sync: ControllerSync,
    now: BootInstant,
    /// The answer to each route. A route without one gives 404.
    answers: BTreeMap<&'static str, Answer>,
    /// The answers that are given once each, before those in `answers`.
    queued: BTreeMap<&'static str, VecDeque<Answer>>,
    /// The node's answer to [`SyncEffect::Apply`], if it gives one.
    store_result: Option<SyncEvent>,
    snapshot: NodeSnapshot,
    /// The time, route and body of each request since the start of the last `run`.
    requests: Vec<(BootInstant, String, Option<String>)>,
    /// The effects since the start of the last `run`, except for requests and status collection.
    effects: Vec<SyncEffect>,
    saved: SavedState,
}

impl World {
    fn new() -> Self {
        let answers = [
            (CHANGES, changes(&[])),
            (ACKNOWLEDGE, ok(json!({}))),
            (CONFIG, ok(json!({ "changeFrequency": 20, "statusFrequency": 10 }))),
            (REGISTRIES, ok(json!({ "registries": [] }))),
            (MOUNTS, ok(json!({ "volumeMounts": [{ "name": "creds" }] }))),
            (LIST, list("v1", false)),
            (STATUS, Ok(ControllerResponse { status: 204, body: Vec::new() })),
        ];
        Self {
            sync: ControllerSync::new(SavedState::default()),
            now: BootInstant(0),
            answers: answers.into(),
            queued: BTreeMap::new(),
            store_result: Some(SyncEvent::Stored),
            snapshot: NodeSnapshot::default(),
            requests: Vec::new(),
            effects: Vec::new(),
            saved: SavedState::default(),
        }
    }

    /// Returns a test world that has applied image `v1`, and whose next poll is due in 17 s.
    fn synced() -> Self {
        let mut world = Self::new();
        world.run(5);
        assert_eq!(world.applied(), [("v1", false)]);
        world
    }

    fn restart_agent(&mut self) {
        self.sync = ControllerSync::new(self.saved.clone());
    }

    fn always(&mut self, route: &'static str, answer: Answer) {
        self.answers.insert(route, answer);
    }

    fn once(&mut self, route: &'static str, answer: Answer) {
        self.queued.entry(route).or_default().push_back(answer);
    }

    fn run(&mut self, seconds: u64) {
        (self.requests, self.effects) = (Vec::new(), Vec::new());
        let end = self.now + Millis::seconds(seconds);
        while let Some(deadline) = self.sync.next_deadline().filter(|deadline| *deadline <= end) {
            self.now = self.now.max(deadline);
            self.feed(SyncEvent::Tick);
        }
        self.now = end;
    }

    fn feed(&mut self, event: SyncEvent) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for effect in self.sync.step(self.now, event) {
                events.extend(self.execute(effect));
            }
        }
    }

    fn execute(&mut self, effect: SyncEffect) -> Option<SyncEvent> {
        match effect {
            SyncEffect::Send(request) => {
                let route = format!("{} {}", request.method, request.path);
                let queued = self.queued.get_mut(route.as_str()).and_then(VecDeque::pop_front);
                let answer = queued.or_else(|| self.answers.get(route.as_str()).cloned());
                self.requests.push((self.now, route, request.body));
                Some(SyncEvent::Response(answer.unwrap_or_else(|| http_error(404))))
            }
            SyncEffect::CollectStatus => Some(SyncEvent::Status(Box::new(self.snapshot.clone()))),
            effect => {
                if let SyncEffect::Save(saved) = &effect {
                    assert_ne!(mem::replace(&mut self.saved, saved.clone()), *saved);
                }
                let is_apply = matches!(effect, SyncEffect::Apply(_));
                self.effects.push(effect);
                self.store_result.clone().filter(|_| is_apply)
            }
        }
    }

    /// Returns the times of the requests to `route`, in seconds.
    fn times(&self, route: &str) -> Vec<u64> {
        let requests = self.requests.iter().filter(|request| request.1 == route);
        requests.map(|request| request.0.0 / 1_000).collect()
    }

    fn count(&self, route: &str) -> usize {
        self.times(route).len()
    }

    fn last_body(&self, route: &str) -> &str {
        self.requests.iter().rfind(|request| request.1 == route).unwrap().2.as_ref().unwrap()
    }

    fn definitions(&self) -> impl Iterator<Item = &ControllerDefinitions> {
        self.effects.iter().filter_map(|effect| match effect {
            SyncEffect::Apply(definitions) => Some(&**definitions),
            _ => None,
        })
    }

    /// Returns the image and the rebuild flag of microservice `a` in each applied set of
    /// definitions. The image is empty if the microservice is absent.
    fn applied(&self) -> Vec<(&str, bool)> {
        let entries = self.definitions().map(|applied| applied.microservices.get(&Uid::new("a")));
        entries
            .map(|a| a.map_or(("", false), |a| (a.json["imageId"].as_str().unwrap(), a.rebuild)))
            .collect()
    }

    /// Returns each change of the connection state: the failure's reason, or `None` for connected.
    fn connections(&self) -> Vec<Option<ControllerErrorReason>> {
        let reason = |effect: &SyncEffect| match effect {
            SyncEffect::Connection(ControllerState::Failed(error)) => Some(Some(error.reason)),
            SyncEffect::Connection(_) => Some(None),
            _ => None,
        };
        self.effects.iter().filter_map(reason).collect()
    }
}
