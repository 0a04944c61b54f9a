//! Tests with a container engine that gives unusual, failing or lost responses for individual
//! containers.

use std::time::Duration;

use crate::support::device::{Device, service, workload};
use crate::support::scripted_engine::{IMAGE, InjectedFault, PULLED_IMAGE, Route};
use crate::support::{pause, until};
use bargee::api::wire;

#[test]
fn hanging_inspect_delays_only_its_own_workload() {
    let device = Device::running(&["stuck", "other"]);
    device.engine.inject_for(Route::Inspect, "bargee-stuck-", InjectedFault::Hang);
    let stuck = device.container("stuck");
    device.engine.exit(&stuck.name, 1);
    until("the inspect request to hang", || {
        let requests = device.engine.requests();
        requests.contains(&(Route::Inspect, stuck.id.clone())).then_some(())
    });
    // Other workloads are deployed and restarted normally while the hanging inspect request waits
    // for its timeout.
    device.deploy(&(service("new") + &service("more")));
    device.until_running(&["new", "more"]);
    let other = device.container("other");
    device.engine.exit(&other.name, 1);
    device.until_started_again("other", &other);
    assert_eq!(device.engine.container("bargee-stuck-").started, stuck.started);
    assert_eq!(device.not_ready_reason(), None);

    device.engine.clear_faults();
    let again = device.until_started_again("stuck", &stuck);
    assert_eq!(again.id, stuck.id);
    assert_eq!(device.engine.containers().len(), 4);
}

#[test]
fn failed_inspect_is_not_treated_as_missing_container() {
    for fault in [
        InjectedFault::TruncatedResponse,
        InjectedFault::Garbage,
        InjectedFault::Status(500),
        InjectedFault::LostResponse,
    ] {
        let device = Device::running(&["web"]);
        device.engine.clear_requests();
        device.engine.inject_next(Route::Inspect, 1, fault);
        let before = device.container("web");
        device.engine.exit(&before.name, 1);
        let again = device.until_started_again("web", &before);
        assert_eq!(again.id, before.id);
        assert_eq!(device.engine.count(Route::Create), 0);
        assert_eq!(device.until_state("web", "Running(Ok)").restart_count, 1);
    }
}

#[test]
fn containers_missing_from_list_are_inspected_before_recreating() {
    let device = Device::running(&["a", "b"]);
    let before = device.fingerprint();
    let (a, b) = (device.container("a"), device.container("b"));
    // Prepare a container list in which one container lacks its labels and the other is missing
    // entirely.
    let mut unlabeled = a.to_list_item();
    unlabeled["Labels"] = serde_json::Value::Null;
    for list in [format!("[{unlabeled}]"), "[]".to_owned(), "null".to_owned()] {
        device.engine.clear_requests();
        device.engine.inject(Route::List, InjectedFault::Body(list));
        device.engine.close_event_streams();
        for container in [&a, &b] {
            until("each container to be inspected", || {
                let requests = device.engine.requests();
                requests.contains(&(Route::Inspect, container.id.clone())).then_some(())
            });
        }
        device.engine.clear_faults();
        device.until_running(&["a", "b"]);
        device.until_ready();
        assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());
        assert_eq!(device.fingerprint(), before);
    }
    // A container that really was removed is recreated.
    device.engine.force_remove(&a.name);
    until("a to be recreated", || {
        let containers = device.engine.containers().into_iter();
        let mut a_again = containers.filter(|container| container.name.starts_with("bargee-a-"));
        a_again.any(|container| container.id != a.id && container.pid != 0).then_some(())
    });
    assert_eq!(device.engine.containers().len(), 2);
}

#[test]
fn b16_unknown_container_state_is_shown_verbatim_and_left_alone() {
    let device = Device::running(&["web", "db"]);
    let before = device.fingerprint();
    let web = device.container("web");
    device.engine.set_status(&web.name, "melting");
    device.engine.clear_requests();
    device.engine.close_event_streams();
    let workload = device.until_state("web", "Failed(Unknown)");
    assert!(workload.state_info.ends_with("does not manage: melting"), "{}", workload.state_info);
    pause(Duration::from_secs(6));
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());
    assert_eq!(device.fingerprint(), before);
    device.until_state("db", "Running(Ok)");
    device.engine.set_status(&web.name, "running");
    device.engine.close_event_streams();
    device.until_state("web", "Running(Ok)");
    assert_eq!(device.fingerprint(), before);
}

/// Simulates an engine upgrade after which the same image has a different ID, and containers are
/// listed with that ID instead of the image name.
#[test]
fn b116_changed_image_id_does_not_replace_container() {
    let mut device = Device::running(&["web"]);
    let before = device.fingerprint();
    let web = device.container("web");
    let renamed = |text: String| {
        let (prefix, after) = text.split_once("sha256:").unwrap();
        let named = format!("{prefix}sha256:{}{}", "f".repeat(64), &after[64..]);
        named.replace(&format!("\"{IMAGE}\""), &format!("\"sha256:{}\"", "f".repeat(64)))
    };
    let list = renamed(format!("[{}]", web.to_list_item()));
    device.engine.inject(Route::List, InjectedFault::Body(list));
    device
        .engine
        .inject(Route::Inspect, InjectedFault::Body(renamed(web.to_inspect_body().to_string())));
    device.engine.clear_requests();
    device.engine.close_event_streams();
    device.sigterm();
    device.start();
    // Make the agent inspect the container, so that it sees the changed image ID in the inspect
    // response as well as in the container list.
    device.engine.set_status(&web.name, "running");
    device.engine.close_event_streams();
    device.until_running(&["web"]);
    device.deploy(&service("web"));
    assert_eq!(device.engine.count_changes(), 0, "{}", device.engine.request_summary());
    assert_eq!(device.fingerprint(), before);
    assert_eq!(device.workload("web").generation, 1);
}

#[test]
fn lost_or_slow_create_response_yields_one_container() {
    for fault in [
        InjectedFault::LostResponse,
        InjectedFault::TruncatedResponse,
        InjectedFault::DelayedResponse(Duration::from_secs(3)),
    ] {
        let device = Device::started();
        device.engine.inject_next(Route::Create, 1, fault);
        device.deploy(&service("web"));
        device.until_running(&["web"]);
        assert_eq!(device.engine.count(Route::Create), 1);
        assert_eq!(device.engine.containers().len(), 1);
    }
}

#[test]
fn agent_crash_during_create_yields_one_container() {
    let mut device = Device::started();
    device.engine.inject(Route::Create, InjectedFault::DelayedResponse(Duration::from_secs(60)));
    device.deploy(&service("web"));
    let container = until("the container to be created", || device.engine.containers().pop());
    device.kill9();
    device.engine.clear_faults();
    device.start();
    device.until_running(&["web"]);
    // The agent was killed before it stored the ID of the container that it had created. The
    // restarted agent removes that container and creates a new one.
    assert_eq!(device.engine.count(Route::Create), 2);
    let containers = device.engine.containers();
    assert!(containers.len() == 1 && containers[0].id != container.id, "{containers:?}");
}

#[test]
fn lost_start_response_does_not_start_container_twice() {
    for fault in [InjectedFault::LostResponse, InjectedFault::TruncatedResponse] {
        let device = Device::started();
        device.engine.inject_next(Route::Start, 1, fault);
        device.deploy(&service("web"));
        let workload = device.until_state("web", "Running(Ok)");
        assert_eq!(workload.restart_count, 0);
        assert_eq!(device.engine.count(Route::Start), 1);
    }
}

#[test]
fn b01_foreign_container_with_conflicting_name_is_left_alone() {
    let device = Device::started();
    device.engine.add_foreign("web");
    device.engine.add_foreign("bargee-web-00000000");
    device.engine.inject_next(Route::Create, 1, InjectedFault::NameConflict);
    device.deploy(&service("web"));
    let workload = until("the name conflict to be reported", || {
        Some(device.workload("web")).filter(|workload| !workload.last_error.is_empty())
    });
    assert!(workload.last_error.contains("that bargee does not manage"), "{}", workload.last_error);
    device.until_running(&["web"]);
    let removed = device.cli(&["rm", "web"]);
    assert_eq!(removed.code, 0, "{}", removed.err);
    let remaining = device.engine.containers();
    assert_eq!(remaining.len(), 3, "{remaining:?}");
    assert!(remaining.iter().all(|made| made.labels.is_empty()), "{remaining:?}");
    let request_count = |route| device.engine.count(route);
    assert_eq!((request_count(Route::Remove), request_count(Route::Kill)), (1, 1));
}

#[test]
fn rejected_start_is_reported_and_abandoned_after_five_attempts() {
    let device = Device::started();
    device.deploy(&workload("web", "refused", "restart: {delay: 100ms}"));
    let failed = until("the agent to give up on the workload", || {
        Some(device.workload("web"))
            .filter(|workload| workload.runtime_state == wire::RuntimeState::Failed)
    });
    assert_eq!(failed.full_state(), "Pending(StartingFailed)");
    assert!(failed.error_message.contains("executable file not found"), "{}", failed.error_message);
    assert_eq!(device.engine.count(Route::Start), 5);
    assert_eq!(device.engine.containers().len(), 1);
}

#[test]
fn pulls_missing_image_and_kills_container_after_grace_period() {
    let device = Device::started();
    let stubborn = workload("stubborn", "stubborn", "stop: {grace: 1s}");
    let pulled = workload("pulled", "serve", "").replace("pull: never", "pull: missing");
    let pulled = pulled.replace(crate::support::scripted_engine::IMAGE, PULLED_IMAGE);
    device.deploy(&(stubborn + &pulled));
    device.until_running(&["stubborn", "pulled"]);
    assert_eq!(device.engine.count(Route::Pull), 1);
    let removed = device.cli(&["rm", "stubborn", "pulled"]);
    assert_eq!(removed.code, 0, "{}", removed.err);
    assert_eq!(device.engine.containers(), []);
    assert_eq!(device.engine.networks(), [] as [String; 0]);
    assert_eq!(
        device.engine.count(Route::Kill),
        3,
        "the container that ignores SIGTERM must get two signals"
    );
}
