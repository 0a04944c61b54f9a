//! Checks that a data directory and a cluster store written by release 0.1 are read without a
//! change that would replace a container.

use std::collections::BTreeMap;
use std::sync::Arc;

use bargee::domain::cluster::assignment::{
    Allocation, Head, Instance, RemoteDependency, digest, placement_digest,
};
use bargee::domain::cluster::coordination::{ApplyHead, Holder, Meta};
use bargee::domain::cluster::desired::{ClusterRegistry, ClusterWorkload, NodeSettings};
use bargee::domain::cluster::keys::{Key, ObjectKey};
use bargee::domain::cluster::revision::{Batch, Revision};
use bargee::domain::ids::Token;
use bargee::domain::report::{Heartbeat, InstanceReport, NodeReport};
use bargee::domain::spec::hash::spec_hash;
use bargee::manifest;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{DataDir, record};

const DATABASE: &str = include_str!("../../fixtures/release-0.1/bargee.sql");
const MANIFESTS: &str = include_str!("../../fixtures/release-0.1/manifests.yaml");
const CLUSTER_STORE: &str = include_str!("../../fixtures/release-0.1/cluster-store.txt");

/// The spec hashes that release 0.1 computed for `manifests.yaml`.
const HASHES: [(&str, &str); 7] = [
    ("hash/process", "2-aef7061d6a9b9fd0cb8b83c056eb0009"),
    ("hash/mounts", "2-6db345bc5b4a1e3b030c7fba073fffc8"),
    ("hash/networks", "2-d7cfa70b68555c8b6448395aba1ad0b4"),
    ("hash/mac-address", "2-96d70c81d717fc8a2634d244c48d3584"),
    ("hash/sidecar", "2-0364111a5487d63dab769b4c7cd173d8"),
    ("hash/health", "2-c395feb449e8b95ace8af56fe28cdc24"),
    ("hash/cdi", "2-adc015f3c8ef61660eff6a21841653c2"),
];

fn data_dir() -> DataDir {
    let directory = DataDir::copy_of("release-0.1");
    directory.database().execute_batch(DATABASE).unwrap();
    directory
}

#[test]
fn stored_containers_still_match_their_manifests() {
    let directory = data_dir();
    let opened = directory.open();
    assert_eq!(opened.notices, [""; 0]);
    for (key, hash) in HASHES {
        assert_eq!(spec_hash(&record(&opened, key).manifest).as_str(), hash, "{key}");
    }
    for (key, hash) in &HASHES[..5] {
        let record = record(&opened, key);
        let container = record.current.as_ref().unwrap();
        assert_eq!(container.spec_hash.as_str(), *hash, "{key}");
        assert_eq!(container.resources.limits, record.manifest.spec.resources, "{key}");
    }
}

/// A cluster compares manifests as JSON text, so that text must not change either.
#[test]
fn deploying_the_same_manifests_changes_nothing() {
    let directory = data_dir();
    let opened = directory.open();
    let files = [("fixture".to_owned(), MANIFESTS.to_owned())];
    let workloads = manifest::parse(&files, None).unwrap().workloads;
    assert_eq!(workloads.len(), HASHES.len());
    for workload in workloads {
        let stored = &record(&opened, &workload.key.to_string()).manifest;
        assert_eq!(*workload.with_secret_digests_from(stored), **stored);
        assert!(DATABASE.contains(&*workload.json), "{}", workload.json);
    }
}

/// Returns the keys and values of the cluster store.
fn cluster_store() -> impl Iterator<Item = (&'static str, &'static str)> {
    CLUSTER_STORE.lines().map(|line| line.split_once(' ').unwrap())
}

fn reencode<T: Serialize + DeserializeOwned>(value: &str) -> String {
    serde_json::to_string(&serde_json::from_str::<T>(value).unwrap()).unwrap()
}

#[test]
fn cluster_keys_and_values_round_trip() {
    for (text, value) in cluster_store() {
        let key = Key::parse(text).unwrap_or_else(|| panic!("unknown key {text}"));
        assert_eq!(key.to_string(), text);
        let actual = match key {
            Key::Meta => reencode::<Meta>(value),
            Key::Service(_) | Key::Leader => reencode::<Holder>(value),
            Key::LeaderWrite => reencode::<Token>(value),
            Key::ApplyHead => reencode::<ApplyHead>(value),
            Key::Object(ObjectKey::Workload(_)) => reencode::<ClusterWorkload>(value),
            Key::Object(ObjectKey::Registry(_)) => reencode::<ClusterRegistry>(value),
            Key::Object(ObjectKey::Node(_)) => reencode::<NodeSettings>(value),
            Key::Revision(..) => reencode::<Revision>(value),
            Key::Batch(_) => reencode::<Batch>(value),
            Key::Head(_) => reencode::<Head>(value),
            Key::Instance(..) => reencode::<Instance>(value),
            Key::RemoteDependency(..) => reencode::<RemoteDependency>(value),
            Key::Allocation(_) => reencode::<Allocation>(value),
            Key::Heartbeat(_) => reencode::<Heartbeat>(value),
            Key::NodeReport(_) => reencode::<NodeReport>(value),
            Key::InstanceReport(..) => reencode::<InstanceReport>(value),
            other => panic!("{other:?} is not in the fixture"),
        };
        // Nodes no longer advertise an API address.
        assert_eq!(actual, value.replace(r#""api":null,"#, ""), "{text}");
    }
}

/// A node ignores its assignments if it computes another digest than the leader did. A leader that
/// computes another placement digest may remove instances.
#[test]
fn cluster_digests_are_unchanged() {
    let all: BTreeMap<&str, &str> = cluster_store().collect();
    let head: Head = serde_json::from_str(all["assign/fixture/head"]).unwrap();
    let instances: BTreeMap<String, Arc<[u8]>> = cluster_store()
        .filter(|(key, _)| key.starts_with("assign/fixture/instances/"))
        .map(|(key, value)| (key.to_owned(), Arc::from(value.as_bytes())))
        .collect();
    assert_eq!(digest(&instances), head.digest);

    for value in instances.values() {
        let instance: Instance = serde_json::from_slice(value).unwrap();
        let key = format!("workloads/{}", instance.workload());
        let workload: ClusterWorkload = serde_json::from_str(all[key.as_str()]).unwrap();
        let expected = workload.placement.as_ref().map(placement_digest);
        assert_eq!(instance.assignment().unwrap().placement, expected, "{key}");
    }
}
