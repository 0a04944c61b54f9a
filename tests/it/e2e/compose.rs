//! Checks that bargee creates the same containers from a Compose file as `docker compose up` does.
//!
//! Each directory in `tests/fixtures/compose` is a project. Its `inspect.json` holds what Docker
//! reported for Docker Compose's containers. To record these files again, set
//! `BARGEE_RECORD_COMPOSE` to the path of a `docker-compose` executable.
//!
//! [`comparable`] removes the differences that `docs/reference/compose.md` lists.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::{Map, Value, json};

use crate::support::agent::{Agent, write_file};
use crate::support::docker_api::DockerApi;
use crate::support::engine::{Kind, TestEngine};
use crate::support::until;

const PROJECTS: [&str; 7] =
    ["process", "hooks", "isolation", "privileged", "storage", "networks", "files"];
/// The name of the external volume and network that the projects refer to.
const EXTERNAL: &str = "compose-test-existing";

/// The inspect output of a project's containers, by workload name.
pub type Containers = BTreeMap<String, Value>;

#[test]
#[ignore = "test.sh conformance"]
fn containers_equal_those_of_docker_compose() {
    let engine = TestEngine::start_kind(Kind::Docker);
    let agent = Agent::on(&engine);
    agent.docker().post("/volumes/create", &json!({"Name": EXTERNAL}));
    agent.docker().post("/networks/create", &json!({"Name": EXTERNAL}));
    let copies = tempfile::tempdir().unwrap();
    let mut differences = Vec::new();
    for project in PROJECTS {
        let directory = copies.path().join(project);
        let run = || run_bargee(&agent, project, &directory);
        differences.extend(compare(project, &directory, &engine.socket(), run));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Copies `project` to `directory`, and returns how the containers that `run_bargee` creates from
/// it differ from the recorded ones. A new recording is made with the Docker on `socket`.
pub fn compare(
    project: &str,
    directory: &Path,
    socket: &Path,
    run_bargee: impl FnOnce() -> Containers,
) -> Vec<String> {
    let fixture = fixtures().join(project);
    let copy = || Command::new("cp").arg("-rT").arg(&fixture).arg(directory).status();
    if let Some(program) = env::var_os("BARGEE_RECORD_COMPOSE") {
        assert!(copy().unwrap().success());
        let recorded = run_docker_compose(Path::new(&program), socket, directory);
        let text = serde_json::to_string_pretty(&recorded).unwrap() + "\n";
        write_file(&fixture.join("inspect.json"), text.as_bytes());
        // Delete the bind mount sources that Docker Compose created.
        fs::remove_dir_all(directory).unwrap();
    }
    assert!(copy().unwrap().success());
    let recorded = fs::read(fixture.join("inspect.json")).unwrap();
    let expected: Containers = serde_json::from_slice(&recorded).unwrap();
    let (actual, mut differences) = (run_bargee(), Vec::new());
    assert_eq!(actual.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    for (name, expected) in &expected {
        let [expected, actual] = [expected, &actual[name]].map(|one| comparable(one, project));
        diff(&format!("{project}/{name}"), &expected, &actual, &mut differences);
    }
    differences
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/compose")
}

fn run_docker_compose(program: &Path, socket: &Path, directory: &Path) -> Containers {
    let compose = |args: &[&str]| {
        let mut command = Command::new(program);
        command
            .args(args)
            .current_dir(directory)
            .env("DOCKER_HOST", format!("unix://{}", socket.display()));
        command.output().unwrap()
    };
    let up = compose(&["up", "--detach"]);
    assert!(up.status.success() || directory.ends_with("privileged"), "{up:?}");
    if directory.ends_with("hooks") {
        assert!(compose(&["stop"]).status.success());
    }
    let docker = DockerApi::new(socket);
    let ids = String::from_utf8(compose(&["ps", "--all", "--quiet"]).stdout).unwrap();
    let containers = ids.lines().map(|id| {
        let inspect = docker.container(id).unwrap().inspect;
        let label = |key: &str| inspect["Config"]["Labels"][key].as_str().unwrap();
        let name = match label("com.docker.compose.service") {
            "scaled" => format!("scaled-{}", label("com.docker.compose.container-number")),
            service => service.replace('_', "-"),
        };
        (name, describe(&docker, &inspect, directory))
    });
    let containers = containers.collect();
    assert!(compose(&["down", "--volumes", "--timeout", "0"]).status.success());
    containers
}

fn run_bargee(agent: &Agent, project: &str, directory: &Path) -> Containers {
    agent.ok(&["deploy", "-f", directory.to_str().unwrap()]);
    let mut workloads = agent.workloads();
    workloads.retain(|workload| workload.application == project);
    let containers = workloads.iter().map(|workload| {
        let (key, name) = (workload.key(), &workload.name);
        if project != "privileged" {
            let state = if name == "job" { "Succeeded(Ok)" } else { "Running(Ok)" };
            agent.until_state(&workload.uid, state);
        }
        if project == "hooks" {
            agent.ok(&["stop", &key]);
        }
        let container = until(format_args!("the container of {key}"), || {
            agent.containers().into_iter().find(|container| container.workload == *name)
        });
        let mut description = describe(agent.docker(), &container.inspect, directory);
        // bargee applies the restart policy itself, so compare the policy in its manifest.
        assert_eq!(description["HostConfig"]["RestartPolicy"], json!({"Name": "no"}));
        let restart = &agent.json::<Value>(&["inspect", &key, "-o", "json"])["manifest"]["spec"];
        let restart = &restart["restart"];
        description["HostConfig"]["RestartPolicy"] =
            json!({"Name": restart["policy"], "MaximumRetryCount": restart["maxRetries"]});
        (name.clone(), description)
    });
    containers.collect()
}

/// Returns a container's settings together with those of its volumes and networks. Omits empty
/// values, and values that differ between machines or test runs.
pub fn describe(docker: &DockerApi, inspect: &Value, directory: &Path) -> Value {
    let (mut config, mut host) = (inspect["Config"].clone(), inspect["HostConfig"].clone());
    let is_generated = |name: &str| name.len() == 12 && docker.container(name).is_some();
    let hostname = nix::unistd::gethostname().unwrap();
    if config["Hostname"].as_str().is_some_and(|name| is_generated(name) || hostname == name) {
        config["Hostname"].take();
    }
    host["Unmasked"] =
        (host["MaskedPaths"] == json!([]) && host["ReadonlyPaths"] == json!([])).into();
    for key in ["CgroupnsMode", "ConsoleSize", "MaskedPaths", "ReadonlyPaths"] {
        host[key].take();
    }
    for key in ["NetworkMode", "IpcMode"] {
        let Some(id) = host[key].as_str().unwrap().strip_prefix("container:") else { continue };
        let labels = &docker.container(id).unwrap().inspect["Config"]["Labels"];
        let owner = labels.get("bargee.name").unwrap_or(&labels["com.docker.compose.service"]);
        host[key] = format!("container:{}", owner.as_str().unwrap()).into();
    }
    let mounts = inspect["Mounts"].as_array().unwrap().iter().map(|mount| {
        let mut mount = mount.clone();
        if let Some(name) = mount["Name"].as_str() {
            mount["Options"] = docker.read(&format!("/volumes/{name}"))["Options"].take();
            mount["Source"].take();
        }
        (mount["Destination"].take().as_str().unwrap().to_owned(), mount)
    });
    let endpoints = inspect["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    let networks = endpoints.map(|(name, endpoint)| {
        let mut network = docker.read(&format!("/networks/{name}"));
        let is_static = endpoint["IPAMConfig"]["IPv4Address"].is_string();
        let mut aliases = strings(&endpoint["Aliases"]);
        aliases.retain(|alias| !is_generated(alias));
        let description = json!({
            "Aliases": aliases,
            "IPAMConfig": endpoint["IPAMConfig"],
            "MacAddress": is_static.then_some(&endpoint["MacAddress"]),
            "Subnets": is_static.then(|| network["IPAM"]["Config"].take()),
            "Driver": network["Driver"],
            "Internal": network["Internal"],
            "EnableIPv6": network["EnableIPv6"],
            "Mtu": network["Options"]["com.docker.network.driver.mtu"],
        });
        (name.clone(), description)
    });
    // The hooks of the project `hooks` record how they ran in the names of files.
    let changes = docker.read(&format!("/containers/{}/changes", inspect["Id"].as_str().unwrap()));
    let paths = changes.as_array().into_iter().flatten().filter_map(|it| it["Path"].as_str());
    let hook_files: BTreeSet<_> = paths.filter(|path| path.starts_with("/tmp/hook-")).collect();
    let all = json!({
        "HookFiles": hook_files,
        "Config": config,
        "HostConfig": host,
        "Mounts": mounts.collect::<Value>(),
        "Networks": networks.collect::<Value>(),
    });
    let text = all.to_string().replace(directory.to_str().unwrap(), "/PROJECT");
    without_empty(serde_json::from_str(&text).unwrap())
}

/// Normalizes a container's settings for comparison: removes the documented differences between
/// bargee and Docker Compose, and unifies values that Docker treats as equivalent.
fn comparable(description: &Value, project: &str) -> Value {
    let mut all = description.clone();
    let config = &mut all["Config"];
    for key in ["AttachStdout", "AttachStderr", "MacAddress", "Volumes"] {
        config[key].take();
    }
    let labels = config["Labels"].as_object_mut().unwrap();
    labels.retain(|key, _| !key.starts_with("bargee.") && !key.starts_with("com.docker.compose."));
    rewrite(&mut config["Env"], |variable| {
        (variable.contains('=') && !variable.starts_with("BARGEE_")).then(|| variable.to_owned())
    });
    default_to(&mut config["StopTimeout"], 10);
    if let Some(check) = config.get_mut("Healthcheck").filter(|check| check["Test"][0] != "NONE") {
        default_to(&mut check["Interval"], 30_000_000_000_u64);
        default_to(&mut check["Timeout"], 30_000_000_000_u64);
        default_to(&mut check["Retries"], 3);
    }
    unify_mounts(&mut all);
    unify_host_config(&mut all["HostConfig"]);
    let networks = all["Networks"].as_object().cloned().unwrap_or_default().into_iter();
    let networks = networks.map(|(name, mut network)| {
        // bargee and Docker Compose generate different aliases, such as `db.shop` and `shop-db-1`.
        let is_generated = |alias: &str| alias.contains(project);
        rewrite(&mut network["Aliases"], |alias| {
            (!is_generated(alias) && alias != "web-app").then(|| alias.to_owned())
        });
        (network_key(&name, project), network)
    });
    all["Networks"] = networks.collect();
    if let Some(mode) = all["HostConfig"]["NetworkMode"].as_str() {
        all["HostConfig"]["NetworkMode"] = network_key(mode, project).into();
    }
    without_empty(all)
}

/// Returns the key in the Compose file of the network that the engine knows as `name`.
fn network_key(name: &str, project: &str) -> String {
    match name.split_once(project) {
        Some((_, "")) => "default".to_owned(),
        Some((_, key)) => key[1..].to_owned(),
        None => name.to_owned(),
    }
}

/// Moves the mounts from the three fields of `HostConfig` that can hold them to `Mounts`.
fn unify_mounts(all: &mut Value) {
    let host = &mut all["HostConfig"];
    let (requested, tmpfs) = (host["Mounts"].take(), host["Tmpfs"].take());
    let binds = strings(&host["Binds"].take());
    host["VolumesFrom"].take();
    let mut mounts: Map<_, _> = all["Mounts"].as_object().cloned().unwrap_or_default();
    // Docker Compose copies inline configs into the container, whereas bargee mounts them.
    mounts.retain(|_, mount| {
        !mount["Source"].as_str().is_some_and(|path| path.contains("/configs/"))
    });
    if let Some(anonymous) = mounts.get_mut("/anonymous") {
        anonymous["Name"].take();
    }
    for (target, mount) in &mut mounts {
        let request = requested.as_array().into_iter().flatten().find(|m| m["Target"] == **target);
        let bind = binds.iter().find(|bind| bind.split(':').nth(1) == Some(target));
        let options: Vec<_> =
            bind.into_iter().flat_map(|bind| bind.split([':', ',']).skip(2)).collect();
        mount["Mode"] = json!(options.iter().find(|option| matches!(**option, "z" | "Z")));
        let no_copy = request.is_some_and(|request| request["VolumeOptions"]["NoCopy"] == true);
        mount["NoCopy"] = (no_copy || options.contains(&"nocopy")).into();
        mount["Subpath"] = json!(request.map(|request| &request["VolumeOptions"]["Subpath"]));
        if mount["Type"] == "tmpfs" {
            let options = &request.unwrap()["TmpfsOptions"];
            let mode = options["Mode"].as_u64().map(|mode| format!("{mode:o}"));
            *mount = json!({"Type": "tmpfs", "size": options["SizeBytes"], "mode": mode});
        }
    }
    for (target, options) in tmpfs.as_object().into_iter().flatten() {
        let mut mount = json!({"Type": "tmpfs"});
        let defaults = ["", "rw", "noexec", "nosuid", "nodev"];
        for option in options.as_str().unwrap().split(',').filter(|one| !defaults.contains(one)) {
            let (name, value) = option.split_once('=').unwrap_or((option, "true"));
            mount[name] = match name {
                "size" => bytes(value).into(),
                _ => value.trim_start_matches('0').into(),
            };
        }
        mounts.insert(target.clone(), mount);
    }
    all["Mounts"] = mounts.into();
}

fn unify_host_config(host: &mut Value) {
    let quota = host["CpuQuota"].take().as_u64().zip(host["CpuPeriod"].take().as_u64());
    if let Some((quota, period)) = quota {
        host["NanoCpus"] = (quota * 1_000_000_000 / period).into();
    }
    for key in ["CapAdd", "CapDrop"] {
        rewrite(&mut host[key], |name| Some(name.trim_start_matches("CAP_").to_owned()));
    }
    rewrite(&mut host["SecurityOpt"], |one| Some(one.trim_end_matches(":true").replace(':', "=")));
    rewrite(&mut host["ExtraHosts"], |entry| Some(entry.to_owned()));
    for key in ["Devices", "Ulimits"] {
        host[key].as_array_mut().into_iter().for_each(|list| list.sort_by_key(Value::to_string));
    }
    let policy = &mut host["RestartPolicy"]["Name"];
    *policy = match policy.as_str() {
        None | Some("no") => "never".into(),
        Some("unless-stopped") => "always".into(),
        Some(name) => name.into(),
    };
    if host["LogConfig"]["Type"] == "json-file" {
        let options = &mut host["LogConfig"]["Config"];
        default_to(&mut options["max-file"], "3");
        // Docker parses the `max-size` log option in powers of 1000, unlike other sizes.
        let max_size = options["max-size"].as_str().map(|size| size.replace('m', "000000"));
        options["max-size"] = max_size.map_or(10 << 20, |size| bytes(&size)).into();
    }
}

/// Parses a size that Docker reports either in bytes or, as in `16m`, in MiB.
fn bytes(size: &str) -> u64 {
    size.strip_suffix('m').map_or_else(|| size.parse().unwrap(), |mib| bytes(mib) << 20)
}

fn default_to(value: &mut Value, default: impl Into<Value>) {
    if value.is_null() {
        *value = default.into();
    }
}

fn strings(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items.map(|item| item.as_str().unwrap().to_owned()).collect()
}

/// Maps and filters a list of strings whose order has no meaning, and sorts it.
fn rewrite(list: &mut Value, map: impl Fn(&str) -> Option<String>) {
    let mut items: Vec<_> = strings(list).iter().filter_map(|item| map(item)).collect();
    items.sort();
    items.dedup();
    *list = items.into();
}

/// Removes the empty JSON fields, which Docker treats as unset. Keeps empty entries in maps where
/// the key itself carries the information.
fn without_empty(value: Value) -> Value {
    let Value::Object(fields) = value else { return value };
    let empty = [json!(null), json!(false), json!(0), json!(""), json!([]), json!({})];
    let fields = fields.into_iter().map(|(key, value)| match key.as_str() {
        "ExposedPorts" | "Labels" | "Tmpfs" => (key, value),
        _ => (key, without_empty(value)),
    });
    fields.filter(|(_, value)| !empty.contains(value)).collect()
}

/// Adds a line to `differences` for each field in which the two values differ.
fn diff(path: &str, expected: &Value, actual: &Value, differences: &mut Vec<String>) {
    if let (Some(left), Some(right)) = (expected.as_object(), actual.as_object()) {
        for key in left.keys().chain(right.keys().filter(|key| !left.contains_key(*key))) {
            diff(&format!("{path}.{key}"), &expected[key], &actual[key], differences);
        }
    } else if expected != actual {
        differences.push(format!("{path}: Docker Compose has {expected}, bargee has {actual}"));
    }
}
