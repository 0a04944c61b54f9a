//! Tests of downloading and mounting models and knowledge bases, against a fake registry and
//! without an agent.

mod connections;
mod downloads;
mod layout;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use bargee::catalog::Catalog;
use bargee::domain::ids::{ContentDigest, DnsLabel, Uid};
use bargee::domain::protocol::catalog::{CatalogLayout, ItemPull, MountContents, MountKey};
use bargee::domain::spec::{ItemKey, ItemKind, ItemSpec, Registry, RegistryKind};
use bargee::domain::status::{ItemContent, ItemErrorReason};
use bargee::os::cancel::Cancel;
use tempfile::TempDir;

use crate::support::model_registry::{Layer, ModelRegistry};

const REPO: &str = "acme/m";

/// An empty model store, a fake registry server, and a request to pull a model named `m` from it.
struct Fixture {
    catalog: Catalog,
    registry: ModelRegistry,
    request: ItemPull,
    directory: TempDir,
}

impl Fixture {
    fn new(registry: ModelRegistry) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let spec = ItemSpec {
            registry: label("r"),
            repo: REPO.to_owned(),
            revision: None,
            files: Vec::new(),
            format: None,
        };
        let key = ItemKey { kind: ItemKind::Model, name: label("m") };
        // With `insecure`, each pull skips reading the system's trust store.
        let settings = Registry { insecure: true, ..Registry::new(label("r"), registry.host()) };
        let request = ItemPull { key, spec, registry: settings };
        let catalog = Catalog::new(directory.path().join("catalog"));
        Self { catalog, registry, request, directory }
    }

    /// Returns a fixture whose registry has an OCI artifact with `layers`.
    fn oci(layers: &[Layer]) -> Self {
        let fixture = Self::new(ModelRegistry::start());
        fixture.registry.publish_artifact(REPO, "latest", layers);
        fixture
    }

    /// Returns a fixture whose registry is a Hugging Face Hub that has a model with `files`.
    fn hub(files: &[(&str, &[u8])]) -> Self {
        let mut fixture = Self::new(ModelRegistry::start());
        fixture.registry.publish_repository(REPO, files);
        fixture.request.registry.kind = RegistryKind::HuggingFace;
        fixture
    }

    fn pull(&self) -> ItemContent {
        self.catalog.pull(&self.request, &mut |_| {}, &Cancel::default()).unwrap()
    }

    #[track_caller]
    fn failure(&self) -> ItemErrorReason {
        let error = self.catalog.pull(&self.request, &mut |_| {}, &Cancel::default()).unwrap_err();
        // The test runner shows this if the caller's assertion fails.
        eprintln!("{error}");
        error.reason
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.directory.path().join("catalog").join(relative)
    }

    /// Pulls and mounts the model, and returns its files as `path=content`.
    fn pull_files(&self) -> Vec<String> {
        let outcome = self.catalog.apply_layout(&layout(&self.pull().digest, false));
        assert_eq!(outcome, Default::default());
        self.mounted_files()
    }

    fn mounted(&self, path: &str) -> PathBuf {
        self.catalog.mount_path(&mount_key()).join("m").join(path)
    }

    fn mounted_files(&self) -> Vec<String> {
        let root = self.mounted("");
        let all = glob::glob(&format!("{}**/*", root.display())).unwrap().map(Result::unwrap);
        let describe = |path: PathBuf| {
            let name = path.strip_prefix(&root).unwrap().display();
            format!("{name}={:.8}", fs::read_to_string(&path).unwrap())
        };
        let mut files: Vec<String> = all.filter(|path| path.is_file()).map(describe).collect();
        files.sort();
        files
    }
}

fn label(text: &str) -> DnsLabel {
    DnsLabel::parse(text).unwrap()
}

fn mount_key() -> MountKey {
    (Uid::new("u"), ItemKind::Model)
}

/// Returns a desired disk state that keeps only the download `digest`, and mounts it as a model
/// named `m`.
fn layout(digest: &ContentDigest, is_writable: bool) -> CatalogLayout {
    let items = BTreeMap::from([(label("m"), digest.clone())]);
    CatalogLayout {
        contents: [digest.clone()].into(),
        mounts: [(mount_key(), Some(MountContents { items, is_writable }))].into(),
        ..empty_layout()
    }
}

/// Returns a desired disk state with no downloads and no mounts, so applying it deletes all files.
fn empty_layout() -> CatalogLayout {
    CatalogLayout { may_delete_contents: true, may_delete_mounts: true, ..Default::default() }
}
