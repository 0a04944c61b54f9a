//! Tests of the alert webhook with a real HTTP receiver.

use std::thread;

use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;

use crate::support::agent::write_file;
use crate::support::device::{Device, TIMING, workload};
use crate::support::webhook::WebhookReceiver;
use crate::support::{free_port, until};

/// Returns a device whose webhook has a secret URL on `port` and a secret token.
fn device_with_webhook(port: u16) -> Device {
    let device = Device::new();
    let (url, token) = (device.path("url"), device.path("token"));
    write_file(&url, format!("http://127.0.0.1:{port}/secret-path\n").as_bytes());
    write_file(&token, b"secret-token\n");
    device.configure(&format!("alerts: {{urlFile: {url:?}, tokenFile: {token:?}}}"));
    device
}

pub fn crash_three_times(device: &Device, name: &str) {
    let restart = "restart: {delay: 100ms, maxDelay: 100ms, recreate: false}";
    device.deploy(&workload(name, "serve", restart));
    device.until_running(&[name]);
    for _ in 0..3 {
        let before = device.container(name);
        device.engine.exit(&format!("bargee-{name}-"), 1);
        device.until_started_again(name, &before);
    }
}

#[test]
fn crash_loop_is_queued_while_offline_and_a_stalled_receiver_blocks_nothing() {
    let port = free_port();
    let mut device = device_with_webhook(port);
    device.set_timing(Timing { alert_group: Millis(1), retry: Millis(50), ..TIMING });
    device.start();
    crash_three_times(&device, "web");
    let status = until("a failed delivery", || {
        Some(device.cli(&["status"]).out).filter(|out| out.contains("alert webhook failing"))
    });
    assert!(status.contains(&format!(" http://127.0.0.1:{port}/***: ")), "{status}");
    assert!(status.contains("(1 queued, 0 dropped)"), "{status}");

    let receiver = WebhookReceiver::listen(port);
    let labels = &receiver.answer(200)["alerts"][0]["labels"];
    assert_eq!(labels["alertname"], "BargeeWorkloadCrashLooping");
    assert_eq!(labels["workload"], "web");
    until("the delivery to be counted", || {
        let metrics = device.get("/metrics")?.1;
        metrics.contains("\nbargee_alerts_sent_total{node=\"device\"} 1\n").then_some(())
    });

    crash_three_times(&device, "db");
    let stalled = receiver.next_request();
    assert_eq!(stalled.url(), "/secret-path");
    assert!(stalled.headers().iter().any(|header| header.value == "Bearer secret-token"));
    assert!(!device.cli(&["status"]).out.contains("alert webhook failing"));
    device.sigterm();
    let log = device.log();
    assert!(log.contains("failed to send alerts"), "{log}");
    assert!(!log.contains("secret-") && !log.contains("timed out"), "{log}");
}

#[test]
fn alerts_test_sends_a_firing_and_a_resolved_alert_and_reports_a_refusal() {
    let port = free_port();
    let (device, receiver) = (device_with_webhook(port), WebhookReceiver::listen(port));
    thread::scope(|scope| {
        let accepted = scope.spawn(|| device.cli(&["alerts", "test"]));
        assert_eq!(receiver.answer(200)["status"], "firing");
        assert_eq!(receiver.answer(204)["status"], "resolved");
        assert_eq!(accepted.join().unwrap().code, 0);

        let refused = scope.spawn(|| device.cli(&["alerts", "test"]));
        receiver.answer(403);
        let refused = refused.join().unwrap();
        assert!(refused.code == 1 && refused.err.contains("403 Forbidden"), "{refused:?}");
    });
    write_file(&device.path("url"), b"secret-path");
    for output in [device.cli(&["config", "check"]), device.fail_to_start()] {
        assert!(output.code == 1 && output.err.contains("alerts.urlFile: "), "{output:?}");
        assert!(!output.err.contains("secret-path"), "{output:?}");
    }
}
