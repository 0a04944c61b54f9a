//! `onUpdate` across nodes.

use super::dependencies::chain;
use super::*;
use crate::domain::cluster::image::PinnedImage;
use crate::domain::report::AssignmentRejection;
use crate::domain::spec::Digest;

const NEEDS_DB: &str = "dependsOn: {db: running}";
const AWAITS_DB: &str = "dependsOn: {db: {condition: running, onUpdate: wait}}";

fn update_db(cluster: &mut Cluster) {
    cluster.deploy_image("db", on("a"), "image:2", "");
    cluster.settle();
}

/// Returns the names of the workloads that are stopped for the update of `db`.
fn stopped(cluster: &Cluster) -> Vec<String> {
    let instances = cluster.view.nodes().values().flat_map(|node| node.instances.values());
    let stopped = instances.filter_map(Instance::assignment);
    let stopped = stopped.filter(|assignment| assignment.stopped_for.contains(&key("db")));
    let mut names: Vec<_> = stopped.map(|one| one.workload.name.to_string()).collect();
    names.sort();
    names
}

fn is_released(cluster: &Cluster) -> bool {
    cluster.assignment("a", "db").generation == 2
}

#[test]
fn dependents_stop_from_the_outermost_inward_before_the_update() {
    let mut cluster = chain();
    update_db(&mut cluster);
    assert_eq!(stopped(&cluster), ["web"]);
    assert_eq!(cluster.status("db").1, Some(InstanceReason::UpdateWaiting(keys(["api", "web"]))));

    cluster.leader = Leader::new(&cluster.view);
    cluster.sync("c");
    assert_eq!(stopped(&cluster), ["api", "web"]);
    assert!(!is_released(&cluster));

    cluster.sync("b");
    assert!(is_released(&cluster));
    assert_eq!(stopped(&cluster), NONE);
    assert_eq!(cluster.met("b", "db"), []);
    cluster.sync("a");
    assert_eq!(cluster.met("b", "db"), [Condition::Running]);
}

#[test]
fn dependents_stop_for_a_new_digest_but_not_for_an_update_with_a_window() {
    let mut cluster = chain();
    cluster.edit("db", |record| {
        record.generation += 1;
        record.pinned = Some(PinnedImage { digest: Digest::of(b""), created_ms: None });
    });
    cluster.settle();
    assert_eq!(stopped(&cluster), ["web"]);

    let mut cluster = chain();
    let window = "update: {window: {start: '02:00', end: '04:00'}}";
    cluster.deploy_image("db", on("a"), "image:2", window);
    cluster.settle();
    assert!(stopped(&cluster).is_empty() && is_released(&cluster));
}

#[test]
fn inactive_report_counts_only_after_the_node_applied_the_stop() {
    let mut cluster = chain();
    cluster.succeed("c", "web");
    update_db(&mut cluster);
    assert_eq!(stopped(&cluster), ["api"]);
    cluster.succeed("b", "api");
    assert!(!is_released(&cluster));
    cluster.sync("b");
    assert!(is_released(&cluster));
}

#[test]
fn update_is_not_held_if_no_remote_dependent_must_stop() {
    let cases: [fn(&mut Cluster); 6] = [
        |cluster| {
            let spec = "dependsOn: {db: {condition: running, onUpdate: ignore}}";
            cluster.deploy("api", on("b"), spec);
        },
        |cluster| cluster.disconnect("b"),
        |cluster| cluster.edit_report("b", |node| node.applied_change = Some(Token::new("lost"))),
        |cluster| cluster.succeed("b", "api"),
        |cluster| cluster.succeed("a", "db"),
        |cluster| {
            cluster.edit("api", |record| record.placement = on("a"));
            cluster.edit("web", |record| record.placement = on("a"));
            cluster.sync_all();
        },
    ];
    for (index, change) in cases.into_iter().enumerate() {
        let mut cluster = chain();
        change(&mut cluster);
        update_db(&mut cluster);
        assert!(is_released(&cluster), "case {index}");
    }
}

#[test]
fn change_that_keeps_the_container_is_not_held() {
    let mut cluster = chain();
    cluster.deploy("db", on("a"), "resources: {memory: 64Mi}");
    cluster.settle();
    assert!(is_released(&cluster));
}

#[test]
fn dependency_with_a_selector_is_updated_at_once() {
    let mut cluster = chain();
    ["b", "c"].iter().for_each(|name| cluster.edit_settings(name, |node| node.bypass = true));
    cluster.deploy_image("db", everywhere(), "image:2", "");
    cluster.settle();
    assert!(is_released(&cluster));
}

#[test]
fn update_waits_for_the_exit_of_a_job_or_a_wait_dependent_and_stops_nothing_meanwhile() {
    for spec in [AWAITS_DB, "restart: {policy: never}, dependsOn: {db: running}"] {
        let mut cluster = chain();
        cluster.deploy("backup", on("c"), spec);
        cluster.sync_all();
        update_db(&mut cluster);
        assert_eq!(stopped(&cluster), NONE);
        assert_eq!(cluster.status("db").1, Some(InstanceReason::UpdateWaiting(keys(["backup"]))));
        cluster.succeed("c", "backup");
        assert_eq!(stopped(&cluster), ["web"]);
    }
}

#[test]
fn wait_dependent_with_its_own_update_is_stopped() {
    for is_same_apply in [true, false] {
        let mut cluster = Cluster::new(&["a", "b"]);
        cluster.deploy("db", on("a"), "");
        cluster.deploy("api", on("b"), AWAITS_DB);
        cluster.sync_all();
        if is_same_apply {
            cluster.deploy_image("api", on("b"), "image:2", AWAITS_DB);
        } else {
            update_db(&mut cluster);
            cluster.edit_instance_report("b", "api", |report| {
                report.status.as_mut().unwrap().updating = true;
            });
        }
        update_db(&mut cluster);
        assert_eq!(stopped(&cluster), ["api"]);
        cluster.sync("b");
        assert!(is_released(&cluster));
    }
}

#[test]
fn dependents_keep_running_while_the_updated_node_is_down() {
    let mut cluster = chain();
    cluster.disconnect("a");
    update_db(&mut cluster);
    assert!(stopped(&cluster).is_empty() && !is_released(&cluster));
    cluster.connect("a");
    cluster.settle();
    assert_eq!(stopped(&cluster), ["web"]);
}

#[test]
fn reverting_the_update_releases_the_dependents() {
    let mut cluster = chain();
    update_db(&mut cluster);
    cluster.deploy("db", on("a"), "");
    cluster.settle();
    assert_eq!((stopped(&cluster).len(), cluster.assignment("a", "db").generation), (0, 3));
}

#[test]
fn old_revision_meets_conditions_only_while_the_latest_generation_is_rejected() {
    let mut cluster = chain();
    update_db(&mut cluster);
    cluster.sync("c");
    cluster.sync("b");
    assert_eq!(cluster.met("b", "db"), []);
    cluster.edit_instance_report("a", "db", |report| {
        report.rejection = Some(AssignmentRejection { generation: 2, message: String::new() });
    });
    for node in ["b", "c", "b"] {
        cluster.sync(node);
        assert_eq!(stopped(&cluster), NONE);
        assert_eq!(cluster.met("b", "db"), [Condition::Running]);
    }

    cluster.deploy_image("db", on("a"), "image:3", "");
    cluster.settle();
    assert_eq!(stopped(&cluster), ["web"]);
    assert_eq!(cluster.met("b", "db"), []);
}

#[test]
fn same_node_dependents_get_no_new_version_while_the_update_is_held() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("db", on("a"), "");
    cluster.deploy("local", on("a"), AWAITS_DB);
    cluster.deploy("remote", on("b"), NEEDS_DB);
    cluster.sync_all();
    cluster.deploy_image("local", on("a"), "image:2", AWAITS_DB);
    cluster.deploy("new", on("a"), NEEDS_DB);
    update_db(&mut cluster);
    assert_eq!(cluster.instances("a"), ["db", "local"]);
    assert_eq!(cluster.assignment("a", "local").generation, 1);

    cluster.sync_all();
    assert!(is_released(&cluster));
    assert_eq!(cluster.instances("a"), ["db", "local", "new"]);
    assert_eq!(cluster.assignment("a", "local").generation, 2);
}

#[test]
fn chain_that_is_updated_in_one_apply_converges_on_any_nodes() {
    let names = ["db", "api", "web", "top"];
    for layout in 0..16 {
        let mut cluster = Cluster::new(&["a", "b"]);
        let at = |index: usize| if layout >> index & 1 == 0 { "a" } else { "b" };
        for image in ["image:1", "image:2"] {
            let mut spec = String::new();
            for (index, name) in names.iter().enumerate() {
                cluster.deploy_image(name, on(at(index)), image, &spec);
                spec = format!("dependsOn: {{{name}: running}}");
            }
            (0..names.len()).for_each(|_| cluster.sync_all());
        }
        for (index, name) in names.iter().enumerate() {
            let Assignment { generation, stopped_for, .. } = cluster.assignment(at(index), name);
            assert_eq!((generation, stopped_for.len()), (2, 0), "{name} in layout {layout}");
        }
    }
}

#[test]
fn update_does_not_wait_for_a_dependent_that_a_user_started_on_its_node() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("db", on("a"), "");
    cluster.deploy("web", on("b"), "dependsOn: {db: running}");
    cluster.sync_all();
    cluster.deploy_image("db", on("a"), "image:2", "");
    cluster.settle();
    let latest = cluster.head("b").changes.pop();
    cluster.edit_report("b", |report| report.applied_change = latest);
    cluster.settle();
    assert_eq!(cluster.assignment("a", "db").generation, 1);
    cluster.edit_instance_report("b", "web", |report| {
        report.status.as_mut().unwrap().started_locally = true;
    });
    cluster.settle();
    assert_eq!(cluster.assignment("a", "db").generation, 2);
}
