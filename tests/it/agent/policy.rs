//! Tests that the agent enforces the device's `policy`.

use std::fs;
use std::os::unix::fs::symlink;

use bargee::api::wire::Reason;
use bargee::domain::timing::Timing;

use crate::support::agent::write_file;
use crate::support::device::{Device, TIMING, service, workload};
use crate::support::timing::SHORT;
use crate::support::until;

fn is_refused((status, body): (u16, String)) -> bool {
    status == 422 && body.contains(r#""POLICY_VIOLATION""#)
}

#[test]
fn new_policy_leaves_a_forbidden_container_running_but_does_not_start_it_again() {
    let mut device = Device::with_timing(Timing { stats: SHORT, ..TIMING });
    let privileged = |name| workload(name, "serve", "privileged: true");
    device.deploy(&privileged("old"));
    device.until_running(&["old"]);
    let pid = device.workload("old").pid;
    device.sigterm();
    let directory = device.path("watched");
    fs::create_dir(&directory).unwrap();
    write_file(&directory.join("file.yaml"), privileged("file").as_bytes());
    let policy = "policy: {allowPrivileged: false}";
    device.configure(&format!("{policy}\nmanifestsDir: {}", directory.display()));
    device.start();

    until("the condition", || device.condition("PolicyViolation"));
    until("the file to be rejected", || device.condition("ManifestsRejected"));
    device.until("old", |old| old.pid == pid);
    assert!(is_refused(device.apply(&privileged("new"))));
    assert!(is_refused(device.post("/v1/ms/old/exec/sessions", br#"{"command":["true"]}"#)));
    assert_eq!(device.workloads().len(), 1);

    device.post("/v1/ms/old/restart", b"");
    device.until("old", |old| old.reason == Reason::PolicyViolation && old.pid == 0);
    device.deploy(&service("old"));
    device.until_running(&["old"]);
    until("the condition to clear", || device.condition("PolicyViolation").is_none().then_some(()));
}

#[test]
fn adopted_container_is_forbidden_because_its_manifest_is_unknown() {
    let mut device = Device::with_timing(Timing { stats: SHORT, ..TIMING });
    device.deploy(&workload("old", "serve", "privileged: true"));
    device.until_running(&["old"]);
    let pid = device.workload("old").pid;
    device.sigterm();
    fs::remove_dir_all(device.path("data")).unwrap();
    fs::create_dir(device.path("data")).unwrap();
    device.configure("policy: {allowPrivileged: false}");
    device.start();
    until("the foreign container", || device.condition("ForeignContainers"));

    // The missing path keeps the update from replacing the container.
    let mount = format!("volumes: ['{}:/in:ro']", device.path("missing").display());
    device.deploy(&workload("old", "serve", &mount));
    device.until("old", |old| old.reason == Reason::ForeignContainer);
    device.post("/v1/system/adopt", b"");
    device.until("old", |old| old.pid == pid);
    assert!(is_refused(device.post("/v1/ms/old/exec/sessions", br#"{"command":["true"]}"#)));
    until("the condition", || device.condition("PolicyViolation"));
}

#[test]
fn link_that_appears_after_the_deploy_cannot_leave_the_allowed_paths() {
    let mut device = Device::new();
    let (allowed, source) = (device.path("allowed"), device.path("allowed/source"));
    fs::create_dir_all(&source).unwrap();
    device.configure(&format!("policy: {{allowedHostPaths: [{}]}}", allowed.display()));
    device.start();
    device.deploy(&workload("web", "serve", &format!("volumes: ['{}:/in:ro']", source.display())));
    device.until_running(&["web"]);
    fs::remove_dir(&source).unwrap();
    symlink("/etc", &source).unwrap();
    device.post("/v1/ms/web/restart", b"");
    device.until("web", |web| web.reason == Reason::PolicyViolation && web.pid == 0);
}
