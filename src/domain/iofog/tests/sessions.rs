//! Tests of which logs and exec sessions are opened and closed.

use super::*;
use crate::limits::IOFOG_MAX_SESSIONS;

const LOGS: &str = "GET agent/logs/sessions";

fn log_sessions(ids: impl IntoIterator<Item = usize>, status: &str) -> Answer {
    let entry = |id: usize| {
        let options = json!({"lines": 5, "follow": false, "since": "1970-01-01T01:00:02+01:00"});
        let id = id.to_string();
        json!({"microserviceUuid": "a", "sessionId": id, "status": status, "tailConfig": options})
    };
    ok(json!({"logSessions": ids.into_iter().map(entry).collect::<Value>()}))
}

fn logs(id: usize) -> Session {
    Session::Logs(LogSession {
        id: Uid::new(id.to_string()),
        source: LogSource::Microservice(Uid::new("a")),
        tail: Some(5),
        follow: false,
        since_ms: Some(2_000),
        until_ms: None,
    })
}

fn exec_list(is_enabled: bool) -> Answer {
    ok(json!({"microservices": [{"uuid": "a", "imageId": "v1", "execEnabled": is_enabled}]}))
}

/// Runs one poll that finds `flags`, and in which `route` gives `answer`. Returns its effects.
fn poll(world: &mut World, flags: &[&str], route: &'static str, answer: Answer) -> Vec<SyncEffect> {
    world.once(CHANGES, changes(flags));
    world.always(route, answer);
    world.run(20);
    mem::take(&mut world.effects)
}

#[test]
fn log_session_is_served_once_and_closed_only_when_a_list_lacks_it() {
    let (world, flags) = (&mut World::synced(), &["microserviceLogs"]);
    let opened = poll(world, flags, LOGS, log_sessions([1, 2], "PENDING"));
    assert_eq!(opened, [1, 2].map(|id| SyncEffect::OpenSession(logs(id))));
    world.feed(SyncEvent::SessionEnded(logs(1)));
    assert_eq!(poll(world, flags, LOGS, log_sessions([1, 2], "ACTIVE")), []);
    assert_eq!(poll(world, flags, LOGS, http_error(500)), []);
    assert_eq!(world.count(ACKNOWLEDGE), 1);
    let closed = poll(world, &[], LOGS, log_sessions([1], "ACTIVE"));
    assert_eq!(closed, [SyncEffect::CloseSession(logs(2))]);
    world.run(600);
    assert_eq!(world.count(LOGS), 0);
}

#[test]
fn session_above_the_limit_opens_when_another_ends() {
    let (world, last) = (&mut World::synced(), IOFOG_MAX_SESSIONS);
    let opened = poll(world, &["microserviceLogs"], LOGS, log_sessions(0..=last, "PENDING"));
    assert_eq!(opened.len(), IOFOG_MAX_SESSIONS);
    world.feed(SyncEvent::SessionEnded(logs(0)));
    let opened = poll(world, &[], LOGS, log_sessions(1..=last, "PENDING"));
    assert_eq!(opened, [SyncEffect::OpenSession(logs(last))]);
}

#[test]
fn id_that_could_change_a_url_is_ignored() {
    let entries = [("a/../b", "1"), ("a", "1?x")]
        .map(|(uuid, id)| json!({"microserviceUuid": uuid, "sessionId": id, "status": "PENDING"}));
    let answer = ok(json!({"logSessions": entries}));
    assert_eq!(poll(&mut World::synced(), &["microserviceLogs"], LOGS, answer), []);
}

#[test]
fn exec_session_follows_the_list_without_applying_it_again() {
    let (world, flags) = (&mut World::synced(), &["execSessions"]);
    let session = Session::Exec(Uid::new("a"));
    let opened = [SyncEffect::OpenSession(session.clone())];
    assert_eq!(poll(world, flags, LIST, exec_list(true)), opened);
    // The user asks again before the agent has noticed the end of the first session.
    assert_eq!(poll(world, flags, LIST, exec_list(true)), []);
    world.feed(SyncEvent::SessionEnded(session.clone()));
    assert_eq!(poll(world, &[], LIST, exec_list(true)), opened);
    let closed = poll(world, flags, LIST, exec_list(false));
    assert_eq!(closed.first(), Some(&SyncEffect::CloseSession(session)));
}
