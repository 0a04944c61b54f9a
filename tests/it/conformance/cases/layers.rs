//! Conformance cases for loading an image from layer files, and for exporting its layers.

use std::fs;
use std::io::Write;

use bargee::domain::runtime::{EngineErrorKind, EngineResult};
use bargee::domain::spec::Digest;
use bargee::engine::{ImageLoad, LayerData};
use bargee::os::cancel::Cancel;

use super::inventory::IMAGE_CASES;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{container, read_log, run_to_exit, with_spec};
use crate::support::images::{TestImage, noise};

/// Loads `image` without its first `present` layers. Every second layer is compressed.
fn load(
    engine: &EngineUnderTest,
    name: &str,
    image: &TestImage,
    (base, present): (Option<&str>, usize),
) -> EngineResult<String> {
    let directory = tempfile::tempdir().unwrap();
    let mut layers = vec![LayerData::Present; present];
    for (index, layer) in image.layers.iter().enumerate().skip(present) {
        let path = directory.path().join(index.to_string());
        let mut file = fs::File::create(&path).unwrap();
        file.write_all([&layer.blob, &layer.tar][index % 2]).unwrap();
        layers.push(LayerData::File(path));
    }
    engine
        .load_image(&ImageLoad { name, config: &image.config(), base, layers }, &Cancel::default())
}

/// Returns the `wanted` layers of an image, and checks that the export leaves no other file.
fn export(engine: &EngineUnderTest, id: &str, wanted: &[Digest]) -> Vec<Vec<u8>> {
    let directory = tempfile::tempdir().unwrap();
    let got = engine.export_layers(id, wanted, directory.path(), &Cancel::default()).unwrap();
    assert_eq!(got, wanted);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), wanted.len());
    let read = |layer: &Digest| {
        let tar = fs::read(directory.path().join(format!("{}.tar", layer.hex()))).unwrap();
        assert_eq!(&Digest::of(&tar), layer);
        tar
    };
    wanted.iter().map(read).collect()
}

fn remove(engine: &EngineUnderTest, id: &str) {
    let image = engine.images().unwrap().into_iter().find(|image| image.id == id);
    engine.remove_image(&image.unwrap()).unwrap();
}

pub fn updates_pulled_image_without_the_layers_that_it_has(engine: &EngineUnderTest) {
    let _exclusive = IMAGE_CASES.lock();
    let name = &engine.pullable_image().image;
    engine.pull(name.as_str(), &Cancel::default(), &mut |_| {}).unwrap();
    let first = engine.image_id(name).unwrap().unwrap();
    let pulled = engine.image_layers(&first).unwrap().unwrap();
    let base = export(engine, &first, &pulled).into_iter();
    let base = base.fold(TestImage::default(), TestImage::tar_layer);
    let base = base.tar_layer(TestImage::busybox().layers[0].tar.clone());
    let version = |text: &str| {
        base.clone().layer(&[("version", text.as_bytes())]).layer(&[("same", b"above")])
    };

    let mut old = first;
    for (image, reusable) in [(version("2 "), pulled.len()), (version("3 "), pulled.len() + 1)] {
        assert_eq!(engine.reusable_layers(&old, &image.diff_ids()).unwrap(), reusable);
        let new = load(engine, name, &image, (Some(&old), reusable)).unwrap();
        assert_eq!(engine.image_id(name).unwrap().as_ref(), Some(&new));
        // The old image stays for a rollback, and the new one does not depend on it.
        remove(engine, &old);
        assert_eq!(engine.image_layers(&old).unwrap(), None);
        assert_eq!(engine.image_layers(&new).unwrap(), Some(image.diff_ids()));
        export(engine, &new, &image.diff_ids()[..=reusable]);
        old = new;
    }

    let cat = container("updated", &["/busybox", "cat", "/version", "/same"]);
    let id = run_to_exit(engine, &with_spec(cat, |spec| spec.image = name.as_str().into())).id;
    assert_eq!(read_log(engine, &id, None).trim(), "3 above");
    engine.remove(id.as_str()).unwrap();
    remove(engine, &old);
}

pub fn failed_load_leaves_the_tag_and_can_be_repeated(engine: &EngineUnderTest) {
    let _exclusive = IMAGE_CASES.lock();
    let name = "layers.test/failed:1";
    let image = |seed| TestImage::default().layer(&[("data", &noise(seed, 2_000))]);
    let old = load(engine, name, &image(4301), (None, 0)).unwrap();
    let error = load(engine, name, &image(4302), (Some(&old), 1)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Transient, "{error}");
    assert_eq!(engine.image_id(name).unwrap().as_ref(), Some(&old));

    let new = load(engine, name, &image(4302), (None, 0)).unwrap();
    assert_eq!(load(engine, name, &image(4302), (None, 0)).unwrap(), new);
    export(engine, &new, &image(4302).diff_ids());
    remove(engine, &old);
    remove(engine, &new);
}

pub fn image_loaded_by_digest_has_no_tag_until_it_gets_one(engine: &EngineUnderTest) {
    let _exclusive = IMAGE_CASES.lock();
    let tag = "layers.test/digest:1";
    // A layer may occur twice, as an empty one often does.
    let files: &[(&str, &[u8])] = &[("data", &noise(4303, 2_000))];
    let image = TestImage::default().layer(files).layer(files);
    let name = format!("{tag}@{}", Digest::of(&image.manifest()));
    let id = load(engine, &name, &image, (None, 0)).unwrap();
    assert_eq!(engine.image_id(tag).unwrap(), None);
    export(engine, &id, &image.diff_ids()[1..]);
    engine.restore_tag(&id, tag).unwrap();
    assert_eq!(engine.image_id(tag).unwrap().as_ref(), Some(&id));
    remove(engine, &id);
}
