//! Counts the entries that iterations over the view visit, so that the simulator can check that
//! handling a report scans neither all nodes nor all instances. A shipped binary counts nothing.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::NodeView;
use crate::domain::ids::NodeName;

#[cfg(feature = "testkit")]
thread_local!(static VISITS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });

/// Returns how many nodes, instances and keys of a cluster view this thread has iterated over since
/// the previous call. Tests use this to measure the cost of an operation without a clock.
#[cfg(feature = "testkit")]
pub fn take_visits() -> u64 {
    VISITS.take()
}

/// Counts one visited entry.
pub(super) fn visit<T>(_entry: &T) {
    #[cfg(feature = "testkit")]
    VISITS.set(VISITS.get() + 1);
}

/// The nodes by name. This is a map whose iterators count their visits.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Nodes(pub(super) BTreeMap<NodeName, NodeView>);

impl Nodes {
    /// Returns the nodes and their names, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&NodeName, &NodeView)> + Clone {
        self.0.iter().inspect(visit)
    }

    /// Returns the sorted names of the nodes.
    pub fn keys(&self) -> impl Iterator<Item = &NodeName> + Clone {
        self.0.keys().inspect(visit)
    }

    /// Returns the nodes, sorted by name.
    pub fn values(&self) -> impl Iterator<Item = &NodeView> + Clone {
        self.0.values().inspect(visit)
    }
}

impl Deref for Nodes {
    type Target = BTreeMap<NodeName, NodeView>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<'a> IntoIterator for &'a Nodes {
    type Item = (&'a NodeName, &'a NodeView);
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}
