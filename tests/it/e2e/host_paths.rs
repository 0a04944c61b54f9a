//! Tests of host paths that hang, or that change while a container is using them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use bargee::api::wire::{Reason, State};
use bargee::domain::timing::Timing;
use bargee::limits;
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::mounts::TestMount;
use crate::support::timing::SHORT;
use crate::support::{thread_count, until};

fn binding(name: &str, source: &Path) -> Manifest {
    Manifest::service(name).with("volumes", json!([format!("{}:/bound", source.display())]))
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn hung_mount_holds_back_only_the_workloads_that_use_it() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("other").fast_restart()]);
    agent.until_running(&["other"]);
    let dir = tempfile::tempdir().unwrap();
    let (nas, link) = (dir.path().join("nas"), dir.path().join("link"));
    let names: Vec<String> = (0..20).map(|number| format!("w{number}")).collect();
    names.iter().for_each(|name| fs::create_dir_all(nas.join(name)).unwrap());
    write_file(&nas.join("env"), b"A=1\n");
    symlink("/dev/null", nas.join("device")).unwrap();
    symlink(&nas, &link).unwrap();
    let mount = TestMount::hung(&nas);

    let at = |name: &str| link.join(name).display().to_string();
    let mut manifests: Vec<_> = names.iter().map(|name| binding(name, &link.join(name))).collect();
    manifests.extend([
        Manifest::service("env").with("envFile", at("env")),
        Manifest::service("device").with("devices", json!([at("device") + ":/dev/x"])),
        Manifest::service("new").with("volumes", json!([at("new") + ":/bound:create"])),
    ]);
    agent.deploy(&manifests);
    let waiting = names.iter().map(String::as_str).chain(["env", "device", "new"]);
    for name in waiting.clone() {
        let workload = agent.until(name, "waiting", |it| it.reason == Reason::HostPathUnavailable);
        assert!(workload.state_info.starts_with(&at(name)), "{workload:?}");
    }
    agent.signal(&agent.container("other").id, "KILL");
    agent.until("other", "restarted", |it| it.restart_count == 1 && it.state == State::Running);
    assert!((1..=limits::WORKERS).contains(&thread_count(agent.pid(), "host-path")));

    // The calls on the old mount still hang, as they do when a dead server's share is replaced.
    let (keep, remove): (Vec<_>, Vec<_>) =
        waiting.partition(|name| *name == "w0" || !name.starts_with('w'));
    agent.ok(&[&["rm"], &remove[..]].concat());
    mount.detach();
    agent.until_running(&keep);
    drop(mount);
    until("the stuck threads to end", || {
        (thread_count(agent.pid(), "host-path") == 0).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn deploy_restarts_only_the_workloads_whose_mounts_are_stale() {
    let dir = tempfile::tempdir().unwrap();
    let _shared = TestMount::tmpfs(dir.path());
    let [disk, file, device] = ["disk", "file", "device"].map(|name| dir.path().join(name));
    let first_disk = TestMount::tmpfs(&disk);
    write_file(&file, b"old");
    symlink("/dev/null", &device).unwrap();
    fs::create_dir(dir.path().join("with space")).unwrap();
    symlink("with space", dir.path().join("link")).unwrap();
    let engine = TestEngine::start();
    let mut agent = Agent::with_timing(&engine, Timing { stats: SHORT, ..Timing::DEFAULT });
    let manifests = [
        binding("disk", &disk),
        binding("file", &file),
        Manifest::service("device")
            .with("devices", json!([format!("{}:/dev/x", device.display())])),
        binding("fresh", &dir.path().join("link")),
    ];
    let deploy =
        |agent: &Agent| agent.deploy_with(&["--wait=1m"], &manifests).expect(0, &["deploy"]);
    deploy(&agent);
    let fresh = agent.container("fresh");
    let replace_file = |text: &[u8]| {
        write_file(&dir.path().join("new"), text);
        fs::rename(dir.path().join("new"), &file).unwrap();
    };

    agent.kill9();
    drop(first_disk);
    let _second_disk = TestMount::tmpfs(&disk);
    write_file(&disk.join("marker"), b"second");
    replace_file(b"new");
    fs::remove_file(&device).unwrap();
    symlink("/dev/zero", &device).unwrap();
    agent.start();
    for name in ["disk", "file", "device"] {
        agent.until(name, "stale", |it| it.reason == Reason::StaleMount);
    }
    assert_eq!(deploy(&agent).matches(" restarted ").count(), 3);
    assert_eq!(agent.ok(&["exec", "disk", "--", "cat", "/bound/marker"]), "second");
    assert_eq!(agent.ok(&["exec", "device", "--", "head", "-c1", "/dev/x"]), "\0");

    // A deploy does not depend on the periodic check.
    replace_file(b"newest");
    let diff = agent.run_with_stdin(&["diff", "-f", "-"], &Manifest::to_yaml(&manifests));
    assert!(diff.err.contains(&format!("{} was replaced", file.display())), "{diff:?}");
    assert_eq!(deploy(&agent).matches(" restarted ").count(), 1);
    assert_eq!(agent.ok(&["exec", "file", "--", "cat", "/bound"]), "newest");

    // A container that could not be started again is left running.
    let before = agent.container("file");
    fs::remove_file(&file).unwrap();
    deploy(&agent);
    assert_eq!(agent.workload("file").reason, Reason::HostPathUnavailable);
    assert_eq!(agent.container("file").started_at, before.started_at);
    assert_eq!(agent.container("fresh").started_at, fresh.started_at);
}
