//! An in-memory ioFog Controller that manages one agent. It has the agent's routes and the
//! operator's routes that the tests need, and omits response fields that bargee does not read.

use std::collections::{BTreeMap, BTreeSet};

use bargee::os::clock;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde_json::{Value, json};

/// The largest request body that a Controller accepts.
const MAX_BODY_BYTES: usize = 100 << 10;

const FLAGS: [&str; 6] =
    ["config", "microserviceList", "registries", "volumeMounts", "prune", "reboot"];
/// The change flags for logs and exec, which Controller 3.0 lacks.
const SESSION_FLAGS: [&str; 3] = ["execSessions", "microserviceLogs", "fogLogs"];

/// The fields of an agent's status report for which the Controller accepts only integers.
const INTEGER_STATUS_FIELDS: [&str; 10] = [
    "lastStatusTime",
    "daemonLastStart",
    "daemonOperatingDuration",
    "systemTime",
    "lastCommandTime",
    "systemAvailableDisk",
    "systemAvailableMemory",
    "repositoryCount",
    "activeVolumeMounts",
    "volumeMountLastUpdate",
];

/// The Controller release that the fake imitates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Version {
    /// Authenticates the agent with a fixed token, and sends no microservice names.
    V3_0,
    /// Authenticates the agent with a new Ed25519 JWT for each request.
    V3_7,
}

/// An HTTP request to a Controller. `path` is relative to `/api/v3`.
pub struct Request {
    pub method: String,
    pub path: String,
    pub authorization: Option<String>,
    pub body: Value,
}

/// The status and JSON body of a Controller's response.
pub type Response = (u16, Value);

struct Microservice {
    uuid: String,
    application: String,
    /// The microservice as the operator sent it.
    definition: Value,
    is_active: bool,
    rebuild: bool,
    /// The microservice's status fields that the agent has reported so far.
    status: Value,
}

pub struct FakeController {
    version: Version,
    /// The counter from which generated IDs and change numbers are taken.
    counter: u64,
    agent: String,
    agent_status: Value,
    config: Value,
    provisioning_key: Option<String>,
    /// The agent's token or public key, depending on the version.
    credential: Option<Vec<u8>>,
    used_token_ids: BTreeSet<String>,
    /// The change flags that the agent has not acknowledged, each with the number of the latest
    /// change that set it.
    flags: BTreeMap<&'static str, u64>,
    microservices: Vec<Microservice>,
    registries: Vec<Value>,
    /// The data of secrets and config maps, by name.
    data: BTreeMap<String, Value>,
    /// The volume mounts that are linked to the agent, without their data.
    mounts: Vec<Value>,
    log_sessions: Vec<Value>,
    /// The microservices with `execEnabled`.
    exec_enabled: BTreeSet<String>,
}

fn error(status: u16) -> Response {
    (status, json!({"message": "request failed"}))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn merge(target: &mut Value, fields: &Value) {
    for (key, value) in fields.as_object().into_iter().flatten() {
        target[key] = value.clone();
    }
}

impl FakeController {
    pub fn new(version: Version) -> Self {
        let built_in = |id, url| json!({"id": id, "url": url, "isPublic": true, "username": "", "password": ""});
        Self {
            version,
            counter: 0,
            agent: String::new(),
            agent_status: json!({"daemonStatus": "UNKNOWN"}),
            config: json!({"statusFrequency": 10, "changeFrequency": 20}),
            provisioning_key: None,
            credential: None,
            used_token_ids: BTreeSet::new(),
            flags: BTreeMap::new(),
            microservices: Vec::new(),
            registries: vec![built_in(1, "registry.hub.docker.com"), built_in(2, "from_cache")],
            data: BTreeMap::new(),
            mounts: Vec::new(),
            log_sessions: Vec::new(),
            exec_enabled: BTreeSet::new(),
        }
    }

    pub fn handle(&mut self, request: &Request) -> Response {
        let Request { method, path, body, .. } = request;
        if body.to_string().len() > MAX_BODY_BYTES {
            return error(413);
        }
        let segments: Vec<&str> = path.split(['/', '?']).skip(1).collect();
        match (method.as_str(), segments.as_slice()) {
            ("GET", ["status"]) => {
                let version = if self.version == Version::V3_0 { "3.0.4" } else { "3.7.3" };
                let (timestamp, versions) = (clock::wall_ms(), json!({"controller": version}));
                (200, json!({"status": "online", "timestamp": timestamp, "versions": versions}))
            }
            ("POST", ["agent", "provision"]) => self.provision(body),
            (_, ["agent", "models" | "knowledge"]) => error(404),
            (_, ["agent", "volumeMounts"]) if self.version == Version::V3_0 => error(404),
            (method, ["agent", route @ ..]) => match request.authorization.as_deref() {
                None if self.version == Version::V3_0 => error(500),
                Some(header) if self.authenticate(header).is_some() => {
                    self.handle_agent(method, route, body)
                }
                _ => error(401),
            },
            (method, ["microservices", uuid, kind @ ("logs" | "exec")]) => {
                self.request_session(method, uuid, kind, body)
            }
            (method, [kind @ ("application" | "microservices"), route @ ..]) => {
                self.handle_application(method, kind, route, body)
            }
            (method, route) => self.handle_operator(method, route, body),
        }
    }

    fn next_id(&mut self) -> String {
        self.counter += 1;
        match self.version {
            Version::V3_0 => format!("Ab{:030}", self.counter),
            Version::V3_7 => format!("00000000-0000-4000-8000-{:012}", self.counter),
        }
    }

    fn raise(&mut self, flag: &'static str) {
        self.counter += 1;
        self.flags.insert(flag, self.counter);
    }

    fn provision(&mut self, body: &Value) -> Response {
        if body["type"].as_u64().is_none_or(|architecture| architecture > 2) {
            return error(400);
        }
        if self.provisioning_key.take_if(|key| key == text(&body["key"])).is_none() {
            return error(404);
        }
        let secret = self.next_id();
        if self.version == Version::V3_0 {
            self.credential = Some(secret.clone().into_bytes());
            return (200, json!({"uuid": self.agent, "token": secret}));
        }
        ["microserviceList", "registries", "volumeMounts"]
            .into_iter()
            .for_each(|flag| self.raise(flag));
        let seed = &secret.as_bytes()[4..];
        let public =
            Ed25519KeyPair::from_seed_unchecked(seed).unwrap().public_key().as_ref().to_vec();
        let (d, x) = (URL_SAFE_NO_PAD.encode(seed), URL_SAFE_NO_PAD.encode(&public));
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "d": d, "x": x});
        self.credential = Some(public);
        (200, json!({"uuid": self.agent, "privateKey": STANDARD.encode(jwk.to_string())}))
    }

    fn authenticate(&mut self, header: &str) -> Option<()> {
        let credential = self.credential.as_ref()?;
        if self.version == Version::V3_0 {
            return (header.as_bytes() == credential).then_some(());
        }
        let (message, signature) = header.strip_prefix("Bearer ")?.rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        UnparsedPublicKey::new(&ED25519, credential).verify(message.as_bytes(), &signature).ok()?;
        let claims = URL_SAFE_NO_PAD.decode(message.split_once('.')?.1).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        let now = clock::wall_ms() / 1_000;
        let is_current = claims["exp"].as_u64()? > now && claims["nbf"].as_u64() <= Some(now);
        let is_new = self.used_token_ids.insert(claims["jti"].as_str()?.to_owned());
        (is_current && is_new && claims["sub"] == self.agent).then_some(())
    }

    fn handle_agent(&mut self, method: &str, route: &[&str], body: &Value) -> Response {
        match (method, route) {
            ("GET", ["config", "changes"]) => {
                self.counter += 1;
                let latest = self.flags.values().max().unwrap_or(&self.counter);
                let mut changes = json!({"lastUpdated": format!("change-{latest:08}")});
                for flag in FLAGS {
                    if flag != "volumeMounts" || self.version == Version::V3_7 {
                        changes[flag] = self.flags.contains_key(flag).into();
                    }
                }
                for flag in SESSION_FLAGS.into_iter().filter(|_| self.version == Version::V3_7) {
                    changes[flag] = self.flags.contains_key(flag).into();
                }
                (200, changes)
            }
            ("PATCH", ["config", "changes"]) => {
                let seen = text(&body["lastUpdated"]).strip_prefix("change-");
                let seen = seen.map_or(0, |number| number.parse().unwrap());
                self.flags.retain(|_, change| *change > seen);
                (200, json!({}))
            }
            ("GET", ["config"]) => (200, self.config.clone()),
            ("GET", ["registries"]) => (200, json!({"registries": self.registries})),
            ("GET", ["volumeMounts"]) => {
                let mut mounts = self.mounts.clone();
                for mount in &mut mounts {
                    let data = self.data[text(&mount["name"])].as_object().unwrap().iter();
                    mount["data"] =
                        data.map(|(key, value)| (key, STANDARD.encode(text(value)))).collect();
                }
                (200, json!({"volumeMounts": mounts}))
            }
            ("GET", ["microservices"]) => {
                let active = self.microservices.iter().filter(|one| one.is_active);
                let list: Vec<_> = active.map(|one| self.describe(one)).collect();
                // A Controller sends `rebuild: true` to the agent only once for each rebuild
                // request.
                self.microservices.iter_mut().for_each(|one| one.rebuild &= !one.is_active);
                (200, json!({"microservices": list}))
            }
            ("GET", ["logs", "sessions"]) => (200, json!({"logSessions": self.log_sessions})),
            ("GET", ["logs", kind, uuid, id]) => {
                let key = if *kind == "iofog" { "iofogUuid" } else { "microserviceUuid" };
                let mut all = self.log_sessions.iter_mut();
                let found = all.find(|one| one["sessionId"] == *id && one[key] == *uuid);
                found.unwrap()["status"] = "ACTIVE".into();
                (101, Value::Null)
            }
            ("GET", ["exec", _]) => (101, Value::Null),
            ("PUT", ["status"]) => self.report_status(body),
            ("POST", ["deprovision"]) if !body["microserviceUuids"].is_array() => error(400),
            ("POST", ["deprovision"]) => {
                self.agent_status["daemonStatus"] = "DEPROVISIONED".into();
                self.credential.take_if(|_| self.version == Version::V3_7);
                (204, Value::Null)
            }
            _ => error(404),
        }
    }

    /// Handles an operator's request for logs or exec. Unlike a real Controller, takes the options
    /// of the logs from `body`, and does not check `uuid`.
    fn request_session(&mut self, method: &str, uuid: &str, kind: &str, body: &Value) -> Response {
        if kind == "exec" {
            self.exec_enabled.retain(|other| other != uuid);
            self.exec_enabled.extend((method == "POST").then(|| uuid.to_owned()));
            self.raise("execSessions");
            return (204, Value::Null);
        }
        let (key, flag) = match uuid == self.agent {
            true => ("iofogUuid", "fogLogs"),
            false => ("microserviceUuid", "microserviceLogs"),
        };
        let id = self.next_id();
        let session = json!({key: uuid, "sessionId": id, "tailConfig": body, "status": "PENDING"});
        self.log_sessions.push(session.clone());
        self.raise(flag);
        (200, session)
    }

    fn report_status(&mut self, body: &Value) -> Response {
        let is_invalid = |(key, value): (&String, &Value)| {
            value.is_null()
                || value.as_f64().is_some_and(|number| number < 0.0)
                || INTEGER_STATUS_FIELDS.contains(&key.as_str()) && !value.is_u64()
                || key == "microserviceStatus" && !value.is_string()
        };
        if body.as_object().is_none_or(|fields| fields.iter().any(is_invalid)) {
            return error(400);
        }
        let reports = serde_json::from_str::<Vec<Value>>(text(&body["microserviceStatus"]));
        let Ok(reports) = reports else { return error(500) };
        let needs_warning = self.version == Version::V3_7 && body["warningMessage"].is_null();
        if needs_warning || reports.iter().any(|report| report["id"].is_null()) {
            return error(500);
        }
        merge(&mut self.agent_status, body);
        for one in &mut self.microservices {
            let Some(report) = reports.iter().find(|report| report["id"] == one.uuid) else {
                continue;
            };
            merge(&mut one.status, report);
            if !one.is_active && report["status"] == "DELETED" {
                one.status["status"] = "STOPPED".into();
            }
        }
        (204, Value::Null)
    }

    /// Returns a microservice in the form in which an agent receives it.
    fn describe(&self, microservice: &Microservice) -> Value {
        let definition = &microservice.definition;
        let mut fields = json!({
            "config": "{}", "registryId": 1, "volumeMappings": [], "cmd": [],
        });
        let mut later_fields = json!({
            "name": "", "annotations": "{}", "hostNetworkMode": false, "isPrivileged": false,
            "cpuSetCpus": "", "memoryLimit": null, "healthCheck": {}, "pidMode": "", "ipcMode": "",
            "runAsUser": "", "platform": "", "runtime": "", "cdiDevices": [], "capAdd": [],
            "capDrop": [], "schedule": 50,
        });
        later_fields["execEnabled"] = self.exec_enabled.contains(&microservice.uuid).into();
        later_fields["application"] = microservice.application.as_str().into();
        match self.version {
            Version::V3_0 => fields["rootHostAccess"] = false.into(),
            Version::V3_7 => merge(&mut fields, &later_fields),
        }
        for (key, value) in fields.as_object_mut().unwrap() {
            *value = definition.get(key).unwrap_or(value).clone();
        }
        let ports = items(&definition["ports"]).map(|port| {
            let (inside, outside) = (&port["internal"], &port["external"]);
            let is_udp = port["protocol"] == "udp";
            json!({"portInternal": inside, "portExternal": outside, "isUdp": is_udp})
        });
        let env = items(&definition["env"]).map(|variable| {
            let secret = text(&variable["valueFromSecret"]).split_once('/');
            let value = secret.map_or(&variable["value"], |(name, key)| &self.data[name][key]);
            json!({"key": variable["key"], "value": value})
        });
        let hosts = items(&definition["extraHosts"])
            .map(|host| format!("{}:{}", text(&host["name"]), text(&host["address"])));
        let derived = json!({
            "uuid": microservice.uuid, "rebuild": microservice.rebuild, "delete": false,
            "imageId": definition["images"][0]["containerImage"],
            "portMappings": ports.collect::<Value>(), "env": env.collect::<Value>(),
            "extraHosts": hosts.collect::<Value>(),
        });
        merge(&mut fields, &derived);
        fields
    }

    fn handle_application(
        &mut self,
        method: &str,
        kind: &str,
        route: &[&str],
        body: &Value,
    ) -> Response {
        let name = route.first().copied().unwrap_or_default();
        if method == "GET" {
            let application = name.strip_prefix("application=");
            let all =
                self.microservices.iter().filter(|one| Some(&*one.application) == application);
            let list = all.map(|one| {
                json!({"uuid": one.uuid, "name": one.definition["name"], "status": one.status})
            });
            return (200, json!({"microservices": list.collect::<Value>()}));
        }
        self.raise("microserviceList");
        let is_selected = |one: &Microservice| one.application == name || one.uuid == name;
        let selected = self.microservices.iter_mut().filter(|one| is_selected(one));
        match (method, kind, route) {
            ("POST", "application", []) => {
                items(&body["microservices"]).for_each(|one| self.create(&body["name"], one));
                return (201, json!({}));
            }
            ("POST", "microservices", []) => {
                self.create(&body["application"], body);
                return (201, json!({"uuid": self.microservices.last().unwrap().uuid}));
            }
            ("PUT", "application", _) => selected.for_each(|one| {
                let mut all = items(&body["microservices"]);
                let new = all.find(|new| new["name"] == one.definition["name"]).unwrap();
                merge(&mut one.definition, new);
                one.rebuild = true;
            }),
            ("PATCH", "application", _) => {
                selected.for_each(|one| one.is_active = body["isActivated"] == true);
            }
            ("PATCH", _, [_, "rebuild"]) => selected.for_each(|one| one.rebuild = true),
            ("PATCH", _, [_, action]) => {
                selected.for_each(|one| one.is_active = *action == "start")
            }
            ("PATCH", _, [_]) => selected.for_each(|one| {
                merge(&mut one.definition, body);
                let is_ignored = self.version == Version::V3_0 && !body["memoryLimit"].is_null();
                one.rebuild |= body["config"].is_null() && !is_ignored;
            }),
            ("DELETE", ..) => self.microservices.retain(|one| !is_selected(one)),
            _ => return error(404),
        }
        (204, Value::Null)
    }

    fn create(&mut self, application: &Value, definition: &Value) {
        let microservice = Microservice {
            uuid: self.next_id(),
            application: text(application).to_owned(),
            definition: definition.clone(),
            is_active: true,
            rebuild: !definition["ports"].is_null(),
            status: json!({"status": "QUEUED"}),
        };
        self.microservices.push(microservice);
    }

    fn handle_operator(&mut self, method: &str, route: &[&str], body: &Value) -> Response {
        match (method, route) {
            ("PUT", ["router"]) | ("POST", ["volumeMounts"]) => (200, json!({})),
            ("POST", ["iofog"]) => {
                self.agent = self.next_id();
                self.configure(body);
                self.raise("microserviceList");
                (201, json!({"uuid": self.agent}))
            }
            ("GET", ["iofog", _]) => (200, self.agent_status.clone()),
            ("PATCH", ["iofog", _]) => {
                self.configure(body);
                self.raise("config");
                if self.version == Version::V3_7 {
                    self.raise("microserviceList");
                }
                (204, Value::Null)
            }
            ("DELETE", ["iofog", _]) => {
                self.credential = None;
                (202, Value::Null)
            }
            ("GET", ["iofog", _, "provisioning-key"]) => {
                self.provisioning_key = Some(self.next_id());
                (201, json!({"key": self.provisioning_key}))
            }
            ("POST", ["iofog", _, command]) => {
                self.raise(FLAGS.into_iter().find(|flag| flag == command).unwrap());
                (204, Value::Null)
            }
            ("POST", ["registries"]) => {
                let mut registry = json!({"id": self.registries.len() + 1});
                for key in ["url", "isPublic", "username", "password"] {
                    registry[key] = body[key].clone();
                }
                self.registries.push(registry);
                self.raise("registries");
                (201, json!({"id": self.registries.len()}))
            }
            ("POST", ["secrets" | "configmaps"]) => {
                self.data.insert(text(&body["name"]).to_owned(), body["data"].clone());
                (201, json!({}))
            }
            ("PATCH", ["secrets", name]) => {
                self.data.insert((*name).to_owned(), body["data"].clone());
                for mount in self.mounts.iter_mut().filter(|mount| mount["name"] == *name) {
                    mount["version"] = (mount["version"].as_u64().unwrap() + 1).into();
                }
                ["volumeMounts", "microserviceList"].into_iter().for_each(|flag| self.raise(flag));
                (200, json!({}))
            }
            (_, ["volumeMounts", name, "link"]) => {
                self.mounts.retain(|mount| mount["name"] != *name);
                if method == "POST" {
                    let uuid = self.next_id();
                    self.mounts.push(json!({"uuid": uuid, "name": name, "version": 1}));
                }
                self.raise("volumeMounts");
                (200, json!({}))
            }
            _ => error(404),
        }
    }

    fn configure(&mut self, fields: &Value) {
        for (key, value) in self.config.as_object_mut().unwrap() {
            *value = fields.get(key).unwrap_or(value).clone();
        }
    }
}
