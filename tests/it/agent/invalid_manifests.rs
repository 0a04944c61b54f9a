//! Sends invalid and hostile manifests through the CLI and directly to the API. Each must be
//! rejected with its file, line and field, nothing may be applied, and memory use must stay
//! bounded.

use std::fs::File;
use std::io::Write;

use serde_json::Value;

use crate::support::device::{Device, service};

/// The maximum growth of the agent's resident memory while it parses invalid manifests, in KiB.
/// This is a few times the largest request body, and applies to an unoptimized build.
const MAX_GROWTH_KIB: u64 = 16 << 10;

/// An invalid-manifest test case: a description, a function that generates the file, and the
/// substrings expected on one line of the error output.
type Case = (&'static str, fn() -> Vec<u8>, &'static [&'static str]);

const CASES: [Case; 17] = [
    (
        "unknown key",
        || manifest_with("spec: {image: i, comand: [x]}"),
        &[":4: spec.comand:", "command"],
    ),
    ("unknown key on top", || manifest_with("spec: {image: i}\nsepc: {}"), &[":5: sepc:", "spec"]),
    ("wrong type", || manifest_with("spec: {image: i, ports: 80}"), &[":4: spec.ports:"]),
    ("wrong type deep", || manifest_with("spec: {image: i, env: {A: [1]}}"), &[":4: spec.env.A:"]),
    ("missing field", || manifest_with("spec: {}"), &["spec.image:"]),
    ("tab", || manifest_with("spec:\n\timage: i"), &[":5:", "tab"]),
    (
        "duplicate key",
        || manifest_with("spec: {image: i, image: j}"),
        &[":4: spec.image:", "already"],
    ),
    (
        "cpuBind without cpus",
        || manifest_with("spec: {image: i, resources: {cpuBind: true}}"),
        &[":4: spec.resources:", "cpuBind requires cpus"],
    ),
    ("truncated document", || manifest_with("spec: {image: i, command: [a"), &["m.yaml:"]),
    ("another kind", || b"apiVersion: bargee/v1\nkind: Pod\n".to_vec(), &[":2: kind:"]),
    (
        "duplicate names",
        || (service("x") + &service("x")).into_bytes(),
        &[":9: metadata.name:", "already"],
    ),
    ("deep nesting", deep, &["m.yaml:", "deep"]),
    ("deep nesting, closed", deep_and_closed, &["m.yaml:"]),
    ("alias bomb", alias_bomb, &["m.yaml:", "50000"]),
    ("many nodes", many_nodes, &["m.yaml:", "200000"]),
    ("long line", || vec![b'x'; 1_000_000], &["m.yaml:"]),
    ("only brackets", || vec![b'['; 1_000_000], &["m.yaml:"]),
];

/// Returns a manifest with a valid three-line header, followed by `rest` from line 4 on.
fn manifest_with(rest: &str) -> Vec<u8> {
    format!("apiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: x}}\n{rest}\n").into_bytes()
}

fn deep() -> Vec<u8> {
    manifest_with(&format!("spec: {{image: i, env: {}", "{a: ".repeat(10_000)))
}

fn deep_and_closed() -> Vec<u8> {
    manifest_with(&format!("spec: {{image: i, env: {}{}", "[".repeat(40), "]".repeat(40)))
}

fn alias_bomb() -> Vec<u8> {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..=9 {
        let before = format!("*a{}", level - 1);
        let ten = vec![before; 10].join(", ");
        text.push_str(&format!("a{level}: &a{level} [{ten}]\n"));
    }
    text.into_bytes()
}

fn many_nodes() -> Vec<u8> {
    manifest_with(&format!("spec: {{image: i, command: [{}]}}", "a, ".repeat(200_000)))
}

#[test]
fn invalid_manifest_is_reported_with_location_and_nothing_is_applied() {
    let device = Device::running(&["good"]);
    let before = (device.workload("good").generation, device.fingerprint());
    let memory = device.memory_kib("VmHWM");
    let file = device.path("m.yaml");
    for (case, text, parts) in CASES {
        let text = text();
        File::create(&file).unwrap().write_all(&text).unwrap();
        // A valid manifest that is deployed together with an invalid one is not applied either.
        let valid_file = device.path("a.yaml");
        File::create(&valid_file).unwrap().write_all(service("beside").as_bytes()).unwrap();
        let args = ["deploy", "-f", valid_file.to_str().unwrap(), "-f", file.to_str().unwrap()];
        let output = device.cli(&args);
        assert_eq!(output.code, 1, "{case}: {}{}", output.out, output.err);
        assert!(output.err.contains("nothing was applied"), "{case}: {}", output.err);
        let error_line =
            output.err.lines().find(|line| parts.iter().all(|part| line.contains(part)));
        assert!(error_line.is_some(), "{case}: expected {parts:?}: {:.2000}", output.err);
        assert!(
            output.err.len() < 20_000,
            "{case}: the error output is too long: {} bytes",
            output.err.len()
        );

        let (status, body) = device.apply(&String::from_utf8(text).unwrap());
        assert_eq!(status, 422, "{case}: {body}");
        let error: Value = serde_json::from_str(&body).unwrap();
        let details = error["error"]["details"].as_array().unwrap();
        assert!(!details.is_empty() && details.len() <= 21, "{case}: {body:.2000}");
    }
    let grown = device.memory_kib("VmHWM").saturating_sub(memory);
    println!("resident memory grew by {grown} KiB from {memory} KiB");
    assert!(grown < MAX_GROWTH_KIB, "{grown} KiB");
    assert_eq!((device.workload("good").generation, device.fingerprint()), before);
    assert_eq!(device.workloads().len(), 1);
}

#[test]
fn oversized_or_binary_manifest_is_rejected() {
    let device = Device::started();
    let memory = device.memory_kib("VmHWM");
    let huge = service("x") + &"# nothing to see here\n".repeat(500_000);
    assert!(huge.len() > 10 << 20);
    let file = device.path("huge.yaml");
    File::create(&file).unwrap().write_all(huge.as_bytes()).unwrap();
    let output = device.cli(&["deploy", "-f", file.to_str().unwrap()]);
    assert_eq!(output.code, 1, "{}", output.err);
    assert!(output.err.contains("huge.yaml") && output.err.contains("1048576"), "{}", output.err);
    let (status, body) = device.apply(&huge);
    assert_eq!(status, 413, "{body}");
    let binary: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let file = device.path("binary.yaml");
    File::create(&file).unwrap().write_all(&binary).unwrap();
    let output = device.cli(&["deploy", "-f", file.to_str().unwrap()]);
    assert_eq!(output.code, 1, "{}", output.err);
    assert!(output.err.contains("binary.yaml") && output.err.contains("UTF-8"), "{}", output.err);
    let (status, body) = device.post("/v1/deploy/microservices:apply", &binary);
    assert_eq!(status, 422, "{body}");
    assert!(body.contains("UTF-8"), "{body}");
    // Also reject input that is valid UTF-8 but not YAML, and YAML that contains no manifest.
    for text in ["\u{0}\u{1}\u{7f}\u{feff}\u{0}", "# nothing\n", ""] {
        let (status, body) = device.apply(text);
        assert_eq!(status, 422, "{text:?}: {body}");
    }

    let grown = device.memory_kib("VmHWM").saturating_sub(memory);
    println!("resident memory grew by {grown} KiB from {memory} KiB");
    assert!(grown < MAX_GROWTH_KIB, "{grown} KiB");
    assert_eq!(device.workloads().len(), 0);
    assert_eq!(device.engine.containers(), []);
}
