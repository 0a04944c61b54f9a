//! Tests of how a coordinator validates and applies cluster requests, one at a time.

use bargee::cluster::coordinator::ClusterError;
use bargee::domain::cluster::desired::{Controls, Deletion, NodeSettings, Placement};
use bargee::domain::cluster::keys::{Key, ObjectKey};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::admission::{
    ActionRequest, ClusterAction, ClusterApply, ClusterRequest, NodeEdit,
};
use bargee::domain::ids::{DnsLabel, InstanceId};
use bargee::domain::protocol::{Change, Rejection};
use bargee::domain::report::{InstanceReport, InstanceStatus};
use bargee::limits;

use super::harness::{Cluster, Member, apply, documents, fleet, key, node, run_job, workload};

const REMOVE: ClusterAction = ClusterAction::Remove(Deletion { force: false, volumes: false });

fn start() -> (Cluster, Member) {
    let (cluster, _) = Cluster::in_memory();
    let member = cluster.start("a");
    (cluster, member)
}

/// Executes a request. Returns its effect on each workload, as in `web 2 Replaced`.
#[track_caller]
fn accept(member: &Member, request: ClusterRequest) -> Vec<String> {
    let applied = member.handle.execute(request).unwrap().workloads.into_iter();
    applied.map(|one| format!("{} {} {:?}", one.key.name, one.generation, one.change)).collect()
}

#[track_caller]
fn reject(member: &Member, request: ClusterRequest) -> Rejection {
    match member.handle.execute(request) {
        Err(ClusterError::Rejected(rejection)) => rejection,
        other => panic!("{other:?}"),
    }
}

fn act(action: ClusterAction, name: &str, on: Option<&str>, cascade: bool) -> ClusterRequest {
    let (workload, node) = (key(name), on.map(node));
    ClusterRequest::Action(ActionRequest { workload, action, node, cascade })
}

fn web(spec: &str) -> ClusterRequest {
    apply(&[workload("web", spec)])
}

#[test]
fn apply_classifies_changes_and_keeps_an_omitted_placement() {
    let (cluster, a) = start();
    assert_eq!(accept(&a, web("placement: {node: n0}")), ["web 1 Created"]);
    assert_eq!(accept(&a, web("placement: {node: n1}")), ["web 2 UpdatedInPlace"]);
    assert_eq!(accept(&a, web("")), ["web 2 Unchanged"]);
    assert_eq!(accept(&a, web("compose: {project: shop}")), ["web 2 Unchanged"]);
    assert_eq!(accept(&a, web("schedule: 7")), ["web 3 UpdatedInPlace"]);
    assert_eq!(accept(&a, web("env: {A: b}")), ["web 4 Replaced"]);
    assert_eq!(cluster.workloads()[&key("web")].placement, Some(Placement::Node(node("n1"))));
}

#[test]
fn apply_cancels_a_removal_and_starts_only_on_request() {
    let (cluster, a) = start();
    accept(&a, web(""));
    accept(&a, act(ClusterAction::Stop, "web", None, false));
    assert_eq!(accept(&a, web("")), ["web 1 Unchanged"]);
    let documents = documents(&[workload("web", "")]);
    let start = ClusterApply { documents, start: true, ..Default::default() };
    assert_eq!(accept(&a, ClusterRequest::Apply(start)), ["web 1 Started"]);

    let before = cluster.workloads();
    assert_eq!(accept(&a, act(REMOVE, "web", None, false)), ["web 1 Removed"]);
    let restart = act(ClusterAction::Restart, "web", None, false);
    assert!(matches!(reject(&a, restart), Rejection::Conflict(_)));
    assert_eq!(accept(&a, web("")), ["web 1 Started"]);
    assert_eq!(cluster.workloads(), before);
}

#[test]
fn prune_spares_jobs_and_other_applications_and_a_dry_run_changes_nothing() {
    let (cluster, a) = start();
    accept(&a, apply(&[workload("old", ""), workload("other", "").replace("shop", "blog")]));
    accept(&a, run_job("uid"));
    let (before, documents) = (cluster.workloads(), documents(&[workload("web", "")]));
    let keep = before.keys().cloned().collect();
    let request = ClusterApply {
        documents: documents.clone(),
        dry_run: true,
        prune: true,
        keep,
        ..Default::default()
    };
    assert_eq!(accept(&a, ClusterRequest::Apply(request)), ["web 1 Created"]);
    for dry_run in [true, false] {
        let request = ClusterApply {
            documents: documents.clone(),
            dry_run,
            prune: true,
            ..Default::default()
        };
        assert_eq!(accept(&a, ClusterRequest::Apply(request)), ["web 1 Created", "old 2 Removed"]);
        assert_eq!(cluster.workloads() == before, dry_run);
    }
}

#[test]
fn dependency_with_a_selector_allows_only_ignore_or_the_default() {
    let (_, a) = start();
    let db = |placement: &str| apply(&[workload("db", &format!("placement: {placement}"))]);
    let on_update = |rule: &str| web(&format!("dependsOn: {{db: {{condition: running{rule}}}}}"));
    accept(&a, db("{selector: {}}"));
    accept(&a, on_update(""));
    accept(&a, on_update(", onUpdate: ignore"));
    assert!(matches!(reject(&a, on_update(", onUpdate: wait")), Rejection::Manifest(_)));
    accept(&a, db("{node: n0}"));
    accept(&a, on_update(", onUpdate: wait"));
    assert!(matches!(reject(&a, db("{selector: {}}")), Rejection::Manifest(_)));
}

#[test]
fn workload_that_exceeds_the_size_limit_is_rejected() {
    let (_, a) = start();
    let mut documents = documents(&[workload("web", "")]);
    documents.workloads[0].manifest.json = " ".repeat(limits::CLUSTER_OBJECT_BYTES).into();
    let request = ClusterRequest::Apply(ClusterApply { documents, ..Default::default() });
    assert!(matches!(reject(&a, request), Rejection::Manifest(_)));
}

#[test]
fn registry_host_is_configured_at_most_once() {
    let (_, a) = start();
    let registry = |name: &str| {
        let header = format!("apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: {name}}}");
        apply(&[format!("{header}\nspec: {{url: example.com}}\n")])
    };
    let remove = || ClusterRequest::RemoveRegistry(DnsLabel::parse("one").unwrap());
    accept(&a, registry("one"));
    assert!(matches!(reject(&a, registry("two")), Rejection::Conflict(_)));
    accept(&a, remove());
    assert!(matches!(reject(&a, remove()), Rejection::NotFound(_)));
    assert_eq!(a.handle.execute(registry("two")).unwrap().registries[0].change, Change::Created);
}

#[test]
fn action_on_one_node_diverges_until_the_whole_workload_is_addressed() {
    let (cluster, a) = start();
    accept(&a, web("placement: {node: n0}"));
    cluster.settle(&[&a]);
    let stop = |on| act(ClusterAction::Stop, "web", Some(on), false);
    assert!(matches!(reject(&a, stop("n1")), Rejection::NotFound(_)));
    let controls = || {
        let web = cluster.workloads().remove(&key("web")).unwrap();
        [web.controls, web.controls_on(&node("n0"))]
    };
    accept(&a, stop("n0"));
    assert_eq!(controls().map(|controls| controls.stopped), [false, true]);
    accept(&a, act(ClusterAction::Restart, "web", None, false));
    assert_eq!(controls(), [Controls { restarts: 1, ..Default::default() }; 2]);
}

#[test]
fn cascade_reaches_the_workloads_that_need_the_target_running() {
    let (_, a) = start();
    let needs = |name, edge: &str| workload(name, &format!("dependsOn: {{{edge}}}"));
    let direct = [needs("api", "db: healthy"), needs("idle", "db: running")];
    accept(&a, apply(&direct));
    accept(
        &a,
        apply(&[workload("db", ""), needs("web", "api: running"), needs("alarm", "db: failed")]),
    );
    accept(&a, act(ClusterAction::Stop, "idle", None, false));
    let removed = accept(&a, act(REMOVE, "db", None, true));
    assert_eq!(removed, ["api 1 Removed", "web 1 Removed", "db 1 Removed"]);
}

#[test]
fn removal_from_one_node_is_only_for_unassigned_instances() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    accept(&a, web("placement: {node: n0}"));
    cluster.settle(&[&a]);
    assert!(matches!(reject(&a, act(REMOVE, "web", Some("n0"), false)), Rejection::Conflict(_)));

    let (id, status) = (InstanceId::new("stray"), Some(InstanceStatus::default()));
    let report = InstanceReport { workload: key("web"), status, rejection: None, removed: false };
    memory.put(Entry::json(&Key::InstanceReport(node("n1"), id.clone()), &report));
    accept(&a, act(REMOVE, "web", Some("n1"), false));
    // Applying a `Node` manifest must not drop the pending removal of the unassigned instance.
    let manifest = "apiVersion: bargee/v1\nkind: Node\nmetadata: {name: n1}\n";
    accept(&a, apply(&[manifest.to_owned()]));
    let settings: NodeSettings = cluster.json(&Key::Object(ObjectKey::Node(node("n1")))).unwrap();
    assert_eq!(Vec::from_iter(settings.remove_unassigned), [id]);
    assert_eq!(cluster.workloads()[&key("web")].deletion, None);
}

#[test]
fn set_needs_the_current_generation_and_run_is_idempotent() {
    let (_, a) = start();
    accept(&a, apply(&fleet(0..1, 8)));
    let manifest = Box::new(documents(&fleet(0..1, 16)).workloads.remove(0).manifest);
    let set = ClusterRequest::SetResources { generation: 1, manifest };
    assert_eq!(accept(&a, set.clone()), ["w0 2 UpdatedInPlace"]);
    assert!(matches!(reject(&a, set), Rejection::Conflict(_)));

    assert_eq!(accept(&a, run_job("first")), ["job 1 Created"]);
    assert_eq!(accept(&a, run_job("first")), ["job 1 Unchanged"]);
    assert!(matches!(reject(&a, run_job("second")), Rejection::Conflict(_)));
    assert!(matches!(reject(&a, apply(&[workload("job", "")])), Rejection::Conflict(_)));
}

#[test]
fn node_edit_changes_only_the_settings_that_it_mentions() {
    let (_, a) = start();
    let edit = |edit| ClusterRequest::EditNode(node("n0"), edit);
    let label = |key: &str, value: Option<&str>| {
        let labels = [(key.to_owned(), value.map(str::to_owned))].into();
        edit(NodeEdit { labels, ..Default::default() })
    };
    let pool = DnsLabel::parse("edge").ok();
    accept(
        &a,
        edit(NodeEdit {
            pool: Some(pool.clone()),
            bypass: Some(true),
            create: true,
            ..Default::default()
        }),
    );
    accept(&a, label("site", Some("oslo")));
    accept(&a, label("rack", Some("7")));
    accept(&a, label("site", None));
    assert!(matches!(reject(&a, label("a b", Some("c"))), Rejection::Manifest(_)));
    let labels = [("rack".to_owned(), "7".to_owned())].into();
    let settings = NodeSettings { labels, pool, bypass: true, ..Default::default() };
    assert_eq!(a.handle.export().unwrap().nodes, [(node("n0"), settings)]);
}

#[test]
fn scaling_replaces_the_first_replica_and_another_compose_project_is_rejected() {
    let (_cluster, a) = start();
    let replica = |name, project: &str, alternate: &str| {
        let compose = format!("compose: {{project: {project}, alternateName: {alternate}}}");
        apply(&[workload(name, &compose)])
    };
    assert_eq!(accept(&a, replica("db", "my_app", "db-1")), ["db 1 Created"]);
    assert!(matches!(reject(&a, replica("db", "my-app", "db-1")), Rejection::Conflict(_)));
    assert_eq!(accept(&a, replica("db-1", "my_app", "db")), ["db-1 1 Created", "db 2 Removed"]);
}

#[test]
fn scaling_is_rejected_if_it_also_updates_a_workload_with_a_snapshot() {
    let (_cluster, a) = start();
    let replica = |name, alternate: &str, version: &str| {
        let compose = format!("compose: {{project: shop, alternateName: {alternate}}}");
        let spec = format!("{compose}, env: {{V: {version}}}, update: {{snapshot: [/data]}}");
        apply(&[workload(name, &spec)])
    };
    accept(&a, replica("db", "db-1", "old"));
    assert!(matches!(reject(&a, replica("db-1", "db", "new")), Rejection::Conflict(_)));
    assert_eq!(accept(&a, replica("db-1", "db", "old")), ["db-1 1 Created", "db 2 Removed"]);
}
