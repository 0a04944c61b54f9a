//! Dependencies of and on a workload whose nodes have different generations.

use super::*;

/// Returns the `dependsOn` conditions that `web` meets for dependents on other nodes.
fn conditions_met_by_web(cluster: &Cluster) -> BTreeSet<Condition> {
    Leader::default().subscribe(&cluster.view, &node("other"), &key("web")).unwrap().met
}

#[test]
fn stable_instances_serve_dependents_while_a_rollout_is_paused() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.report_update("a", crashed());
    assert_eq!(conditions_met_by_web(&cluster), [Condition::Running].into());
    let items = status::instances_of(&cluster.view, &key("web"));
    let kept: Vec<_> = items.iter().map(|item| item.kept_generation).collect();
    assert_eq!(kept, [None, Some(1), Some(1), Some(1)]);
}

#[test]
fn job_has_no_outcome_between_batches() {
    let mut cluster = rolling_out(ONE_BY_ONE);
    cluster.report_update("a", UpdateState::Progressing);
    NODES.iter().for_each(|name| cluster.succeed(name, "web"));
    let has_succeeded =
        |cluster: &Cluster| conditions_met_by_web(cluster).contains(&Condition::Succeeded);
    assert!(!has_succeeded(&cluster));
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    assert!(has_succeeded(&cluster));
}

#[test]
fn only_released_instances_stop_for_a_dependency_despite_on_update_wait() {
    let spec = format!("{ONE_BY_ONE}, dependsOn: {{db: {{condition: running, onUpdate: wait}}}}");
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy("db", on("a"), "");
    cluster.deploy_web(1, &spec);
    cluster.sync_all();
    cluster.commit_request(&web_request(2, &spec)).unwrap();
    cluster.deploy_image("db", on("a"), "image:2", "");
    cluster.settle();
    assert_eq!(cluster.assignment("b", "web").stopped_for, keys([]));
    assert_eq!(cluster.status("db").1, Some(InstanceReason::UpdateWaiting(keys(["web"]))));
}

#[test]
fn undo_stops_no_dependents_if_the_node_has_rolled_itself_back() {
    let mut cluster = rolling_out("placement: {node: a}");
    cluster.deploy("proxy", on("b"), "dependsOn: {web: running}");
    cluster.sync("b");
    cluster.report_update("a", crashed());
    cluster
        .edit_instance_report("a", "web", |report| report.status.as_mut().unwrap().active = true);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(cluster.generations(), "3");
    assert_eq!(cluster.assignment("b", "proxy").stopped_for, keys([]));
}
