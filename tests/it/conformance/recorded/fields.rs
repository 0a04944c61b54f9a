//! Lists the fields that bargee reads from each Docker response, as slash-separated paths in which
//! `*` matches every element.

use std::collections::BTreeSet;

use serde_json::Value;

const INSPECT: &[&str] = &[
    "Id",
    "Image",
    "Config/Labels/*",
    "Config/StopSignal",
    "HostConfig/NetworkMode",
    "NetworkSettings/Networks/*/Aliases/*",
    "NetworkSettings/Networks/*/GlobalIPv6Address",
    "NetworkSettings/Networks/*/IPAddress",
    "NetworkSettings/Ports/*/*/HostIp",
    "NetworkSettings/Ports/*/*/HostPort",
    "State/Error",
    "State/ExitCode",
    "State/FinishedAt",
    "State/Health/Log/*/ExitCode",
    "State/Health/Log/*/Output",
    "State/Health/Status",
    "State/OOMKilled",
    "State/Pid",
    "State/StartedAt",
    "State/Status",
];
const LIST: &[&str] = &["*/Id", "*/Labels/*", "*/Names/*", "*/State", "*/Status"];
const EVENT: &[&str] = &["Action", "Actor/Attributes/bargee.uid", "Actor/ID", "Type"];
const PULL: &[&str] = &[
    "error",
    "errorDetail/message",
    "id",
    "progressDetail/current",
    "progressDetail/total",
    "status",
];

/// The JSON path of the storage driver's status in Docker's `/info` response. The field may be
/// absent, because not every driver reports a status.
pub const DRIVER_STATUS: &str = "DriverStatus/*/*";

/// Returns the JSON paths that bargee reads from the recorded Docker response `name`, or from each
/// line if the response is a stream. For an error response, only the message is read.
pub fn paths_read(name: &str, status: u16) -> &'static [&'static str] {
    let kind = name.split('-').next().unwrap();
    match (kind, status) {
        (_, 400..) => &["message"],
        ("inspect", _) => INSPECT,
        ("list", _) => LIST,
        ("networks", _) => &["*/Id", "*/Name"],
        ("create", _) => &["Id"],
        ("version", _) => &["MinAPIVersion", "Version"],
        ("info", _) => &["DockerRootDir", DRIVER_STATUS, "ID"],
        ("events", _) => EVENT,
        ("pull", _) => PULL,
        _ => &[],
    }
}

/// Returns the JSON types of the values at `path`. The set is empty if there is no such value.
pub fn types(value: &Value, path: &str) -> BTreeSet<&'static str> {
    let mut all = BTreeSet::new();
    visit(value, &path.split('/').collect::<Vec<_>>(), &mut |value| {
        all.insert(match value {
            Value::Null => "null",
            Value::Bool(_) => "bool",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        });
    });
    all
}

fn visit(value: &Value, path: &[&str], visitor: &mut dyn FnMut(&Value)) {
    let Some((first, rest)) = path.split_first() else { return visitor(value) };
    match value {
        Value::Array(all) if *first == "*" => {
            all.iter().for_each(|item| visit(item, rest, visitor))
        }
        Value::Object(all) if *first == "*" => {
            all.values().for_each(|item| visit(item, rest, visitor))
        }
        Value::Object(all) => {
            all.get(*first).into_iter().for_each(|item| visit(item, rest, visitor))
        }
        _ => {}
    }
}

/// Returns a copy of a JSON value that contains only the fields at `paths`.
pub fn retain_paths(value: &Value, paths: &[&str]) -> Value {
    let paths: Vec<Vec<&str>> = paths.iter().map(|path| path.split('/').collect()).collect();
    let paths: Vec<&[&str]> = paths.iter().map(Vec::as_slice).collect();
    prune(value, &paths)
}

fn prune(value: &Value, paths: &[&[&str]]) -> Value {
    if paths.iter().any(|path| path.is_empty()) {
        return value.clone();
    }
    let after = |name: &str| -> Vec<&[&str]> {
        let matching = paths.iter().filter(|path| path[0] == name || path[0] == "*");
        matching.map(|path| &path[1..]).collect()
    };
    match value {
        Value::Array(all) => all.iter().map(|item| prune(item, &after("*"))).collect(),
        Value::Object(all) => {
            let kept = all.iter().filter(|(name, _)| !after(name).is_empty());
            kept.map(|(name, item)| (name.clone(), prune(item, &after(name)))).collect()
        }
        other => other.clone(),
    }
}
