//! Tests `kind: ControlPlane` on a real container engine, with a busybox web server in place of the
//! ioFog Controller.

use std::io::{Read, Write};
use std::net::TcpStream;

use bargee::api::wire::{Health, List, Volume};
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::registry::archive_with_scripts;
use crate::support::{free_port, until};

const IMAGE: &str = "archive.test/iofog/controller:1";

/// A script that stands in for the ioFog Controller. It serves its environment variables at `/env`,
/// and one line per container start at `/starts`.
const CONTROLLER: &str = r#"#!/bin/sh
trap 'exit 0' TERM
echo start >>/db/starts
/busybox mkdir -p /www/api/v3
/busybox cp /db/starts /www
/busybox env >/www/env
echo online >/www/api/v3/status
/busybox httpd -p "$CONSOLE_PORT" -h /www
/busybox httpd -f -p 51121 -h /www &
wait
"#;

/// A script that stands in for `curl` in the health check. It fetches the URL in its last argument.
const CURL: &str = "#!/bin/sh\nfor url; do :; done\nexec /busybox wget -q -O /dev/null \"$url\"\n";

/// Waits until the server on `port` responds to a request for `path`, and returns the body.
fn fetch(port: u16, path: &str) -> String {
    until(format!("{path} on port {port}"), || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        Some(response.split_once("\r\n\r\n")?.1.to_owned())
    })
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn controller_keeps_its_database_until_deleted_with_volumes() {
    let agent = Agent::on(shared());
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_with_scripts(IMAGE, CONTROLLER, &[("curl", CURL)]));
    agent.ok(&["image", "load", file.to_str().unwrap()]);
    let (api, console) = (free_port(), free_port());
    let manifest = json!({
        "apiVersion": "edgelet.iofog.org/v1",
        "kind": "ControlPlane",
        "metadata": {"name": "pot", "namespace": "fog"},
        "spec": {
            "controller": {
                "image": IMAGE, "databasePath": "/db", "hostPort": format!("127.0.0.1:{api}"),
            },
            "console": {"port": 8_009, "hostPort": format!("127.0.0.1:{console}")},
            "auth": {"mode": "external", "issuerUrl": "u", "client": {"id": "a", "secret": "b"}},
        },
    });
    let deploy = |args: &[&str]| agent.run_with_stdin(args, &manifest.to_string()).expect(0, args);

    deploy(&["deploy", "-f", "-", "--wait"]);
    let first = agent.workload("pot");
    assert_eq!(first.health, Some(Health::Healthy));
    let env = fetch(console, "/env");
    for variable in [format!("CONTROLLER_UUID={}", first.uid), "OIDC_CLIENT_SECRET=b".into()] {
        assert!(env.lines().any(|line| line == variable), "{variable} is not in:\n{env}");
    }

    agent.remove(&first.container_id);
    until("the container to be recreated", || (fetch(api, "/starts") != "start\n").then_some(()));
    agent.ok(&["controlplane", "delete"]);
    deploy(&["deploy", "-f", "-"]);
    assert_eq!(fetch(api, "/starts"), "start\n".repeat(3));

    agent.ok(&["controlplane", "delete", "--volumes"]);
    let volumes: List<Volume> = agent.json(&["volume", "ls"]);
    assert!(volumes.items.iter().all(|volume| volume.application != "fog"), "{volumes:?}");
    agent.ok(&["image", "rm", IMAGE]);
}
