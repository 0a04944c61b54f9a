//! Tests that no workload starts on data that another tool's container writes to.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use bargee::api::wire::Reason;
use bargee::cli::Exit;
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{IMAGE, Kind, TestEngine, shared};
use crate::support::manifest::Manifest;

/// A container that another tool runs, with a host directory at `/data`. Dropping it removes it.
struct OtherContainer<'a> {
    agent: &'a Agent,
    name: String,
}

impl<'a> OtherContainer<'a> {
    fn run(agent: &'a Agent, project: &str, directory: &Path) -> Self {
        let (name, directory) = (format!("{project}-db-1"), directory.display());
        if shared().kind() == Kind::Containerd {
            // Like nerdctl, use another namespace than the CRI's.
            let root = agent.data_dir().join(format!("{name}-root"));
            fs::create_dir_all(&root).unwrap();
            let busybox = Command::new(crate::support::engine::script()).arg("busybox").output();
            let busybox = String::from_utf8(busybox.unwrap().stdout).unwrap();
            fs::copy(busybox.trim(), root.join("busybox")).unwrap();
            let label = format!("--label=com.docker.compose.project={project}");
            let mount = format!("--mount=type=bind,src={directory},dst=/data,options=rbind:rw");
            let options = ["run", "--detach", "--null-io", "--rootfs", &label, &mount];
            let command = [root.to_str().unwrap(), &name, "/busybox", "sleep", "9999"];
            assert!(ctr(shared(), &[&options[..], &command[..]].concat()));
        } else {
            let body = json!({
                "Image": IMAGE,
                "Cmd": ["sleep", "9999"],
                "StopSignal": "SIGKILL",
                "Labels": {"com.docker.compose.project": project},
                "HostConfig": {"NetworkMode": "none", "Binds": [format!("{directory}:/data")]},
            });
            agent.docker().post(&format!("/containers/create?name={name}"), &body);
            agent.docker().post(&format!("/containers/{name}/start"), &json!({}));
        }
        Self { agent, name }
    }
}

impl Drop for OtherContainer<'_> {
    fn drop(&mut self) {
        if shared().kind() == Kind::Containerd {
            ctr(shared(), &["task", "rm", "--force", &self.name]);
            ctr(shared(), &["container", "rm", &self.name]);
        } else {
            self.agent.docker().delete(&format!("/containers/{}?force=1", self.name));
        }
    }
}

fn ctr(engine: &TestEngine, args: &[&str]) -> bool {
    let mut command = Command::new("ctr");
    command.arg("--address").arg(engine.socket()).args(args).status().unwrap().success()
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn workload_never_starts_beside_another_writer() {
    let agent = Agent::on(shared());
    let root = tempfile::tempdir().unwrap();
    let project = root.path().join("two_writers");
    let (data, link) = (project.join("pg"), project.join("link"));
    fs::create_dir_all(&data).unwrap();
    symlink(&data, &link).unwrap();
    let text = format!("services: {{web: {{image: '{IMAGE}', network_mode: host}}}}");
    write_file(&project.join("compose.yaml"), text.as_bytes());
    let db = [Manifest::service("db").with("volumes", [format!("{}:/data", data.display())])];
    let conflict = i32::from(Exit::Conflict.code());

    let other = OtherContainer::run(&agent, "two_writers", &link);
    assert_eq!(agent.run(&["deploy", "-f", project.to_str().unwrap()]).code, conflict);
    assert_eq!(agent.deploy_with(&[], &db).code, conflict);
    assert!(agent.workloads().is_empty());
    drop(other);

    // The other container starts after the deploy was accepted, but before the workload.
    agent.ok(&["quiesce"]);
    agent.deploy(&db);
    let other = OtherContainer::run(&agent, "two_writers", &link);
    agent.ok(&["resume"]);
    agent.until("db", "blocked", |db| db.reason == Reason::DataInUse);
    assert!(agent.containers().is_empty());
    drop(other);
    agent.until_running(&["db"]);

    agent.ok(&["stop", "db"]);
    let other = OtherContainer::run(&agent, "two_writers", &link);
    agent.ok(&["start", "--no-wait", "db"]);
    agent.until("db", "blocked", |db| db.reason == Reason::DataInUse);
    assert!(agent.containers().iter().all(|container| !container.is_running()));
    drop(other);
    agent.until_running(&["db"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn workload_waits_for_a_stray_process_but_not_for_a_running_container() {
    let agent = Agent::on(shared());
    let writer = |name: &str| {
        let script = "trap exit TERM; exec 3>>/data/file; while :; do sleep 1 & wait; done";
        Manifest::service(name)
            .with("command", ["sh", "-c", script])
            .with("volumes", ["held:/data"])
    };
    agent.deploy(&[writer("db")]);
    agent.until_running(&["db"]);
    agent.ok(&["exec", "db", "--", "sh", "-c", "until [ -e /data/file ]; do sleep 0.1; done"]);
    agent.deploy(&[writer("peer")]);
    agent.until_running(&["peer"]);

    agent.ok(&["stop", "db"]);
    let directory = if shared().kind() == Kind::Containerd {
        fs::read_dir(agent.data_dir().join("volumes")).unwrap().next().unwrap().unwrap().path()
    } else {
        let name = agent.docker().volumes().into_iter().find(|name| name.ends_with(".held"));
        let volume = agent.docker().read(&format!("/volumes/{}", name.unwrap()));
        volume["Mountpoint"].as_str().unwrap().into()
    };
    let held = fs::File::options().append(true).open(directory.join("file")).unwrap();
    agent.ok(&["start", "--no-wait", "db"]);
    agent.until("db", "blocked", |db| db.reason == Reason::DataInUse);
    drop(held);
    agent.until_running(&["db"]);
}
