//! Tests of the conversion of an ioFog Controller's definitions, including all those that were
//! recorded from real Controllers.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, from_value, json};

use super::*;
use crate::domain::ids::{Source, Uid};
use crate::domain::iofog::{ControllerDefinitions, Microservice};
use crate::domain::spec::{Network, PullPolicy};
use crate::manifest::iofog::{Conversion, convert};

const RECORDINGS: [&str; 2] = [
    include_str!("../../../tests/fixtures/iofog/controller-3.0.4.jsonl"),
    include_str!("../../../tests/fixtures/iofog/controller-3.7.3.jsonl"),
];

/// Returns all entries of the list `key` in the recorded responses to the agent.
fn recorded(recording: &str, key: &str) -> Vec<Value> {
    let lines = recording.lines().filter(|line| line.contains(&format!("/agent/{key}\"")));
    let calls = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
    calls.flat_map(|call| call["answer"][key].as_array().cloned().unwrap_or_default()).collect()
}

/// Returns definitions with the microservice `shop/web`, to which `fields` are added. Its UUID is
/// `u1`, unless `fields` has another.
fn definitions(fields: &Value) -> ControllerDefinitions {
    let mut json = json!({
        "uuid": "u1", "name": "web", "application": "shop", "imageId": "a", "registryId": 2,
    });
    json.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let uid = Uid::new(json["uuid"].as_str().unwrap());
    let registries = json!([
        {"id": 1, "url": "registry.hub.docker.com", "isPublic": true, "password": "unused"},
        {"id": 2, "url": "from_cache", "isPublic": true},
        {"id": 3, "url": "registry.example:5000", "username": "device", "password": "hunter2"},
        {"id": 4, "url": "http://hf.example/hub", "type": "hf", "password": "hunter2"},
        {"id": 5, "url": "me:hunter2@registry.example"},
    ]);
    let volume_mounts = json!([
        {"name": "creds", "data": {"password": "czNjcmV0", "d/f": "eQ=="}},
        {"name": "odd", "data": {"ok": "", "../evil": "", "ok/f": "", "text": "hunter2!"}},
        {"name": "../etc", "data": {"passwd": ""}},
    ]);
    let models = json!([
        {"uuid": "m1", "name": "detector", "repo": "acme/detector", "registryId": 4},
        {"name": "broken", "repo": "../up", "registryId": 4},
    ]);
    ControllerDefinitions {
        microservices: [(uid, Microservice { json, rebuild: true })].into(),
        registries: from_value(registries).unwrap(),
        volume_mounts: from_value(volume_mounts).unwrap(),
        models: from_value(models).unwrap(),
        ..ControllerDefinitions::default()
    }
}

fn conversion(fields: &Value) -> Conversion {
    convert(&definitions(fields), "a1", Path::new("/d"), Some(EngineKind::Docker))
}

/// Returns the microservice's manifest without the additions that all microservices get.
fn converted(fields: &Value) -> Result<WorkloadManifest, String> {
    let workload = conversion(fields).snapshot.workloads.pop_first().unwrap().1;
    assert!(workload.rebuild);
    let manifest = WorkloadManifest::clone(&*workload.manifest?);
    assert_eq!(parse_stored(&manifest.json).as_ref(), Ok(&manifest));
    Ok(WorkloadManifest::clone(&workload.plain_manifest.unwrap()))
}

/// Returns the whole manifest of the microservice `u1`, on a node that also has `other`.
fn complete(fields: &Value, other: &Value) -> WorkloadManifest {
    let mut all = definitions(fields);
    all.microservices.insert(Uid::new("u2"), Microservice { json: other.clone(), rebuild: false });
    let mut workloads = convert(&all, "a1", Path::new("/d"), None).snapshot.workloads;
    let manifest = workloads.remove(&Uid::new("u1")).unwrap().manifest.unwrap();
    assert_eq!(parse_stored(&manifest.json).as_ref(), Ok(&*manifest));
    WorkloadManifest::clone(&manifest)
}

fn volume(kind: &str, source: &str) -> Value {
    json!({"volumeMappings": [
        {"type": kind, "hostDestination": source, "containerDestination": "/v", "accessMode": "rw"},
    ]})
}

#[test]
fn recorded_microservices_convert_or_name_the_invalid_fields() {
    let failures = RECORDINGS.map(|recording| {
        let mut microservices = recorded(recording, "microservices");
        microservices.sort_by_cached_key(Value::to_string);
        microservices.dedup();
        let errors = microservices.iter().filter_map(|json| converted(json).err());
        let fields = errors.map(|error| error.split(':').next().unwrap().to_owned());
        fields.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(" ")
    });
    let others = "imageId portMappings[0].portExternal";
    let volume = "volumeMappings[0].hostDestination";
    assert_eq!(failures[0], format!("env[2] extraHosts[0] {others} {volume}"));
    assert_eq!(failures[1], format!("env[2] {others} {volume}"));
}

#[test]
fn recorded_system_microservices_convert() {
    for (recording, image) in RECORDINGS.into_iter().zip(["iofog/router", "ghcr.io/datasance/nats"])
    {
        let json = recorded(recording, "microservices").pop().unwrap();
        let spec = converted(&json).unwrap().spec;
        assert_eq!((spec.image, spec.pull), (format!("{image}:latest"), PullPolicy::Missing));
    }
}

#[test]
fn recorded_microservice_equals_the_native_workload() {
    let all = recorded(RECORDINGS[1], "microservices");
    let mut json = all.into_iter().find(|json| json["name"] == "web").unwrap();
    (json["uuid"], json["cdiDevices"]) = (json!("u1"), json!(["a/b=0"]));
    let native = r#"
apiVersion: bargee/v1
kind: Workload
metadata: {name: web, application: shop, labels: {k: v}}
spec:
  image: registry.example:5000/shop/web:1
  registry: iofog-3
  command: [httpd, -f, -p, 80]
  env: {A: 1, HTML: "<b>&", PW: s3cret}
  ports: ["5353:53/udp", "8080:80"]
  volumes:
    - data-u1:/data
    - /d/config/u1:/etc/bargee:ro
    - /d/mounts/creds:/run/creds:ro
    - /srv/shop:/srv:ro
  extraHosts: {plc: 192.0.2.7}
  resources: {cpuset: 0, memory: 64Mi}
  pid: host
  ipc: host
  user: 1000
  platform: linux/amd64
  runtime: runc
  cdiDevices: [a/b=0]
  capAdd: [NET_ADMIN]
  capDrop: [MKNOD]
  schedule: 10
  healthCheck:
    {test: [CMD, true], interval: 5s, timeout: 2s, startPeriod: 1s, retries: 3, onUnhealthy: none}
"#;
    assert_eq!(converted(&json).unwrap(), accepted(native));

    for key in ["portMappings", "volumeMappings"] {
        json[key].as_array_mut().unwrap().reverse();
    }
    json["config"] = json!("");
    let mut changed = definitions(&json);
    changed.volume_mounts[0].data.clear();
    let snapshot = convert(&changed, "a1", Path::new("/d"), None).snapshot;
    assert_eq!(
        snapshot.workloads[&Uid::new("u1")].plain_manifest.as_deref(),
        Some(&accepted(native))
    );
}

/// A different manifest would recreate the container after an upgrade of bargee.
#[test]
fn microservice_gets_the_names_variables_and_labels_of_edgelet() {
    let fields = json!({
        "env": [{"key": "SELFNAME", "value": "u9"}], "extraHosts": ["IOFOG:192.0.2.7"],
        "annotations": {"edgelet.iofog.org/role": "router", "k": "v"},
    });
    let native = r#"
apiVersion: bargee/v1
kind: Workload
metadata:
  name: web
  application: shop
  labels:
    k: v
    app.kubernetes.io/name: web
    app.kubernetes.io/instance: u1
    app.kubernetes.io/part-of: shop
    app.kubernetes.io/managed-by: edgelet
    edgelet.iofog.org/microservice-uid: u1
    edgelet.iofog.org/node-uid: a1
    edgelet.iofog.org/scope: managed
    edgelet.iofog.org/role: workload
    edgelet.iofog.org/system: "false"
    edgelet.iofog.org/host-network: "false"
spec:
  image: a
  pull: never
  volumes: ["/d/config/u1:/etc/bargee:ro"]
  env:
    SELFNAME: u1
    EDGELET_MICROSERVICE_UID: u1
    EDGELET_MICROSERVICE_NAME: web
    EDGELET_APPLICATION_NAME: shop
    EDGELET_NODE_UID: a1
    EDGELET_SCOPE: managed
    EDGELET_ROLE: workload
    TZ: UTC
  sysctls: {net.ipv4.ping_group_range: 0 65535}
  extraHosts: {IOFOG: 192.0.2.7, edgelet.default.svc.bridge.local: host-gateway}
  networks:
    default: {}
    iofog: {aliases: [iofog_u1, iofog_u1.svc.bridge.local, shop.web, shop.web.svc.bridge.local]}
"#;
    assert_eq!(complete(&fields, &json!({"isRouter": true})), accepted(native));
    let own_zone = json!({"env": [{"key": "TZ", "value": "CET"}]});
    assert_eq!(complete(&own_zone, &Value::Null).spec.env.get("TZ").unwrap(), "CET");
}

#[test]
fn only_the_router_and_nats_get_reserved_aliases() {
    let long = "a".repeat(63);
    let long_alias = format!("{long}.{long}");
    for (fields, expected) in [
        (json!({"isNats": true}), "nats.default.Z shop.web shop.web.Z"),
        (json!({"isRouter": true}), "router.default.Z service.local shop.web shop.web.Z"),
        (json!({"application": "Router", "name": "default"}), "router.default"),
        (json!({"application": "service", "name": "local"}), "service.local.Z"),
        (json!({"name": "a_b"}), "shop.a_b shop.a_b.Z"),
        (json!({"application": "日本"}), "cf2abf0c.web cf2abf0c.web.Z"),
        (json!({"application": long, "name": long}), long_alias.as_str()),
    ] {
        let network = complete(&fields, &Value::Null).spec.network;
        let aliases = network.attachments().flat_map(|(_, one)| one.aliases.clone());
        let names: Vec<_> = aliases.filter(|name| !name.starts_with("iofog_u1")).collect();
        assert_eq!(names.join(" ").replace("svc.bridge.local", "Z"), expected);
    }
}

#[test]
fn reserved_names_lead_to_the_host_if_either_side_is_on_its_network() {
    let hosts = |fields: Value, other: Value| {
        let hosts = complete(&fields, &other).spec.security_context.clone();
        let entries = hosts.host_entries().map(|(name, address)| format!("{name}={address}"));
        entries.collect::<Vec<_>>().join(" ").replace(".default.svc.bridge.local", "")
    };
    assert_eq!(
        hosts(json!({}), json!({"isRouter": true, "hostNetworkMode": true})),
        "edgelet=host-gateway iofog=host-gateway router=host-gateway service.local=host-gateway"
    );
    assert_eq!(
        hosts(json!({"hostNetworkMode": true}), Value::Null),
        "edgelet=127.0.0.1 iofog=127.0.0.1 nats=127.0.0.1 router=127.0.0.1 service.local=127.0.0.1"
    );
}

/// A different name would recreate the container after an upgrade of bargee.
#[test]
fn derived_names_are_unchanged() {
    for (fields, key) in [
        (json!({"name": "a.b"}), "shop/a-b-2e7336dc".to_owned()),
        (json!({"name": "a".repeat(80)}), format!("shop/{}-0f45e858", "a".repeat(54))),
        (json!({"application": "日本"}), "cf2abf0c/web".to_owned()),
        (json!({"uuid": "kMBy", "name": null, "application": null}), "iofog/kmby-20242740".into()),
    ] {
        assert_eq!(converted(&fields).unwrap().key.to_string(), key);
    }
}

#[test]
fn settings_without_effect_do_not_fail_the_microservice() {
    let mut fields = volume("serviceAccount", "token");
    fields["rootHostAccess"] = json!(true);
    fields["portMappings"] = json!([{"portInternal": 80, "portExternal": 80}]);
    (fields["capAdd"], fields["capDrop"]) = (json!(["BPF", "BPF"]), json!(["MKNOD"]));
    fields["healthCheck"] = json!({"test": ["NONE"], "interval": 5});
    fields["annotations"] = json!({"a": {"b": 1}, "bargee.uid": "x", "c=d": "", "e": "\0"});
    fields["addedLater"] = json!({"x": 1});
    let WorkloadManifest { labels, spec, .. } = converted(&fields).unwrap();
    assert_eq!(Vec::from_iter(labels), [("a".to_owned(), r#"{"b":1}"#.to_owned())]);
    assert!(spec.network == Network::Host && spec.security_context.privileged);
    assert_eq!((spec.ports.len(), spec.mounts.len()), (0, 1));

    let ignored = |fields: &Value| -> Vec<String> {
        let warnings = conversion(fields).warnings;
        let settings = warnings.iter().filter_map(|text| text.split_once("shop/web: ignoring "));
        settings.map(|(_, text)| text.split([',', ' ']).next().unwrap().to_owned()).collect()
    };
    assert_eq!(ignored(&fields), ["portMappings", "capDrop", "annotations"]);
    assert_eq!(ignored(&json!({"annotations": "{"})), ["annotations"]);
    assert!(ignored(&json!({"annotations": "", "isPrivileged": true, "capDrop": []})).is_empty());
}

#[test]
fn newer_fields_and_repeated_variables_take_precedence() {
    let fields = json!({
        "cmd": ["old"], "commands": ["new"],
        "env": [{"key": "A", "value": "1"}, {"key": "A", "value": "2"}],
        "portMappings": [{"internal": 53, "external": 5353, "protocol": "udp"}],
    });
    let native = "  command: [new]\n  env: {A: 2}\n  ports: ['5353:53/udp']\n";
    let (spec, native) = (converted(&fields).unwrap().spec, accepted(&workload(native)).spec);
    assert_eq!((spec.command, spec.env, spec.ports), (native.command, native.env, native.ports));
}

#[test]
fn registry_id_selects_host_credentials_and_pull_policy() {
    for (id, image, expected, name) in [
        (1, "nginx", "nginx", Some("iofog-1")),
        (1, "registry.hub.docker.com/a/b", "docker.io/a/b", Some("iofog-1")),
        (2, "a/b", "a/b", None),
        (3, "a/b", "registry.example:5000/a/b", Some("iofog-3")),
        (3, "other.example/b", "other.example/b", None),
    ] {
        let spec = converted(&json!({"registryId": id, "imageId": image})).unwrap().spec;
        let registry = spec.registry.as_ref().map(|name| name.as_str());
        assert_eq!((spec.image.as_str(), registry), (expected, name));
        assert_eq!(spec.pull == PullPolicy::Never, id == 2);
    }
    let registries = conversion(&json!({})).snapshot.registries;
    let summary = registries.iter().map(|registry| {
        assert_eq!(registry.source, Source::Managed);
        let username = registry.login.as_ref().map(|login| login.username.as_str());
        (registry.name.as_str(), registry.host.as_str(), username, registry.insecure)
    });
    assert_eq!(
        summary.collect::<Vec<_>>(),
        [
            ("iofog-1", "docker.io", None, false),
            ("iofog-3", "registry.example:5000", Some("device"), false),
            ("iofog-4", "hf.example/hub", Some(""), true),
        ]
    );
}

#[test]
fn invalid_microservice_names_the_field_and_no_secret() {
    let mut shared = volume("volume", "data");
    shared["volumeMappings"][0]["scope"] = json!("shared");
    let source = "volumeMappings[0].hostDestination: ";
    for (fields, field, detail) in [
        (json!({"registryId": 9}), "registryId: ", "no registry with the ID 9"),
        (json!({"registryId": 4}), "registryId: ", "has the type hf"),
        (json!({"registryId": 5}), "registryId: ", "registry 5 is invalid: url: "),
        (json!({"env": "PW=hunter2"}), "env: ", "must be a list"),
        (json!({"env": [{"key": "PW=hunter2"}]}), "env[0]: ", "must not contain '='"),
        (json!({"env": [{"key": "PW", "value": "hunter2\0"}]}), "env[0].value: ", "NUL"),
        (json!({"memoryLimit": 64, "memorySwap": -1}), "memorySwap: ", "unlimited swap"),
        (json!({"memoryLimit": u64::MAX}), "memoryLimit: ", "must be"),
        (
            json!({"models": {"bindPath": "/m", "items": [{"name": "broken"}]}}),
            "models: ",
            "repo: ",
        ),
        (shared, source, "scope: shared"),
        (volume("volume", "/etc"), source, "must be a volume name"),
        (volume("volumeMount", "../etc"), source, "must be a volume mount name"),
        (volume("volumeMount", "creds/../.."), source, "'..'"),
        (volume("volumeMount", "later"), source, "is not linked"),
        (volume("volumeMount", "odd"), source, "\"../evil\""),
        (volume("volumeMount", "odd/text"), source, "is not base64"),
    ] {
        let error = converted(&fields).unwrap_err();
        assert!(error.starts_with(field) && error.contains(detail), "{detail}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn only_valid_keys_become_files() {
    let Conversion { directories, warnings, invalid_items, .. } =
        conversion(&json!({"config": "{\"a\":1}"}));
    let files = directories.iter().flat_map(|(directory, files)| {
        files.iter().map(|(name, content)| {
            format!("{} {}", directory.join(name).display(), String::from_utf8_lossy(content))
        })
    });
    assert_eq!(
        files.collect::<Vec<_>>(),
        [
            "/d/config/u1/config.json {\"a\":1}",
            "/d/mounts/creds/d/f y",
            "/d/mounts/creds/password s3cret",
            "/d/mounts/odd/ok ",
        ]
    );
    // There is one warning each for registry 5, two volume mounts and a model.
    assert!(warnings.len() == 4 && !warnings.concat().contains("hunter2"), "{warnings:?}");
    let invalid: Vec<_> = invalid_items.iter().map(|item| item.definition.name.as_str()).collect();
    assert_eq!(invalid, ["broken"]);
}

#[test]
fn missing_volume_mount_key_is_a_host_path_to_wait_for() {
    for reference in ["creds/later", "creds/d"] {
        let spec = converted(&volume("volumeMount", reference)).unwrap().spec;
        assert_eq!(spec.host_paths().last().unwrap().0, format!("/d/mounts/{reference}"));
        assert!(spec.mounts.iter().all(|mount| mount.read_only));
    }
}

#[test]
fn model_becomes_a_managed_catalog_item() {
    let fields =
        json!({"models": {"bindPath": "/m", "items": [{"name": "detector", "uuid": "m1"}]}});
    let native = workload("  models: {bindPath: /m, items: [{name: detector}]}\n");
    assert_eq!(converted(&fields).unwrap().spec.catalog, accepted(&native).spec.catalog);
    let [item] = conversion(&fields).snapshot.items.try_into().unwrap();
    assert_eq!((item.key.to_string(), item.source), ("model/detector".into(), Source::Managed));
    assert_eq!((item.spec.registry.as_str(), item.spec.revision), ("iofog-4", None));
    assert_eq!(item.controller_id.as_deref(), Some("m1"));
}
