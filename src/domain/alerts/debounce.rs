//! Turns problems that come and go into one firing and one resolved notification.
//!
//! A problem is remembered until it has been absent for `Timing::alert_resolve`. If it returns
//! sooner, it counts as the same problem, whether or not its alert has fired yet.

use std::collections::{BTreeMap, BTreeSet};

use super::alert::{Alert, Notification};
use crate::domain::time::BootInstant;
use crate::domain::timing::Timing;
use crate::limits;
use crate::util::text::truncate;

/// The problems that are present or have ended recently.
#[derive(Debug)]
pub(super) struct Debouncer {
    timing: Timing,
    problems: BTreeMap<Alert, Problem>,
}

/// The history of the problem behind one alert.
#[derive(Debug, Default)]
pub(super) struct Problem {
    description: String,
    started_at: BootInstant,
    /// Since when the problem has been absent, or `None` while it is present.
    ended_at: Option<BootInstant>,
    /// For a crash loop, the number of restarts since `started_at`.
    restarts: u64,
    has_fired: bool,
}

impl Problem {
    pub fn add_restarts(&mut self, restarts: u64) {
        self.restarts = self.restarts.saturating_add(restarts);
    }

    /// Returns when `alert` fires unless the problem changes, or `None` if it has fired or will not.
    fn fires_at(&self, alert: &Alert, timing: &Timing) -> Option<BootInstant> {
        match alert {
            _ if self.has_fired => None,
            Alert::WorkloadCrashLooping(_) => {
                (self.restarts >= limits::ALERT_RESTARTS).then_some(self.started_at)
            }
            // Image garbage collection often ends disk pressure, a node may just be rebooting, and
            // the dependencies of a job may just be starting.
            Alert::DiskPressure | Alert::NodeDown(_) | Alert::JobBlocked(_) => {
                self.ended_at.is_none().then_some(self.started_at + timing.alert_pending)
            }
            _ => Some(self.started_at),
        }
    }

    fn expires_at(&self, timing: &Timing) -> Option<BootInstant> {
        self.ended_at.map(|ended_at| ended_at + timing.alert_resolve)
    }

    fn notification(&self, alert: &Alert, ended_at: Option<BootInstant>) -> Notification {
        let description = self.description.clone();
        Notification { alert: alert.clone(), description, started_at: self.started_at, ended_at }
    }
}

impl Debouncer {
    pub fn new(timing: Timing) -> Self {
        Self { timing, problems: BTreeMap::new() }
    }

    /// Records that the problem behind `alert` is present.
    pub fn raise(&mut self, now: BootInstant, alert: Alert, description: &str) -> &mut Problem {
        let new = || Problem { started_at: now, ..Problem::default() };
        let problem = self.problems.entry(alert).or_insert_with(new);
        truncate(description, limits::ALERT_DESCRIPTION_BYTES).clone_into(&mut problem.description);
        problem.ended_at = None;
        problem
    }

    /// Records which of the known problems are still `present`. Considers only the alerts that
    /// `is_observed` selects.
    pub fn update(
        &mut self,
        now: BootInstant,
        present: &BTreeSet<Alert>,
        is_observed: impl Fn(&Alert) -> bool,
    ) {
        for (alert, problem) in self.problems.iter_mut().filter(|(alert, _)| is_observed(alert)) {
            problem.ended_at = (!present.contains(alert)).then(|| problem.ended_at.unwrap_or(now));
        }
    }

    /// Drops the alerts that `is_selected` selects, without a notification.
    pub fn forget(&mut self, is_selected: impl Fn(&Alert) -> bool) {
        self.problems.retain(|alert, _| !is_selected(alert));
    }

    /// Returns a notification for each alert that fires or resolves by `now`.
    pub fn take_due(&mut self, now: BootInstant) -> Vec<Notification> {
        let (timing, mut due) = (&self.timing, Vec::new());
        self.problems.retain(|alert, problem| {
            if problem.fires_at(alert, timing).is_some_and(|at| at <= now) {
                problem.has_fired = true;
                due.push(problem.notification(alert, None));
            }
            let has_expired = problem.expires_at(timing).is_some_and(|at| at <= now);
            if has_expired && problem.has_fired {
                due.push(problem.notification(alert, problem.ended_at));
            }
            !has_expired
        });
        due
    }

    /// Returns when [`Self::take_due`] must next be called.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let deadlines = self.problems.iter().flat_map(|(alert, problem)| {
            [problem.fires_at(alert, &self.timing), problem.expires_at(&self.timing)]
        });
        deadlines.flatten().min()
    }
}
