//! A simulated ioFog Controller, with the behavior that was observed in versions 3.0 and 3.7.

use std::collections::{BTreeMap, BTreeSet};

use bargee::domain::iofog::{ControllerRequest, ControllerResponse};
use serde_json::{Value, json};

use crate::random::Random;

/// The longest time for which the Controller serves a half-updated microservice during an update.
/// This is just under the time for which the agent confirms a changed microservice list.
const MAX_UPDATE_MS: u64 = 1_900;
/// The time between the starts of back-to-back updates of the application.
pub const REDEPLOY_INTERVAL_MS: u64 = 400;

/// A microservice that has at some time been assigned to the node.
#[derive(Default)]
pub struct Microservice {
    /// The Controller's `version` at this microservice's last update. The node must not apply the
    /// microservice together with a registry list from an earlier version.
    pub version: u64,
    /// False if the microservice is stopped or deleted.
    pub is_listed: bool,
    /// The state that the node last reported.
    pub reported: Option<String>,
    rebuild: bool,
    /// Until this time, the microservice is half-updated: the Controller serves it with only one of
    /// its two ports.
    torn_until: u64,
}

/// The Controller's database.
#[derive(Default)]
pub struct Controller {
    pub microservices: BTreeMap<String, Microservice>,
    /// Counts the operator's changes. Served as the URL of the only registry, so that the test can
    /// tell when the node fetched the registry list.
    pub version: u64,
    /// The unacknowledged changes: each one's version, and the time when its change flag is set.
    pub changes: Vec<(u64, u64)>,
    /// The microservices for which the last response had `rebuild: true`.
    pub sent_rebuilds: BTreeSet<String>,
}

impl Controller {
    /// Makes a random change, as an operator would.
    pub fn operate(&mut self, now: u64, random: &mut Random) {
        self.version += 1;
        let microservice = self.microservices.entry(format!("m{}", random.below(4))).or_default();
        let mut done_at = now;
        match random.below(4) {
            0 => microservice.is_listed = false,
            1 => microservice.rebuild = true,
            _ => {
                done_at += random.below(MAX_UPDATE_MS);
                (microservice.is_listed, microservice.version) = (true, self.version);
                microservice.rebuild |= random.one_in(2);
                microservice.torn_until = done_at;
            }
        }
        self.changes.push((self.version, done_at));
    }

    /// Deploys the unchanged application again, as a script in a loop would. Every such update
    /// passes through the same half-updated state, and sets the change flag only at its end.
    pub fn redeploy(&mut self, now: u64) {
        self.version += 1;
        let done_at = now + REDEPLOY_INTERVAL_MS * 3 / 4;
        for microservice in self.microservices.values_mut() {
            microservice.torn_until = microservice.torn_until.max(done_at);
        }
        self.changes.push((self.version, done_at));
    }

    /// Handles a request of the node.
    pub fn handle(
        &mut self,
        now: u64,
        request: &ControllerRequest,
        random: &mut Random,
    ) -> ControllerResponse {
        self.sent_rebuilds.clear();
        let body = request.body.as_deref().map_or(Value::Null, |body| body.parse().unwrap());
        let (status, answer) = match (request.method, request.path) {
            ("GET", "agent/config/changes") => (200, self.flags(now)),
            ("PATCH", "agent/config/changes") => {
                self.changes.retain(|change| change.0 > acknowledged_version(request));
                (200, json!({}))
            }
            (_, "agent/config") => (200, json!({ "changeFrequency": 3, "statusFrequency": 5 })),
            (_, "agent/registries") => {
                (200, json!({ "registries": [{ "id": 1, "url": self.version.to_string() }] }))
            }
            (_, "agent/volumeMounts") => (200, json!({ "volumeMounts": [{ "name": "creds" }] })),
            (_, "agent/microservices") => (200, self.list(now, random)),
            (_, "agent/status") => {
                let entries: Value = body["microserviceStatus"].as_str().unwrap().parse().unwrap();
                for entry in entries.as_array().unwrap() {
                    let microservice = self.microservices.get_mut(entry["id"].as_str().unwrap());
                    microservice.unwrap().reported = entry["status"].as_str().map(str::to_owned);
                }
                (204, Value::Null)
            }
            _ => (404, Value::Null),
        };
        ControllerResponse { status, body: answer.to_string().into_bytes() }
    }

    fn flags(&self, now: u64) -> Value {
        let mut flags = json!({ "lastUpdated": format!("at {now}"), "volumeMounts": false });
        for (version, _) in self.changes.iter().take_while(|change| change.1 <= now) {
            flags["microserviceList"] = json!(true);
            flags["lastUpdated"] = json!(version.to_string());
        }
        flags
    }

    fn list(&mut self, now: u64, random: &mut Random) -> Value {
        let mut entries = Vec::new();
        for (uuid, microservice) in self.microservices.iter_mut().filter(|(_, m)| m.is_listed) {
            let mut ports = random.pick(&[[80, 443], [443, 80]]).to_vec();
            ports.truncate(if now < microservice.torn_until { 1 } else { 2 });
            let (version, rebuild) = (microservice.version, microservice.rebuild);
            microservice.rebuild = false;
            self.sent_rebuilds.extend(rebuild.then(|| uuid.clone()));
            entries.push(json!({
                "uuid": uuid, "version": version, "rebuild": rebuild, "portMappings": ports,
            }));
        }
        json!({ "microservices": entries })
    }
}

/// Returns the latest Controller version whose changes the node acknowledges with `request`.
pub fn acknowledged_version(request: &ControllerRequest) -> u64 {
    let body: Value = request.body.as_ref().unwrap().parse().unwrap();
    body["lastUpdated"].as_str().unwrap().parse().unwrap()
}
