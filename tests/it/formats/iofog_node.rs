//! Checks that a data directory with schema version 12 keeps its workloads from the ioFog
//! Controller, its `ControlPlane`, and its models and knowledge bases.

use std::fs;

use bargee::domain::ids::Source;
use bargee::domain::spec::hash::spec_hash;
use bargee::domain::spec::{CaCertificate, RegistryKind};
use bargee::store::OpenedStore;

use super::{DataDir, record};

fn assert_desired_state(opened: &OpenedStore) {
    let managed = record(opened, "shop/managed");
    assert_eq!(managed.source, Source::Managed);
    assert_eq!(managed.manifest.spec.registry.as_ref().unwrap().as_str(), "iofog-3");
    assert_eq!(record(opened, "default/pot").source, Source::ControlPlane);
    let mounted = record(opened, "shop/adopted").manifest.spec.catalog_items();
    let mounted: Vec<_> = mounted.map(|key| key.to_string()).collect();
    assert_eq!(mounted, ["model/ready", "knowledge/pending"]);

    let registries: Vec<_> = opened.registries.values().collect();
    let [hub, remote] = registries[..] else { panic!("{registries:?}") };
    assert_eq!((hub.kind, remote.source), (RegistryKind::HuggingFace, Source::Managed));
    assert!(matches!(remote.ca, Some(CaCertificate::Pem(_))), "{remote:?}");

    let items = opened.catalog.values().map(|stored| {
        let size = stored.content.as_ref().map(|content| content.total_bytes);
        (stored.item.key.name.as_str(), stored.item.source, size, stored.needs_pull)
    });
    let expected = [
        ("ready", Source::Local, Some(612), false),
        ("remote", Source::Managed, Some(612), true),
        ("pending", Source::Local, None, true),
    ];
    assert_eq!(items.collect::<Vec<_>>(), expected);
}

#[test]
fn iofog_sources_and_catalog_items_are_loaded() {
    let directory = DataDir::copy_of("data-dir-v12");
    let opened = directory.open();
    assert_eq!(opened.notices, [""; 0]);
    assert_desired_state(&opened);
    for record in &opened.records {
        let container = record.current.as_ref().unwrap();
        assert_eq!(container.spec_hash, spec_hash(&record.manifest), "{}", record.manifest.key);
    }
    let adopted = record(&opened, "shop/adopted").current.as_ref().unwrap();
    assert_eq!(adopted.adopted_from.as_ref().unwrap().as_str(), "earlier-uid");
}

#[test]
fn iofog_sources_and_catalog_items_are_restored_from_the_backup() {
    let directory = DataDir::copy_of("data-dir-v12");
    fs::remove_file(directory.file("bargee.db")).unwrap();
    assert_desired_state(&directory.open());
}
