//! Tests that the download of a model or knowledge base survives a crash of the agent.

use std::fs;

use crate::support::device::{Device, workload};
use crate::support::model_registry::{Layer, ModelRegistry, model_manifests, sha256};
use crate::support::until;

#[test]
fn download_resumes_after_kill9() {
    const RECEIVED_BYTES: usize = 100_000;
    let weights: Vec<u8> = (0..=250).cycle().take(3 * RECEIVED_BYTES).collect();
    let registry = ModelRegistry::start();
    registry.publish_artifact("acme/m", "1", &[Layer::file("weights", weights.clone())]);
    registry.stall_after(RECEIVED_BYTES);
    let mut device = Device::started();
    let web = workload("web", "serve", "models: {bindPath: /models, items: [{name: m}]}");
    device.deploy(&format!("{}{web}", model_manifests(&registry.host(), "m", "1")));
    let partial = sha256(&weights).replace("sha256:", "catalog/downloads/model-m/partial/");
    until("the first bytes of the model", || {
        fs::read(device.data(&partial)).ok().filter(|bytes| bytes.len() == RECEIVED_BYTES)
    });
    assert!(device.engine.containers().is_empty());

    device.kill9();
    registry.resume();
    device.start();
    device.until_running(&["web"]);
    assert_eq!(registry.download_offsets(), [0, RECEIVED_BYTES]);
    let mounted = format!("catalog/mounts/{}-models/m/weights", device.workload("web").uid);
    assert!(fs::read(device.data(&mounted)).unwrap() == weights);
}
