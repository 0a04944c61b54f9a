//! The threads that make the listener's calls to the cluster store.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, bounded};
use mio::Token;

use super::Signals;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::session::{Input, Output, Session};
use crate::domain::cluster::membership::{Der, JoinRequest, JoinResponse};
use crate::limits;
use crate::os::thread;

/// Work for a thread.
pub(super) enum Job {
    Tick(Box<Session>, Vec<Input>),
    /// A join request, with the device's public key.
    Join(JoinRequest, Der),
}

/// The result of a [`Job`].
pub(super) enum Outcome {
    Ticked(Box<Session>, Output),
    Joined(Box<JoinResponse>),
    Panicked,
}

/// A pool for sessions, and one thread for joins, which therefore cannot delay heartbeats. The
/// threads exit when this value is dropped.
pub(super) struct Workers {
    ticks: Sender<(Token, Job)>,
    joins: Sender<(Token, Job)>,
    outcomes: Receiver<(Token, Outcome)>,
}

impl Workers {
    pub fn start(coordinator: &Coordinator, signals: &Arc<Signals>) -> io::Result<Self> {
        let (ticks, tick_jobs) = bounded::<(Token, Job)>(limits::CLUSTER_WORKER_QUEUE);
        let (joins, join_jobs) = bounded::<(Token, Job)>(limits::CLUSTER_WORKER_QUEUE);
        let (finished, outcomes) = bounded(limits::CLUSTER_WORKER_QUEUE);
        let pool = (0..limits::CLUSTER_SESSION_WORKERS).map(|_| ("cluster-session", &tick_jobs));
        for (name, jobs) in pool.chain([("cluster-join", &join_jobs)]) {
            let (jobs, finished) = (jobs.clone(), finished.clone());
            let (coordinator, signals) = (coordinator.clone(), Arc::clone(signals));
            thread::spawn(name, move || {
                for (token, job) in jobs.iter().take_while(|_| !signals.is_stopping()) {
                    let outcome = catch_unwind(AssertUnwindSafe(|| run(&coordinator, job)));
                    let _ = finished.send((token, outcome.unwrap_or(Outcome::Panicked)));
                    signals.wake();
                }
            })?;
        }
        Ok(Self { ticks, joins, outcomes })
    }

    /// Returns true if [`Self::submit`] would accept a [`Job::Tick`].
    pub fn can_tick(&self) -> bool {
        !self.ticks.is_full()
    }

    /// Queues a job for the connection `token`. Returns false if the queue is full.
    pub fn submit(&self, token: Token, job: Job) -> bool {
        let queue = if matches!(job, Job::Tick(..)) { &self.ticks } else { &self.joins };
        queue.try_send((token, job)).is_ok()
    }

    /// Returns the outcomes that are waiting.
    pub fn take_outcomes(&self) -> Vec<(Token, Outcome)> {
        self.outcomes.try_iter().take(self.outcomes.len()).collect()
    }
}

fn run(coordinator: &Coordinator, job: Job) -> Outcome {
    match job {
        Job::Tick(mut session, inputs) => {
            let output = session.tick(inputs);
            Outcome::Ticked(session, output)
        }
        Job::Join(request, key) => Outcome::Joined(Box::new(coordinator.join(&request, &key))),
    }
}
