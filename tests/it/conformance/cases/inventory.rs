//! Conformance cases for listing, loading and removing images and volumes, and for finding the
//! containers that use them.

use std::io::{self, Read};

use bargee::domain::runtime::{EngineErrorKind, StoredImage};
use bargee::domain::spec::{Mount, MountSource};
use bargee::os::cancel::Cancel;
use parking_lot::Mutex;

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{container, with_spec};
use crate::support::engine::IMAGE;
use crate::support::registry::{LAYER_BYTES, archive};

/// Serializes the conformance cases that list and remove images. Podman fails to list images if
/// another client removes one at the same time.
pub(super) static IMAGE_CASES: Mutex<()> = Mutex::new(());

fn find_image(engine: &EngineUnderTest, image: &str) -> Option<StoredImage> {
    let id = engine.image_id(image).unwrap()?;
    Some(engine.images().unwrap().into_iter().find(|item| item.id == id).unwrap())
}

pub fn lists_image_and_removes_it_with_all_tags(engine: &EngineUnderTest) {
    let _exclusive = IMAGE_CASES.lock();
    let image = &engine.pullable_image().image;
    assert_eq!(find_image(engine, image), None);
    engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap();
    let pulled = find_image(engine, image).unwrap();
    assert_eq!(pulled.tags, [image.as_str()]);
    assert!(pulled.size_bytes >= LAYER_BYTES as u64, "{pulled:?}");
    let test_image = find_image(engine, IMAGE).unwrap();
    assert_ne!(test_image.id, pulled.id);
    assert!(test_image.tags.iter().any(|tag| tag.ends_with(IMAGE)), "{test_image:?}");
    engine.remove_image(&pulled).unwrap();
    assert_eq!(find_image(engine, image), None);
    assert!(!engine.images().unwrap().contains(&pulled));
    engine.remove_image(&pulled).unwrap();
}

pub fn loads_images_from_archive(engine: &EngineUnderTest) {
    let _exclusive = IMAGE_CASES.lock();
    let image = "archive.test/shop/loaded:1";
    let archive = archive(image);
    let load = |mut archive: &mut dyn Read| engine.load_images(&mut archive);
    // Simulate a client that disconnects halfway through the upload.
    let truncated = &mut (&archive[..archive.len() / 2]).chain(FailingReader);
    assert_eq!(load(truncated).unwrap_err().kind, EngineErrorKind::InvalidSpec);
    let junk = b"This is no archive.".repeat(100);
    assert_eq!(load(&mut &junk[..]).unwrap_err().kind, EngineErrorKind::InvalidSpec);
    assert_eq!(find_image(engine, image), None);
    assert_eq!(load(&mut &archive[..]).unwrap(), [image]);
    let loaded = find_image(engine, image).unwrap();
    assert_eq!(loaded.tags, [image]);
    load(&mut &archive[..]).unwrap();
    assert_eq!(find_image(engine, image), Some(loaded.clone()));
    let command = ["/busybox", "sleep", "1000"];
    let new = with_spec(container("loaded", &command), |spec| spec.image = image.into());
    let id = engine.create(&new).unwrap();
    engine.start(&id).unwrap();
    engine.remove(id.as_str()).unwrap();
    engine.remove_image(&loaded).unwrap();
    assert_eq!(find_image(engine, image), None);
}

/// A reader that always fails, to simulate an interrupted upload.
struct FailingReader;

impl Read for FailingReader {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

pub fn reports_container_as_user_of_image_and_volumes(engine: &EngineUnderTest) {
    let new = with_spec(container("holder", &["true"]), |spec| {
        let source = MountSource::Volume("held".into());
        spec.mounts = vec![Mount::new(source, "/data")];
    });
    let our_users = || {
        let all = engine.resource_users().unwrap().into_iter();
        all.filter(|user| user.name == crate::support::user_name("conformance/holder"))
            .collect::<Vec<_>>()
    };
    let volume = "bargee-conformance.held";
    let volume_exists = || engine.volumes().unwrap().iter().any(|item| item.name == volume);
    assert!(our_users().is_empty() && !volume_exists());
    let id = engine.create(&new).unwrap();
    let image = engine.image_id(IMAGE).unwrap().unwrap();
    // On containerd, the container's sandbox is also listed under the same name, with a different
    // image.
    let users = our_users();
    let user = users.iter().find(|holder| holder.image == image).unwrap();
    assert_eq!(user.volumes, [volume]);
    engine.remove(id.as_str()).unwrap();
    assert!(our_users().is_empty() && volume_exists());
    engine.remove_volume(volume).unwrap();
    assert!(!volume_exists());
    engine.remove_volume(volume).unwrap();
}
