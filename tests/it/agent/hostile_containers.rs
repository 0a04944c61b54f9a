//! Tests that a container cannot control the agent through its writable mounts. The tests write the
//! files that such a container would write.

use std::fs;
use std::os::unix::fs::symlink;

use super::tokens_and_reload::start_tcp_agent;
use crate::support::agent::write_file;
use crate::support::device::{Device, service, workload};
use crate::support::scripted_engine::IMAGE;
use crate::support::until;

#[test]
fn writable_mount_of_the_agents_files_is_rejected() {
    let mut device = Device::new();
    fs::create_dir_all(device.manifests("")).unwrap();
    device.configure(&format!("api: {{tokenFile: {}}}", device.path("keys/token").display()));
    device.start();
    symlink(device.path("etc"), device.path("alias")).unwrap();
    let apply = |name: &str, options: &str, extra: &str| {
        let spec = format!("volumes: ['{}:/m{options}']{extra}", device.path(name).display());
        device.apply(&workload("web", "serve", &spec))
    };
    let own = ["/", "config.yaml", "keys", "data", "data/lock", "alias", "etc/manifests.d/shop"];
    let state = ["data/snapshots", "data/configs/x", "data/iofog/mounts", "d/.bargee-snapshots/x"];
    for name in own.into_iter().chain(state).chain(["data/audit"]) {
        let (status, body) = apply(name, "", "");
        assert!(status >= 400 && body.contains("could take over"), "{name}: {body}");
    }
    let device_option = format!("{{type: none, o: bind, device: {}}}", device.data("").display());
    let volume = format!("volumes: [{{source: v, target: /m, driverOptions: {device_option}}}]");
    assert!(device.apply(&workload("web", "serve", &volume)).1.contains("could take over"));
    assert!(device.workloads().is_empty());
    for (name, options, extra) in [
        ("etc/manifests.d/shop/data", "", ""),
        ("data/iofog/mounts/x", "", ""),
        ("etc", ":ro", ""),
        ("etc", "", ", privileged: true"),
    ] {
        let (status, body) = apply(name, options, extra);
        assert_eq!(status, 200, "{name}: {body}");
    }
}

#[test]
fn project_that_mounts_its_own_directory_is_rejected() {
    let mut device = Device::new();
    for (project, volume) in [("shop", ".:/code"), ("blog", "./data:/data")] {
        fs::create_dir_all(device.manifests(project)).unwrap();
        let text = format!("services: {{web: {{image: i, volumes: ['{volume}']}}}}");
        write_file(&device.manifests(project).join("compose.yaml"), text.as_bytes());
    }
    device.start();
    let message = until("the project to be rejected", || device.condition("ManifestsRejected"));
    assert!(message.contains("shop/web mounts"), "{message}");
    let deployed = until("the other project to be applied", || device.workloads().pop());
    assert_eq!((deployed.application.as_str(), device.workloads().len()), ("blog", 1));
}

#[test]
fn link_below_a_writable_mount_of_another_workload_is_not_followed() {
    let agent = start_tcp_agent("");
    let device = &agent.device;
    fs::create_dir(device.path("shared")).unwrap();
    let (shared, link) = (device.path("shared"), device.path("shared/link"));
    device.deploy(&workload("writer", "serve", &format!("volumes: ['{}:/m']", shared.display())));
    symlink(device.data("token"), &link).unwrap();
    let path = link.display();
    let specs = [
        ("env", format!("env: {{A: {{file: {path}}}}}")),
        ("dotenv", format!("envFile: {path}")),
        ("bind", format!("volumes: ['{path}:/m:ro']")),
    ];
    for (name, spec) in &specs {
        device.deploy(&workload(name, "serve", spec));
        let waiting = device.until(name, |it| it.state_info.contains("is a symbolic link"));
        assert_eq!(waiting.container_id, "");
    }
    fs::remove_file(&link).unwrap();
    write_file(&link, b"A=1");
    device.until_running(&["env", "dotenv", "bind"]);

    // The engine resolves a mount source again at each start.
    fs::remove_file(&link).unwrap();
    symlink(device.data("token"), &link).unwrap();
    device.post("/v1/ms/bind/restart", b"");
    assert_eq!(device.until("bind", |it| it.state_info.contains("is a symbolic link")).pid, 0);
}

#[test]
fn password_file_is_not_read_through_a_link_below_a_writable_mount() {
    let device = Device::started();
    let (shared, link) = (device.path("shared"), device.path("shared/password"));
    fs::create_dir(&shared).unwrap();
    write_file(&device.path("other"), b"hunter2");
    symlink("../other", &link).unwrap();
    device.deploy(&workload("writer", "serve", &format!("volumes: ['{}:/m']", shared.display())));
    device.deploy(&format!(
        "{{apiVersion: bargee/v1, kind: Registry, metadata: {{name: own}}, \
         spec: {{url: registry.test, username: u, password: {{file: {}}}}}}}",
        link.display()
    ));
    device.deploy(&service("web").replace("never", "missing").replace(IMAGE, "registry.test/web"));
    let web = device.until("web", |web| web.pull_error == "auth");
    assert!(web.error_message.contains("is a symbolic link"), "{}", web.error_message);
}
