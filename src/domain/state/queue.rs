//! A priority queue whose items can be looked up, moved and removed.

use std::collections::{BTreeMap, BTreeSet};

/// A set of items ordered by priority, lowest first, and then by item. Each item has one priority.
#[derive(Debug)]
pub(crate) struct PriorityQueue<T, P> {
    priorities: BTreeMap<T, P>,
    ordered: BTreeSet<(P, T)>,
}

impl<T, P> Default for PriorityQueue<T, P> {
    fn default() -> Self {
        Self { priorities: BTreeMap::new(), ordered: BTreeSet::new() }
    }
}

impl<T: Ord + Clone, P: Ord + Copy> PriorityQueue<T, P> {
    /// Returns the priority of an item, or `None` if it is not queued.
    pub fn get(&self, item: &T) -> Option<P> {
        self.priorities.get(item).copied()
    }

    /// Adds an item to the priority queue, or changes its priority.
    pub fn set(&mut self, item: &T, priority: P) {
        if self.get(item) != Some(priority) {
            self.remove(item);
            self.priorities.insert(item.clone(), priority);
            self.ordered.insert((priority, item.clone()));
        }
    }

    pub fn remove(&mut self, item: &T) {
        if let Some((item, priority)) = self.priorities.remove_entry(item) {
            self.ordered.remove(&(priority, item));
        }
    }

    /// Returns the lowest priority in the queue.
    pub fn lowest(&self) -> Option<P> {
        self.ordered.first().map(|(priority, _)| *priority)
    }

    /// Removes and returns the first item of the priority queue if its priority satisfies the
    /// predicate `is_due`.
    pub fn pop_if(&mut self, is_due: impl FnOnce(&P) -> bool) -> Option<T> {
        self.lowest().filter(is_due)?;
        let (_, item) = self.ordered.pop_first()?;
        self.priorities.remove(&item);
        Some(item)
    }

    /// Iterates over the queued items, lowest priority first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &T> {
        self.ordered.iter().map(|(_, item)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_and_removed_items_leave_nothing_behind() {
        let mut queue = PriorityQueue::default();
        for (item, priority) in [("a", 1), ("b", 2), ("c", 2), ("d", 0), ("a", 3)] {
            queue.set(&item, priority);
        }
        queue.remove(&"d");
        assert_eq!(queue.iter().copied().collect::<Vec<_>>(), ["b", "c", "a"]);
        assert_eq!(queue.pop_if(|priority| *priority < 2), None);
        assert_eq!(queue.pop_if(|priority| *priority == 2), Some("b"));
        assert_eq!((queue.get(&"b"), queue.get(&"a"), queue.lowest()), (None, Some(3), Some(2)));
    }
}
