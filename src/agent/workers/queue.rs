//! Queues engine calls and decides which one the next free worker thread runs.
//!
//! Calls that signal or remove a container can hang until its process exits, and there can be
//! hundreds of them, so they may never occupy all workers. Graceful stops run before kills and
//! removals, so that hanging calls do not delay a container that would exit promptly. While other
//! calls are queued, kills and removals get one worker, so that a large deploy cannot starve them.

use std::collections::{HashSet, VecDeque};

use super::operation::Job;
use crate::domain::ids::{ListId, OperationId};
use crate::domain::protocol::{Operation, OperationKind, Signal};
use crate::limits::RESERVED_WORKERS;

/// The jobs waiting for a worker thread, and a count of the jobs that workers are running.
#[derive(Debug, Default)]
pub struct JobQueue {
    workers: usize,
    /// Queued container list calls, and queued engine operations that do not stop or remove
    /// anything.
    regular: VecDeque<Job>,
    /// Queued engine calls that send a graceful stop signal. The engine answers these immediately,
    /// whether or not the process exits. Reads of a container's output share this queue, because
    /// the agent removes the container only after the read.
    stops: VecDeque<Operation>,
    /// Queued SIGKILL and container removal calls, which the engine answers only after they have
    /// taken effect.
    forced: VecDeque<Operation>,
    in_flight: usize,
    /// The in-flight engine operations that signal or remove a container, or read its output before
    /// the removal.
    terminations_in_flight: HashSet<OperationId>,
}

impl JobQueue {
    /// Creates an empty queue of engine calls for `workers` worker threads.
    pub fn new(workers: usize) -> Self {
        Self { workers, ..Self::default() }
    }

    /// Queues a container list call ahead of the regular operations, because they may be waiting
    /// for its result.
    pub fn add_list(&mut self, id: ListId) {
        self.regular.push_front(Job::List(id));
    }

    /// Queues an engine operation according to its priority.
    pub fn add(&mut self, operation: Operation) {
        use OperationKind::{ReadOutput, Remove};
        match &operation.kind {
            OperationKind::Signal(_, Signal::Kill) | Remove(_) => self.forced.push_back(operation),
            OperationKind::Signal(..) | ReadOutput(..) => self.stops.push_back(operation),
            _ => self.regular.push_back(Job::Operation(operation)),
        }
    }

    /// Returns the next job if a worker is free for it, and counts that job as in flight.
    pub fn next(&mut self) -> Option<Job> {
        if self.in_flight >= self.workers {
            return None;
        }
        let may_terminate = self.terminations_in_flight.len()
            < self.workers.saturating_sub(RESERVED_WORKERS).max(1);
        let may_force = self.regular.is_empty()
            || self.terminations_in_flight.is_empty() && self.workers > RESERVED_WORKERS;
        let termination = match may_terminate {
            true if self.stops.is_empty() && may_force => self.forced.pop_front(),
            true => self.stops.pop_front(),
            false => None,
        };
        self.terminations_in_flight.extend(termination.as_ref().map(|operation| operation.id));
        let job = termination.map(Job::Operation).or_else(|| self.regular.pop_front())?;
        self.in_flight += 1;
        Some(job)
    }

    /// Records that an in-flight engine operation has finished, which frees its worker thread.
    pub fn finish_operation(&mut self, operation: OperationId) {
        self.terminations_in_flight.remove(&operation);
        self.in_flight -= 1;
    }

    /// Records that an in-flight container list call has finished.
    pub fn finish_list(&mut self) {
        self.in_flight -= 1;
    }

    /// Returns the number of jobs that workers are running.
    pub fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Drops all queued engine calls. Calls in flight are not affected.
    pub fn clear(&mut self) {
        self.regular.clear();
        self.stops.clear();
        self.forced.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::ids::ContainerId;
    use crate::domain::protocol::ContainerRef;

    fn operation(id: u64, op: OperationKind) -> Operation {
        Operation { id: OperationId(id), after: None, kind: op }
    }

    fn signal(id: u64, signal: &str) -> Operation {
        operation(id, OperationKind::Signal(ContainerId::new("c"), Signal::from_name(signal)))
    }

    fn inspect(id: u64) -> Operation {
        operation(id, OperationKind::Inspect(ContainerRef::Id(ContainerId::new("c"))))
    }

    /// Dispatches as many jobs as possible and returns their operation IDs, with 0 for a container
    /// list call.
    fn dispatch_all(queue: &mut JobQueue) -> Vec<u64> {
        let number = |job| match job {
            Job::Operation(operation) => operation.id.0,
            Job::List(_) => 0,
        };
        std::iter::from_fn(|| queue.next()).map(number).collect()
    }

    #[test]
    fn signals_and_removals_never_occupy_all_workers() {
        let mut queue = JobQueue::new(4);
        for id in 1..=3 {
            queue.add(signal(id, "SIGKILL"));
            queue.add(operation(
                id + 10,
                OperationKind::Remove(ContainerRef::Id(ContainerId::new("c"))),
            ));
            queue.add(signal(id + 20, "SIGTERM"));
        }
        assert_eq!(dispatch_all(&mut queue), [21, 22, 23]);
        queue.add(inspect(31));
        queue.add(inspect(32));
        assert_eq!(dispatch_all(&mut queue), [31]);
        queue.finish_operation(OperationId(31));
        assert_eq!(dispatch_all(&mut queue), [32]);
        queue.finish_operation(OperationId(32));
        assert_eq!(dispatch_all(&mut queue), [0; 0], "one worker should stay free for other jobs");
        for id in [21, 22, 23] {
            queue.finish_operation(OperationId(id));
        }
        assert_eq!(dispatch_all(&mut queue), [1, 11, 2]);
    }

    #[test]
    fn dispatches_stops_then_lists_then_regular_jobs_then_kills() {
        let mut queue = JobQueue::new(4);
        queue.add(signal(1, "SIGKILL"));
        queue.add(inspect(2));
        queue.add_list(ListId(1));
        queue.add(signal(3, "SIGINT"));
        assert_eq!(dispatch_all(&mut queue), [3, 0, 2, 1]);
        assert_eq!(queue.in_flight(), 4);
        queue.finish_list();
        assert_eq!(queue.in_flight(), 3);
    }

    #[test]
    fn kills_get_one_worker_while_regular_jobs_are_queued() {
        let mut queue = JobQueue::new(4);
        (11..=19).for_each(|id| queue.add(inspect(id)));
        (1..=3).for_each(|id| queue.add(signal(id, "SIGKILL")));
        assert_eq!(dispatch_all(&mut queue), [1, 11, 12, 13]);
        queue.finish_operation(OperationId(11));
        assert_eq!(dispatch_all(&mut queue), [14]);
        queue.finish_operation(OperationId(1));
        assert_eq!(dispatch_all(&mut queue), [2]);
    }

    #[test]
    fn single_worker_runs_regular_jobs_before_kills() {
        let mut queue = JobQueue::new(1);
        queue.add(signal(1, "SIGKILL"));
        queue.add(inspect(2));
        assert_eq!(dispatch_all(&mut queue), [2]);
    }

    #[test]
    fn single_worker_runs_every_kind_of_job() {
        let mut queue = JobQueue::new(1);
        queue.add(signal(1, "SIGKILL"));
        assert_eq!(dispatch_all(&mut queue), [1]);
        queue.add(inspect(2));
        assert_eq!(dispatch_all(&mut queue), [0; 0]);
        queue.finish_operation(OperationId(1));
        assert_eq!(dispatch_all(&mut queue), [2]);
    }
}
