//! Jobs that wait for a worker, and those that have one.
//!
//! A signal or a removal may hang for as long as the process that it should end, and there may be
//! hundreds of those: such calls never take all workers. A stop comes before all that is forced,
//! so that a container that obeys does not wait behind those that do not.

use std::collections::{HashSet, VecDeque};

use super::worker::Job;
use crate::domain::effect::{ListId, Operation, OperationId, OperationKind};
use crate::limits::RESERVED_WORKERS;

/// The queue, and the account of what the workers have.
#[derive(Debug)]
pub struct JobQueue {
    workers: usize,
    /// Listings and steps that end nothing.
    regular: VecDeque<Job>,
    /// Signals that are obeyed or not, and are answered at once; and looks at what a process wrote,
    /// which a removal waits for.
    stops: VecDeque<Operation>,
    /// SIGKILL and removals, which the engine answers when they have come to something.
    forced: VecDeque<Operation>,
    in_flight: usize,
    /// Of `out`, steps that end something.
    terminations_in_flight: HashSet<OperationId>,
}

impl JobQueue {
    /// An empty queue for so many workers.
    pub fn new(workers: usize) -> Self {
        Self {
            workers,
            regular: VecDeque::new(),
            stops: VecDeque::new(),
            forced: VecDeque::new(),
            in_flight: 0,
            terminations_in_flight: HashSet::new(),
        }
    }

    /// Takes in a listing. It comes ahead of the steps: what they wait for may be in it.
    pub fn add_list(&mut self, id: ListId) {
        self.regular.push_front(Job::List(id));
    }

    /// Takes in a step.
    pub fn add(&mut self, operation: Operation) {
        match &operation.kind {
            OperationKind::Signal(_, signal) if signal != "SIGKILL" => {
                self.stops.push_back(operation)
            }
            OperationKind::ReadOutput(..) => self.stops.push_back(operation),
            OperationKind::Signal(..) | OperationKind::Remove(_) => {
                self.forced.push_back(operation)
            }
            _ => self.regular.push_back(Job::Operation(operation)),
        }
    }

    /// The next job for which there is a worker. It counts as handed out.
    pub fn next(&mut self) -> Option<Job> {
        if self.in_flight >= self.workers {
            return None;
        }
        let may_terminate = self.terminations_in_flight.len()
            < self.workers.saturating_sub(RESERVED_WORKERS).max(1);
        let stop = if may_terminate { self.stops.pop_front() } else { None };
        let job = stop.map(Job::Operation).or_else(|| self.regular.pop_front());
        let forced = if may_terminate && job.is_none() { self.forced.pop_front() } else { None };
        let job = job.or(forced.map(Job::Operation))?;
        if let Job::Operation(Operation { id, kind: op, .. }) = &job
            && matches!(
                op,
                OperationKind::Signal(..)
                    | OperationKind::ReadOutput(..)
                    | OperationKind::Remove(_)
            )
        {
            self.terminations_in_flight.insert(*id);
        }
        self.in_flight += 1;
        Some(job)
    }

    /// A step that was handed out has ended.
    pub fn finish_operation(&mut self, operation: OperationId) {
        self.terminations_in_flight.remove(&operation);
        self.in_flight -= 1;
    }

    /// A listing that was handed out has ended.
    pub fn finish_list(&mut self) {
        self.in_flight -= 1;
    }

    /// Jobs that workers have.
    pub fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Forgets what waits.
    pub fn clear(&mut self) {
        self.regular.clear();
        self.stops.clear();
        self.forced.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::names::ContainerId;

    fn operation(id: u64, op: OperationKind) -> Operation {
        Operation { id: OperationId(id), after: None, kind: op }
    }

    fn signal(id: u64, signal: &str) -> Operation {
        operation(id, OperationKind::Signal(ContainerId::new("c"), signal.to_owned()))
    }

    fn inspect(id: u64) -> Operation {
        operation(id, OperationKind::Inspect("c".to_owned()))
    }

    /// Numbers of the steps that are handed out now; a listing is 0.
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
            queue.add(operation(id + 10, OperationKind::Remove("c".to_owned())));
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
