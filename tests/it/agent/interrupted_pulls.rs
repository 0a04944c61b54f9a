//! Tests the repair of pulls that a power cut interrupted.

use std::fs;
use std::time::Duration;

use bargee::api::wire::Reason;

use crate::support::agent::write_file;
use crate::support::device::{Device, service};
use crate::support::scripted_engine::{IMAGE, InjectedFault, Route};
use crate::support::strace::Strace;
use crate::support::until;

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim().to_owned()
}

/// Kills the agent while `fault` holds up its pull, and records that pull as one that ran in the
/// boot `pull_boot`.
fn interrupt_pull(fault: InjectedFault, pull_boot: &str) -> Device {
    let mut device = Device::started();
    device.engine.publish("shop/web:2");
    device.engine.inject_next(Route::Pull, 1, fault);
    device.deploy(&service("web").replace(IMAGE, "shop/web:2").replace("never", "missing"));
    until("the pull", || (device.engine.in_flight(Route::Pull) == 1).then_some(()));
    device.kill9();
    let file = device.data("pulls-docker.json");
    let journal = fs::read_to_string(&file).unwrap();
    write_file(&file, journal.replace(&boot_id(), pull_boot).as_bytes());
    device.engine.clear_requests();
    // The agent would otherwise try to take the download over from Docker Hub.
    device.set_env("BARGEE_IMAGES_DOWNLOAD", "engine");
    device
}

/// Returns the pulls and image removals that it takes to run the workload after [`interrupt_pull`].
fn calls_after_interruption(fault: InjectedFault, pull_boot: &str) -> Vec<Route> {
    let mut device = interrupt_pull(fault, pull_boot);
    device.start();
    device.until_running(&["web"]);
    assert!(!device.data("pulls-docker.json").exists());
    let routes = device.engine.requests().into_iter().map(|(route, _)| route);
    routes.filter(|route| matches!(route, Route::Pull | Route::RemoveImage)).collect()
}

/// The engine stores and tags the image, but the agent never gets to sync it.
const AFTER_LAST_LAYER: InjectedFault = InjectedFault::DelayedResponse(Duration::from_secs(600));

#[test]
fn image_is_removed_and_pulled_again_after_a_power_cut() {
    let calls = calls_after_interruption(AFTER_LAST_LAYER, "another-boot");
    assert_eq!(calls, [Route::RemoveImage, Route::Pull]);
}

#[test]
fn layers_without_an_image_are_removed_by_completing_the_image() {
    let calls = calls_after_interruption(InjectedFault::StalledPull, "another-boot");
    assert_eq!(calls, [Route::Pull, Route::RemoveImage, Route::Pull]);
}

/// A removal that is reported as a download would run into the stall timeout of downloads.
#[test]
fn removal_of_damaged_layers_is_reported_as_cleanup() {
    let mut device = interrupt_pull(InjectedFault::StalledPull, "another-boot");
    device.engine.inject(Route::RemoveImage, InjectedFault::Hang);
    device.start();
    until("the removal", || (device.engine.in_flight(Route::RemoveImage) == 1).then_some(()));
    device.until("web", |workload| workload.state_info.starts_with("cleaning up after"));
}

#[test]
fn agent_restart_costs_no_download() {
    assert_eq!(calls_after_interruption(AFTER_LAST_LAYER, &boot_id()), []);
}

#[test]
fn queued_pull_does_not_start_during_a_shutdown() {
    let mut device = Device::started();
    // The shutdown waits for this start, which leaves time for another pull.
    device.engine.inject(Route::Start, InjectedFault::Hang);
    device.engine.inject(Route::Pull, InjectedFault::StalledPull);
    device.deploy(&service("db"));
    for (name, reason) in [("a", Reason::PullingImage), ("b", Reason::ImagePullQueued)] {
        let image = format!("shop/{name}:1");
        device.engine.publish(&image);
        device.deploy(&service(name).replace(IMAGE, &image).replace("never", "missing"));
        device.until(name, |workload| workload.reason == reason);
    }
    let in_flight = || [Route::Start, Route::Pull].map(|route| device.engine.in_flight(route));
    until("the start and the first pull", || (in_flight() == [1, 1]).then_some(()));
    device.sigterm();
    assert_eq!(device.engine.count(Route::Pull), 1);
}

#[test]
fn damaged_image_that_cannot_be_removed_blocks_no_other_pull() {
    let mut device = Device::started();
    device.kill9();
    let journal = format!(r#"[{{"image":"{IMAGE}","state":"damaged"}}]"#);
    write_file(&device.data("pulls-docker.json"), journal.as_bytes());
    device.engine.inject(Route::RemoveImage, InjectedFault::Status(500));
    device.engine.publish("shop/web:2");
    device.start();
    device.deploy(&service("web").replace(IMAGE, "shop/web:2").replace("never", "missing"));
    device.until_running(&["web"]);
    assert_eq!(device.engine.count(Route::RemoveImage), 1);
}

#[test]
#[ignore = "test.sh crash"]
fn pull_is_unfinished_until_its_sync_succeeds() {
    let device = Device::started();
    // The agent syncs the engine's data directory only if it has Docker's layout.
    fs::create_dir_all(device.path("docker/containers")).unwrap();
    device.engine.set_data_root(&device.path("docker"));
    device.engine.publish("shop/web:2");
    let journal = device.data("pulls-docker.json");
    let fail_syncs = ["-e", "trace=syncfs", "-e", "inject=syncfs:error=EIO"];
    let strace = Strace::attach(device.pid(), &fail_syncs, &device.path("strace"));
    let pull = device.cli(&["image", "pull", "shop/web:2"]);
    assert!(pull.code != 0 && strace.count("syncfs") > 0 && journal.exists(), "{pull:?}");
    device.deploy(&service("web").replace(IMAGE, "shop/web:2"));
    device.until("web", |workload| !workload.last_error.is_empty());
    assert_eq!(device.engine.count(Route::Create), 0);

    drop(strace);
    assert_eq!(device.cli(&["image", "pull", "shop/web:2"]).code, 0);
    assert!(!journal.exists());
    device.until_running(&["web"]);
}
