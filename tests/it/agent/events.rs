//! Tests that workload state transitions are kept in the store up to a fixed limit, and that no
//! sequence number is ever reused.

use bargee::api::wire;
use bargee::api::wire::Transition;
use bargee::limits::{TRANSITIONS_KEPT, TRANSITIONS_SPARE};

use crate::support::device::{Device, services, workload};
use crate::support::until;

fn events(device: &Device, since: u64) -> Vec<Transition> {
    let output = device.cli(&["events", "--since", &since.to_string(), "-o", "json"]);
    assert_eq!(output.code, 0, "{output:?}");
    output.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the number of workload state transitions in the database and the highest sequence number
/// among them.
fn stored(device: &Device) -> (i64, i64) {
    let database = rusqlite::Connection::open(device.data("bargee.db")).unwrap();
    let sql = "SELECT count(*), coalesce(max(seq), 0) FROM events";
    database.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap()
}

#[test]
fn events_have_reasons_and_survive_agent_stop_and_crash() {
    let mut device = Device::running(&["db"]);
    device.deploy(&workload("web", "serve", "restart: {policy: never}, dependsOn: {db: running}"));
    device.until_running(&["web"]);
    device.engine.exit("bargee-web-", 3);
    device.until_state("web", "Failed(ExecFailed)");
    assert_eq!(device.cli(&["rm", "web"]).code, 0);
    let before = until("the removal event", || {
        Some(events(&device, 0))
            .filter(|all| all.iter().any(|transition| transition.to == "Removed"))
    });
    let cause = |to: &str| {
        before
            .iter()
            .find(|transition| transition.key == "default/web" && transition.to == to)
            .unwrap()
            .reason
            .to_string()
    };
    let states = ["Pending(Starting)", "Running(Ok)", "Failed(ExecFailed)", "Removed"];
    assert_eq!(states.map(cause), ["specChanged", "engine", "exit", "request"]);
    assert!(before.iter().zip(1..).all(|(event, seq)| event.seq == seq && event.uptime_ms > 0));

    // The last workload state transition must be written to the database even though no other
    // commit follows it.
    let last = before.len() as u64;
    until("all transitions to be stored", || {
        (stored(&device).1.cast_unsigned() == last).then_some(())
    });
    device.kill9();
    device.start();
    assert_eq!(events(&device, 0)[..before.len()], before);
    let found = events(&device, last);
    assert_eq!(
        (&*found[0].key, found[0].reason),
        ("default/db", wire::TransitionReason::AgentStart)
    );

    // The latest workload state transitions were reported to a client but are lost when the agent
    // is killed. Their sequence numbers must not be reused.
    device.kill9();
    device.start();
    assert!(events(&device, last)[0].seq > found.last().unwrap().seq);
    device.until_running(&["db"]);
    device.sigterm();
    device.start();
    let all = events(&device, last);
    assert!(all.len() > 1 && all.windows(2).all(|pair| pair[0].seq + 1 == pair[1].seq), "{all:?}");
}

#[test]
fn oldest_events_are_dropped_at_the_limit() {
    let mut device = Device::started();
    // Each generated workload produces exactly one state transition, and then waits forever for a
    // missing dependency.
    let waiting = |n| workload(&format!("w{n}"), "serve", "dependsOn: {none: running}");
    for round in 0..3 {
        device.deploy(&(round * 400..(round + 1) * 400).map(waiting).collect::<String>());
    }
    device.deploy(&services(&["last"]));
    device.until_running(&["last"]);
    let all = events(&device, 0);
    assert_eq!((all.len(), &*all.last().unwrap().key), (TRANSITIONS_KEPT, "default/last"));
    assert!(device.cli(&["events", "--since", "1"]).err.contains("events may be missing after 1"));
    device.sigterm();
    assert!(usize::try_from(stored(&device).0).unwrap() <= TRANSITIONS_KEPT + TRANSITIONS_SPARE);
}
