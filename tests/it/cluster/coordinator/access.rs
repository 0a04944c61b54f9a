//! Tests of the named API tokens and the audit log in the cluster store.

use std::sync::Arc;

use bargee::domain::cluster::api_token::{ApiToken, TokenRole};
use bargee::domain::cluster::transaction::encode;
use bargee::domain::coordinator::admission::ClusterRequest;
use bargee::domain::ids::DnsLabel;
use bargee::domain::time::Millis;
use parking_lot::Mutex;

use super::joins::initialized;

#[test]
fn token_reaches_every_coordinator_and_no_restore_revives_it() {
    let (cluster, memory, a) = initialized();
    let (b, accepted) = (cluster.start("b"), Arc::new(Mutex::new(Vec::new())));
    let history = Arc::clone(&accepted);
    b.handle.watch_api_tokens(move |tokens| history.lock().push(tokens.unwrap_or_default().len()));
    let (name, role) = (DnsLabel::parse("alice").unwrap(), TokenRole::Admin);
    let token = ApiToken {
        name: name.clone(),
        hash: "h".into(),
        role,
        created_ms: 0,
        expires_ms: u64::MAX,
    };
    a.handle.execute(ClusterRequest::CreateApiToken(token)).unwrap();
    cluster.run_until(&[&a, &b], || accepted.lock().last() == Some(&1));
    let (snapshot, mut file) = (memory.backup(), Vec::new());
    a.handle.backup(false).unwrap().write(&mut file).unwrap();
    assert!(!String::from_utf8(file).unwrap().contains("api-tokens/"));

    a.handle.execute(ClusterRequest::RemoveApiToken(name)).unwrap();
    cluster.run_until(&[&a, &b], || accepted.lock().last() == Some(&0));
    accepted.lock().clear();
    memory.restore(&snapshot);
    cluster.run_for(&[&b, &a], Millis::seconds(30));
    assert!(memory.keys("api-tokens/").is_empty());
    assert_eq!(accepted.lock().iter().max(), Some(&0), "not even before the repair");
}

#[test]
fn audit_log_keeps_the_newest_entries_of_each_section_from_all_coordinators() {
    let (cluster, _, a) = initialized();
    let b = cluster.start("b");
    a.handle.append_audit("other", 2, 3, encode(&0)).unwrap();
    for (number, coordinator) in (1..).zip([&a, &b, &a, &b]) {
        coordinator.handle.append_audit("requests", 2, 3, encode(&number)).unwrap();
    }
    assert_eq!(a.handle.audit_entries().unwrap(), [0, 3, 4].map(|number| encode(&number)));
    a.handle.append_audit("third", 2, 3, encode(&5)).unwrap();
    assert_eq!(a.handle.audit_entries().unwrap(), [3, 4, 5].map(|number| encode(&number)));
}
