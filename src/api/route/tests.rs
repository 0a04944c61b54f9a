//! Tests that requests are routed correctly and that invalid requests are rejected.

use super::parse::parse_route;
use super::*;
use crate::domain::status::ConditionType;

fn show(name: &str) -> Route {
    Unary(ShowWorkload(name.into()))
}

fn change(action: WorkloadAction) -> Route {
    Unary(ChangeWorkload { name: "web".into(), action, cascade: false })
}

fn submit(request: Request) -> Route {
    Unary(Submit(request))
}

fn logs(follow: bool, tail: Option<u64>) -> Route {
    let name = "web".into();
    Streaming(Logs(LogsQuery { name, follow, tail, ..LogsQuery::default() }))
}

#[test]
fn run_route_parses_timeout_and_id() {
    let run = |query: &str| {
        parse_route("POST", &format!("/v1/deploy/microservices:run{query}")).map_err(|e| e.message)
    };
    let one_off = OneOffRun { auto_remove: true, timeout: Some(Millis(60_000)), timed_out: false };
    assert_eq!(run("?rm=1&timeout=60s&id=1f"), Ok(Unary(Run { one_off, id: Some(31) })));
    assert_eq!(run(""), Ok(Unary(Run { one_off: OneOffRun::default(), id: None })));
    assert_eq!(run("?id=x").unwrap_err(), "id=x: must be up to 32 hex digits");
    for (query, one_off_only) in [("", false), ("?run=true", true)] {
        let output = parse_route("GET", &format!("/v1/ms/web/output{query}"));
        assert_eq!(output.unwrap(), Streaming(Output { name: "web".into(), one_off_only }));
    }
}

fn apply(dry_run: bool, prune: bool, start: bool) -> Route {
    Unary(Apply(ApplyOptions { dry_run, prune, start, ..ApplyOptions::default() }))
}

#[test]
fn every_route_is_parsed() {
    let filtered = Filter {
        source: Some("local".to_owned()),
        application: Some("shop".to_owned()),
        state: Some("running".to_owned()),
    };
    let kill = |name: &str| change(WorkloadAction::Kill(name.to_owned()));
    let prune = |dry_run| Streaming(Inventory(PruneImages { dry_run }));
    let events =
        |since, follow| Streaming(Events(EventsQuery { since, follow, ..EventsQuery::default() }));
    let table = [
        ("GET", "/health/live", Unary(Live)),
        ("GET", "/health/ready", Unary(Ready)),
        ("GET", "/v1/ms", Unary(ListWorkloads(Filter::default()))),
        ("GET", "/v1/ms?source=&application=&state=", Unary(ListWorkloads(Filter::default()))),
        (
            "GET",
            "/v1/ms?source=local&application=shop&state=Running",
            Unary(ListWorkloads(filtered)),
        ),
        ("GET", "/v1/ms/web", show("web")),
        ("GET", "/v1/ms/shop.web", show("shop.web")),
        ("GET", "/v1/ms/shop%2Fweb", show("shop/web")),
        ("DELETE", "/v1/ms/web", change(WorkloadAction::Remove)),
        ("POST", "/v1/ms/web/start", change(WorkloadAction::Start)),
        ("POST", "/v1/ms/web/stop", change(WorkloadAction::Stop)),
        ("POST", "/v1/ms/web/restart", change(WorkloadAction::Restart)),
        ("POST", "/v1/ms/web/rebuild", change(WorkloadAction::Rebuild)),
        ("POST", "/v1/ms/web/kill", kill("SIGKILL")),
        ("POST", "/v1/ms/web/kill?signal=hup", kill("SIGHUP")),
        ("POST", "/v1/ms/web/kill?signal=SIGUSR1", kill("SIGUSR1")),
        ("POST", "/v1/ms/web/kill?signal=37", kill("SIGRTMIN+3")),
        ("POST", "/v1/ms/web/kill?signal=15", kill("SIGTERM")),
        ("GET", "/v1/ms/web/logs", logs(false, None)),
        ("GET", "/v1/ms/web/logs?follow=true&tail=10", logs(true, Some(10))),
        ("POST", "/v1/ms/shop.web/exec/sessions", Streaming(Exec("shop.web".to_owned()))),
        ("GET", "/v1/tasks/7", Unary(ShowTask(TaskId(7)))),
        ("POST", "/v1/deploy/microservices:apply", apply(false, false, false)),
        ("POST", "/v1/deploy/microservices:apply?dryRun=1", apply(true, false, false)),
        ("POST", "/v1/deploy/microservices:apply?prune=true", apply(false, true, false)),
        ("POST", "/v1/deploy/microservices:apply?start&prune=0", apply(false, false, true)),
        ("POST", "/v1/system/confirm", submit(Request::Confirm(None))),
        (
            "POST",
            "/v1/system/confirm?condition=EngineReplaced",
            submit(Request::Confirm(Some(ConditionType::EngineReplaced))),
        ),
        ("POST", "/v1/system/quiesce", submit(Request::Quiesce(Millis(900_000)))),
        ("POST", "/v1/system/quiesce?for=90s", submit(Request::Quiesce(Millis(90_000)))),
        ("POST", "/v1/system/quiesce?for=24h", submit(Request::Quiesce(Millis(86_400_000)))),
        ("POST", "/v1/system/resume", submit(Request::Resume)),
        ("GET", "/v1/events", events(0, false)),
        ("GET", "/v1/events?since=4&follow", events(4, true)),
        ("GET", "/v1/journal", Unary(ListJournal)),
        ("GET", "/v1/journal/7", Unary(ShowJournalEntry(Seq(7)))),
        ("GET", "/v1/journal/00000000000000000007", Unary(ShowJournalEntry(Seq(7)))),
        ("DELETE", "/v1/journal/7", submit(Request::DropEntry(Seq(7)))),
        ("POST", "/v1/journal/7/replay", submit(Request::Replay(Some(Seq(7))))),
        ("POST", "/v1/journal/replay", submit(Request::Replay(None))),
        ("POST", "/v1/system/adopt", Unary(Adopt(None))),
        ("POST", "/v1/system/adopt?name=shop/web", Unary(Adopt(Some("shop/web".into())))),
        ("GET", "/v1/images", Streaming(Inventory(ListImages))),
        ("DELETE", "/v1/images/a%2Fb%3A1", Streaming(Inventory(RemoveImage("a/b:1".into())))),
        ("POST", "/v1/images:pull?image=a%2Fb%3A1", Unary(PullImage("a/b:1".into()))),
        ("DELETE", "/v1/images:pull?image=a", submit(Request::CancelPull("a".into()))),
        ("POST", "/v1/images:prune", prune(false)),
        ("POST", "/v1/images:prune?dryRun=true", prune(true)),
        ("POST", "/v1/images:load", Streaming(Inventory(LoadImages { name: None, trust: false }))),
        ("GET", "/v1/images:layers?image=a", Streaming(Inventory(ListLayers("a".into())))),
        ("GET", "/v1/volumes", Streaming(Inventory(ListVolumes(None)))),
        ("DELETE", "/v1/volumes/s%2Fd", Streaming(Inventory(RemoveVolume("s/d".into())))),
        ("GET", "/v1/node/resources", Unary(ShowNodeResources)),
        ("POST", "/v1/node/resources:fix", Unary(FixNodeResources)),
        ("POST", "/v1/system/token:rotate", Unary(RotateToken(Role::Admin))),
        ("POST", "/v1/system/token:rotate?readOnly", Unary(RotateToken(Role::ReadOnly))),
        ("GET", "/v1/system/status", Unary(Status)),
        ("GET", "/v1/system/version", Unary(Version)),
        ("GET", "/v1/system/config", Unary(Config)),
    ];
    for (method, url, action) in table {
        assert_eq!(parse_route(method, url), Ok(action), "{method} {url}");
    }
}

#[test]
fn cascade_and_force_are_accepted_only_where_supported() {
    let cascade = |action| Unary(ChangeWorkload { name: "web".into(), action, cascade: true });
    for (method, url, action) in [
        ("POST", "/v1/ms/web/stop?cascade=true", cascade(WorkloadAction::Stop)),
        ("POST", "/v1/ms/web/stop?cascade=false", change(WorkloadAction::Stop)),
        ("DELETE", "/v1/ms/web?cascade=true", cascade(WorkloadAction::Remove)),
        ("DELETE", "/v1/ms/web?force=true", change(WorkloadAction::RemoveNow)),
        ("DELETE", "/v1/ms/web?cascade&force", cascade(WorkloadAction::RemoveNow)),
    ] {
        assert_eq!(parse_route(method, url), Ok(action), "{method} {url}");
    }
    for (method, url) in [
        ("GET", "/v1/ms/web?force=true"),
        ("POST", "/v1/ms/web/start?cascade=true"),
        ("POST", "/v1/ms/web/stop?force=true"),
    ] {
        assert!(parse_route(method, url).is_err(), "{method} {url}");
    }
}

#[test]
fn invalid_requests_get_expected_status_and_message() {
    let table = [
        ("GET", "/v1", 404, "no route matches /v1"),
        ("GET", "/v1/ms/", 404, "no route matches /v1/ms/"),
        ("GET", "/v2/ms?x=1", 404, "no route matches /v2/ms"),
        ("GET", "/v1/ms/web/logs/more", 404, "no route"),
        ("POST", "/v1/ms/web/dance", 404, "unknown workload action 'dance'"),
        ("POST", "/v1/ms", 405, "does not support POST; allowed: GET"),
        ("PUT", "/v1/ms/web", 405, "allowed: GET, DELETE"),
        ("GET", "/v1/ms/web/stop", 405, "allowed: POST"),
        ("POST", "/v1/ms/web/logs", 405, "allowed: GET"),
        ("HEAD", "/health/live", 405, "allowed: GET"),
        ("POST", "/v1/ms/web/exec", 404, "unknown workload action 'exec'"),
        ("PUT", "/v1/ms/web/exec/sessions", 405, "allowed: GET, POST"),
        ("POST", "/v1/ms/web/exec/sessions?tty=1", 400, "unknown query parameter 'tty'"),
        ("POST", "/v1/ms/web/kill?signal=SIGNAL", 400, "must be a name like SIGHUP"),
        ("POST", "/v1/ms/web/kill?signal=0", 400, "must be a name like SIGHUP"),
        ("POST", "/v1/ms/web/stop?signal=9", 400, "unknown query parameter 'signal'"),
        ("GET", "/v1/ms?sort=name", 400, "unknown query parameter 'sort'; allowed: source,"),
        ("GET", "/v1/ms?source=me", 400, "must be one of managed, local"),
        ("GET", "/v1/ms?application=A", 400, "lowercase"),
        ("GET", "/v1/ms?state=happy", 400, "must be one of Pending"),
        ("GET", "/v1/ms/web/logs?tail=all", 400, "must be a whole number"),
        ("GET", "/v1/ms/web/logs?since=1h", 400, "must be a whole number"),
        ("GET", "/v1/tasks/x", 400, "must be a whole number"),
        ("GET", "/v1/volumes?engineName=..", 400, "must be a volume name"),
        ("POST", "/v1/deploy/microservices:apply?prune=all", 400, "must be true or false"),
        ("GET", "/v1/system/confirm", 405, "allowed: POST"),
        ("GET", "/v1/system/resume", 405, "allowed: POST"),
        ("POST", "/v1/system/quiesce?for=soon", 400, "must be a duration like 500ms, 60s, 15m"),
        ("POST", "/v1/system/quiesce?for=25h", 400, "for=25h: must not exceed 24h"),
        ("POST", "/v1/deploy/microservices:apply?dryRun=yes", 400, "must be true or false"),
        ("GET", "/v1/events?since=-1", 400, "must be a whole number"),
        ("GET", "/v1/ms/%", 400, "percent-encoded"),
        ("POST", "/v1/journal", 405, "allowed: GET"),
        ("GET", "/v1/journal/replay", 405, "allowed: POST"),
        ("POST", "/v1/journal/7", 405, "allowed: GET, DELETE"),
        ("GET", "/v1/journal/7/replay", 405, "allowed: POST"),
        ("GET", "/v1/journal/x", 400, "entry 'x': must be a whole number"),
        ("DELETE", "/v1/journal/-1", 400, "must be a whole number"),
        ("POST", "/v1/journal/x/replay", 400, "must be a whole number"),
        ("POST", "/v1/journal/7/undo", 404, "no route"),
        ("GET", "/v1/journal?state=x", 400, "unknown query parameter 'state'"),
        ("DELETE", "/v1/journal/7?force=1", 400, "unknown query parameter 'force'"),
        ("GET", "/v1/images/web", 405, "allowed: DELETE"),
        ("POST", "/v1/images:pull", 400, "image=NAME is missing"),
        ("GET", "/v1/images:pull?image=a", 405, "allowed: POST, DELETE"),
        ("GET", "/v1/images:load", 405, "allowed: POST"),
        ("DELETE", "/v1/volumes/", 404, "no route"),
        ("GET", "/v1/system/adopt", 405, "allowed: POST"),
        ("POST", "/v1/system/adopt?all=1", 400, "unknown query parameter 'all'"),
    ];
    for (method, url, status, message) in table {
        let error = parse_route(method, url).unwrap_err();
        assert_eq!(error.code.status(), status, "{method} {url}");
        assert!(error.message.contains(message), "{method} {url}: {}", error.message);
    }
}

#[test]
fn wrong_method_error_lists_allowed_methods() {
    assert_eq!(parse_route("PATCH", "/v1/ms/web").unwrap_err().allow, "GET, DELETE");
}
