//! Tests that the agent's own connections use the proxy in `HTTPS_PROXY`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;

use super::alerts::crash_three_times;
use crate::support::device::{Device, TIMING, service};
use crate::support::scripted_engine::IMAGE;
use crate::support::until;

#[test]
fn registry_and_webhook_are_reached_through_the_proxy() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.set_nonblocking(true).unwrap();
    let mut device = Device::new();
    device.set_timing(Timing { alert_group: Millis(1), ..TIMING });
    device.set_env("HTTPS_PROXY", format!("http://{}", proxy.local_addr().unwrap()));
    device.set_env("BARGEE_IMAGES_DOWNLOAD", "agent");
    // Only a proxy could resolve these names.
    device.set_env("BARGEE_ALERTS_URL", "https://hooks.invalid/alerts");
    device.start();
    crash_three_times(&device, "db");
    let manifest = service("web").replace(IMAGE, "registry.invalid/web:1");
    device.deploy(&manifest.replace("never", "missing"));
    let tunnels = |host| format!("CONNECT {host}.invalid:443 HTTP/1.1");
    let mut missing = BTreeSet::from(["registry", "hooks"].map(tunnels));
    until("both tunnels", || {
        let (client, _) = proxy.accept().ok()?;
        missing.remove(&BufReader::new(client).lines().next()?.ok()?);
        missing.is_empty().then_some(())
    });
}
