//! Tests of an agent that is configured to serve HTTPS.

use std::fs;

use crate::support::certificates::Certificates;
use crate::support::device::{Device, service};

#[test]
fn agent_serves_interactive_exec_over_https_and_needs_its_key_to_start() {
    let certificates = Certificates::new();
    let Certificates { ca, server_cert, server_key, .. } = &certificates;
    let mut device = Device::new();
    device.configure(&format!(
        "api: {{listen: '127.0.0.1:0', certFile: {server_cert:?}, keyFile: {server_key:?}}}"
    ));
    device.start();
    device.deploy(&service("web"));
    device.until_running(&["web"]);
    let line = device.expect_logged("on TCP address ", 1).remove(0);
    let port = line.trim().rsplit_once(':').unwrap().1;
    let command = format!(
        "--host https://localhost:{port} --ca-file {} --token-file {} exec -i web echo hello",
        ca.display(),
        device.data("token").display()
    );
    let output = device.cli_with_stdin(&command.split(' ').collect::<Vec<_>>(), b"input");
    assert_eq!((output.code, output.out.as_str()), (0, "hello\n"), "{output:?}");

    device.sigterm();
    fs::remove_file(server_key).unwrap();
    let output = device.fail_to_start();
    assert!(output.err.contains(&format!("failed to load {}", server_key.display())), "{output:?}");
}
