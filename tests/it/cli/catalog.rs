//! Tests of `bargee model`, `bargee knowledge`, their API routes, and deploying models and
//! knowledge bases.

use std::sync::Arc;

use bargee::domain::ids::{ContentDigest, DnsLabel, Source};
use bargee::domain::protocol::catalog::CatalogRequest;
use bargee::domain::protocol::{Applied, AppliedItem, Change, Request};
use bargee::domain::runtime::PullErrorReason;
use bargee::domain::spec::{CatalogItem, CatalogMount, ItemKey, ItemKind, ItemSpec};
use bargee::domain::status::{
    Blocker, CatalogWait, ItemContent, ItemError, ItemErrorReason, ItemState, ItemStatus,
    PullProgress, StatusReason, Task, TaskAction, TaskState, UpdateStep,
};
use bargee::domain::time::BootInstant;
use insta::assert_snapshot;

use crate::api::http::get;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{DB, FakeBackend, NOW, PULL, TestServer, WEB, serve, view};

const PULLING: ItemState =
    ItemState::Pulling(PullProgress { done_bytes: 1 << 20, total_bytes: 4 << 20 });

fn label(text: &str) -> DnsLabel {
    DnsLabel::parse(text).unwrap()
}

fn item(kind: ItemKind, name: &str, state: ItemState) -> ItemStatus {
    let spec = ItemSpec {
        registry: label("huggingface"),
        repo: format!("acme/{name}"),
        revision: Some("v1".to_owned()),
        files: vec!["*.json".to_owned()],
        format: None,
    };
    let content = (state == ItemState::Ready).then(|| ItemContent {
        digest: ContentDigest::new("sha256:0a"),
        resolved_revision: "c0ffee".to_owned(),
        is_floating: true,
        total_bytes: 4 << 20,
    });
    let key = ItemKey { kind, name: label(name) };
    let item = CatalogItem { key, spec, source: Source::Local, origin: None, controller_id: None };
    ItemStatus { item, state, content, is_refreshing: false }
}

fn model(name: &str, state: ItemState) -> ItemStatus {
    item(ItemKind::Model, name, state)
}

fn unreachable_registry() -> ItemState {
    let reason = ItemErrorReason::Pull(PullErrorReason::Connect);
    let error = ItemError { reason, message: "connection refused".to_owned() };
    ItemState::Failed { error, retry_at: Some(BootInstant(NOW.instant.0 + 20_000)) }
}

fn wrong_digest() -> ItemState {
    let message = "a.json has the wrong digest".to_owned();
    let error = ItemError { reason: ItemErrorReason::DigestMismatch, message };
    ItemState::Failed { error, retry_at: Some(BootInstant(NOW.instant.0 + 20_000)) }
}

/// Starts a fake agent with models and knowledge bases in every download state. Two workloads refer
/// to a model named `mini`. One of them comes from an ioFog Controller, and therefore does not
/// mount the locally deployed model of that name.
fn agent() -> TestServer {
    let mounting = |name, uid, source| {
        let mut workload = view("shop", name, uid);
        let items = [label("mini")].into();
        let mount = CatalogMount { bind_path: "/m".to_owned(), read_only: true, items };
        Arc::make_mut(&mut workload.manifest).spec.catalog.insert(ItemKind::Model, mount);
        workload.source = source;
        workload
    };
    let workloads = [mounting("web", WEB, Source::Local), mounting("db", DB, Source::Managed)];
    let server = serve(FakeBackend::new().with(workloads));
    let items = [
        model("big", PULLING),
        model("broken", wrong_digest()),
        model("mini", ItemState::Ready),
        model("offline", unreachable_registry()),
        item(ItemKind::Knowledge, "mini", ItemState::Pending),
    ];
    server.fake.set(|state| state.status.catalog = items.into());
    server
}

#[test]
fn ls_and_inspect_show_the_items_of_one_kind() {
    assert_snapshot!(Terminal::of(&agent()).transcript(&[
        "model ls",
        "knowledge ls",
        "model inspect mini offline",
        "knowledge inspect big",
    ]));
}

#[test]
fn pull_rm_and_prune_reach_the_agent() {
    let server = agent();
    let done = Task {
        id: PULL,
        action: TaskAction::Pull,
        uid: None,
        key: "model/mini".into(),
        state: TaskState::Done,
        message: "model/mini was pulled".into(),
        progress: None,
        pace: None,
        pull_error_reason: None,
    };
    server.fake.set(|state| state.inventory.pull_polls = [done].into());
    assert_snapshot!(Terminal::of(&server).transcript(&[
        "model pull mini",
        "model pull --no-wait ../mini",
        "knowledge prune --dry-run",
    ]));
    assert_eq!(Terminal::of(&server).run("knowledge rm knowledge/mini").exit, 0);
    let key = |kind| ItemKey { kind, name: label("mini") };
    let expected = [
        CatalogRequest::Pull(key(ItemKind::Model)),
        CatalogRequest::Prune { kind: ItemKind::Knowledge, dry_run: true },
        CatalogRequest::Remove(key(ItemKind::Knowledge)),
    ];
    assert_eq!(server.fake.set(|state| state.requests.clone()), expected.map(Request::Catalog));
}

#[test]
fn metrics_count_items_by_kind_and_state() {
    let text = get(&agent().socket, "/metrics").body;
    for (kind, state, count) in [("model", "failed", 2), ("knowledge", "ready", 0)] {
        let labels = format!(r#"node="gate-1",kind="{kind}",state="{state}""#);
        assert!(text.contains(&format!("\nbargee_catalog_items{{{labels}}} {count}\n")), "{text}");
    }
}

/// Deploys one model, whose status goes through `states`, one per poll, and stays in the last.
fn deploy(command: &str, states: Vec<ItemState>) -> String {
    let server = serve(FakeBackend::new());
    let applied =
        AppliedItem { key: model("mini", ItemState::Pending).item.key, change: Change::Created };
    server.fake.set(|state| state.applied_items = vec![applied]);
    let mut states = states.into_iter();
    let mut advance = |_| {
        if let Some(next) = states.next() {
            server.fake.set(|state| state.status.catalog = [model("mini", next)].into());
        }
    };
    advance(0);
    Terminal::of(&server).on_sleep(advance).transcript(&[command])
}

#[test]
fn deploy_waits_for_items_until_they_fail_for_good() {
    let retried = vec![ItemState::Pending, unreachable_registry(), PULLING, PULLING];
    let transcripts = [
        deploy("deploy -f - --wait", [retried, vec![ItemState::Ready]].concat()),
        deploy("deploy -f - --wait", vec![PULLING, wrong_digest()]),
        deploy("deploy -f - --wait=1s", vec![PULLING]),
    ];
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn deploy_does_not_wait_for_a_refresh() {
    let server = serve(FakeBackend::new());
    let status = ItemStatus { is_refreshing: true, ..model("mini", wrong_digest()) };
    let applied = AppliedItem { key: status.item.key.clone(), change: Change::Started };
    server.fake.set(|state| state.applied_items = vec![applied]);
    server.fake.set(|state| state.status.catalog = [status].into());
    assert_eq!(Terminal::of(&server).run("deploy -f - --wait").exit, 0);
}

#[test]
fn deploy_fails_if_an_update_waits_for_a_failed_item() {
    let mut workload = view("shop", "web", WEB);
    let ItemState::Failed { error, .. } = wrong_digest() else { unreachable!() };
    let key = ItemKey { kind: ItemKind::Model, name: label("mini") };
    let step = UpdateStep::Blocked(Blocker::Catalog(CatalogWait::Failed {
        key,
        error,
        is_retried: false,
    }));
    workload.reason = StatusReason::Updating(workload.generation, step);
    let (key, uid) = (workload.manifest.key.clone(), workload.uid.clone());
    let applied = Applied { key, uid, generation: workload.generation, change: Change::Replaced };
    let server = serve(FakeBackend::new().with([workload]));
    server.fake.set(|state| state.apply_results.push_back(Ok(vec![applied])));
    assert_snapshot!(Terminal::of(&server).transcript(&["deploy -f - --wait"]));
}
