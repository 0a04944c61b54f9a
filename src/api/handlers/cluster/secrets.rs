//! Handlers that list and set the secrets of a cluster. No response has a value.

use super::deploy;
use crate::api::error::{ApiError, ApiResult};
use crate::api::handlers::secrets::secret_key;
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::desired::ClusterDocuments;
use crate::domain::coordinator::admission::{ClusterApply, ClusterRequest};
use crate::domain::coordinator::secrets;
use crate::domain::ids::Source;
use crate::domain::spec::{SecretDocument, SecretValue};

pub fn list(coordinator: &Coordinator) -> ApiResult<Reply> {
    let (all, mut users) =
        coordinator.read(|view| (view.secrets().clone(), secrets::users(view)))?;
    Ok(Reply::list(all.into_iter().map(|(key, secret)| wire::Secret {
        key: key.to_string(),
        version: secret.version.to_string(),
        updated_at: secret.updated_at_ms,
        source: Source::Cluster.as_str().to_owned(),
        used_by: users.remove(&key).unwrap_or_default().into_iter().collect(),
    })))
}

/// Sets the secret `name` to `value`, and updates the workloads and registries that use it.
pub fn set(coordinator: &Coordinator, name: &str, value: Vec<u8>) -> ApiResult<Reply> {
    let value = SecretValue::new(value).map_err(ApiError::invalid)?;
    let secrets = vec![SecretDocument { key: secret_key(name)?, value }];
    let documents = ClusterDocuments { secrets, ..ClusterDocuments::default() };
    let request = ClusterRequest::Apply(ClusterApply { documents, ..ClusterApply::default() });
    Ok(Reply::ok(&deploy::execute(coordinator, request)?))
}
