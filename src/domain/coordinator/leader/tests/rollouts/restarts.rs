//! Restarts and rebuilds of a whole workload, which are rolled out like updates.

use super::*;
use crate::domain::coordinator::admission::{ActionRequest, ClusterAction};

fn act(cluster: &mut Cluster, action: ClusterAction, at: Option<&str>) -> Result<(), Rejection> {
    let request =
        ActionRequest { workload: key("web"), action, node: at.map(node), cascade: false };
    cluster.commit_request(&ClusterRequest::Action(request))?;
    cluster.settle();
    Ok(())
}

/// Returns the nodes that `step` asks to restart or rebuild their instance.
fn restarted_by(cluster: &mut Cluster, step: impl FnOnce(&mut Cluster)) -> String {
    let before = NODES.map(|name| cluster.assignment(name, "web").controls);
    step(cluster);
    let restarted = NODES.into_iter().zip(before).filter(|(name, old)| {
        let new = cluster.assignment(name, "web").controls;
        new.restarts > old.restarts || new.rebuilds > old.rebuilds
    });
    restarted.map(|(name, _)| name).collect()
}

#[test]
fn restart_and_rebuild_follow_the_batches_and_undo_restarts_nothing() {
    for action in [ClusterAction::Restart, ClusterAction::Rebuild] {
        let cluster = &mut Cluster::new(&NODES);
        cluster.deploy_web(1, ONE_BY_ONE);
        cluster.sync_all();
        assert_eq!(restarted_by(cluster, |it| act(it, action, None).unwrap()), "a");
        assert_eq!(restarted_by(cluster, |it| act(it, action, Some("d")).unwrap()), "d");
        assert_eq!(restarted_by(cluster, |it| it.sync("a")), "b");
        cluster.request_rollout(RolloutAction::Pause).unwrap();
        assert!(matches!(act(cluster, action, None), Err(Rejection::Conflict(_))));

        let undo = RolloutAction::Undo { to: None, allow_removal: false };
        assert_eq!(restarted_by(cluster, |it| it.request_rollout(undo).unwrap()), "");
        cluster.sync_all();
        cluster.assert_rollout("3333", Phase::Complete, None);

        let again = |it: &mut Cluster| {
            act(it, action, None).unwrap();
            it.sync_all();
        };
        assert_eq!(restarted_by(cluster, again), "abcd");
        assert_eq!(restarted_by(cluster, again), "abcd");
        cluster.assert_rollout("5555", Phase::Complete, None);
    }
}
