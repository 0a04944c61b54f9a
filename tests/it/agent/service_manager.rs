//! Tests the notifications and exit codes that a service manager gets from the agent, and the umask
//! that the agent inherits from it.

use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::support::device::Device;

#[test]
fn exits_with_78_on_the_config_or_data_directory_of_a_newer_version() {
    let device = Device::new();
    std::fs::create_dir_all(device.path("data")).unwrap();
    let database = rusqlite::Connection::open(device.data("bargee.db")).unwrap();
    let sql = "CREATE TABLE t (x); PRAGMA application_id = 0x62726765; PRAGMA user_version = 9999";
    database.execute_batch(sql).unwrap();
    drop(database);
    let output = device.fail_to_start();
    assert!(output.code == 78 && output.err.contains("schema version 9999"), "{output:?}");

    device.configure("future: true\n");
    let output = device.fail_to_start();
    assert!(output.code == 78 && output.err.contains("future: is unknown"), "{output:?}");
}

#[test]
fn reports_ready_and_feeds_watchdog_without_an_engine_and_reports_stopping_on_sigterm() {
    let mut device = Device::new();
    let systemd = UnixDatagram::bind(device.path("notify")).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receive = || {
        let mut buffer = [0; 64];
        let length = systemd.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    device.set_env("NOTIFY_SOCKET", device.path("notify").display().to_string());
    device.set_env("BARGEE_ENGINE_URL", format!("unix://{}", device.path("absent").display()));
    // With a timeout of one hour, the watchdog is fed only once, at startup.
    device.set_env("WATCHDOG_USEC", "3600000000");
    device.launch();
    let mut messages = [receive(), receive()];
    messages.sort();
    assert_eq!(messages, ["READY=1", "WATCHDOG=1"]);
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    assert_eq!(device.get("/health/ready").unwrap().0, 503);
    device.sigterm();
    assert_eq!(receive(), "STOPPING=1");
}

#[test]
fn empty_umask_does_not_make_directories_writable_by_others() {
    let mut device = Device::new();
    device.set_env("BARGEE_DATA_DIR", device.path("var/data").display().to_string());
    device.clear_umask();
    device.start();
    let mode = |name: &str| std::fs::metadata(device.path(name)).unwrap().mode() & 0o777;
    assert_eq!(["run", "var", "var/data"].map(mode), [0o755, 0o755, 0o700]);
}
