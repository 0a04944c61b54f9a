//! `bargee doctor` with a real agent process, and without one.

use serde_json::Value;

use crate::support::device::Device;

/// Runs `bargee doctor`, and returns its exit code and the result of each of the checks `names`.
fn doctor<const N: usize>(device: &Device, names: [&str; N]) -> (i32, [String; N]) {
    let output = device.cli(&["doctor", "-o", "json"]);
    let report: Value = serde_json::from_str(&output.out).unwrap();
    let checks = report["items"].as_array().unwrap();
    for check in checks {
        assert_eq!(check["remedy"].is_string(), check["result"] != "ok", "{check}");
    }
    let result = |name| {
        let check = checks.iter().find(|check| check["name"] == name).unwrap();
        check["result"].as_str().unwrap().to_owned()
    };
    (output.code, names.map(result))
}

#[test]
fn doctor_checks_the_device_whether_or_not_the_agent_runs() {
    let mut device = Device::new();
    let (code, results) = doctor(&device, ["agent", "engine", "config"]);
    assert_eq!(code, 1);
    assert_eq!(results, ["error", "ok", "ok"]);

    device.start();
    assert_eq!(doctor(&device, ["agent", "engine", "permissions"]).1, ["ok", "ok", "ok"]);

    device.configure("workers: many\n");
    let (code, results) = doctor(&device, ["agent", "config"]);
    assert_eq!(code, 1);
    assert_eq!(results, ["ok", "error"]);
}
