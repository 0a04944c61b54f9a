//! Tests that the secrets in a manifest reach no client with a read-only token.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use crate::support::agent::write_file;
use crate::support::device::{Device, service, workload};
use crate::support::{DEADLINE, until};

fn get_with_token(device: &Device, path: &str, token: &str) -> String {
    let mut stream = UnixStream::connect(device.socket()).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let headers = format!("Host: x\r\nConnection: close\r\nAuthorization: Bearer {token}");
    write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
    response
}

#[test]
fn parse_errors_start_errors_and_labels_show_secrets_only_to_admins() {
    let mut device = Device::new();
    fs::create_dir_all(device.manifests("")).unwrap();
    for (file, env) in [("a.yaml", "env: PW=secret-1"), ("b.yaml", "env: {PW=secret-2: x}")] {
        write_file(&device.manifests(file), workload("bad", "serve", env).as_bytes());
    }
    device.configure("api: {listen: '127.0.0.1:0'}");
    device.start();
    device.deploy(&workload("job", "'refused --password secret-3'", ""));
    device.deploy(&service("web").replace("{name: web}", "{name: web, labels: {auth: secret-4}}"));
    device.until("job", |job| job.last_error.contains("secret-3"));
    until("both files to be rejected", || {
        device.condition("ManifestsRejected").filter(|text| text.matches(".yaml:5").count() == 2)
    });

    let mut paths = vec!["/v1/system/status", "/v1/ms", "/v1/ms/job", "/v1/ms/job/history"];
    paths.extend(["/v1/events?follow=false", "/v1/journal", "/metrics"]);
    if cfg!(feature = "dashboard") {
        paths.extend([
            "/ui/pages/workloads",
            "/ui/pages/workloads/default/job",
            "/ui/pages/workloads/default/web",
        ]);
    }
    let read_all = |token_file: &str| {
        let token = fs::read_to_string(device.data(token_file)).unwrap();
        paths.iter().map(|path| get_with_token(&device, path, token.trim())).collect::<String>()
    };
    let (admin, read_only) = (read_all("token"), read_all("read-token"));
    for secret in ["secret-1", "secret-2", "secret-3", "secret-4"] {
        assert!(admin.contains(secret), "{secret}");
        assert!(!read_only.contains(secret), "{secret}: {read_only}");
    }
    assert!(read_only.contains("a.yaml:5") && read_only.contains("not found in $PATH"));
}
