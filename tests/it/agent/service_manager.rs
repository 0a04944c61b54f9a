//! Tests the notifications that the agent sends to systemd.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::support::device::Device;

#[test]
fn reports_ready_without_an_engine_and_stopping_on_sigterm() {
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
    device.launch();
    assert_eq!(receive(), "READY=1");
    assert_eq!(device.get("/health/live").unwrap().0, 200);
    assert_eq!(device.get("/health/ready").unwrap().0, 503);
    device.sigterm();
    assert_eq!(receive(), "STOPPING=1");
}
