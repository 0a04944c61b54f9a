//! Tests of mounting models from real registries into containers on a real container engine.

use serde_json::json;

use crate::support::agent::Agent;
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::model_registry::{Layer, model_manifests};
use crate::support::until;

/// Deploys `documents`, and a workload named `web` that mounts a model named `m` below `/models`.
fn deploy_with_workload(agent: &Agent, documents: &str) {
    let mount = json!({"bindPath": "/models", "items": [{"name": "m"}]});
    let workload = Manifest::to_yaml(&[Manifest::service("web").with("models", mount)]);
    let args = ["deploy", "-f", "-"];
    agent.run_with_stdin(&args, &format!("{documents}{workload}")).expect(0, &args);
}

fn shell(agent: &Agent, script: &str) -> String {
    agent.run(&["exec", "web", "--", "sh", "-c", script]).out
}

#[test]
#[ignore = "test.sh smoke"]
fn model_reaches_a_container_and_is_updated_without_a_restart() {
    let registry = DockerRegistry::start();
    let labels = Layer::archive(&[("labels/en", "cat\n")]);
    registry.push("acme/m", "1", &[labels.clone(), Layer::file("weights", "old\n")]);
    registry.push("acme/m", "2", &[labels, Layer::file("weights", "new\n")]);
    let agent = Agent::on(shared());
    deploy_with_workload(&agent, &model_manifests(&registry.host, "m", "1"));
    agent.until_running(&["web"]);
    let before = agent.container("web");
    let read = "cd /models/m; echo overwritten >weights; cat labels/en weights";
    assert_eq!(shell(&agent, read), "cat\nold\n");

    deploy_with_workload(&agent, &model_manifests(&registry.host, "m", "2"));
    until("the new weights", || (shell(&agent, read) == "cat\nnew\n").then_some(()));
    let after = agent.container("web");
    assert_eq!((after.id, after.started_at), (before.id, before.started_at));
}

#[test]
#[ignore = "test.sh --full docker"]
fn model_from_hugging_face_reaches_a_container() {
    let agent = Agent::on(shared());
    let model = "apiVersion: bargee/v1\nkind: Model\nmetadata: {name: m}\nspec:\n  \
                 registry: huggingface\n  repo: sentence-transformers/all-MiniLM-L6-v2\n  \
                 files: ['1_Pooling/*', model.safetensors]\n";
    deploy_with_workload(&agent, model);
    agent.until_running(&["web"]);
    let config = shell(&agent, "cat /models/m/1_Pooling/config.json");
    assert!(config.contains(r#""word_embedding_dimension": 384"#), "{config}");
    assert_eq!(shell(&agent, "wc -c </models/m/model.safetensors").trim(), "90868376");
}
