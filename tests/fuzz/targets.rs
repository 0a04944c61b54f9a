//! The fuzz targets: one function per parser of untrusted input. A target fails by panicking.
//!
//! Shared by the libFuzzer entry point (`libfuzzer.rs`) and by `tests/it/fuzz_corpus.rs`, which
//! replays the inputs in `corpus/TARGET` as ordinary tests.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::path::Path;

use bargee::api::auth::{AccessControl, Listener};
use bargee::api::http::body::BodyReader;
use bargee::api::http::head::{self, BodyLength};
use bargee::api::parse_route;
use bargee::cluster::protocol::Message;
use bargee::domain::ids::Uid;
use bargee::domain::iofog::{
    ControllerDefinitions, ControllerRegistry, ControllerResponse, ControllerSync, Microservice,
    SyncEffect, SyncEvent,
};
use bargee::domain::report::{InstanceReport, NodeReport};
use bargee::engine::fuzzing;
use bargee::{compose, config, delta, manifest};

/// Checks that an accepted manifest parses to the same value from its stored form.
pub fn manifest(bytes: &[u8]) {
    let Ok(text) = manifest::text("a", bytes.to_vec()) else { return };
    let Ok(documents) = manifest::parse(&[("a".to_owned(), text)], None) else { return };
    for workload in documents.workloads {
        assert_eq!(manifest::parse_stored(&workload.json).unwrap(), workload);
    }
}

/// Checks that a Compose project is either rejected with an error, or converted to manifests whose
/// errors can be located in the project's files.
///
/// A line `=== NAME` in `bytes` starts another file of the project, such as `.env`. The file named
/// `override` is merged into the first.
pub fn compose(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let mut parts = text.split("\n=== ");
    let main = ("compose.yaml", parts.next().unwrap_or_default());
    let others: Vec<_> = parts.filter_map(|part| part.split_once('\n')).collect();
    let files =
        [main].into_iter().chain(others.iter().copied().filter(|file| file.0 == "override"));
    let input = compose::Input {
        files: files.map(|(name, text)| (name.to_owned(), text.to_owned())).collect(),
        directory: "/app".into(),
        ..Default::default()
    };
    let mut read_file = |path: &Path| -> std::io::Result<Vec<u8>> {
        let found = others.iter().find(|(name, _)| input.directory.join(name) == path);
        Ok(found.ok_or(ErrorKind::NotFound)?.1.as_bytes().to_vec())
    };
    compose::is_compose(main.1);
    let project = match compose::read_with(&input, &mut read_file) {
        Ok(project) => project,
        Err(errors) => return assert!(!errors.is_empty()),
    };
    match manifest::parse(&[("converted".to_owned(), project.manifests.clone())], None) {
        Ok(documents) => {
            for workload in documents.workloads {
                assert_eq!(manifest::parse_stored(&workload.json).unwrap(), workload);
            }
        }
        Err(errors) => {
            for error in errors.into_iter().map(|error| project.locate(error)) {
                let is_source = project.sources.iter().any(|(name, _)| *name == error.file);
                assert!(is_source, "{error}");
            }
        }
    }
}

/// Checks that an ioFog Controller's microservice is either rejected or converted to a manifest
/// that parses to the same value from its stored form.
pub fn iofog(bytes: &[u8]) {
    let Ok(json) = serde_json::from_slice(bytes) else { return };
    let registry = ControllerRegistry { id: 3, url: "r.example".to_owned(), ..Default::default() };
    let definitions = ControllerDefinitions {
        microservices: [(Uid::new("u1"), Microservice { json, rebuild: false })].into(),
        registries: vec![registry],
        ..Default::default()
    };
    let snapshot = manifest::iofog::convert(&definitions, "a1", Path::new("/d"), None).snapshot;
    for workload in snapshot.workloads.into_values().flat_map(|workload| workload.manifest) {
        assert_eq!(manifest::parse_stored(&workload.json).unwrap(), *workload);
    }
}

/// Checks that a configuration is either accepted or rejected with at least one error.
///
/// Overwrites `scratch_file`, because the configuration can only be loaded from a file.
pub fn config(bytes: &[u8], scratch_file: &Path) {
    File::create(scratch_file).unwrap().write_all(bytes).unwrap();
    match config::load(Some(scratch_file), std::iter::empty(), &config::Flags::default()) {
        Ok((loaded, _)) => assert!(loaded.entries().iter().all(|entry| !entry.1.is_empty())),
        Err(errors) => assert!(!errors.is_empty()),
    }
}

/// Checks an HTTP request: the method and target contain no line breaks, an unauthenticated TCP
/// client can only log in, and no more than `Content-Length` bytes are read as the body.
pub fn http(bytes: &[u8]) {
    let Ok(Some((head, end))) = head::parse(bytes) else { return };
    assert!(head.method.bytes().chain(head.target.bytes()).all(|byte| byte.is_ascii_graphic()));
    assert_eq!(head::parse(&bytes[..end]), Ok(Some((head.clone(), end))));
    let route = parse_route(&head.method, &head.target).ok();
    let authorized = AccessControl::default().authorize(&head, Listener::Tcp, route.as_ref());
    assert!(authorized.is_err() || route.is_some_and(|route| route.is_needed_to_log_in()));
    let (mut rest, mut body) = (&bytes[end..], Vec::new());
    let read = BodyReader::new(&mut rest, head.length).read_to_end(&mut body);
    if let (Ok(_), BodyLength::Fixed(length)) = (read, head.length) {
        assert_eq!((body.len() as u64, end + body.len() + rest.len()), (length, bytes.len()));
    }
}

/// Checks that no Docker API response makes a parser panic.
pub fn docker(bytes: &[u8]) {
    fuzzing::docker_reply(bytes);
}

/// Checks that a CRI log parses the same whole and in chunks. The first byte sets the chunk size.
pub fn cri_log(bytes: &[u8]) {
    fuzzing::cri_log(bytes, bytes.first().map_or(1, |first| usize::from(first % 16)));
}

/// Checks that no response of an ioFog Controller makes the agent panic. `bytes` is the body of the
/// response to every request.
pub fn iofog_sync(bytes: &[u8]) {
    let (mut sync, mut now) = (ControllerSync::new(Default::default()), Default::default());
    let mut event = SyncEvent::Tick;
    for _ in 0..20 {
        event = match sync.step(now, event).pop() {
            Some(SyncEffect::Send(_)) => {
                SyncEvent::Response(Ok(ControllerResponse { status: 200, body: bytes.to_vec() }))
            }
            Some(SyncEffect::CollectStatus) => SyncEvent::Status(Box::default()),
            _ => SyncEvent::Stored,
        };
        now = sync.next_deadline().map_or(now, |deadline| deadline.max(now));
    }
}

/// Checks that a message on a node's connection is either rejected or survives another encoding,
/// and that no report in it makes a coordinator's decoders panic.
pub fn node_message(bytes: &[u8]) {
    let Ok(message) = Message::decode(bytes) else { return };
    let json = serde_json::to_vec(&message).unwrap();
    assert_eq!(serde_json::from_slice::<Message>(&json).unwrap(), message);
    let Message::Update(update) = message else { return };
    for piece in update.put {
        let _ = serde_json::from_slice::<NodeReport>(&piece.bytes);
        let report = serde_json::from_slice::<InstanceReport>(&piece.bytes).ok();
        let _ = report.and_then(|report| Some(report.status?.details.decode()));
    }
}

/// Checks that no delta makes the decoder panic, hang or exceed its output limit. `bytes` is tried
/// as a whole delta, and as the operations in one, which a fuzzer could not reach through zstd.
pub fn delta(bytes: &[u8]) {
    const MAX_BYTES: usize = 1 << 16;
    let old = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tar-diff/old.tar");
    let old = File::open(old).unwrap();
    let compressed = [b"tardf1\n\0".to_vec(), zstd::bulk::compress(bytes, 1).unwrap()].concat();
    for input in [bytes, compressed.as_slice()] {
        let mut out = Vec::new();
        let result = delta::apply(input, &old, &mut out, MAX_BYTES as u64);
        assert!(out.len() <= MAX_BYTES);
        assert!(!matches!(result, Err(delta::ApplyError::Io(_))), "{result:?}");
    }
}
