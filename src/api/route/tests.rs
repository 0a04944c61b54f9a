//! Tests that requests are routed to the right actions and that invalid requests are rejected.

use super::*;

fn show(name: &str) -> Action {
    Action::Show(name.to_owned())
}

fn change(name: &str, action: WorkloadAction) -> Action {
    Action::Change(name.to_owned(), action)
}

fn logs(follow: bool, tail: Option<u64>) -> Action {
    Action::Logs(LogsQuery {
        name: "web".to_owned(),
        follow,
        tail,
        since_ms: None,
        timestamps: false,
    })
}

#[test]
fn run_route_parses_timeout_and_id() {
    let run = |query: &str| {
        route("POST", &format!("/v1/deploy/microservices:run{query}")).map_err(|e| e.message)
    };
    let one_off = OneOffRun { auto_remove: true, timeout: Some(Millis(60_000)), timed_out: false };
    assert_eq!(run("?rm=1&timeout=60s&id=1f"), Ok(Action::Run(one_off, Some(31))));
    assert_eq!(run(""), Ok(Action::Run(OneOffRun::default(), None)));
    assert_eq!(run("?id=x").unwrap_err(), "id=x: must be up to 32 hex digits");
    for (query, one_off_only) in [("", false), ("?run=true", true)] {
        let output = route("GET", &format!("/v1/ms/web/output{query}"));
        assert_eq!(output.unwrap(), Action::Output("web".to_owned(), one_off_only));
    }
}

fn apply(dry_run: bool, prune: bool, start: bool) -> Action {
    Action::Apply(ApplyOptions { dry_run, prune, start, overcommit: false })
}

#[test]
fn every_route_maps_to_its_action() {
    let filtered = Filter {
        source: Some("local".to_owned()),
        application: Some("shop".to_owned()),
        state: Some("running".to_owned()),
    };
    let kill = |name: &str| change("web", WorkloadAction::Kill(name.to_owned()));
    let prune = |dry_run| Action::Inventory(InventoryRequest::PruneImages { dry_run });
    let events = |since, follow| Action::Events(EventsQuery { since, follow });
    let table = [
        ("GET", "/health/live", Action::Live),
        ("GET", "/health/ready", Action::Ready),
        ("GET", "/v1/ms", Action::List(Filter::default())),
        ("GET", "/v1/ms?source=&application=&state=", Action::List(Filter::default())),
        ("GET", "/v1/ms?source=local&application=shop&state=Running", Action::List(filtered)),
        ("GET", "/v1/ms/web", show("web")),
        ("GET", "/v1/ms/shop.web", show("shop.web")),
        ("GET", "/v1/ms/shop%2Fweb", show("shop/web")),
        ("DELETE", "/v1/ms/web", change("web", WorkloadAction::Remove)),
        ("POST", "/v1/ms/web/start", change("web", WorkloadAction::Start)),
        ("POST", "/v1/ms/web/stop", change("web", WorkloadAction::Stop)),
        ("POST", "/v1/ms/web/restart", change("web", WorkloadAction::Restart)),
        ("POST", "/v1/ms/web/rebuild", change("web", WorkloadAction::Rebuild)),
        ("POST", "/v1/ms/web/kill", kill("SIGKILL")),
        ("POST", "/v1/ms/web/kill?signal=hup", kill("SIGHUP")),
        ("POST", "/v1/ms/web/kill?signal=SIGUSR1", kill("SIGUSR1")),
        ("POST", "/v1/ms/web/kill?signal=15", kill("SIGTERM")),
        ("GET", "/v1/ms/web/logs", logs(false, None)),
        ("GET", "/v1/ms/web/logs?follow=true&tail=10", logs(true, Some(10))),
        ("POST", "/v1/ms/shop.web/exec/sessions", Action::Exec("shop.web".to_owned())),
        ("GET", "/v1/tasks/7", Action::Task(TaskId(7))),
        ("POST", "/v1/deploy/microservices:apply", apply(false, false, false)),
        ("POST", "/v1/deploy/microservices:apply?dryRun=1", apply(true, false, false)),
        ("POST", "/v1/deploy/microservices:apply?prune=true", apply(false, true, false)),
        ("POST", "/v1/deploy/microservices:apply?start&prune=0", apply(false, false, true)),
        ("POST", "/v1/system/confirm", Action::Confirm(None)),
        ("POST", "/v1/system/confirm?condition=a", Action::Confirm(Some("a".into()))),
        ("POST", "/v1/system/quiesce", Action::Quiesce(Millis(900_000))),
        ("POST", "/v1/system/quiesce?for=90s", Action::Quiesce(Millis(90_000))),
        ("POST", "/v1/system/quiesce?for=24h", Action::Quiesce(Millis(86_400_000))),
        ("POST", "/v1/system/resume", Action::Resume),
        ("GET", "/v1/events", events(0, false)),
        ("GET", "/v1/events?since=4&follow", events(4, true)),
        ("GET", "/v1/journal", Action::Journal),
        ("GET", "/v1/journal/7", Action::Entry(Seq(7))),
        ("GET", "/v1/journal/00000000000000000007", Action::Entry(Seq(7))),
        ("DELETE", "/v1/journal/7", Action::DropEntry(Seq(7))),
        ("POST", "/v1/journal/7/replay", Action::Replay(Some(Seq(7)))),
        ("POST", "/v1/journal/replay", Action::Replay(None)),
        ("POST", "/v1/system/adopt", Action::Adopt(None)),
        ("POST", "/v1/system/adopt?name=shop/web", Action::Adopt(Some("shop/web".into()))),
        ("GET", "/v1/images", Action::Inventory(InventoryRequest::Images)),
        (
            "DELETE",
            "/v1/images/a%2Fb%3A1",
            Action::Inventory(InventoryRequest::RemoveImage("a/b:1".into())),
        ),
        ("POST", "/v1/images:pull?image=a%2Fb%3A1", Action::Pull("a/b:1".into())),
        ("DELETE", "/v1/images:pull?image=a", Action::CancelPull("a".into())),
        ("POST", "/v1/images:prune", prune(false)),
        ("POST", "/v1/images:prune?dryRun=true", prune(true)),
        ("POST", "/v1/images:load", Action::Inventory(InventoryRequest::LoadImages)),
        ("GET", "/v1/volumes", Action::Inventory(InventoryRequest::Volumes)),
        (
            "DELETE",
            "/v1/volumes/s%2Fd",
            Action::Inventory(InventoryRequest::RemoveVolume("s/d".into())),
        ),
        ("GET", "/v1/system/status", Action::Status),
        ("GET", "/v1/system/version", Action::Version),
        ("GET", "/v1/system/config", Action::Config),
    ];
    for (method, url, action) in table {
        assert_eq!(route(method, url), Ok(action), "{method} {url}");
    }
}

#[test]
fn cascade_and_force_are_accepted_only_where_supported() {
    let cascade = |verb| Action::Cascade("web".to_owned(), verb);
    for (method, url, action) in [
        ("POST", "/v1/ms/web/stop?cascade=true", cascade(WorkloadAction::Stop)),
        ("POST", "/v1/ms/web/stop?cascade=false", change("web", WorkloadAction::Stop)),
        ("DELETE", "/v1/ms/web?cascade=true", cascade(WorkloadAction::Remove)),
        ("DELETE", "/v1/ms/web?force=true", change("web", WorkloadAction::RemoveNow)),
        ("DELETE", "/v1/ms/web?cascade&force", cascade(WorkloadAction::RemoveNow)),
    ] {
        assert_eq!(route(method, url), Ok(action), "{method} {url}");
    }
    for (method, url) in [
        ("GET", "/v1/ms/web?force=true"),
        ("POST", "/v1/ms/web/start?cascade=true"),
        ("POST", "/v1/ms/web/stop?force=true"),
    ] {
        assert!(route(method, url).is_err(), "{method} {url}");
    }
}

#[test]
fn invalid_requests_get_expected_status_and_message() {
    let table = [
        ("GET", "/", 404, "no route matches /"),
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
        let error = route(method, url).unwrap_err();
        assert_eq!(error.code.status(), status, "{method} {url}");
        assert!(error.message.contains(message), "{method} {url}: {}", error.message);
    }
}

#[test]
fn wrong_method_error_lists_allowed_methods() {
    assert_eq!(route("PATCH", "/v1/ms/web").unwrap_err().allow, "GET, DELETE");
}
