//! Staged rollouts. The workload `web` runs on the nodes `a` to `d`, and each test describes their
//! assigned generations as one digit per node.

use super::*;
use crate::domain::coordinator::admission::{
    ClusterApply, ClusterRequest, RequestInputs, RolloutAction, admit,
};
use crate::domain::coordinator::rollout::{self, Phase, Reason, RolloutStatus};
use crate::domain::protocol::Rejection;

mod alerts;
mod batches;
mod dependents;
mod history;
mod options;
mod placements;
mod releases;
mod restarts;
mod restore;
mod tags;
mod values;

const NODES: [&str; 4] = ["a", "b", "c", "d"];
const ONE_BY_ONE: &str = "placement: {selector: {}}, rollout: {batch: 1}";
const IN_PAIRS: &str = "placement: {selector: {}}, rollout: {batch: 2}";
const ROLLING_BACK: &str = "placement: {selector: {}}, rollout: {batch: 2, onFailure: rollback}";

/// Returns a cluster whose nodes have verified `web:1`, and whose rollout of `web:2` has begun.
fn rolling_out(spec: &str) -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, spec);
    cluster.sync_all();
    cluster.deploy_web(2, spec);
    cluster
}

fn crashed() -> UpdateState {
    UpdateState::Failed("exit code 1".to_owned())
}

fn web_request(tag: u32, spec: &str) -> ClusterRequest {
    let text = format!(
        "apiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: web}}\n\
         spec: {{image: 'web:{tag}', {spec}}}\n"
    );
    let documents = crate::manifest::parse_for_cluster(&[("web.yaml".to_owned(), text)], None);
    ClusterRequest::Apply(ClusterApply {
        documents: documents.unwrap(),
        allow_removal: true,
        ..ClusterApply::default()
    })
}

impl Cluster {
    /// Commits a request without running the leader.
    fn commit_request(&mut self, request: &ClusterRequest) -> Result<(), Rejection> {
        let objects =
            admit(&self.view, request, RequestInputs { now_ms: 0, seed: [0; 16] })?.objects;
        self.write(objects.into_iter().map(|(key, value)| Entry { key: key.to_string(), value }));
        Ok(())
    }

    fn deploy_web(&mut self, tag: u32, spec: &str) {
        self.commit_request(&web_request(tag, spec)).unwrap();
        self.settle();
    }

    fn request_rollout(&mut self, action: RolloutAction) -> Result<(), Rejection> {
        self.commit_request(&ClusterRequest::Rollout(key("web").into(), action))?;
        self.settle();
        Ok(())
    }

    /// Has a node apply its assignment of `web`, and report `update` for it.
    fn report_update(&mut self, at: &str, update: UpdateState) {
        self.commit_update_report(at, update);
        self.settle();
    }

    /// Stores a report in which the node named `at` says how the update of the workload `web` is
    /// going. The leader does not process the report yet.
    fn commit_update_report(&mut self, at: &str, update: UpdateState) {
        self.commit_report(at, "web", update);
    }

    fn commit_report(&mut self, at: &str, name: &str, update: UpdateState) {
        let Assignment { generation, controls, .. } = self.assignment(at, name);
        let status = Some(InstanceStatus { generation, controls, update, ..Default::default() });
        let report =
            InstanceReport { workload: key(name), status, rejection: None, removed: false };
        self.put(&Key::InstanceReport(node(at), self.id(at, name)), &report);
        let applied = self.head(at).changes.pop();
        self.edit_report(at, |report| report.applied_change = applied);
    }

    fn take_down(&mut self, name: &str) {
        self.disconnect(name);
        self.settle();
    }

    fn wait_minutes(&mut self, minutes: u64) {
        self.now = self.now + Millis(minutes * 60_000);
        self.settle();
    }

    /// Returns the generations of `web` that are assigned, in the order of the nodes' names.
    fn generations(&self) -> String {
        let assigned = self.view.instances_of(&key("web")).filter_map(|it| it.assignment());
        assigned.map(|assignment| assignment.generation.to_string()).collect()
    }

    fn rollout(&self) -> RolloutStatus {
        rollout::status(&self.view, &key("web")).unwrap()
    }

    #[track_caller]
    fn assert_rollout(&self, generations: &str, phase: Phase, reason: Option<Reason>) {
        let status = self.rollout();
        assert_eq!(
            (&*self.generations(), status.phase, status.reason),
            (generations, phase, reason)
        );
    }
}
