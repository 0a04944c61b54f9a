//! Compares bargee with Docker Compose for the keys that the host's Docker is too old for.

use super::guest::Guest;
use crate::e2e::compose::{compare, describe};
use crate::support::docker_api::DockerApi;
use crate::support::engine::Kind;

#[test]
#[ignore = "test.sh --full systemd"]
fn containers_with_recent_keys_equal_those_of_docker_compose() {
    if Kind::from_env() != Kind::Docker {
        return;
    }
    let (guest, copies) = (Guest::with_agent(), tempfile::tempdir().unwrap());
    let (directory, socket) = (copies.path().join("recent"), guest.host_path("/run/docker.sock"));
    let differences = compare("recent", &directory, &socket, || {
        guest.copy(&directory, "/root/recent");
        guest.ok("bargee deploy --wait -f /root/recent");
        let docker = DockerApi::new(&socket);
        let containers = ["job", "reader"].map(|name| {
            let id = guest.ok(&format!("docker ps -aq --filter label=bargee.name={name}"));
            let inspect = docker.container(&id).unwrap().inspect;
            (name.to_owned(), describe(&docker, &inspect, &directory))
        });
        containers.into()
    });
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
