//! Secrets and per-node values: which nodes get them, when, and when they are deleted.

use super::*;
use crate::domain::cluster::desired::ClusterDocuments;
use crate::domain::cluster::secret::decode_value;
use crate::domain::coordinator::scheduler::{Mismatch, NotScheduled};
use crate::domain::coordinator::tags::{for_deploy, redirects_secret};
use crate::domain::spec::{Password, Secret};
use crate::limits::ROLLOUT_REVISIONS_KEPT;
use crate::manifest::{parse_for_cluster, render_secret};

const USES_SECRET: &str = "placement: {selector: {}}, rollout: {batch: 1}, env: {A: {secret: pw}}";
const REGISTRY: &str = "apiVersion: bargee/v1\nkind: Registry\nmetadata: {name: hub}\n\
                        spec: {url: docker.io, username: me, password: {secret: pw}}";

fn documents(texts: &[&str]) -> ClusterDocuments {
    let files: Vec<_> = texts.iter().map(|text| (String::new(), (*text).to_owned())).collect();
    parse_for_cluster(&files, None).unwrap()
}

fn secret(value: &str) -> String {
    render_secret(&key("pw"), value.as_bytes())
}

impl Cluster {
    fn apply_texts(&mut self, texts: &[&str]) {
        let apply = ClusterApply { documents: documents(texts), ..ClusterApply::default() };
        self.commit_request(&ClusterRequest::Apply(apply)).unwrap();
        self.settle();
    }

    fn remove_secret(&mut self, force: bool) -> Result<(), Rejection> {
        self.commit_request(&ClusterRequest::RemoveSecret { key: key("pw"), force })?;
        self.settle();
        Ok(())
    }

    /// Returns the sorted values of the secrets under a prefix of the store, joined together.
    fn values(&self, prefix: &str) -> String {
        let values = self.view.entries(prefix).filter_map(|(_, value)| decode_value(value));
        let mut texts: Vec<_> = values.map(|it| it.reveal_text().unwrap().to_owned()).collect();
        texts.sort();
        texts.concat()
    }

    fn delivered(&self) -> [String; 4] {
        NODES.map(|name| self.values(&format!("assign/{name}/secrets/")))
    }

    fn set_node_value(&mut self, name: &str, value: &str) {
        self.edit_settings(name, |it| it.env = [("ID".to_owned(), value.to_owned())].into());
        self.settle();
    }
}

/// Returns a cluster whose nodes all run `web` with the value `1`.
fn using_secret() -> Cluster {
    let mut cluster = Cluster::new(&NODES);
    cluster.apply_texts(&[&secret("1")]);
    cluster.deploy_web(1, USES_SECRET);
    cluster.sync_all();
    cluster
}

#[test]
fn changed_secret_is_a_staged_update_that_undo_reverts() {
    let mut cluster = using_secret();
    cluster.apply_texts(&[&secret("1")]);
    cluster.deploy_web(1, USES_SECRET);
    assert_eq!(cluster.generations(), "1111");
    cluster.apply_texts(&[&secret("2")]);
    assert_eq!(cluster.generations(), "2111");
    assert_eq!(cluster.delivered(), ["2", "1", "1", "1"]);
    cluster.request_rollout(RolloutAction::Undo { to: None, allow_removal: true }).unwrap();
    assert_eq!(cluster.delivered(), ["1"; 4]);
}

#[test]
fn changed_secret_does_not_release_a_paused_version() {
    let mut cluster = using_secret();
    cluster.deploy_web(2, USES_SECRET);
    cluster.request_rollout(RolloutAction::Pause).unwrap();
    cluster.apply_texts(&[&secret("2")]);
    cluster.sync_all();
    cluster.assert_rollout("2111", Phase::Paused, Some(Reason::PausedByOperator));
    cluster.request_rollout(RolloutAction::Resume).unwrap();
    assert_eq!(cluster.generations(), "3111");
}

#[test]
fn node_gets_only_the_secrets_of_its_assignments() {
    let mut cluster = Cluster::new(&NODES);
    cluster.apply_texts(&[&secret("1"), &render_secret(&key("other"), b"2")]);
    // A version in the input does not select a value.
    let other = cluster.view.secrets()[&key("other")].version.clone();
    let env = format!("env: {{A: {{secret: pw, version: '{other}'}}}}");
    cluster.deploy_web(1, &format!("placement: {{node: b}}, {env}"));
    cluster.report_unassigned("c", "web");
    cluster.sync_all();
    assert_eq!(cluster.delivered(), ["", "1", "", ""]);
    cluster.delete("web");
    cluster.settle();
    assert_eq!(cluster.delivered(), [""; 4]);
}

#[test]
fn workload_that_was_deployed_before_its_secret_gets_it_later() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, "placement: {node: a}, env: {A: {secret: pw}}");
    cluster.apply_texts(&[&secret("1")]);
    assert_eq!(cluster.delivered(), ["1", "", "", ""]);
}

#[test]
fn replaced_version_is_deleted_with_its_last_revision_but_stays_on_a_pinned_node() {
    let mut cluster = using_secret();
    cluster.edit_settings("d", |settings| settings.pinned = true);
    let values: String = ('a'..).take(ROLLOUT_REVISIONS_KEPT).collect();
    for value in values.chars() {
        assert!(cluster.values("secrets/").starts_with('1'));
        cluster.apply_texts(&[&secret(&value.to_string())]);
        cluster.sync_all();
    }
    assert_eq!(cluster.values("secrets/"), values);
    assert_eq!(cluster.delivered()[3], "1");
}

#[test]
fn removed_secret_stays_only_on_the_nodes_that_are_assigned_it() {
    let mut cluster = using_secret();
    assert!(matches!(cluster.remove_secret(false), Err(Rejection::Conflict(_))));
    let heads = NODES.map(|name| cluster.head(name));
    cluster.remove_secret(true).unwrap();
    assert_eq!(cluster.view.entries("secrets/").count(), 0);
    assert_eq!(NODES.map(|name| cluster.head(name)), heads);
    cluster.connect("e");
    cluster.settle();
    assert_eq!(cluster.values("assign/e/"), "");
}

#[test]
fn registry_password_reaches_the_tag_lookup_and_all_nodes_without_an_update() {
    let mut cluster = Cluster::new(&NODES);
    let ClusterRequest::Apply(web) = web_request(1, ONE_BY_ONE) else { unreachable!() };
    let password = |cluster: &Cluster, mut documents: ClusterDocuments| {
        documents.workloads.clone_from(&web.documents.workloads);
        let registry = for_deploy(&cluster.view, &documents).remove(0).registry;
        registry.unwrap().login.unwrap().password
    };
    let together = documents(&[REGISTRY, &secret("1\n")]);
    assert_eq!(password(&cluster, together), Password::Text(Secret::new("1")));
    cluster.apply_texts(&[REGISTRY, &secret("1")]);
    cluster.deploy_web(1, ONE_BY_ONE);
    cluster.sync_all();
    // The nodes that wait for their batch need the new password too.
    cluster.deploy_web(2, ONE_BY_ONE);
    cluster.apply_texts(&[&secret("2")]);
    assert_eq!(password(&cluster, ClusterDocuments::default()), Password::Text(Secret::new("2")));
    assert_eq!((&*cluster.generations(), &*cluster.values("secrets/")), ("2111", "2"));
    assert_eq!(cluster.delivered(), ["2"; 4]);
}

#[test]
fn changed_registry_redirects_a_stored_secret() {
    let mut cluster = Cluster::new(&[]);
    cluster.apply_texts(&[REGISTRY, &secret("1")]);
    let redirects = |texts: &[&str]| redirects_secret(&cluster.view, &documents(texts));
    let moved = REGISTRY.replace("docker.io", "other.example");
    assert!(redirects(&[&moved]) && redirects(&[&REGISTRY.replace("pw", "db")]));
    assert!(!redirects(&[REGISTRY]) && !redirects(&[&moved, &secret("2")]));
}

#[test]
fn node_gets_an_instance_once_it_has_the_value_and_keeps_it_without() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.deploy_web(1, "placement: {selector: {}}, env: {A: {nodeEnv: ID}}");
    let cause = NotScheduled::NoNodeFits([(Mismatch::NodeEnv, 1)].into());
    assert_eq!(cluster.status("web").1, Some(InstanceReason::NotScheduled(cause)));
    cluster.connect("b");
    cluster.set_node_value("a", "1");
    cluster.set_node_value("b", "2");
    cluster.sync_all();
    let untouched = cluster.head("b");
    cluster.set_node_value("a", "3");
    assert_eq!(cluster.assignment("a", "web").node_env["ID"], "3");
    cluster.edit_settings("b", |settings| settings.env.clear());
    cluster.settle();
    assert_eq!(cluster.head("b"), untouched);
}

#[test]
fn rollout_passes_a_node_that_lacks_a_value_and_reaches_it_later() {
    let mut cluster = Cluster::new(&NODES);
    cluster.deploy_web(1, ONE_BY_ONE);
    cluster.sync_all();
    ["b", "c", "d"].into_iter().for_each(|name| cluster.set_node_value(name, name));
    cluster.deploy_web(2, &format!("{ONE_BY_ONE}, env: {{A: {{nodeEnv: ID}}}}"));
    cluster.sync_all();
    assert_eq!(cluster.generations(), "1222");
    cluster.set_node_value("a", "a");
    assert_eq!(cluster.generations(), "2222");
}
