//! How a node's reports reach the store.

use parking_lot::Mutex;

use super::*;
use crate::domain::cluster::transaction::Transaction;
use crate::domain::report::{Details, NodeReport, UpdateState};

#[test]
fn only_changed_reports_are_written_and_the_node_report_comes_last() {
    let mut fixture = Fixture::connected();
    fixture.set_state("gone", "Running(Ok)");
    fixture.set_state("same", "Running(Ok)");
    fixture.settle();
    let written = Arc::<Mutex<Vec<Vec<Entry>>>>::default();
    let log = written.clone();
    fixture.store.set_hook(move |call: &Call, phase: Phase| {
        if let (Call::Commit(transaction), Phase::After) = (call, phase) {
            log.lock().push(transaction.writes.clone());
        }
        Ok(())
    });
    fixture.reports().instances.remove(&InstanceId::new("gone"));
    fixture.set_state("a", "Stopped(Ok)");
    (0..700).for_each(|id| fixture.set_state(&id.to_string(), "Running(Ok)"));
    fixture.reports().node.applied_change = Some(Token::new("1"));
    fixture.settle();
    let written = take(&mut *written.lock());
    assert!(written.last().unwrap().iter().any(|entry| entry.key == "report/n1/node"));
    let deleted = written.iter().flatten().filter(|it| it.value.is_none()).map(|it| &*it.key);
    assert_eq!(deleted.collect::<Vec<_>>(), ["report/n1/instances/gone"]);
    assert_eq!(written.concat().len(), 703);

    // The inventory has several pages.
    fixture.restart_agent();
    fixture.set_state("a", "Running(Ok)");
    fixture.settle();
    assert_eq!(fixture.stored_state("a").unwrap(), "Running(Ok)");
    assert!(fixture.take_traffic().iter().sum::<usize>() < 9_000);
}

#[test]
fn oversized_reports_are_reduced() {
    let mut fixture = Fixture::connected();
    let long = "x".repeat(limits::CLUSTER_REPORT_BYTES);
    let status = fixture.reports().instances.values_mut().next().unwrap().status.as_mut().unwrap();
    status.details = Details { image: long.clone(), ..Default::default() }.into();
    (status.update, status.state) = (UpdateState::Failed(long.clone()), "Failed".to_owned());
    let conditions = vec![json!({"type": "DiskPressure", "message": "\"".repeat(5_000)}); 20];
    fixture.reports().node.conditions = serde_json::from_value(json!(conditions)).unwrap();
    fixture.settle();
    assert_eq!(fixture.stored_state("a").unwrap(), "Failed");
    let node_report: NodeReport = fixture.memory.json(&Key::NodeReport(node())).unwrap();
    assert!(!node_report.conditions.is_empty());
}

#[test]
fn damaged_heartbeat_and_reports_are_repaired() {
    for key in [Key::Heartbeat(node()), Key::NodeReport(node()), report_key("a"), report_key("b")] {
        let mut fixture = Fixture::connected();
        fixture.set_state("b", "Running(Ok)");
        fixture.settle();
        fixture.memory.put(Entry::absent(&key));
        fixture.run_for(122);
        assert_eq!(fixture.memory.keys("report/n1/").len(), 4, "{key}");
    }
}

#[test]
fn full_store_delays_reports_but_keeps_the_lease_and_the_assignments() {
    let mut fixture = Fixture::connected();
    let heartbeat = fixture.heartbeat();
    fixture.store.set_hook(|call: &Call, _: Phase| match writes_reports(call) {
        true => Err(ClusterStoreError::Rejected("full".into())),
        false => Ok(()),
    });
    fixture.set_state("a", "Stopped(Ok)");
    fixture.run_for(200);
    fixture.assign("a", assignment());
    fixture.settle();
    assert_eq!(fixture.local().snapshots.len(), 1);

    fixture.store.clear_hook();
    fixture.run_for(10);
    assert_eq!(fixture.stored_state("a").unwrap(), "Stopped(Ok)");
    assert_eq!(fixture.heartbeat(), heartbeat);
    assert_eq!(
        fixture.local().connections,
        [ClusterConnection::Rejected("full".into()), Connected]
    );
}

#[test]
fn write_that_timed_out_cannot_take_effect_after_a_newer_one() {
    let mut fixture = Fixture::connected();
    let delayed = Arc::<Mutex<Option<Transaction>>>::default();
    let slot = delayed.clone();
    fixture.store.set_hook(move |call: &Call, _: Phase| {
        let Call::Commit(transaction) = call else { return Ok(()) };
        *slot.lock() = Some(Transaction::clone(transaction));
        Err(ClusterStoreError::Unreachable("timed out".into()))
    });
    fixture.set_state("a", "Stopping(Stopping)");
    fixture.settle();
    fixture.store.clear_hook();
    fixture.set_state("a", "Stopped(Ok)");
    fixture.run_for(1);
    assert_eq!(fixture.memory.commit(delayed.lock().as_ref().unwrap()), Ok(false));
    assert_eq!(fixture.stored_state("a").unwrap(), "Stopped(Ok)");
}
