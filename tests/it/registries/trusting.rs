//! Registries whose certificate no engine knows by itself, or that have none.

use std::fs;
use std::path::PathBuf;

use super::{failing, last_pull, of};
use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::front::Front;
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::until;

fn declare(agent: &Agent, front: &Front, more: &str) {
    let host = front.host();
    let text = format!(
        "apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: corp}}\nspec:\n  \
         url: '{host}'\n  {more}\n"
    );
    agent.run_with(&["deploy", "-f", "-"], &text).expect(0, &["deploy"]);
}

fn at(front: &Front, name: &str, registry: &Registry, tag: &str) -> Manifest {
    of(name, registry, tag).with("image", front.image(tag))
}

/// Where the engine is told of a registry.
fn settings(engine: &TestEngine, front: &Front) -> PathBuf {
    match engine.kind() {
        Kind::Docker => PathBuf::from("/etc/docker/certs.d").join(front.host()).join("bargee.crt"),
        Kind::Podman => {
            PathBuf::from("/etc/containers/certs.d").join(front.host()).join("bargee.crt")
        }
        Kind::Containerd => {
            engine.directory().join("certs.d").join(front.host()).join("bargee.crt")
        }
    }
}

/// The engine trusts what is declared, for as long as it is.
fn check(kind: Kind) {
    let engine = shared_of(kind);
    let agent = Agent::on(engine);
    let registry = Registry::start();
    registry.publish("2");
    let front = Front::tls(&registry);
    let patient = at(&front, "patient", &registry, "2").with("restart.delay", "300s");
    agent.deploy(&[at(&front, "web", &registry, "1"), patient]);
    let before = failing(&agent, "web", "tls");
    failing(&agent, "patient", "tls");

    let ca = agent.data_dir().with_file_name("ca.pem");
    write_file(&ca, &fs::read(Front::tls(&Registry::start()).certificate()).unwrap());
    declare(&agent, &front, &format!("ca: {}", ca.display()));
    agent.until("web", "refused again", |one| one.failure_count > before.failure_count + 1);
    assert_eq!(last_pull(&agent, "corp"), "tls");
    agent.until("patient", "tried at once", |one| one.failure_count > 1);
    // The file is read at each try.
    write_file(&ca, &fs::read(front.certificate()).unwrap());
    agent.until_running(&["web"]);
    declare(&agent, &front, &format!("ca: {}", front.certificate().display()));
    agent.until_running(&["patient"]);
    assert_eq!(last_pull(&agent, "corp"), "ok");

    agent.deploy(&[at(&front, "missing", &registry, "none")]);
    failing(&agent, "missing", "notFound");

    let settings = settings(engine, &front);
    assert!(settings.exists());
    agent.ok(&["registry", "rm", "corp"]);
    until("the engine's file to be gone", || (!settings.exists()).then_some(()));
    registry.publish("3");
    agent.deploy(&[at(&front, "later", &registry, "3")]);
    failing(&agent, "later", "tls");
}

/// What is insecure is taken as it is, and its own troubles are told.
fn check_insecure(kind: Kind) {
    let agent = Agent::on(shared_of(kind));
    let fronts =
        [("tls", "tls", Front::tls as fn(&Registry) -> Front), ("plain", "connect", Front::plain)];
    for (name, class, start) in fronts {
        let registry = Registry::start();
        let front = start(&registry);
        agent.deploy(&[at(&front, name, &registry, "1")]);
        failing(&agent, name, class);
        declare(&agent, &front, "insecure: true");
        agent.until_running(&[name]);
        let missing = format!("{name}-missing");
        agent.deploy(&[at(&front, &missing, &registry, "2")]);
        failing(&agent, &missing, "notFound");
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn a_ca_on_docker() {
    check(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn a_ca_on_podman() {
    check(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn a_ca_on_containerd() {
    check(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full podman"]
fn an_insecure_one_on_podman() {
    check_insecure(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn an_insecure_one_on_containerd() {
    check_insecure(Kind::Containerd);
}
