//! Tests of the agent's log file: its size is bounded, and failures to write it do not disturb the
//! agent.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use crate::agent::disk::Disk;
use crate::support::device::{Device, service, services};
use crate::support::{pause, until};

fn size(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[test]
fn log_file_is_rotated_and_recreated_after_removal() {
    const BYTES: u64 = 16 << 10;
    let mut device = Device::new();
    let (file, rotated) = (device.path("agent.log"), device.path("agent.log.1"));
    device.set_env("BARGEE_LOG_FILE", file.display().to_string());
    device.set_env("BARGEE_LOG_MAX_SIZE", "16Ki");
    device.set_env("BARGEE_LOG_RECONCILE_EVERY", "1");
    device.start();
    device.deploy(&service("web"));
    device.until_running(&["web"]);
    // Log lines are written asynchronously by a separate thread, so wait for the line to appear.
    let line = until("a reconcile pass to be logged", || {
        read(&file).lines().find(|line| line.contains("triggers=[operation 1")).map(str::to_owned)
    });
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
    let fragments = [" info  reconcile: passes=1 ", " due=", " actions=", " calls=", " ms="];
    assert!(fragments.iter().all(|word| line.contains(word)), "{line}");

    // Restart the workload until the log rotates. Each restart causes a few reconcile passes, and
    // each pass logs a line.
    for _ in 0..1_000 {
        if rotated.exists() && size(&file) > BYTES / 2 {
            break;
        }
        assert_eq!(device.cli(&["restart", "web"]).code, 0);
        assert!(size(&file) <= BYTES && size(&rotated) <= BYTES);
    }
    assert!(size(&rotated) > BYTES / 2, "{}", size(&rotated));

    fs::remove_file(&file).unwrap();
    device.cli(&["restart", "web"]);
    until("the log file to be recreated", || (size(&file) > 0).then_some(()));
    device.sigterm();
    assert!(read(&file).contains("signal 15; shutting down"), "{}", read(&file));
    assert_eq!(device.log(), "", "nothing must be written to standard error");
}

#[test]
#[ignore = "test.sh system"]
fn unwritable_log_disk_is_reported_and_agent_keeps_working() {
    let mut device = Device::new();
    let disk = Disk::mount(&device.path("logs"));
    let file = device.path("logs/agent.log");
    device.set_env("BARGEE_LOG_FILE", file.display().to_string());
    disk.remount("ro");
    device.start();
    device.deploy(&services(&["a", "b"]));
    device.until_running(&["a", "b"]);
    assert!(!file.exists());
    let warnings = device.expect_logged("failed to write the log to", 1);
    assert!(warnings[0].contains("Read-only file system"), "{warnings:?}");
    disk.remount("rw");
    device.engine.close_connections();
    trigger_engine_outage(&device);
    until("logging to resume", || read(&file).contains("Read-only file system").then_some(()));
    let first = read(&file).lines().next().unwrap_or_default().to_owned();
    assert!(first.contains(" lines of this log could not be written: Read-only"), "{first}");

    let before = loop {
        pad_to_page_boundary(&file);
        disk.fill();
        let before = read(&file);
        trigger_engine_outage(&device);
        // If the log file grew although the disk was full, its last page still had free space
        // because the agent logged a line during the test's setup. In that case, fill the disk
        // again.
        if read(&file) == before {
            break before;
        }
        disk.free_space();
    };
    let crashed = device.container("a");
    device.engine.exit(&crashed.name, 1);
    device.until_started_again("a", &crashed);
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    disk.free_space();
    trigger_engine_outage(&device);
    let notice = " of this log could not be written: No space left on device";
    until(format_args!("logging to resume after {before}"), || {
        read(&file).contains(notice).then_some(())
    });
    let after = read(&file);
    assert!(after.starts_with(&before) && after.ends_with('\n'), "{before}---\n{after}");
    assert!(
        after.lines().all(|line| line.contains("info  ") || line.contains("warn  ")),
        "{after}"
    );
    device.kill9();
}

/// Pads the log file to a page boundary, because a file on a full disk can still grow into the rest
/// of its last page.
fn pad_to_page_boundary(file: &Path) {
    let rest = 2 * 4_096 - read(file).len() % 4_096;
    let padding = format!("info  {}\n", "x".repeat(rest - "info  \n".len()));
    OpenOptions::new().append(true).open(file).unwrap().write_all(padding.as_bytes()).unwrap();
}

/// Makes the agent write log lines by taking the engine down and bringing it back.
fn trigger_engine_outage(device: &Device) {
    device.engine.stop_listening(crate::support::scripted_engine::SocketFile::Removed);
    until("the engine to be unreachable", || device.not_ready_reason());
    device.engine.start_listening();
    device.until_ready();
    pause(Duration::from_millis(200));
}
