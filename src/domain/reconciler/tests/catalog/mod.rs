//! Tests models and knowledge bases: their declarations, their downloads, and the workloads that
//! mount them.

use super::*;
use crate::domain::ids::Source;
use crate::domain::protocol::Rejection;
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::{CatalogItem, CatalogMount, ItemKey, ItemKind, ItemSpec};
use crate::domain::status::{CatalogWait, ItemErrorReason, ItemState};

mod declarations;
mod downloads;
mod mounts;
mod random_walk;

const MINUTE: u64 = 60_000;
const OFFLINE: ItemErrorReason = ItemErrorReason::Pull(PullErrorReason::Connect);
const DENIED: ItemErrorReason = ItemErrorReason::Pull(PullErrorReason::Auth);

fn label(text: &str) -> DnsLabel {
    DnsLabel::parse(text).unwrap()
}

fn key(name: &str) -> ItemKey {
    ItemKey { kind: ItemKind::Model, name: label(name) }
}

/// Returns a local model from the built-in Hugging Face registry.
fn model(name: &str, revision: &str) -> CatalogItem {
    let spec = ItemSpec {
        registry: label("huggingface"),
        repo: format!("acme/{name}"),
        revision: Some(revision.to_owned()),
        files: Vec::new(),
        format: None,
    };
    CatalogItem { key: key(name), spec, source: Source::Local, origin: None, controller_id: None }
}

fn mount_models(spec: &mut Spec, names: &[&str], read_only: bool) {
    let items = names.iter().map(|name| label(name)).collect();
    let mount = CatalogMount { bind_path: "/models".to_owned(), read_only, items };
    spec.catalog.extend((!names.is_empty()).then_some((ItemKind::Model, mount)));
}

/// Returns the workload `web`, which mounts the given models read-only.
fn web(image: &str, models: &[&str]) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        image.clone_into(&mut spec.image);
        mount_models(spec, models, true);
    })
}

/// Deploys `web` with the model `a`, whose content is `a1`, and lets it become stable.
fn with_running_web(mut world: World) -> World {
    world.deploy(&[model("a", "1")], &[&web("web:1", &["a"])]).unwrap();
    world.end_item_pull("a", Ok("a1"));
    world.advance(MINUTE);
    assert_eq!(world.state("web"), State::RunningOk);
    world
}

/// Returns one test world for each way in which engines restart a container.
fn on_both_engines() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(with_running_web)
}

impl World {
    /// Applies models, knowledge bases and workloads together. Returns the change to each model
    /// or knowledge base.
    fn deploy(
        &mut self,
        items: &[CatalogItem],
        manifests: &[&Arc<WorkloadManifest>],
    ) -> Result<Vec<Change>, Rejection> {
        let Request::Apply(apply) = self.build_apply(manifests) else { unreachable!() };
        match self.send_request(Request::Apply(Apply { items: items.to_vec(), ..apply })) {
            Response::Applied(.., items) => Ok(items.iter().map(|item| item.change).collect()),
            Response::Rejected(rejection) => Err(rejection),
            other => panic!("{other:?}"),
        }
    }

    fn request_catalog(&mut self, request: CatalogRequest) -> Response {
        self.send_request(Request::Catalog(request))
    }

    fn item_state(&self, name: &str) -> ItemState {
        let mut all = self.status.catalog.iter();
        all.find(|status| status.item.key == key(name)).unwrap().state.clone()
    }

    fn item_names(&self) -> Vec<&str> {
        self.status.catalog.iter().map(|status| status.item.key.name.as_str()).collect()
    }

    /// Returns the names of the models and knowledge bases that are being downloaded, oldest
    /// download first.
    fn pulled_items(&self) -> Vec<&str> {
        self.catalog.pulls.values().map(|pull| pull.key.name.as_str()).collect()
    }

    /// Returns the digests of the contents in all mounted directories.
    fn mounted(&self) -> Vec<&str> {
        let contents = self.catalog.mounts.values().flat_map(|mount| mount.items.values());
        contents.map(|digest| digest.as_str()).collect()
    }

    fn contents_on_disk(&self) -> Vec<&str> {
        self.catalog.contents.iter().map(|digest| digest.as_str()).collect()
    }

    /// Returns the images of the running containers.
    fn live_images(&self) -> Vec<&str> {
        let all = self.engine.model.containers.values();
        all.filter(|container| container.state.is_live()).map(|live| &*live.image).collect()
    }

    fn reboot_device(&mut self) {
        self.cut_power();
        self.crash_and_restart();
    }

    /// Applies the directory layouts that the test was holding back, and stops holding back new
    /// ones.
    fn release_layouts(&mut self) {
        self.catalog.holds_layouts = false;
        self.apply_layout();
        self.advance(0);
    }
}
