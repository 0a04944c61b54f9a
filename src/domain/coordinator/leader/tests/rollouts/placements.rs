//! Changes of the placement: the instances that they are said to add and remove, the batches in
//! which those leave, and how they come back.

use super::*;
use crate::domain::cluster::desired::NodeSelector;
use crate::domain::coordinator::admission::{InstanceCounts, NodeEdit};

const OSLO: &str = "placement: {selector: {site: oslo}}, rollout: {batch: [1, 2]}";
const TYPO: &str = "placement: {selector: {site: olso}}, rollout: {batch: [1, 2]}";
const UNDO: RolloutAction = RolloutAction::Undo { to: None, allow_removal: true };

/// Returns a cluster that runs `web:1`. The nodes `a` to `d` are in Oslo, and `e` and `f` in Bergen.
fn two_sites(spec: &str) -> Cluster {
    let mut cluster = Cluster::new(&["a", "b", "c", "d", "e", "f"]);
    for name in ["a", "b", "c", "d", "e", "f"] {
        let site = if name < "e" { "oslo" } else { "bergen" };
        cluster.edit_settings(name, |it| it.labels = [("site".into(), site.into())].into());
    }
    cluster.deploy_web(1, spec);
    cluster.sync_all();
    cluster
}

impl Cluster {
    /// Returns the nodes to which `web` is assigned.
    fn web_hosts(&self) -> String {
        let assigned = self.view.instances_of(&key("web")).filter(|it| it.assignment().is_some());
        assigned.map(|placed| placed.node_name.to_string()).collect()
    }

    /// Returns the instances that a request adds and removes, or `None` if they are too many.
    fn impact(&self, request: &ClusterRequest) -> Option<(usize, usize)> {
        match admit(&self.view, request, RequestInputs { now_ms: 0, seed: [0; 16] }) {
            Ok(proposal) => Some(match proposal.response.instances[..] {
                [InstanceCounts { added, removed, .. }] => (added, removed),
                _ => (0, 0),
            }),
            Err(Rejection::Removal(_)) => None,
            Err(other) => panic!("{other:?}"),
        }
    }
}

fn apply(text: &str, edit: impl FnOnce(&mut ClusterApply)) -> ClusterRequest {
    let files = [("file.yaml".to_owned(), format!("{{apiVersion: bargee/v1, {text}}}"))];
    let documents = crate::manifest::parse_for_cluster(&files, None).unwrap();
    let mut request = ClusterApply { documents, ..ClusterApply::default() };
    edit(&mut request);
    ClusterRequest::Apply(request)
}

#[test]
fn deploy_counts_instances_and_must_be_allowed_to_remove_many() {
    let cluster = two_sites(OSLO);
    let cases = [
        ("web", "{selector: {site: oslo}}", (0, 0), true),
        ("web", "{selector: {}}", (2, 0), true),
        ("web", "{selector: {site: oslo}, replicas: 3}", (0, 1), true),
        ("web", "{selector: {site: oslo}, replicas: 2}", (0, 2), false),
        ("web", "{replicas: 5}", (1, 0), true),
        ("web", "{selector: {site: bergen}}", (2, 4), false),
        ("web", "{selector: {}, pool: edge}", (0, 4), false),
        ("web", "{node: a}", (0, 3), false),
        ("web", "{node: unknown}", (1, 4), false),
        ("renamed", "{selector: {site: olso}}", (0, 4), false),
    ];
    for (name, placement, counts, is_small) in cases {
        let text = format!(
            "kind: Workload, metadata: {{name: {name}}}, spec: {{image: x, placement: {placement}}}"
        );
        let impact = |dry_run, allow_removal| {
            cluster.impact(&apply(&text, |it| {
                (it.prune, it.dry_run, it.allow_removal) = (true, dry_run, allow_removal);
            }))
        };
        assert_eq!(impact(false, false), is_small.then_some(counts), "{placement}");
        assert_eq!([impact(true, false), impact(false, true)], [Some(counts); 2], "{placement}");
    }
}

#[test]
fn node_changes_and_undo_count_instances_too() {
    let mut cluster = two_sites(OSLO);
    let site = |value: &str| [("site".to_owned(), value.to_owned())].into();
    let relabel = |from, to: &str| {
        let labels = [("site".to_owned(), Some(to.to_owned()))].into();
        let selector = NodeSelector { labels: site(from), pool: None };
        ClusterRequest::EditNodes(selector, NodeEdit { labels, ..NodeEdit::default() })
    };
    assert_eq!(cluster.impact(&relabel("bergen", "oslo")), Some((2, 0)));
    assert_eq!(cluster.impact(&relabel("oslo", "olso")), None);
    assert_eq!(cluster.impact(&apply("kind: Node, metadata: {name: a}", |_| {})), Some((0, 1)));

    cluster.deploy_web(1, ONE_BY_ONE);
    let undo = |allow_removal| {
        ClusterRequest::Rollout(key("web").into(), RolloutAction::Undo { to: None, allow_removal })
    };
    assert_eq!([cluster.impact(&undo(false)), cluster.impact(&undo(true))], [None, Some((0, 2))]);
}

#[test]
fn dropped_instances_leave_in_batches_that_can_be_paused_and_undone() {
    let mut cluster = two_sites(OSLO);
    let survivor = cluster.id("d", "web");
    cluster.deploy_web(1, TYPO);
    assert_eq!(cluster.web_hosts(), "bcd");
    cluster.sync("a");
    assert_eq!(cluster.web_hosts(), "d");
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.sync_all();
    assert_eq!(cluster.web_hosts(), "d");

    cluster.request_rollout(UNDO).unwrap();
    cluster.sync_all();
    cluster.assert_rollout("3333", Phase::Complete, None);
    assert_eq!((&*cluster.web_hosts(), cluster.id("d", "web")), ("abcd", survivor));
}

#[test]
fn rollout_to_no_node_completes_and_can_be_undone() {
    let mut cluster = two_sites(OSLO);
    cluster.deploy_web(2, TYPO);
    cluster.sync_all();
    cluster.assert_rollout("", Phase::Complete, None);
    cluster.request_rollout(UNDO).unwrap();
    (0..2).for_each(|_| cluster.sync_all());
    cluster.assert_rollout("3333", Phase::Complete, None);
}

#[test]
fn pinned_node_keeps_an_instance_that_a_new_placement_drops() {
    let fewer = "placement: {selector: {site: oslo}, replicas: 1}";
    for (spec, pinned, unpinned) in
        [(&*OSLO.replace("oslo", "bergen"), "cdef", "ef"), (fewer, "cd", "c")]
    {
        let mut cluster = two_sites(OSLO);
        let pin = |cluster: &mut Cluster, name, is_pinned| {
            cluster.edit_settings(name, |it| it.pinned = is_pinned);
            (0..3).for_each(|_| cluster.sync_all());
        };
        ["c", "d"].iter().for_each(|name| pin(&mut cluster, *name, true));
        cluster.deploy_web(1, spec);
        (0..3).for_each(|_| cluster.sync_all());
        assert_eq!(cluster.web_hosts(), pinned);
        ["d", "c"].iter().for_each(|name| pin(&mut cluster, *name, false));
        assert_eq!((&*cluster.web_hosts(), cluster.rollout().phase), (unpinned, Phase::Complete));
    }
}

#[test]
fn old_instances_leave_after_the_new_ones_are_verified_and_undo_brings_them_back() {
    let mut cluster = two_sites(OSLO);
    cluster.deploy_web(2, &OSLO.replace("oslo", "bergen"));
    assert_eq!(cluster.generations(), "111121");
    cluster.sync("e");
    assert_eq!(cluster.generations(), "111122");
    cluster.take_down("a");
    cluster.sync("f");
    assert_eq!(cluster.web_hosts(), "adef");
    // A node that does not remove its instance holds up the others only until the deadline.
    cluster.sync("b");
    assert_eq!(cluster.web_hosts(), "adef");
    cluster.wait_minutes(10);
    cluster.sync("d");
    cluster.assert_rollout("22", Phase::Complete, None);

    cluster.connect("a");
    cluster.request_rollout(UNDO).unwrap();
    (0..3).for_each(|_| cluster.sync_all());
    assert_eq!(cluster.web_hosts(), "abcd");
    cluster.assert_rollout("3333", Phase::Complete, None);
}

#[test]
fn automatic_rollback_restores_the_placement() {
    let mut cluster = two_sites(OSLO);
    cluster.deploy_web(2, "placement: {selector: {site: bergen}}, rollout: {onFailure: rollback}");
    cluster.report_update("e", crashed());
    assert_eq!((&*cluster.web_hosts(), &*cluster.generations()), ("abcd", "3333"));
}

#[test]
fn surplus_replicas_leave_in_batches_before_the_others_are_updated() {
    let replicas = |count| format!("placement: {{replicas: {count}}}, rollout: {{batch: 1}}");
    let mut cluster = two_sites(&replicas(4));
    cluster.deploy_web(2, &replicas(2));
    assert_eq!((&*cluster.web_hosts(), &*cluster.generations()), ("abc", "111"));
    cluster.sync("d");
    assert_eq!(cluster.generations(), "11");
    cluster.sync("c");
    assert_eq!(cluster.generations(), "21");
    cluster.sync_all();
    cluster.assert_rollout("22", Phase::Complete, None);
}

#[test]
fn replicas_with_stop_after_disconnect_move_one_slot_at_a_time() {
    let spec = |site| {
        format!(
            "placement: {{selector: {{site: {site}}}, replicas: 2, stopAfterDisconnect: 1m}}, \
             rollout: {{batch: 1}}"
        )
    };
    let mut cluster = two_sites(&spec("oslo"));
    cluster.deploy_web(2, &spec("bergen"));
    assert_eq!(cluster.web_hosts(), "b");
    for (synced, hosts) in [("a", "be"), ("e", "e"), ("b", "ef"), ("f", "ef")] {
        cluster.sync(synced);
        assert_eq!(cluster.web_hosts(), hosts, "after {synced}");
    }
    cluster.assert_rollout("22", Phase::Complete, None);
}

#[test]
fn narrowing_to_one_named_node_is_staged() {
    let mut cluster = two_sites(OSLO);
    cluster.deploy_web(1, "placement: {node: a}, rollout: {batch: 1}");
    assert_eq!(cluster.web_hosts(), "abcd");
    cluster.sync("a");
    assert_eq!(cluster.web_hosts(), "acd");
}

#[test]
fn record_keeps_only_the_placements_of_its_revisions() {
    let mut cluster = two_sites(OSLO);
    for number in 0..30 {
        cluster.deploy_web(1, &format!("placement: {{replicas: {}}}", number + 6));
    }
    let kept = cluster.record("web").unwrap().earlier_placements.len();
    assert_eq!(kept, crate::limits::ROLLOUT_REVISIONS_KEPT);
    cluster.request_rollout(UNDO).unwrap();
    assert_eq!(cluster.web_hosts(), "abcd");
}
