//! Tests of the manifests for a cluster: placement, nodes, and export.

use super::*;
use crate::domain::cluster::desired::NodeSettings;
use crate::domain::ids::{DnsLabel, NodeName};

const NODE: &str = "apiVersion: bargee/v1\nkind: Node\nmetadata:\n  name: Gate.7\n";
const REGISTRY: &str =
    "apiVersion: bargee/v1\nkind: Registry\nmetadata: {name: hub}\nspec:\n  url: docker.io\n";

fn for_cluster(text: &str, default: Option<&Placement>) -> Result<ClusterDocuments, Vec<String>> {
    let parsed = parse_for_cluster(&[("f.yaml".to_owned(), text.to_owned())], default);
    parsed.map_err(|errors| errors.iter().map(ValidationError::to_string).collect())
}

fn on_node(name: &str) -> Placement {
    Placement::Node(NodeName::parse(name).unwrap())
}

#[test]
fn placement_overrides_the_default_and_is_not_part_of_the_workload() {
    let selector = |labels: &[(&str, &str)], pool| Placement::Selector {
        labels: labels.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        pool: DnsLabel::parse(pool).ok(),
        replicas: None,
    };
    for (spec, expected) in [
        ("", on_node("default")),
        ("  placement: {node: n1}", on_node("n1")),
        ("  placement: {selector: {}}", selector(&[], "")),
        ("  placement: {selector: {site: 08}, pool: edge}", selector(&[("site", "08")], "edge")),
    ] {
        let parsed = for_cluster(&workload(spec), Some(&on_node("default"))).unwrap();
        let WorkloadDocument { manifest, placement, .. } = parsed.workloads[0].clone();
        assert_eq!((manifest, placement), (accepted(&workload("")), Some(expected)), "{spec}");
    }
}

#[test]
fn invalid_placements_and_rollouts_are_rejected() {
    for (spec, error) in [
        ("placement: {pool: a}", "7: spec.placement: node, selector or replicas must be set"),
        ("placement: {node: a, selector: {}}", "7: spec.placement: node cannot be combined"),
        ("placement: {node: a, pool: b}", "7: spec.placement: node cannot be combined"),
        ("placement: {node: a/b}", "7: spec.placement.node: may only contain"),
        ("placement: {selector: {a: b c}}", "7: spec.placement.selector.a: a label may only"),
        ("placement: {node: a, replicas: 2}", "7: spec.placement: node cannot be combined"),
        ("placement: {replicas: 0}", "7: spec.placement.replicas: must be"),
        (
            "placement:\n    node: a\n    rescheduleAfter: 5m",
            "9: spec.placement.rescheduleAfter: requires replicas",
        ),
        (
            "placement: {node: a, stopAfterDisconnect: 19s}",
            "7: spec.placement.stopAfterDisconnect: must be at least 20s",
        ),
        (
            "placement:\n    replicas: 1\n    rescheduleAfter: 30s\n    stopAfterDisconnect: 20s",
            "9: spec.placement.rescheduleAfter: must be longer than stopAfterDisconnect (20s) plus",
        ),
        ("rollout:\n    batch: 0", "8: spec.rollout.batch: must be a number of nodes"),
        ("rollout: {batch: 101%}", "7: spec.rollout.batch: must be a number of nodes"),
        ("rollout: {batch: [1, 0%]}", "7: spec.rollout.batch[1]: must be a number of nodes"),
        ("rollout: {batch: []}", "7: spec.rollout.batch: must have 1 to"),
        ("rollout: {canary: {}}", "7: spec.rollout.canary: must have a label or a pool"),
        ("rollout: {canary: {pool: A b}}", "7: spec.rollout.canary.pool: "),
        ("rollout: {maxFailures: 101%}", "7: spec.rollout.maxFailures: must be a number"),
        ("rollout: {progressDeadline: 59s}", "7: spec.rollout.progressDeadline: must be at least"),
        ("placment: {node: a}", "7: spec.placment: is unknown; did you mean placement?"),
    ] {
        let errors = for_cluster(&workload(&format!("  {spec}")), None).unwrap_err();
        assert!(
            errors.len() == 1 && errors[0].starts_with(&format!("f.yaml:{error}")),
            "{errors:?}"
        );
    }
}

#[test]
fn local_deploy_rejects_placement_and_nodes() {
    let hint = "is only allowed in a cluster; use `bargee deploy --cluster`";
    assert_each_rejected(&[("  placement:\n    node: a", &format!("7: spec.placement: {hint}"))]);
    assert_each_rejected(&[("  rollout: {batch: 1}", &format!("7: spec.rollout: {hint}"))]);
    assert_rejected(NODE, &[&format!("f.yaml:2: kind: Node {hint}")]);
}

#[test]
fn node_has_labels_and_settings_and_is_defined_once() {
    let text = format!("{NODE}  labels: {{site: oslo}}\nspec: {{pool: edge, bypass: true}}");
    let settings = NodeSettings {
        labels: [("site".to_owned(), "oslo".to_owned())].into(),
        pool: DnsLabel::parse("edge").ok(),
        bypass: true,
        ..NodeSettings::default()
    };
    let nodes = for_cluster(&text, None).unwrap().nodes;
    assert_eq!(nodes, [(NodeName::parse("Gate.7").unwrap(), settings)]);
    let errors = for_cluster(&format!("{NODE}---\n{NODE}"), None).unwrap_err();
    assert_eq!(errors, ["f.yaml:9: metadata.name: node Gate.7 is already defined in f.yaml:4"]);
    let errors = for_cluster(&format!("{NODE}spec: {{heartbeat: 2h}}"), None).unwrap_err();
    assert_eq!(errors, ["f.yaml:5: spec.heartbeat: the heartbeat interval must be from 1s to 1h"]);
}

#[test]
fn node_value_is_substituted_on_the_node_and_rejected_outside_a_cluster() {
    let text = workload("  env: {A: {nodeEnv: ID}}\n");
    let errors = parse(&[(String::new(), text.clone())], None).unwrap_err();
    assert_eq!(errors[0].field, "spec.env.A");
    let json = for_cluster(&text, None).unwrap().workloads.remove(0).manifest.json;
    let assigned = parse_stored(&json).unwrap();
    assert!(with_node_env(assigned.clone(), &Default::default()).is_err());
    let values = [("ID".to_owned(), "17".to_owned())].into();
    assert_eq!(with_node_env(assigned, &values), parse_stored(&workload("  env: {A: '17'}\n")));
}

#[test]
fn inline_registry_password_is_rejected() {
    let text = format!("{REGISTRY}  username: me\n  password: hunter2");
    let errors = for_cluster(&text, None).unwrap_err().join("\n");
    assert!(errors.starts_with("f.yaml:7: spec.password: an inline password"), "{errors}");
    assert!(!errors.contains("hunter2"));
}

#[test]
fn host_port_may_repeat_across_workloads_but_not_within_one() {
    let web = workload("  ports: ['80:80']\n");
    assert!(for_cluster(&format!("{web}---\n{}", web.replace("web", "api")), None).is_ok());
    assert!(for_cluster(&workload("  ports: ['80:80', '80:81']"), None).is_err());
}

#[test]
fn export_parses_to_the_same_objects() {
    let named = |name: &str, spec: &str| workload(spec).replace("web", name);
    let text = [
        NODE.replace("Gate.7", "'null'"),
        format!(
            "{NODE}  labels: {{a/b: '', c: 'null'}}\nspec: {{pool: p, bypass: true, test: true}}"
        ),
        format!("{REGISTRY}  username: me\n  password: {{file: /missing}}\n  ca: /ca.pem"),
        format!("{}  insecure: true", REGISTRY.replace("hub", "open")),
        named("a", "  env: {A: \"x\\n---\\ny\", B: {file: /missing}}\n  dependsOn: {b: running}"),
        named("b", "  placement: {node: n1}"),
        named("c", "  placement: {selector: {}}"),
        named("d", "  placement: {selector: {site: oslo}, pool: edge}"),
        named("e", "  placement: {replicas: 2, rescheduleAfter: 31s, stopAfterDisconnect: 20s}"),
        named("f", "  rollout: {batch: 10%, onFailure: rollback, progressDeadline: 90s}"),
        named("g", "  rollout: {batch: [3, 50%], soak: 3m, maxFailures: 5%}"),
        named("h", "  rollout: {canary: {ring: test, pool: lab}, maxFailures: 2}"),
    ];
    let documents = for_cluster(&text.join("\n---\n"), None).unwrap();
    assert_eq!((documents.nodes.len(), documents.registries.len()), (2, 2));
    assert_eq!(for_cluster(&export(&documents), None), Ok(documents));
}
