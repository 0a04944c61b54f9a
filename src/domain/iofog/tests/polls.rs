//! Tests of which definitions are read from the ioFog Controller, applied and acknowledged, and of
//! the connection state.

use ControllerErrorReason::{BadResponse, Unauthorized, Unreachable};

use super::*;
use crate::limits;

#[test]
fn idle_node_polls_and_reports_without_applying_saving_or_acknowledging() {
    let mut world = World::synced();
    world.run(60);
    assert_eq!(world.times(CHANGES), [22, 42, 62]);
    assert_eq!(world.times(STATUS), [10, 20, 30, 40, 50, 60]);
    assert_eq!(world.requests.len(), 9);
    world.run(300);
    assert_eq!((world.count(CONFIG), world.count(LIST), world.count(ACKNOWLEDGE)), (1, 1, 0));
    assert_eq!(world.effects, []);
}

#[test]
fn intervals_follow_the_controller_within_bounds() {
    let mut world = World::synced();
    world.once(CHANGES, changes(&["config"]));
    world.always(CONFIG, ok(json!({ "changeFrequency": u64::MAX, "statusFrequency": 0 })));
    world.run(17);
    assert_eq!((world.count(ACKNOWLEDGE), world.count(LIST)), (1, 0));
    world.run(300);
    assert_eq!((world.times(CHANGES), world.count(STATUS)), (vec![322], 300));
}

#[test]
fn changed_list_is_applied_once_three_reads_a_second_apart_agree() {
    let mut world = World::synced();
    world.always(CHANGES, changes(&["microserviceList"]));
    (0..2).for_each(|_| world.once(LIST, list("torn", false)));
    world.always(LIST, list("v2", false));
    world.run(25);
    assert_eq!(world.times(LIST), [22, 23, 24, 25, 26]);
    assert_eq!(world.applied(), [("v2", false)]);
    assert_eq!(world.last_body(ACKNOWLEDGE), r#"{"lastUpdated":"T1"}"#);
}

#[test]
fn equal_reads_are_discarded_if_the_controller_finished_an_update_meanwhile() {
    let later = ok(json!({ "lastUpdated": "T2", "microserviceList": true }));
    for first in [changes(&[]), changes(&["microserviceList"])] {
        let mut world = World::new();
        world.once(CHANGES, first);
        world.always(CHANGES, later.clone());
        (0..3).for_each(|_| world.once(LIST, list("torn", false)));
        world.run(10);
        assert_eq!(world.applied(), [("v1", false)]);
    }
}

#[test]
fn list_that_never_settles_is_not_applied_and_does_not_stop_reports() {
    let mut world = World::synced();
    world.always(CHANGES, changes(&["microserviceList"]));
    (0..100).for_each(|n| world.once(LIST, list(&n.to_string(), false)));
    world.run(60);
    assert_eq!((world.applied(), world.count(ACKNOWLEDGE), world.count(STATUS)), (vec![], 0, 6));
    assert_eq!(world.connections(), [Some(BadResponse)]);
}

#[test]
fn changed_list_comes_with_registries_that_were_read_after_it() {
    let mut world = World::synced();
    world.always(CHANGES, changes(&["microserviceConfig"]));
    world.always(LIST, list("v2", false));
    world.run(18);
    world.always(REGISTRIES, ok(json!({ "registries": [{ "id": 3, "url": "new" }] })));
    world.run(1);
    let sizes = world.definitions().map(|all| (all.registries.len(), all.volume_mounts.len()));
    assert_eq!(sizes.collect::<Vec<_>>(), [(1, 1)]);
}

#[test]
fn changed_volume_mount_alone_is_applied() {
    let mut world = World::synced();
    world.once(CHANGES, changes(&["volumeMounts"]));
    world.always(MOUNTS, ok(json!({ "volumeMounts": [{ "name": "creds", "data": { "k": "" } }] })));
    world.run(17);
    assert_eq!((world.applied(), world.count(ACKNOWLEDGE)), (vec![("v1", false)], 1));
}

#[test]
fn rebuild_that_precedes_the_rest_of_an_update_is_applied_with_it() {
    let mut world = World::new();
    world.once(LIST, list("v1", false));
    world.once(LIST, list("v1", true));
    world.always(LIST, list("v2", false));
    world.run(400);
    assert_eq!(world.applied(), [("v2", true)]);
}

#[test]
fn rebuild_survives_invalid_list_and_restarts_and_is_applied_once() {
    let mut world = World::synced();
    world.once(CHANGES, changes(&["microserviceList"]));
    world.once(LIST, ok(json!({ "microservices": [{ "uuid": "a", "rebuild": true }, null] })));
    world.run(17);
    world.restart_agent();
    world.always(CHANGES, changes(&["microserviceList"]));
    world.store_result = None;
    world.run(2);
    assert_eq!((world.applied(), world.count(ACKNOWLEDGE)), (vec![("v1", true)], 0));
    world.restart_agent();
    world.store_result = Some(SyncEvent::Stored);
    world.run(60);
    assert_eq!(world.applied(), [("v1", true)]);
    world.restart_agent();
    world.run(5);
    assert_eq!(world.applied(), [("v1", false)]);
}

#[test]
fn changes_are_acknowledged_only_after_they_are_stored() {
    let mut world = World::new();
    world.store_result = None;
    world.always(CHANGES, changes(&["microserviceList", "prune"]));
    world.run(60);
    assert_eq!((world.applied().len(), world.count(ACKNOWLEDGE), world.count(STATUS)), (1, 0, 7));
    assert!(!world.effects.contains(&SyncEffect::Prune));
    world.feed(SyncEvent::Stored);
    assert_eq!(world.count(ACKNOWLEDGE), 1);
    assert!(world.effects.contains(&SyncEffect::Prune));
}

#[test]
fn reboot_waits_for_a_successful_acknowledgment() {
    let mut world = World::synced();
    world.always(CHANGES, changes(&["reboot"]));
    world.once(ACKNOWLEDGE, ok(json!("<html>Please log in</html>")));
    world.run(17);
    assert_eq!((world.count(ACKNOWLEDGE), world.effects.len()), (1, 0));
    world.run(1);
    assert_eq!(world.effects, [SyncEffect::Reboot]);
}

#[test]
fn failed_or_malformed_read_applies_and_acknowledges_nothing() {
    let too_many = (0..=limits::IOFOG_MAX_LIST_ENTRIES).map(|n| json!({ "uuid": n, "name": n }));
    let too_many: Value = too_many.collect();
    let cases = [
        (LIST, ok(json!({ "microservices": too_many }))),
        (MOUNTS, ok(json!({ "volumeMounts": too_many }))),
        (LIST, http_error(404)),
        (LIST, ok(json!({}))),
        (LIST, ok(json!({ "microservices": null }))),
        (LIST, ok(json!({ "microservices": [{ "name": "a" }] }))),
        (LIST, ok(json!({ "microservices": [{ "uuid": "a" }, { "uuid": "a" }] }))),
        (REGISTRIES, http_error(404)),
        (REGISTRIES, ok(json!({ "registries": [{}] }))),
        // The change flags show that this Controller has the route, so the 404 is a proxy's.
        (MOUNTS, http_error(404)),
        (CHANGES, ok(json!({ "microserviceList": true }))),
    ];
    for (route, answer) in cases {
        let mut world = World::new();
        world.always(CHANGES, changes(&["microserviceList"]));
        world.always(route, answer);
        world.run(120);
        assert_eq!((world.applied(), world.count(ACKNOWLEDGE)), (vec![], 0), "{route}");
        assert_eq!(world.count(STATUS), 13, "{route}");
        assert_eq!(world.connections(), [None, Some(BadResponse)], "{route}");
    }
}

#[test]
fn rejected_credential_removes_nothing_and_is_retried_with_bounded_backoff() {
    for answer in [http_error(401), changes(&["deleteNode"])] {
        let mut world = World::synced();
        world.always(CHANGES, answer);
        world.run(300);
        assert_eq!(world.times(CHANGES), [22, 23, 25, 29, 37, 53, 85, 145, 205, 265]);
        assert_eq!((world.connections(), world.effects.len()), (vec![Some(Unauthorized)], 1));
    }
}

#[test]
fn single_failure_keeps_the_connection_state_and_causes_a_full_read() {
    for route in [CHANGES, STATUS] {
        let mut world = World::synced();
        world.once(route, unreachable());
        world.always(LIST, list("v2", false));
        world.run(30);
        assert_eq!((world.connections(), world.applied()), (vec![], vec![("v2", false)]));
    }
}

#[test]
fn first_success_after_an_outage_ends_the_other_backoff() {
    let mut world = World::synced();
    let healthy = world.answers.clone();
    world.always(CHANGES, unreachable());
    world.always(STATUS, unreachable());
    world.run(600);
    assert_eq!(world.connections().last(), Some(&Some(Unreachable)));
    world.answers = healthy;
    world.run(60);
    assert_eq!(world.connections(), [None]);
    assert_eq!(world.times(CHANGES)[0], world.times(STATUS)[0]);
}
