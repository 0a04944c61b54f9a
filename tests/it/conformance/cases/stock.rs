//! Images and volumes on the device, and who needs them.

use std::io::{self, Read};

use bargee::domain::declared::{Mount, MountSource};
use bargee::domain::fault::FaultKind;
use bargee::domain::stock::StoredImage;
use bargee::os::cancel::Cancel;

use crate::conformance::kit::{container, with};
use crate::conformance::tested::Tested;
use crate::support::engine::IMAGE;
use crate::support::registry::{LAYER_BYTES, archive};

fn stored(engine: &Tested, image: &str) -> Option<StoredImage> {
    let id = engine.image_id(image).unwrap()?;
    Some(engine.images().unwrap().into_iter().find(|one| one.id == id).unwrap())
}

pub fn an_image_is_listed_and_goes_with_all_its_names(engine: &Tested) {
    let image = &engine.pullable().image;
    assert_eq!(stored(engine, image), None);
    engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap();
    let pulled = stored(engine, image).unwrap();
    assert_eq!(pulled.tags, [image.as_str()]);
    assert!(pulled.size_bytes >= LAYER_BYTES as u64, "{pulled:?}");
    let test_image = stored(engine, IMAGE).unwrap();
    assert_ne!(test_image.id, pulled.id);
    assert!(test_image.tags.iter().any(|tag| tag.ends_with(IMAGE)), "{test_image:?}");
    engine.remove_image(&pulled).unwrap();
    assert_eq!(stored(engine, image), None);
    assert!(!engine.images().unwrap().contains(&pulled));
    engine.remove_image(&pulled).unwrap();
}

pub fn an_archive_brings_its_images(engine: &Tested) {
    let image = "archive.test/shop/loaded:1";
    let archive = archive(image);
    let load = |mut archive: &mut dyn Read| engine.load_images(&mut archive);
    // Its sender is gone before its end.
    let cut = &mut (&archive[..archive.len() / 2]).chain(Broken);
    assert_eq!(load(cut).unwrap_err().kind, FaultKind::Refused);
    let junk = b"This is no archive.".repeat(100);
    assert_eq!(load(&mut &junk[..]).unwrap_err().kind, FaultKind::Refused);
    assert_eq!(stored(engine, image), None);
    assert_eq!(load(&mut &archive[..]).unwrap(), [image]);
    let loaded = stored(engine, image).unwrap();
    assert_eq!(loaded.tags, [image]);
    load(&mut &archive[..]).unwrap();
    assert_eq!(stored(engine, image), Some(loaded.clone()));
    let words = ["/busybox", "sleep", "1000"];
    let new = with(container("loaded", &words), |spec| spec.image = image.into());
    let id = engine.create(&new).unwrap();
    engine.start(&id).unwrap();
    engine.remove(id.as_str()).unwrap();
    engine.remove_image(&loaded).unwrap();
    assert_eq!(stored(engine, image), None);
}

/// Whoever sends something breaks off.
struct Broken;

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

pub fn a_container_holds_its_image_and_its_volumes(engine: &Tested) {
    let new = with(container("holder", &["true"]), |spec| {
        let source = MountSource::Volume("held".into());
        spec.mounts = vec![Mount { source, target: "/data".into(), read_only: false }];
    });
    let of_ours = || {
        let all = engine.holders().unwrap().into_iter();
        all.filter(|holder| holder.name == "conformance/holder").collect::<Vec<_>>()
    };
    let volume = "bargee-conformance.held";
    let is_there = || engine.volumes().unwrap().iter().any(|one| one.name == volume);
    assert!(of_ours().is_empty() && !is_there());
    let id = engine.create(&new).unwrap();
    let image = engine.image_id(IMAGE).unwrap().unwrap();
    // On containerd a sandbox of the same name holds another image.
    let holders = of_ours();
    let holder = holders.iter().find(|holder| holder.image == image).unwrap();
    assert_eq!(holder.volumes, [volume]);
    engine.remove(id.as_str()).unwrap();
    assert!(of_ours().is_empty() && is_there());
    engine.remove_volume(volume).unwrap();
    assert!(!is_there());
    engine.remove_volume(volume).unwrap();
}
