//! Tests of registries that use a private certificate authority or no TLS at all.

use std::fs;
use std::path::PathBuf;

use super::{from_registry, last_pull, wait_for_pull_error};
use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::registry_proxy::RegistryProxy;
use crate::support::until;

fn deploy_tls_registry(agent: &Agent, front: &RegistryProxy, extra_spec: &str) {
    let host = front.host();
    let text = format!(
        "apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: corp}}\nspec:\n  \
         url: '{host}'\n  {extra_spec}\n"
    );
    agent.run_with_stdin(&["deploy", "-f", "-"], &text).expect(0, &["deploy"]);
}

fn from_front_end(front: &RegistryProxy, name: &str, registry: &Registry, tag: &str) -> Manifest {
    from_registry(name, registry, tag).with("image", front.image(tag))
}

/// Returns the path at which the engine looks for a registry's CA certificate.
fn ca_file_path(engine: &TestEngine, front: &RegistryProxy) -> PathBuf {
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

/// Asserts that the engine trusts a registry's CA certificate exactly as long as a `Registry`
/// manifest configures it.
fn check_custom_ca(kind: Kind) {
    let engine = shared_of(kind);
    let agent = Agent::on(engine);
    let registry = Registry::start();
    registry.publish("2");
    let front = RegistryProxy::tls(&registry);
    let long_backoff =
        from_front_end(&front, "patient", &registry, "2").with("restart.delay", "300s");
    agent.deploy(&[from_front_end(&front, "web", &registry, "1"), long_backoff]);
    let before = wait_for_pull_error(&agent, "web", "tls");
    wait_for_pull_error(&agent, "patient", "tls");

    let ca = agent.data_dir().with_file_name("ca.pem");
    write_file(&ca, &fs::read(RegistryProxy::tls(&Registry::start()).certificate()).unwrap());
    deploy_tls_registry(&agent, &front, &format!("ca: {}", ca.display()));
    agent.until("web", "rejected again", |workload| {
        workload.failure_count > before.failure_count + 1
    });
    assert_eq!(last_pull(&agent, "corp"), "tls");
    agent.until("patient", "retried immediately", |workload| workload.failure_count > 1);
    // The agent reads the CA file again for every pull attempt.
    write_file(&ca, &fs::read(front.certificate()).unwrap());
    agent.until_running(&["web"]);
    deploy_tls_registry(&agent, &front, &format!("ca: {}", front.certificate().display()));
    agent.until_running(&["patient"]);
    assert_eq!(last_pull(&agent, "corp"), "ok");

    agent.deploy(&[from_front_end(&front, "missing", &registry, "none")]);
    wait_for_pull_error(&agent, "missing", "notFound");

    let installed_ca = ca_file_path(engine, &front);
    assert!(installed_ca.exists());
    agent.ok(&["registry", "rm", "corp"]);
    until("the engine's CA file to be removed", || (!installed_ca.exists()).then_some(()));
    registry.publish("3");
    agent.deploy(&[from_front_end(&front, "later", &registry, "3")]);
    wait_for_pull_error(&agent, "later", "tls");
}

/// Asserts that pulls from a registry marked `insecure` work with an untrusted certificate or
/// without TLS, and that other pull errors are still reported correctly.
fn check_insecure(kind: Kind) {
    let agent = Agent::on(shared_of(kind));
    let fronts = [
        ("tls", RegistryProxy::tls as fn(&Registry) -> RegistryProxy),
        ("plain", RegistryProxy::plain),
    ];
    for (name, start) in fronts {
        let registry = Registry::start();
        let front = start(&registry);
        agent.deploy(&[from_front_end(&front, name, &registry, "1")]);
        wait_for_pull_error(&agent, name, "tls");
        deploy_tls_registry(&agent, &front, "insecure: true");
        agent.until_running(&[name]);
        let missing = format!("{name}-missing");
        agent.deploy(&[from_front_end(&front, &missing, &registry, "2")]);
        wait_for_pull_error(&agent, &missing, "notFound");
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn trusts_custom_ca_on_docker() {
    check_custom_ca(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn trusts_custom_ca_on_podman() {
    check_custom_ca(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn trusts_custom_ca_on_containerd() {
    check_custom_ca(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full podman"]
fn pulls_from_insecure_registry_on_podman() {
    check_insecure(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn pulls_from_insecure_registry_on_containerd() {
    check_insecure(Kind::Containerd);
}
