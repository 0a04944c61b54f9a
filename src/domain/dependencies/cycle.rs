//! Detects dependency cycles, in which no workload could ever start.

use std::collections::BTreeMap;

use crate::domain::ids::WorkloadKey;
use crate::domain::spec::Dependency;

/// The dependencies of one workload, or `None` if that workload does not exist.
pub type DependsOn<'a> = Option<&'a BTreeMap<WorkloadKey, Dependency>>;

/// Returns the first dependency cycle reachable from `roots`. Each workload in the result depends
/// on the next one, and the first is repeated at the end.
pub fn find<'a>(
    roots: impl IntoIterator<Item = &'a WorkloadKey>,
    depends_on: impl Fn(&WorkloadKey) -> DependsOn<'a>,
) -> Option<Vec<WorkloadKey>> {
    // Depth-first search state: `false` while a workload is on the current path, `true` once
    // everything reachable from it has been visited.
    let mut is_done: BTreeMap<&WorkloadKey, bool> = BTreeMap::new();
    for root in roots {
        if is_done.contains_key(root) {
            continue;
        }
        let next = |key: &WorkloadKey| depends_on(key).into_iter().flat_map(BTreeMap::keys);
        let mut path = vec![(root, next(root))];
        is_done.insert(root, false);
        while let Some((key, unvisited)) = path.last_mut() {
            let Some(other) = unvisited.next() else {
                is_done.insert(*key, true);
                path.pop();
                continue;
            };
            match is_done.get(other) {
                Some(true) => {}
                Some(false) => {
                    let keys = path.iter().map(|(key, _)| *key);
                    let cycle = keys.skip_while(|key| *key != other);
                    return Some(cycle.chain([other]).cloned().collect());
                }
                None => {
                    is_done.insert(other, false);
                    path.push((other, next(other)));
                }
            }
        }
    }
    None
}

/// Formats a dependency cycle for an error message.
pub fn describe(cycle: &[WorkloadKey]) -> String {
    let keys: Vec<String> = cycle.iter().map(ToString::to_string).collect();
    format!("dependency cycle: {}", keys.join(" -> "))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::domain::ids::DnsLabel;
    use crate::domain::spec::{Condition, OnUpdate};

    type Graph = BTreeMap<WorkloadKey, BTreeMap<WorkloadKey, Dependency>>;

    fn key(name: &str) -> WorkloadKey {
        let label = |text| DnsLabel::parse(text).unwrap();
        WorkloadKey { application: label("shop"), name: label(name) }
    }

    fn graph(edges: &[(&str, &str)]) -> Graph {
        let mut graph = Graph::new();
        for (from, to) in edges {
            let edge = Dependency {
                condition: Condition::Running,
                on_update: OnUpdate::Restart,
                required: true,
            };
            graph.entry(key(from)).or_default().insert(key(to), edge);
        }
        graph
    }

    fn find_cycle(graph: &Graph) -> Option<String> {
        find(graph.keys(), |key| graph.get(key)).map(|cycle| describe(&cycle))
    }

    #[test]
    fn reports_the_full_path_of_a_cycle() {
        assert_eq!(find_cycle(&graph(&[("a", "b"), ("b", "c"), ("a", "c")])), None);
        let message = |edges: &[(&str, &str)]| find_cycle(&graph(edges)).unwrap_or_default();
        assert_eq!(message(&[("a", "a")]), "dependency cycle: shop/a -> shop/a");
        assert_eq!(
            message(&[("a", "m"), ("m", "n"), ("n", "m")]),
            "dependency cycle: shop/m -> shop/n -> shop/m"
        );
        // A depth-first search that loses track of its current path would wrongly report workload
        // `b` as part of the dependency cycle.
        assert_eq!(
            message(&[("a", "m"), ("c", "b"), ("m", "a"), ("m", "b"), ("m", "c")]),
            "dependency cycle: shop/a -> shop/m -> shop/a"
        );
    }

    proptest! {
        /// Checks that any reported cycle is a real cycle, and that a graph without a reported
        /// cycle has a topological order.
        #[test]
        fn graph_has_either_a_cycle_or_a_topological_order(
            edges in prop::collection::vec((0..9u8, 0..9u8), 0..20),
        ) {
            let names: Vec<_> =
                edges.iter().map(|(a, b)| (format!("w{a}"), format!("w{b}"))).collect();
            let names: Vec<_> = names.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
            let mut graph = graph(&names);
            match find(graph.keys(), |key| graph.get(key)) {
                Some(circle) => {
                    prop_assert!(circle.len() > 1 && circle.first() == circle.last());
                    prop_assert!(circle.windows(2).all(|two| graph[&two[0]].contains_key(&two[1])));
                }
                None => while !graph.is_empty() {
                    let before = graph.len();
                    let left = graph.clone();
                    graph.retain(|_, needs| needs.keys().any(|key| left.contains_key(key)));
                    prop_assert!(graph.len() < before, "{left:?}");
                }
            }
        }
    }
}
