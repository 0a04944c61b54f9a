//! Tests with a full or read-only data directory: changes are rejected, and existing workloads keep
//! running.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::device::{Device, service, services};
use crate::support::scripted_engine::Route;
use crate::support::until;

/// A small in-memory file system that is unmounted when dropped.
pub struct Disk(PathBuf);

impl Disk {
    /// Mounts a tmpfs of 8 MiB at `at`. Needs root.
    pub fn mount(at: &Path) -> Self {
        fs::create_dir_all(at).unwrap();
        let args = ["-t", "tmpfs", "-o", "size=8m,mode=0700", "tmpfs"];
        assert!(Command::new("mount").args(args).arg(at).status().unwrap().success());
        Self(at.to_owned())
    }

    /// Remounts the file system with a mount option such as `ro`.
    pub fn remount(&self, option: &str) {
        let options = format!("remount,{option}");
        let done = Command::new("mount").args(["-o", &options]).arg(&self.0).status();
        assert!(done.unwrap().success());
    }

    /// Fills the file system completely with a filler file.
    pub fn fill(&self) {
        let mut file =
            OpenOptions::new().create(true).append(true).open(self.0.join("fill")).unwrap();
        for size in [4_096, 1] {
            while file.write_all(&vec![b'x'; size]).is_ok() {}
        }
    }

    /// Deletes the filler file, which frees the disk space again.
    pub fn free_space(&self) {
        fs::remove_file(self.0.join("fill")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily, because a process may still be using the file system.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Returns a manifest that is too large for the space already allocated to the store's write-ahead
/// log.
fn large(name: &str) -> String {
    let value = "x".repeat(1_000);
    let labels: String = (0..400).map(|number| format!("l{number}: {value}, ")).collect();
    service(name)
        .replace(&format!("{{name: {name}}}"), &format!("{{name: {name}, labels: {{{labels}}}}}"))
}

#[test]
#[ignore = "test.sh system"]
fn full_disk_rejects_changes_and_keeps_workloads_running() {
    let mut device = Device::new();
    let disk = Disk::mount(&device.path("data"));
    device.start();
    device.deploy(&services(&["a", "b"]));
    device.until_running(&["a", "b"]);
    disk.fill();

    let (status, body) = device.apply(&large("big"));
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("was not applied") && body.contains("full"), "{body}");
    let cli = device.cli_with_stdin(&["deploy", "-f", "-"], large("big").as_bytes());
    assert_eq!(cli.code, 1, "{}{}", cli.out, cli.err);
    assert!(cli.err.contains("full"), "{}", cli.err);
    assert_eq!(device.workloads().len(), 2);
    assert!(device.condition("StoreWriteFailed").is_some());
    assert_eq!(
        device.not_ready_reason(),
        None,
        "the agent must stay ready while the engine is reachable"
    );

    // Even with a full disk, a crashed container is restarted and a removed one is recreated.
    let before = device.container("a");
    device.engine.exit(&before.name, 1);
    let again = device.until_started_again("a", &before);
    assert_eq!(again.id, before.id);
    let removed = device.container("b");
    device.engine.force_remove(&removed.name);
    let recreated = until("b to be recreated", || {
        let mut all = device.engine.containers().into_iter();
        all.find(|container| container.name.starts_with("bargee-b-") && container.pid != 0)
    });
    assert_ne!(recreated.id, removed.id);
    assert_eq!(device.engine.containers().len(), 2);
    device.allow_retries(2);
    device.expect_logged("failed to write to the store", 1);

    disk.free_space();
    until("the store to write again", || {
        device.condition("StoreWriteFailed").is_none().then_some(())
    });
    device.expect_logged("store writes have recovered", 1);
    device.deploy(&large("big"));
    device.until_running(&["a", "b", "big"]);
    // Now that the disk has space again, the agent must have stored the current state of all
    // containers. Restarting the agent must therefore change no container.
    let fingerprint = device.fingerprint();
    device.allow_batched_writes();
    device.kill9();
    device.engine.clear_requests();
    device.start();
    device.until_running(&["a", "b", "big"]);
    assert_eq!(device.fingerprint(), fingerprint);
    assert_eq!(device.engine.count_changes(), 0);
    device.kill9();
}

#[test]
#[ignore = "test.sh system"]
fn workload_can_be_removed_from_full_disk() {
    let mut device = Device::new();
    let disk = Disk::mount(&device.path("data"));
    disk.remount("size=16m");
    device.start();
    device.deploy(&service("a"));
    device.until_running(&["a"]);
    // Restart the agent first. A clean shutdown truncates the database's write-ahead log, so the
    // next commit needs new disk space.
    device.sigterm();
    device.start();
    disk.fill();
    let cli = device.cli_with_stdin(&["rm", "a"], b"");
    assert_eq!(cli.code, 0, "{}{}", cli.out, cli.err);
    assert_eq!((device.workloads().len(), device.engine.containers().len()), (0, 0));
    device.kill9();
}

#[test]
#[ignore = "test.sh system"]
fn read_only_data_dir_fails_startup_without_touching_containers() {
    let mut device = Device::new();
    let disk = Disk::mount(&device.path("data"));
    device.start();
    device.deploy(&services(&["a"]));
    device.until_running(&["a"]);
    device.sigterm();
    let before = device.fingerprint();
    disk.remount("ro");
    device.engine.clear_requests();
    let output = device.fail_to_start();
    assert_eq!(output.code, 1);
    assert!(output.err.contains("Read-only file system"), "{}", output.err);
    assert!(output.err.contains(&device.path("data").display().to_string()), "{}", output.err);
    assert_eq!(device.engine.count_changes(), 0);
    disk.remount("rw");
    device.start();
    device.until_running(&["a"]);
    assert_eq!(device.fingerprint(), before);
    assert_eq!(device.engine.count(Route::Create), 0);
    device.kill9();
}

#[test]
#[ignore = "test.sh system"]
fn agent_starts_on_full_disk_and_keeps_managing_workloads() {
    let mut device = Device::new();
    let disk = Disk::mount(&device.path("data"));
    device.start();
    device.deploy(&services(&["a"]));
    device.until_running(&["a"]);
    // Wait until the container's ID is stored, or the restarted agent would replace the container.
    until("an empty journal", || device.journal().is_empty().then_some(()));
    device.kill9();
    let before = device.fingerprint();
    disk.fill();
    device.engine.clear_requests();
    device.start();
    device.until_running(&["a"]);
    let web = device.container("a");
    device.engine.exit(&web.name, 1);
    device.until_started_again("a", &web);
    disk.free_space();
    device.deploy(&services(&["b"]));
    device.until_running(&["a", "b"]);
    assert_eq!(device.engine.count(Route::Create), 1);
    assert_eq!(device.fingerprint().len(), before.len() + 1);
    device.kill9();
}
