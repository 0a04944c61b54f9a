//! A builder of workload manifests for tests.

use serde_json::{Value, json};

use super::engine::IMAGE;

/// The manifest of one workload. By default it uses the host network and never pulls its image.
#[derive(Clone, PartialEq, Debug)]
pub struct Manifest(Value);

impl Manifest {
    /// Returns a workload that runs `command`.
    pub fn new(name: &str, command: &[&str]) -> Self {
        Self(json!({
            "apiVersion": "bargee/v1",
            "kind": "Workload",
            "metadata": {"name": name},
            "spec": {"image": IMAGE, "pull": "never", "command": command, "network": "host"},
        }))
    }

    /// Returns a workload that runs `line` with `sh -c`.
    pub fn shell(name: &str, line: &str) -> Self {
        Self::new(name, &["sh", "-c", line])
    }

    /// Returns a workload that runs until it receives SIGTERM, and then exits immediately.
    pub fn service(name: &str) -> Self {
        Self::shell(name, "trap 'exit 0' TERM; sleep 100000 & wait")
    }

    /// Returns a job that exits with code 0 and is not restarted.
    pub fn job(name: &str) -> Self {
        Self::shell(name, "exit 0").restart("on-failure")
    }

    /// Sets a field of the workload's spec, given as a dotted path such as `restart.delay`.
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        let path = format!("/spec/{}", field.replace('.', "/"));
        let (outer, name) = path.rsplit_once('/').unwrap();
        if self.0.pointer(outer).is_none() {
            let (spec, outer) = outer.rsplit_once('/').unwrap();
            self.0.pointer_mut(spec).unwrap()[outer] = json!({});
        }
        self.0.pointer_mut(outer).unwrap()[name] = value.into();
        self
    }

    /// Removes a top-level field of the workload's spec.
    pub fn without(mut self, field: &str) -> Self {
        self.0["spec"].as_object_mut().unwrap().remove(field);
        self
    }

    /// Sets the workload's restart policy.
    pub fn restart(self, policy: &str) -> Self {
        self.with("restart.policy", policy)
    }

    /// Sets the workload's restart delay to one second.
    pub fn fast_restart(self) -> Self {
        self.with("restart.delay", "1s")
    }

    /// Attaches the workload to its application's bridge network.
    pub fn bridged(self) -> Self {
        self.with("network", "bridge")
    }

    /// Sets the application that the workload belongs to.
    pub fn application(mut self, application: &str) -> Self {
        self.0["metadata"]["application"] = application.into();
        self
    }

    /// Sets a label on the workload manifest.
    pub fn label(mut self, name: &str, value: &str) -> Self {
        self.0["metadata"]["labels"][name] = value.into();
        self
    }

    /// Returns a YAML stream that contains all of `manifests`.
    pub fn to_yaml(manifests: &[Self]) -> String {
        manifests.iter().map(|manifest| format!("---\n{}\n", manifest.0)).collect()
    }
}
