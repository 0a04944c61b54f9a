//! Tests `bargee up`, `down` and `pull`, and the names of services, in a project's directory.

use std::fs;

use bargee::api::wire::{DesiredState, Workload};

use crate::support::agent::write_file;
use crate::support::device::{Device, Output, service};
use crate::support::scripted_engine::IMAGE;

/// Returns a device with the directory of a project named `shop`. Each service has a name and
/// additional keys.
fn project(services: &[(&str, &str)]) -> Device {
    let device = Device::started();
    fs::create_dir(device.path("shop")).unwrap();
    write(&device, "compose.yaml", &compose_file(services));
    device
}

fn compose_file(services: &[(&str, &str)]) -> String {
    let line = |(name, keys): &(&str, &str)| {
        format!("  {name}: {{image: '{IMAGE}', pull_policy: never, command: [serve], {keys}}}\n")
    };
    format!("services:\n{}", services.iter().map(line).collect::<String>())
}

fn write(device: &Device, name: &str, text: &str) {
    write_file(&device.path("shop").join(name), text.as_bytes());
}

fn run(device: &Device, line: &str) -> Output {
    let mut command = device.command();
    Output::of(command.current_dir(device.path("shop")).args(line.split(' ')).output().unwrap())
}

#[track_caller]
fn ok(device: &Device, line: &str) -> String {
    let output = run(device, line);
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.out
}

/// Returns the names of the workloads that are not being removed.
fn names(device: &Device) -> String {
    let all = device.workloads().into_iter().filter(|it| it.desired_state != DesiredState::Deleted);
    let mut names: Vec<_> = all.map(|it| it.name).collect();
    names.sort();
    names.join(" ")
}

#[test]
fn up_and_down_act_on_the_named_services_and_up_on_their_dependencies() {
    let device = project(&[("db", ""), ("web", "depends_on: [db]"), ("tool", "profiles: [debug]")]);
    for (line, expected) in [
        ("up -d --no-deps web", "web"),
        ("up -d web", "db web"),
        ("up -d tool", "db tool web"),
        ("down db", "tool web"),
        ("up -d --remove-orphans", "db tool web"),
        ("down --remove-orphans", "tool"),
        ("down tool", ""),
    ] {
        ok(&device, line);
        assert_eq!(names(&device), expected, "{line}");
        assert!(device.workloads().iter().all(|it| it.pid != 0), "{line}");
    }
    assert_eq!(run(&device, "up -d wbe").code, 1);
}

#[test]
fn up_removes_surplus_replicas_but_orphans_only_on_request() {
    let device = project(&[("web", ""), ("web-7", ""), ("tool", "profiles: [debug]")]);
    ok(&device, "up -d --profile debug --scale web=3");
    write(&device, "compose.yaml", &compose_file(&[("web", ""), ("tool", "profiles: [debug]")]));
    ok(&device, "up -d --scale web=2");
    assert_eq!(names(&device), "tool web-1 web-2 web-7");
    ok(&device, "down");
    assert_eq!(names(&device), "tool web-7");
    ok(&device, "deploy --prune");
    assert_eq!(names(&device), "tool web");
}

#[test]
fn up_starts_what_has_stopped_and_recreates_only_the_named_services() {
    let device = project(&[("db", ""), ("job", ""), ("web", "depends_on: [db]")]);
    ok(&device, "up -d");
    let [db, job, web] = ["db", "job", "web"].map(|name| device.workload(name).container_id);
    ok(&device, "stop web");
    device.engine.exit(&device.container("job").name, 0);
    device.until_state("job", "Succeeded(Ok)");
    ok(&device, "up -d");
    device.until_running(&["job", "web"]);
    ok(&device, "up -d --force-recreate web");
    let [new_db, new_job, new_web] =
        ["db", "job", "web"].map(|it| device.workload(it).container_id);
    assert_eq!((new_db, new_job), (db, job));
    assert_ne!(new_web, web);
}

#[test]
fn bare_name_means_the_replicas_of_the_projects_service() {
    let device = project(&[("web", "scale: 2"), ("db", "profiles: [data]")]);
    device.deploy(&(service("web") + &service("db") + &service("other")));
    ok(&device, "up -d");
    assert_eq!(ok(&device, "ps -q web other"), "default/other\nshop/web-1\nshop/web-2\n");
    ok(&device, "stop web");
    let stopped = device.workloads().into_iter();
    let stopped = stopped.filter(|it| it.desired_state == DesiredState::Stopped);
    assert_eq!(
        stopped.map(|it| Workload::key(&it)).collect::<Vec<_>>(),
        ["shop/web-1", "shop/web-2"]
    );
    assert_eq!(run(&device, "rm db").code, 4);
    assert_eq!(run(&device, "history web").code, 5);
    write(&device, "compose.yaml", "services: [");
    assert_eq!(ok(&device, "ps -q web"), "default/web\n");
    for line in ["rm web", "stop web", "set web --pids 9", "rollback web", "exec web -- true"] {
        let output = run(&device, line);
        assert!(output.code == 1 && output.err.contains("bargee validate"), "{line}: {output:?}");
    }
    ok(&device, "stop default/web");
}

#[test]
fn no_name_means_the_project_but_never_for_rm() {
    let device = project(&[("db", ""), ("web", "")]);
    ok(&device, "up -d");
    ok(&device, "up -d -p other db");
    ok(&device, "stop");
    for workload in device.workloads() {
        let is_stopped = workload.desired_state == DesiredState::Stopped;
        assert_eq!(is_stopped, workload.application == "shop", "{}", workload.key());
    }
    ok(&device, "logs");
    assert_eq!(run(&device, "rm").code, 2);
    fs::remove_file(device.path("shop").join("compose.yaml")).unwrap();
    assert_eq!(run(&device, "start").code, 2);
}

#[test]
fn compose_variables_select_the_files() {
    let mut device = project(&[("unused", "")]);
    fs::create_dir(device.path("shop/sub")).unwrap();
    write(&device, "sub/a.yaml", &compose_file(&[("a", "hostname: '$A-$B'")]));
    write(&device, "sub/.env", "A=sub\nB=sub");
    write(&device, "b.yaml", &compose_file(&[("b", "")]));
    write(&device, ".env", "COMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE=sub/a.yaml;b.yaml\nA=here");
    write(&device, "other.env", "COMPOSE_FILE=b.yaml");
    let workloads = |device: &Device| {
        let contents: serde_json::Value =
            serde_json::from_str(&ok(device, "validate -o json")).unwrap();
        contents["workloads"].to_string()
    };
    assert_eq!(workloads(&device), r#"["sub/a","sub/b"]"#);
    assert!(ok(&device, "convert").contains("here-sub"));
    device.set_env("COMPOSE_ENV_FILES", ".env,other.env");
    assert_eq!(workloads(&device), r#"["shop/b"]"#);
    device.set_env("COMPOSE_FILE", "compose.yaml");
    assert_eq!(workloads(&device), r#"["shop/unused"]"#);
}

#[test]
fn pull_fetches_the_images_of_the_named_services() {
    let device = project(&[]);
    write(
        &device,
        "compose.yaml",
        "services: {a: {image: 'a:1', depends_on: [b]}, b: {image: 'b:1'}}",
    );
    ["a:1", "b:1"].into_iter().for_each(|image| device.engine.publish(image));
    let pulled = |line| {
        let tasks: serde_json::Value = serde_json::from_str(&ok(&device, line)).unwrap();
        tasks["items"].as_array().unwrap().len()
    };
    assert_eq!((pulled("pull -o json a"), pulled("pull -o json --include-deps a")), (1, 2));
    assert_eq!(names(&device), "");
}
