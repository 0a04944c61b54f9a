//! Pins spec hashes. If one changes, an upgrade recreates the user's containers.

use std::fs;

use bargee::domain::spec::WorkloadManifest;
use bargee::domain::spec::hash::spec_hash;
use bargee::manifest;

use super::{DataDir, fixture_path, record};

/// The `bargee.spec-hash` labels of containers created from `spec-hash-manifests.yaml`.
const HASHES: [(&str, &str); 6] = [
    ("hash/minimal", "2-16e5cbaa39392121824fc9c64bf5514f"),
    ("hash/process", "2-684f859ab4f8226790cc3598f388274d"),
    ("hash/security", "2-b4ae1b1b8ecb6fa1108de6a9b1132ac2"),
    ("hash/host", "2-c1a3764a442d676929b462b74df7f098"),
    ("hash/no-network", "2-a97283d2284f6b44b5a2e7689ca53b9f"),
    ("hash/named-network", "2-3eb65aa091cd0ced4354fa1e22673ff9"),
];

/// The digest of the secret file used by the workload `hash/process`. A unit test of the agent's
/// secret file handling pins how it is computed.
const SECRET_DIGEST: &str = "01f176efd08a5d9d6eac087051dc58a4";

fn parse_manifests() -> Vec<WorkloadManifest> {
    let text = fs::read_to_string(fixture_path("spec-hash-manifests.yaml")).unwrap();
    let mut workloads = manifest::parse(&[("fixture".to_owned(), text)], None).unwrap().workloads;
    for secret in workloads.iter_mut().flat_map(|workload| workload.spec.env_files.values_mut()) {
        secret.secret_digest = Some(SECRET_DIGEST.to_owned());
    }
    workloads
}

#[test]
fn hashes_of_yaml_manifests_are_unchanged() {
    let actual: Vec<_> = parse_manifests()
        .iter()
        .map(|workload| (workload.key.to_string(), spec_hash(workload).to_string()))
        .collect();
    assert_eq!(actual, HASHES.map(|(key, hash)| (key.to_owned(), hash.to_owned())));
}

#[test]
fn hashes_of_stored_manifests_are_unchanged() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    for (key, hash) in HASHES {
        assert_eq!(spec_hash(&record(&opened, key).manifest).as_str(), hash, "{key}");
    }
}

/// A manifest parsed from YAML must equal its stored form. Otherwise, applying an unchanged file
/// after an upgrade would count as a change.
#[test]
fn yaml_manifests_equal_their_stored_form() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    for workload in parse_manifests() {
        assert_eq!(workload, *record(&opened, &workload.key.to_string()).manifest);
    }
}
