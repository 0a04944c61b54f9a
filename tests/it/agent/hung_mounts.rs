//! Tests that a mount that hangs blocks none of the threads that workloads share.

use std::fs;
use std::os::unix::fs::symlink;

use bargee::api::wire::Reason;
use bargee::limits;

use crate::support::agent::write_file;
use crate::support::device::{Device, service, workload};
use crate::support::mounts::TestMount;
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::until;

#[test]
#[ignore = "test.sh system"]
fn starts_that_hang_on_a_mount_free_their_threads() {
    let device = Device::running(&["other"]);
    let nas = device.path("nas");
    fs::create_dir(&nas).unwrap();
    let names: Vec<_> = (0..limits::MAX_CONCURRENT_STARTS).map(|n| format!("nas{n}")).collect();
    let volume = format!("volumes: ['{}:/data']", nas.display());
    device.engine.inject_for(Route::Start, "nas", InjectedFault::Hang);
    device.deploy(&names.iter().map(|name| workload(name, "serve", &volume)).collect::<String>());
    until("all starts", || (device.engine.in_flight(Route::Start) == names.len()).then_some(()));
    let mount = TestMount::hung(&nas);

    let other = device.container("other");
    device.engine.exit(&other.name, 1);
    device.until_started_again("other", &other);
    assert_eq!(device.engine.in_flight(Route::Start), names.len());
    for name in &names {
        device.until(name, |workload| workload.reason == Reason::HostPathUnavailable);
    }
    drop(mount);
    device.engine.clear_faults();
    device.until_running(&names.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
#[ignore = "test.sh system"]
fn hung_links_in_the_manifests_directory_block_no_other_file() {
    let mut device = Device::new();
    let nas = device.path("nas");
    fs::create_dir_all(device.manifests("")).unwrap();
    let _mount = TestMount::hung(&nas);
    symlink(nas.join("a.yaml"), device.manifests("a.yaml")).unwrap();
    symlink(nas.join("project"), device.manifests("project")).unwrap();
    write_file(&device.manifests("web.yaml"), service("web").as_bytes());
    device.start();
    until("the workload", || (device.workloads().len() == 1).then_some(()));
    let message = until("the condition", || device.condition("ManifestsRejected"));
    assert!(message.contains(&nas.display().to_string()), "{message}");
}
