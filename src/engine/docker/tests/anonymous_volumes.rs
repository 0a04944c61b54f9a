//! Tests which image and volumes a new container gets.

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::domain::ids::ImageId;

fn owned_container() -> NewContainer {
    let mut new = full_container();
    new.labels.extend(labels(&[
        ("bargee.name", "web"),
        ("bargee.instance", "bargee-web-1a2b3c4d"),
        ("bargee.generation", "1"),
        ("bargee.spec-hash", "1-0a"),
    ]));
    new
}

/// Starts an engine that lists `containers` and remembers one created volume. The tag `nginx:1` is
/// on the image `new`, and both that and the image `old` declare volumes.
fn engine_with(containers: Value) -> (HttpStub, Docker) {
    let volume = Mutex::new(Value::Null);
    engine(LONG_TIMEOUTS, move |request, stream| {
        let (line, mut volume) = (request.line.as_str(), volume.lock());
        let response = if line.contains("/images/old/") {
            json!({"Id": "old", "Config": {"Volumes": {"/old": {}}}})
        } else if line.contains("/images/gone") {
            Value::Null
        } else if line.contains("/images/") {
            json!({"Id": "new", "Config": {"Volumes": {"/data/": {}, "/tmp": {}, "/var/db/": {}}}})
        } else if line.contains("/containers/json") {
            containers.clone()
        } else if line.ends_with("/volumes/create") {
            *volume = serde_json::from_str(&request.body).unwrap();
            volume["Mountpoint"] = json!("/v");
            volume.clone()
        } else {
            volume.clone()
        };
        send_response(stream, if response.is_null() { 404 } else { 200 }, &response.to_string());
        AfterResponse::Keep
    })
}

/// Returns the volumes that a new container would mount, as `NAME:PATH`.
fn mounted_volumes(docker: &Docker, new: &NewContainer) -> Vec<String> {
    let resolved = docker.resolve_image(new).unwrap();
    let volume = |mount: &Mount| match &mount.source {
        MountSource::Volume(name) => {
            Some(format!("{}{name}:{}", resolved.volume_prefix, mount.target))
        }
        MountSource::Host { .. } => None,
    };
    resolved.manifest.spec.mounts.iter().filter_map(volume).collect()
}

#[test]
fn uncovered_volume_path_gets_an_anonymous_volume() {
    let (_server, docker) = engine_with(json!([]));
    assert_eq!(
        mounted_volumes(&docker, &owned_container()),
        ["bargee-shop.data:/data", "bargee-shop._web_var_db:/var/db"]
    );
}

#[test]
fn legacy_volume_of_older_agent_is_reused_after_its_container_is_gone() {
    let container = |name: &str, state: &str, digit: &str| {
        let mount = json!({"Name": digit.repeat(64), "Destination": "/var/db"});
        let labels = owned_container().labels;
        json!({"Id": digit, "Names": [name], "State": state, "Labels": labels, "Mounts": [mount]})
    };
    let (server, docker) = engine_with(json!([
        container("/bargee-web-1a2b3c4d", "running", "a"),
        container("/bargee-web-1a2b3c4d", "created", "b"),
        container("/from-docker-commit", "running", "c"),
    ]));
    docker.list().unwrap();
    let calls = requests(&server).len();
    docker.list().unwrap();
    assert_eq!(requests(&server).len(), calls + 1, "an idle agent should only list");
    let restarted = client(&server, LONG_TIMEOUTS);
    let expected = format!("{}:/var/db", "a".repeat(64));
    assert_eq!(mounted_volumes(&restarted, &owned_container())[1], expected);
}

#[test]
fn recreated_container_keeps_its_image_after_the_tag_has_moved() {
    let (_server, docker) = engine_with(json!([]));
    for (id, reference) in [("new", "nginx:1"), ("old", "old")] {
        let new = NewContainer { image_id: Some(ImageId::new(id)), ..owned_container() };
        assert_eq!(docker.resolve_image(&new).unwrap().manifest.spec.image, reference);
    }
}

#[test]
fn restored_image_gets_its_tag_back_unless_another_image_has_it() {
    let (server, docker) = engine_with(json!([]));
    for tag in ["old", "gone:1"] {
        let new = NewContainer { former_tag: Some(tag.into()), ..owned_container() };
        docker.resolve_image(&new).unwrap();
    }
    let mut writes = requests(&server);
    writes.retain(|line| line.starts_with("POST"));
    assert_eq!(writes, ["POST /v1.41/images/new/tag?repo=gone&tag=1"]);
}

#[test]
fn settings_of_an_existing_volume_say_whether_it_reaches_the_host() {
    for (options, expected) in [
        (json!({"type": "none", "o": "bind", "device": "/"}), true),
        (json!({"o": "uid=1", "UID": "1"}), false),
        (Value::Null, false),
    ] {
        let volume =
            json!({"Name": "v", "Mountpoint": "/v", "Driver": "local", "Options": options});
        let (_server, docker) = engine(LONG_TIMEOUTS, move |_, stream| {
            send_response(stream, 200, &volume.to_string());
            AfterResponse::Keep
        });
        assert_eq!(docker.volume_may_reach_host("v").unwrap(), expected, "{options}");
    }
}
