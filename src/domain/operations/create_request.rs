//! Builds the request to create a workload's container from the reconciler's state.

use std::sync::Arc;

use crate::domain::ids::{EngineKind, ImageId};
use crate::domain::ports;
use crate::domain::protocol::CreateRequest;
use crate::domain::record::ContainerRecord;
use crate::domain::spec::WorkloadManifest;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// Describes how to create `container` for a workload, on an engine of the given kind.
pub(crate) fn create_request(
    cx: &Cx,
    workload: &Workload,
    container: ContainerRecord,
    engine: Option<EngineKind>,
) -> CreateRequest {
    let (env, mut manifest) = (&cx.env, workload.manifest_for_create(&container.gpus));
    let owners = manifest.spec.namespace_owners();
    let namespace_owners =
        owners.filter_map(|name| workload.running_namespace_owner(name)).cloned().collect();
    let mut former_tag = None;
    if let Some(digest) = &container.repo_digest {
        former_tag = Some(manifest.spec.image.clone()).filter(|image| !image.contains('@'));
        Arc::make_mut(&mut manifest).spec.image.clone_from(digest);
    }
    ignore_unrelated_alternate(cx, &mut manifest);
    CreateRequest {
        name: container.name,
        manifest,
        image_id: container.image_id.map(ImageId::new),
        digest: workload.next_image().digest,
        is_deployed: workload.recreates_same_revision()
            || workload.record().observed_generation == workload.record().generation,
        former_tag,
        ports_to_check: ports::ports_to_check(cx, workload),
        uid: workload.uid().clone(),
        key: workload.key().clone(),
        source: workload.record().source,
        generation: container.generation,
        spec_hash: container.spec_hash,
        auto_remove: workload.is_auto_removed(),
        namespace_owners,
        gpus: container.gpus,
        store: env.store.clone(),
        node: env.node.clone(),
        cluster_identifier: env.cluster_identifier.clone().filter(|_| workload.is_from_cluster()),
        engine,
    }
}

/// Removes the alternate name from `manifest` if an unrelated workload has that name, so that the
/// container does not mount the volumes of that workload.
fn ignore_unrelated_alternate(cx: &Cx, manifest: &mut Arc<WorkloadManifest>) {
    let mut alternates = cx.workloads.alternates(manifest);
    if alternates.any(|other| !manifest.is_alternate_of(&other.record().manifest))
        && let Some(compose) = &mut Arc::make_mut(manifest).spec.compose
        && let Some(name) = compose.alternate_name.take()
    {
        for owners in compose.anonymous_volumes.values_mut() {
            owners.retain(|owner| *owner != name);
        }
    }
}
