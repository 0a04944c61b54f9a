//! Pins the label and network names by which the agent finds its containers and networks on an
//! engine.
//!
//! The containerd annotation names are checked by a unit test in the containerd engine module.

use bargee::domain::ids::{DnsLabel, StoreId};
use bargee::domain::runtime::container::{app_network_name, label};

#[test]
fn label_names_are_unchanged() {
    assert_eq!(label::UID, "bargee.uid");
    assert_eq!(label::APPLICATION, "bargee.application");
    assert_eq!(label::NAME, "bargee.name");
    assert_eq!(label::INSTANCE, "bargee.instance");
    assert_eq!(label::GENERATION, "bargee.generation");
    assert_eq!(label::SPEC_HASH, "bargee.spec-hash");
    assert_eq!(label::STORE, "bargee.store");
    assert_eq!(label::NODE, "bargee.node");
    assert_eq!(label::SOURCE, "bargee.source");
    assert_eq!(label::SECRETS, "bargee.secrets");
    assert_eq!(label::CLUSTER, "bargee.cluster");
}

#[test]
fn network_name_is_unchanged() {
    let store_id = StoreId::new("a98f91155a06446734485c530181556d");
    assert_eq!(
        app_network_name(&store_id, &DnsLabel::parse("hash").unwrap()),
        "bargee-a98f9115-hash"
    );
}
