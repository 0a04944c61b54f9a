//! The fuzz targets: all that reads bytes of others. `scripts/fuzz.sh` builds and runs them, each
//! from its folder in `tests/fuzz/corpus`; `FUZZ_TARGET` says which. What one finds is put there,
//! and is a test from then on.
#![no_main]
#![allow(clippy::unwrap_used, reason = "a target fails by panicking")]

use std::fs::File;
use std::io::{Read, Write};
use std::sync::OnceLock;

use bargee::api::access::{Access, Side};
use bargee::api::guard::head::{self, Length};
use bargee::api::guard::incoming::Incoming;
use bargee::engine::fuzzing;
use bargee::{config, manifest};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    static TARGET: OnceLock<String> = OnceLock::new();
    match TARGET.get_or_init(|| std::env::var("FUZZ_TARGET").unwrap()).as_str() {
        "manifest" => read_manifest(bytes),
        "config" => read_config(bytes),
        "guard" => read_request(bytes),
        "docker" => fuzzing::docker_reply(bytes),
        "cri-log" => {
            fuzzing::cri_log(bytes, bytes.first().map_or(1, |first| usize::from(first % 16)))
        }
        other => panic!("there is no target {other}"),
    }
});

/// What is accepted is read again from the store, as the same.
fn read_manifest(bytes: &[u8]) {
    let Ok(text) = manifest::text("a", bytes.to_vec()) else { return };
    let Ok(documents) = manifest::parse(&[("a".to_owned(), text)], None) else { return };
    for declared in documents.workloads {
        assert_eq!(manifest::parse_stored(&declared.manifest).unwrap(), declared);
    }
}

/// It is accepted, or there is a reason.
fn read_config(bytes: &[u8]) {
    let path = std::path::PathBuf::from(std::env::var_os("FUZZ_FILE").unwrap());
    File::create(&path).unwrap().write_all(bytes).unwrap();
    match config::settle(Some(&path), std::iter::empty(), &config::Flags::default()) {
        Ok((settled, _)) => assert!(settled.entries().iter().all(|entry| !entry.1.is_empty())),
        Err(errors) => assert!(!errors.is_empty()),
    }
}

/// Nothing that is passed on can end a line; no stranger is let in; no more is read than was said.
fn read_request(bytes: &[u8]) {
    let Ok(Some((head, end))) = head::parse(bytes) else { return };
    assert!(head.method.bytes().chain(head.target.bytes()).all(|byte| byte.is_ascii_graphic()));
    assert_eq!(head::parse(&bytes[..end]), Ok(Some((head.clone(), end))));
    assert!(Access::default().admit(&head, Side::Network).is_err());
    let (mut rest, mut body) = (&bytes[end..], Vec::new());
    let read = Incoming::new(&mut rest, head.length).read_to_end(&mut body);
    if let (Ok(_), Length::Fixed(length)) = (read, head.length) {
        assert_eq!((body.len() as u64, end + body.len() + rest.len()), (length, bytes.len()));
    }
}
