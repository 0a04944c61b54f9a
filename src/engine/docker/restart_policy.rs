//! Finds and resets restart policies that were set outside the agent, as `docker update` does.

use std::fs;

use serde_json::json;

use super::transport::{ApiRequest, TimeoutClass};
use super::{Docker, url, wire};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::ContainerNotFound;
use crate::domain::runtime::{ContainerSummary, EngineResult};

impl Docker {
    /// Avoids an inspect for each container: Podman can filter its list by the restart policy, and
    /// Docker keeps the policy in a file.
    pub(in crate::engine) fn keep_if_restart_policy_possible(
        &self,
        containers: &mut Vec<&ContainerSummary>,
    ) {
        if containers.is_empty() {
            return;
        }
        if self.is_podman() {
            let filter = json!({"restart-policy": wire::RESTARTING_POLICIES}).to_string();
            let target = format!("/libpod/containers/json?all=1&filters={}", url::escape(&filter));
            let request = ApiRequest::get("list containers", "", target);
            if let Ok(found) = self.transport.get_json::<Vec<wire::IdResponse>>(&request) {
                containers.retain(|own| found.iter().any(|other| other.id == own.id.as_str()));
            }
            return;
        }
        let root = self.data_root.lock().clone();
        let may_have_policy = |id: &ContainerId| {
            let bytes = fs::read(root.join("containers").join(id.as_str()).join("hostconfig.json"));
            let config = bytes.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
            config.is_none_or(|config: wire::HostConfig| config.restart_policy.restarts())
        };
        containers.retain(|own| root.is_absolute() && may_have_policy(&own.id));
    }

    pub(in crate::engine) fn reset_restart_policy(&self, id: &ContainerId) -> EngineResult<()> {
        // Podman got this endpoint in 5.1, together with the ability to change the policy.
        let target = format!("{}/update", url::container(id.as_str()));
        let request = ApiRequest::post("reset the restart policy of", id.as_str(), target)
            .json(json!({"RestartPolicy": {"Name": "no"}}))
            .with_timeout_class(TimeoutClass::Read);
        let errors = [(404, ContainerNotFound)];
        self.transport.call(&request)?.check(&request, &[200], &errors).map(drop)
    }
}
