//! An ioFog Controller with one agent and one application, and the operator's actions on them.

use std::env;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use parking_lot::Mutex;
use rustls::ServerConfig;
use serde_json::{Value, json};

use super::fake::{FakeController, Request, Response, Version};
use super::proxy::{Proxy, Upstream};
use crate::support::device::{self, Device};
use crate::support::{scripted_engine, until};

/// The ID of the built-in registry whose images are never pulled.
const FROM_CACHE: u32 = 2;

/// The timing of the agent under test, which polls the ioFog Controller and retries ten times as
/// fast as in production.
pub const TIMING: Timing = Timing { controller_second: Millis(100), ..device::TIMING };

pub struct Controller {
    /// The fault-injecting proxy through which the agent reaches the Controller.
    pub proxy: Proxy,
    /// The name of the application. It is random, so that tests can share a real Controller.
    pub application: String,
    /// The UUID of the agent.
    pub agent: String,
    upstream: Upstream,
}

impl Controller {
    /// Starts a Controller 3.7 that the agent reaches over plain HTTP.
    pub fn start() -> Self {
        Self::start_with(Version::V3_7, None)
    }

    pub fn start_with(version: Version, tls: Option<Arc<ServerConfig>>) -> Self {
        let upstream: Upstream = match env::var("BARGEE_TEST_CONTROLLER_URL") {
            Ok(url) if version == Version::V3_7 => Arc::new(move |request| forward(&url, request)),
            _ => fake(version),
        };
        Self::start_on(upstream, tls)
    }

    /// Like [`Self::start`], for a test that cannot use a real Controller.
    pub fn start_fake(tls: Option<Arc<ServerConfig>>) -> Self {
        Self::start_on(fake(Version::V3_7), tls)
    }

    fn start_on(upstream: Upstream, tls: Option<Arc<ServerConfig>>) -> Self {
        let application = format!("test-{:x}", RandomState::new().hash_one(()));
        let proxy = Proxy::start(upstream.clone(), tls);
        let mut controller = Self { proxy, application, agent: String::new(), upstream };
        // The Controller requires a default router for an agent that has no router of its own. This
        // one is a placeholder that nothing connects to.
        let router = json!({
            "host": "127.0.0.1", "messagingPort": 5672, "interRouterPort": 55671,
            "edgeRouterPort": 45671,
        });
        controller.call("PUT", "/router", router);
        let agent = json!({
            "name": controller.application, "fogType": 1, "host": "127.0.0.1", "routerMode": "none",
            "natsMode": "none", "changeFrequency": 1, "statusFrequency": 1,
        });
        controller.agent = text(&controller.call("POST", "/iofog", agent)["uuid"]);
        controller
    }

    /// Sends a request as the operator, asserts that it succeeds, and returns the response body.
    pub fn call(&self, method: &str, path: &str, body: Value) -> Value {
        let token = env::var("BARGEE_TEST_CONTROLLER_TOKEN").ok();
        let authorization = token.map(|token| format!("Bearer {token}"));
        let request = Request { method: method.into(), path: path.into(), authorization, body };
        let (status, answer) = (self.upstream)(&request);
        assert!(status < 300, "{method} {path}: {status} {answer}");
        answer
    }

    /// Issues a new provisioning key.
    pub fn key(&self) -> String {
        let path = format!("/iofog/{}/provisioning-key", self.agent);
        text(&self.call("GET", &path, Value::Null)["key"])
    }

    /// Provisions the agent of a test device with a new key.
    pub fn provision(&self, device: &Device) {
        let output = device.cli(&["provision", "--controller", &self.proxy.url, &self.key()]);
        assert_eq!(output.code, 0, "{output:?}");
    }

    /// Creates the test's application in the Controller. Each of `microservices` holds only the
    /// fields that override the default, which is a long-running container on the fake engine.
    pub fn deploy(&self, microservices: &[Value]) {
        let complete = |fields: &Value| {
            let mut microservice = json!({
                "iofogUuid": self.agent, "registryId": FROM_CACHE, "cmd": ["serve"],
                "images": images(scripted_engine::IMAGE),
            });
            microservice.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            microservice
        };
        let microservices: Value = microservices.iter().map(complete).collect();
        let name = &self.application;
        let body = json!({"name": name, "isActivated": true, "microservices": microservices});
        self.call("POST", "/application", body);
    }

    /// Changes some fields of the microservice `name`.
    pub fn update(&self, name: &str, mut fields: Value) {
        fields["iofogUuid"] = self.agent.as_str().into();
        self.call("PATCH", &self.path(name), fields);
    }

    /// Starts or stops the application.
    pub fn set_active(&self, is_active: bool) {
        let path = format!("/application/{}", self.application);
        self.call("PATCH", &path, json!({"isActivated": is_active}));
    }

    /// Creates a secret (`kind` is `secrets`) or a config map (`configmaps`), and links it to the
    /// agent as a volume mount of the same name. Returns that name.
    pub fn add_volume_mount(&self, kind: &str, data: Value) -> String {
        let name = format!("{}-{kind}", self.application);
        let (mut object, mut mount) = (json!({"name": name, "data": data}), json!({"name": name}));
        if kind == "secrets" {
            (object["type"], mount["secretName"]) = ("Opaque".into(), name.as_str().into());
        } else {
            mount["configMapName"] = name.as_str().into();
        }
        self.call("POST", &format!("/{kind}"), object);
        self.call("POST", "/volumeMounts", mount);
        self.call("POST", &format!("/volumeMounts/{name}/link"), json!({"fogUuids": [self.agent]}));
        name
    }

    /// Returns the URL path of the microservice named `name` in the Controller's operator API.
    pub fn path(&self, name: &str) -> String {
        format!("/microservices/{}", self.uuid(name))
    }

    pub fn uuid(&self, name: &str) -> String {
        text(&self.microservice(name)["uuid"])
    }

    /// Waits until the Controller's operator API shows the microservice named `name` in `state`,
    /// and returns the microservice's status.
    pub fn until_reported(&self, name: &str, state: &str) -> Value {
        until(format!("the Controller to show {name} as {state}"), || {
            Some(self.microservice(name)["status"].take()).filter(|seen| seen["status"] == state)
        })
    }

    /// Waits until the agent has polled for changes twice, and so has had a whole round in which to
    /// act on any earlier change.
    pub fn until_polled(&self) {
        let polls = || self.proxy.count("GET /agent/config/changes");
        let before = polls();
        // A poll that finds a changed microservice list reads the change flags twice.
        until("a complete poll", || (polls() >= before + 3).then_some(()));
    }

    fn microservice(&self, name: &str) -> Value {
        let path = format!("/microservices?application={}", self.application);
        let list = self.call("GET", &path, Value::Null);
        let mut all = list["microservices"].as_array().unwrap().iter();
        all.find(|microservice| microservice["name"] == name).unwrap().clone()
    }
}

/// Returns the `images` field of a microservice that runs `image`.
pub fn images(image: &str) -> Value {
    json!([{"containerImage": image, "fogTypeId": 1}])
}

/// Returns a read-only or writable entry of a microservice's `volumeMappings`.
pub fn mapping(kind: &str, source: &str, target: &str, mode: &str) -> Value {
    json!({
        "type": kind, "hostDestination": source, "containerDestination": target, "accessMode": mode,
    })
}

/// Returns the `controller` object of the agent's status, or null if the agent is not provisioned
/// with an ioFog Controller.
pub fn connection(device: &Device) -> Value {
    serde_json::to_value(device.status()).unwrap()["controller"].take()
}

/// Waits until the field `key` of the agent's Controller status is `value`.
pub fn until_connection(device: &Device, key: &str, value: &str) -> Value {
    until(format!("the Controller connection to have {key} {value}"), || {
        Some(connection(device)).filter(|connection| connection[key] == value)
    })
}

/// Waits until the device has exactly the workloads listed in `names`, and all are running.
pub fn until_only_running(device: &Device, names: &[&str]) {
    until(format!("exactly the workloads {names:?}"), || {
        let present: Vec<_> =
            device.workloads().into_iter().map(|workload| workload.name).collect();
        let has_all = names.iter().all(|name| present.iter().any(|other| other == name));
        (has_all && present.len() == names.len()).then_some(())
    });
    device.until_running(names);
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn fake(version: Version) -> Upstream {
    let fake = Mutex::new(FakeController::new(version));
    Arc::new(move |request| fake.lock().handle(request))
}

/// Sends a request to the real Controller at `url`.
fn forward(url: &str, request: &Request) -> Response {
    let mut builder = http::Request::builder()
        .method(request.method.as_str())
        .uri(format!("{url}/api/v3{}", request.path))
        .header("Content-Type", "application/json");
    if let Some(authorization) = &request.authorization {
        builder = builder.header("Authorization", authorization);
    }
    let body = if request.body.is_null() { String::new() } else { request.body.to_string() };
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let client = config.allow_non_standard_methods(true).proxy(None).build().new_agent();
    let mut response = client.run(builder.body(body).unwrap()).unwrap();
    let answer = serde_json::from_reader(response.body_mut().as_reader()).unwrap_or_default();
    (response.status().as_u16(), answer)
}
