//! Replays the recorded traffic of real ioFog Controllers against the fake one, which must answer
//! the same way.

use bargee::os::clock;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::signature::Ed25519KeyPair;
use serde_json::{Value, json};

use super::fake::{FakeController, Request, Version};

/// The response fields whose values a Controller generates. Later requests refer to them.
const GENERATED: [&str; 6] = ["uuid", "key", "lastUpdated", "timestamp", "privateKey", "token"];

/// Returns true for the recorded calls that exercise something the fake does not have: input
/// validation, user accounts, several agents, and routes that bargee never calls.
fn is_out_of_scope(call: &Value) -> bool {
    let text = |field: &str| call[field].as_str().unwrap_or_default();
    let (step, method, path) = (text("step"), text("method"), text("path"));
    let unused_routes = [
        "/user/",
        "/version",
        "/cert",
        "/tunnel",
        "/logs/",
        "/delete-node",
        "agent/microservices/",
    ];
    ["odd input", "agent deletes", "agent with"].iter().any(|skipped| step.starts_with(skipped))
        || unused_routes.iter().any(|route| path.contains(route))
        || (method, path) == ("PATCH", "/api/v3/agent/config")
        || text("by") == "operator" && call["status"].as_u64() >= Some(400)
        || text("by") == "operator" && method == "GET" && path.contains("/microservices/")
        || text("note") == "other architecture"
}

/// A replay of one recording, in the roles of both the operator and the agent.
struct Replay {
    controller: FakeController,
    /// Each generated value in the recording, with the value that the fake generated in its place.
    generated: Vec<(String, String)>,
    /// The responses to all successful provisioning requests.
    identities: Vec<Value>,
    last_authorization: Option<String>,
}

impl Replay {
    fn translate(&self, value: &Value) -> Value {
        let pairs = self.generated.iter().rev();
        let text = pairs.fold(value.to_string(), |text, (old, new)| text.replace(old, new));
        serde_json::from_str(&text).unwrap()
    }

    /// Builds the `Authorization` header that a recorded call's `note` describes.
    fn authorization(&self, note: &str, number: usize) -> Option<String> {
        let age = usize::from(note == "old credentials");
        let identity = self.identities.iter().rev().nth(age)?;
        let now = clock::wall_ms() / 1_000;
        let mut claims =
            json!({"sub": identity["uuid"], "jti": number.to_string(), "exp": now + 600});
        let mut scheme = if identity["token"].is_null() { "Bearer " } else { "" };
        match note {
            "no header" => return None,
            "same token again" => return self.last_authorization.clone(),
            "without Bearer" => scheme = "",
            "with Bearer" => scheme = "Bearer ",
            "no jti" => claims["jti"] = Value::Null,
            "no exp" => claims["exp"] = Value::Null,
            "exp 1 s ago" => claims["exp"] = (now - 1).into(),
            "nbf in 5 s" => claims["nbf"] = (now + 500).into(),
            "clock at 1970" => claims["exp"] = 600.into(),
            _ => {}
        }
        let token = identity["token"].as_str().map(str::to_owned);
        Some(format!("{scheme}{}", token.unwrap_or_else(|| sign(&identity["privateKey"], &claims))))
    }

    fn call(&mut self, number: usize, call: &Value) {
        let path = self.translate(&call["path"]);
        let mut body = self.translate(&call["body"]);
        // The recording has only the size of a large body, as in "(100209 bytes)".
        if let Some(size) = body.as_str().and_then(|text| text[1..].strip_suffix(" bytes)")) {
            let padding = "x".repeat(size.parse::<usize>().unwrap() - 50);
            body = json!({"warningMessage": padding, "microserviceStatus": "[]"});
        }
        let request = Request {
            method: call["method"].as_str().unwrap().to_owned(),
            path: path.as_str().unwrap().strip_prefix("/api/v3").unwrap().to_owned(),
            authorization: self.authorization(call["note"].as_str().unwrap_or_default(), number),
            body,
        };
        let (status, answer) = self.controller.handle(&request);
        let place = format!("line {number}: {} {}", request.method, request.path);
        assert_eq!(status, call["status"], "{place}");
        if status < 300 {
            self.compare(&place, &call["answer"], &answer);
        }
        if (status, request.path.as_str()) == (200, "/agent/provision") {
            self.identities.push(answer);
        }
        self.last_authorization = request.authorization;
    }

    /// Asserts that each field of the fake Controller's response has the value recorded from the
    /// real one. The order of list entries is ignored.
    fn compare(&mut self, place: &str, recorded: &Value, fake: &Value) {
        match (recorded, fake) {
            (Value::Object(recorded), Value::Object(fake)) => {
                for (key, value) in fake {
                    let place = format!("{place} .{key}");
                    let old = recorded.get(key).unwrap_or_else(|| panic!("{place} is not real"));
                    let is_generated = GENERATED.contains(&key.as_str()) && !place.contains(".env");
                    match (old, value) {
                        (Value::String(old), Value::String(new)) if is_generated => {
                            self.generated.push((old.clone(), new.clone()));
                        }
                        // Skip generated values, and `status` objects, which depend on timing.
                        _ if is_generated || key == "status" && value.is_object() => {}
                        _ => self.compare(&place, old, value),
                    }
                }
            }
            (Value::Array(recorded), Value::Array(fake)) => {
                let (recorded, fake) = (sorted(recorded), sorted(fake));
                assert_eq!(recorded.len(), fake.len(), "{place}");
                for (recorded, fake) in recorded.into_iter().zip(fake) {
                    self.compare(place, recorded, fake);
                }
            }
            _ => assert_eq!(recorded, fake, "{place}"),
        }
    }
}

/// Sorts the entries of a list in a response, and drops the microservice that a skipped step of
/// the recording left behind.
fn sorted(entries: &[Value]) -> Vec<&Value> {
    let mut entries: Vec<_> = entries.iter().filter(|entry| entry["name"] != "odd").collect();
    entries.sort_by_key(|entry| ["name", "portInternal"].map(|key| entry[key].to_string()));
    entries
}

fn sign(private_key: &Value, claims: &Value) -> String {
    let jwk = STANDARD.decode(private_key.as_str().unwrap()).unwrap();
    let jwk: Value = serde_json::from_slice(&jwk).unwrap();
    let seed = URL_SAFE_NO_PAD.decode(jwk["d"].as_str().unwrap()).unwrap();
    let parts = [&json!({"alg": "EdDSA", "typ": "JWT"}), claims];
    let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = Ed25519KeyPair::from_seed_unchecked(&seed).unwrap().sign(message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn replay(version: Version, recording: &str) {
    let mut replay = Replay {
        controller: FakeController::new(version),
        generated: Vec::new(),
        identities: Vec::new(),
        last_authorization: None,
    };
    let calls = recording.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let calls: Vec<_> = (1..).zip(calls).filter(|(_, call)| !is_out_of_scope(call)).collect();
    assert!(calls.len() > 150, "only {} calls are replayed", calls.len());
    calls.iter().for_each(|(number, call)| replay.call(*number, call));
}

#[test]
fn fake_answers_like_controller_3_0_4() {
    replay(Version::V3_0, include_str!("../../fixtures/iofog/controller-3.0.4.jsonl"));
}

#[test]
fn fake_answers_like_controller_3_7_3() {
    replay(Version::V3_7, include_str!("../../fixtures/iofog/controller-3.7.3.jsonl"));
}
