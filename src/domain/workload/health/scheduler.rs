//! Schedules health probes for engines that do not run health checks, and derives each container's
//! health from the results. The rules match Docker's, so a manifest behaves the same on every
//! engine.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::Uid;
use crate::domain::runtime::health::failure_message;
use crate::domain::runtime::{Health, HealthResult, Probe, ProbeOutcome, ProbeResult, ProbeTarget};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Tracks every container that the agent probes, and when each one's next health probe is due.
#[derive(Debug, Default)]
pub struct ProbeScheduler {
    targets: BTreeMap<Uid, ProbeState>,
    /// Workloads that are waiting for their next health probe, ordered by its scheduled time.
    due: BTreeSet<(BootInstant, Uid)>,
    last_probe_number: u64,
}

#[derive(Debug)]
struct ProbeState {
    target: ProbeTarget,
    health: Health,
    /// Number of consecutive failed probes, excluding those in the start period.
    failures: u32,
    /// The container health that the prober last reported to the reconciler.
    reported: Option<Health>,
    schedule: ProbeSchedule,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProbeSchedule {
    /// The container's next health probe should start at this time.
    DueAt(BootInstant),
    /// The container's health probe with this sequence number is running.
    Running(u64),
}

impl ProbeScheduler {
    /// Sets the running container whose health is probed for a workload. `None` stops the
    /// workload's probes.
    pub fn watch(&mut self, uid: Uid, target: Option<ProbeTarget>, now: BootInstant) {
        if let (Some(target), Some(known)) = (&target, self.targets.get_mut(&uid))
            && known.target.is_same_run(target)
        {
            // A manifest change that keeps the container cannot change its health check, so keep
            // the probe state.
            known.target = target.clone();
            return;
        }
        if let Some(ProbeState { schedule: ProbeSchedule::DueAt(at), .. }) =
            self.targets.remove(&uid)
        {
            self.due.remove(&(at, uid.clone()));
        }
        let Some(target) = target else { return };
        let Some(interval) = probe_interval(&target, Health::Starting, now) else { return };
        let at = now + interval;
        self.due.insert((at, uid.clone()));
        let (health, schedule) = (Health::Starting, ProbeSchedule::DueAt(at));
        self.targets
            .insert(uid, ProbeState { target, health, failures: 0, reported: None, schedule });
    }

    /// Returns when the next health probe should start, or `None` if none is scheduled.
    pub fn next_at(&self) -> Option<BootInstant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Returns a health probe whose scheduled time has come, if there is one. The caller must
    /// report its outcome with [`ProbeScheduler::finish`].
    pub fn begin(&mut self, now: BootInstant) -> Option<Probe> {
        let (at, _) = self.due.first()?;
        let (_, uid) = if *at <= now { self.due.pop_first()? } else { return None };
        let state = self.targets.get_mut(&uid)?;
        let check = state.target.check()?;
        self.last_probe_number += 1;
        let probe = Probe {
            number: self.last_probe_number,
            container: state.target.container.clone(),
            command: check.test.command(),
            timeout: check.timeout,
            started_at: now,
            uid,
        };
        state.schedule = ProbeSchedule::Running(self.last_probe_number);
        Some(probe)
    }

    /// Returns true if a health probe's result is still needed, because the container is still
    /// being probed and has not restarted.
    pub fn is_wanted(&self, probe: &Probe) -> bool {
        let state = self.targets.get(&probe.uid);
        state.is_some_and(|state| state.schedule == ProbeSchedule::Running(probe.number))
    }

    /// Records a probe's outcome and schedules the next probe. `start_delay` is how long the probe
    /// took to start, during which no other probe could start. Returns a result only if the
    /// container's health changed.
    pub fn finish(
        &mut self,
        probe: &Probe,
        outcome: ProbeOutcome,
        start_delay: Millis,
        now: BootInstant,
    ) -> Option<ProbeResult> {
        if !self.is_wanted(probe) {
            return None;
        }
        let state = self.targets.get_mut(&probe.uid)?;
        let result = state.record_outcome(outcome, probe.started_at);
        let interval = probe_interval(&state.target, state.health, now)?;
        // A container whose probes are slow to start delays all other probes, so probe it less
        // often.
        let factor =
            if start_delay.0 < limits::PROBE_SLOW_MS { 0 } else { limits::PROBE_COOLDOWN_FACTOR };
        let cooldown = Millis(start_delay.0.saturating_mul(factor));
        let at = now + interval.max(cooldown);
        state.schedule = ProbeSchedule::DueAt(at);
        self.due.insert((at, probe.uid.clone()));
        result
    }
}

/// Returns the time from `now` until a container's next health probe.
fn probe_interval(target: &ProbeTarget, health: Health, now: BootInstant) -> Option<Millis> {
    let check = target.check()?;
    let is_starting = health == Health::Starting && now.since(target.since) < check.start_period;
    Some(check.start_interval.filter(|_| is_starting).unwrap_or(check.interval))
}

impl ProbeState {
    fn record_outcome(
        &mut self,
        outcome: ProbeOutcome,
        started_at: BootInstant,
    ) -> Option<ProbeResult> {
        let check = self.target.check()?;
        let failure = match outcome {
            ProbeOutcome::Unknown => return None,
            ProbeOutcome::Exited(0, _) => None,
            ProbeOutcome::Exited(code, output) => Some(failure_message(code.into(), &output)),
            ProbeOutcome::Failed(reason) => Some(failure_message(-1, &reason)),
            // Docker uses the same message for a health check that times out.
            ProbeOutcome::TimedOut => Some(failure_message(
                -1,
                &format!("Health check exceeded timeout ({})", check.timeout),
            )),
        };
        if failure.is_none() {
            (self.health, self.failures) = (Health::Healthy, 0);
        } else {
            let is_early = started_at.since(self.target.since) < check.start_period;
            if self.health == Health::Starting && is_early {
                return None;
            }
            self.failures += 1;
            if self.failures >= check.retries {
                self.health = Health::Unhealthy;
            }
        }
        let has_changed = self.health != Health::Starting && self.reported != Some(self.health);
        has_changed.then(|| {
            self.reported = Some(self.health);
            // Do not report a failed probe while the container still counts as healthy.
            let failure = failure.filter(|_| self.health == Health::Unhealthy);
            ProbeResult {
                container: self.target.container.clone(),
                started_at_ns: self.target.started_at_ns,
                health: HealthResult {
                    health: self.health,
                    last_failure: failure.unwrap_or_default(),
                },
            }
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::domain::ids::{ContainerId, DnsLabel, WorkloadKey};
    use crate::domain::spec::{Check, HealthCheck, Spec, Test, WorkloadManifest};
    use std::sync::Arc;

    const INTERVAL: u64 = 1_000;

    fn uid(name: &str) -> Uid {
        Uid::new(name)
    }

    /// Returns a health probe target for a container that started at `started_at_ns` and was first
    /// observed at time 0. Its health check tolerates one failure.
    fn target(started_at_ns: u64, change: impl FnOnce(&mut Check)) -> ProbeTarget {
        let mut check = Check::new(Test::Shell("probe".to_owned()));
        (check.interval, check.timeout, check.retries) = (Millis(INTERVAL), Millis(500), 2);
        change(&mut check);
        let label = |text| DnsLabel::parse(text).unwrap();
        let manifest = WorkloadManifest {
            key: WorkloadKey { application: label("default"), name: label("web") },
            labels: Default::default(),
            spec: Spec { health_check: Some(HealthCheck::On(check)), ..Spec::new("image:1") },
            json: "{}".into(),
        };
        let (container, since) = (ContainerId::new("c1"), BootInstant(0));
        ProbeTarget { container, started_at_ns, since, manifest: Arc::new(manifest) }
    }

    fn exits(code: i32) -> ProbeOutcome {
        ProbeOutcome::Exited(code, "said".to_owned())
    }

    /// A probe scheduler with one workload, `a`, whose probes finish instantly.
    struct Fixture(ProbeScheduler, BootInstant);

    impl Fixture {
        fn new(change: impl FnOnce(&mut Check)) -> Self {
            let mut probes = ProbeScheduler::default();
            probes.watch(uid("a"), Some(target(1, change)), BootInstant(0));
            Self(probes, BootInstant(0))
        }

        /// Advances to the next probe, finishes it with `outcome`, and returns the reported health
        /// change, if any.
        fn probe(&mut self, outcome: ProbeOutcome) -> Option<(Health, String)> {
            self.1 = self.0.next_at().unwrap();
            let probe = self.0.begin(self.1).unwrap();
            let reported = self.0.finish(&probe, outcome, Millis(0), self.1)?;
            assert_eq!((reported.container.as_str(), reported.started_at_ns), ("c1", 1));
            Some((reported.health.health, reported.health.last_failure.full().to_owned()))
        }
    }

    fn healthy() -> Option<(Health, String)> {
        Some((Health::Healthy, String::new()))
    }

    fn unhealthy(message: &str) -> Option<(Health, String)> {
        Some((Health::Unhealthy, message.to_owned()))
    }

    #[test]
    fn interval_is_measured_from_end_of_previous_probe() {
        let Fixture(mut probes, _) = Fixture::new(|_| {});
        assert_eq!(probes.begin(BootInstant(INTERVAL - 1)), None);
        let probe = probes.begin(BootInstant(INTERVAL)).unwrap();
        assert_eq!(probe.command, ["/bin/sh", "-c", "probe"]);
        assert_eq!((probe.timeout, probe.started_at), (Millis(500), BootInstant(INTERVAL)));
        assert_eq!(probes.next_at(), None, "one probe at a time");
        probes.finish(&probe, exits(0), Millis(0), BootInstant(1_400));
        assert_eq!(probes.next_at(), Some(BootInstant(1_400 + INTERVAL)));
    }

    #[test]
    fn unhealthy_after_consecutive_failures_and_healthy_after_one_success() {
        let mut fixture = Fixture::new(|_| {});
        assert_eq!(fixture.probe(exits(1)), None);
        assert_eq!(fixture.probe(exits(0)), healthy());
        assert_eq!(fixture.probe(exits(0)), None, "unchanged health is not reported");
        assert_eq!(fixture.probe(exits(1)), None);
        assert_eq!(fixture.probe(exits(0)), None);
        assert_eq!(fixture.probe(exits(1)), None, "the failures were not consecutive");
        assert_eq!(fixture.probe(exits(3)), unhealthy("exitCode=3 output=said"));
        assert_eq!(fixture.probe(exits(4)), None);
        assert_eq!(fixture.probe(exits(0)), healthy());
    }

    #[test]
    fn probe_fails_when_it_times_out_or_cannot_start() {
        let mut fixture = Fixture::new(|check| check.retries = 1);
        let message = "exitCode=-1 output=Health check exceeded timeout (500ms)";
        assert_eq!(fixture.probe(ProbeOutcome::TimedOut), unhealthy(message));
        let mut fixture = Fixture::new(|check| check.retries = 1);
        let full = ProbeOutcome::Failed("no more processes".to_owned());
        assert_eq!(fixture.probe(full), unhealthy("exitCode=-1 output=no more processes"));
    }

    #[test]
    fn unresponsive_engine_does_not_affect_health() {
        let mut fixture = Fixture::new(|_| {});
        assert_eq!(fixture.probe(exits(1)), None);
        for _ in 0..5 {
            assert_eq!(fixture.probe(ProbeOutcome::Unknown), None);
        }
        assert_eq!(fixture.probe(exits(1)), unhealthy("exitCode=1 output=said"));
    }

    #[test]
    fn start_period_ignores_failures_until_first_success() {
        let slow = |check: &mut Check| check.start_period = Millis(3 * INTERVAL);
        let mut fixture = Fixture::new(slow);
        assert_eq!((fixture.probe(exits(1)), fixture.probe(exits(1))), (None, None));
        // The third health probe starts just as the start period ends, so its failure counts.
        assert_eq!((fixture.probe(exits(1)), fixture.1), (None, BootInstant(3 * INTERVAL)));
        assert_eq!(fixture.probe(exits(1)), unhealthy("exitCode=1 output=said"));
        let mut fixture = Fixture::new(slow);
        assert_eq!(fixture.probe(exits(0)), healthy());
        assert_eq!(fixture.probe(exits(1)), None);
        assert_eq!(fixture.probe(exits(1)), unhealthy("exitCode=1 output=said"));
    }

    #[test]
    fn start_interval_applies_until_a_success_or_the_end_of_the_start_period() {
        for (code, expected) in [(1, [100, 200, 300, 1_300]), (0, [100, 1_100, 2_100, 3_100])] {
            let mut fixture = Fixture::new(|check| {
                (check.start_period, check.start_interval) = (Millis(250), Some(Millis(100)));
            });
            for at in expected {
                fixture.probe(exits(code));
                assert_eq!(fixture.1, BootInstant(at));
            }
        }
    }

    #[test]
    fn probe_state_resets_on_new_run_but_not_on_manifest_change() {
        let Fixture(mut probes, _) = Fixture::new(|check| check.retries = 1);
        let probe = probes.begin(BootInstant(INTERVAL)).unwrap();
        probes.watch(uid("a"), Some(target(1, |check| check.retries = 1)), BootInstant(1_200));
        assert!(probes.is_wanted(&probe));
        probes.watch(uid("a"), Some(target(2, |_| {})), BootInstant(1_200));
        assert!(!probes.is_wanted(&probe));
        assert_eq!(
            probes.finish(&probe, exits(1), Millis(0), BootInstant(1_300)),
            None,
            "the probe belongs to the previous run"
        );
        assert_eq!(probes.next_at(), Some(BootInstant(1_200 + INTERVAL)));
        probes.watch(uid("a"), None, BootInstant(1_300));
        assert_eq!(probes.next_at(), None);
    }

    #[test]
    fn container_with_slow_probe_start_is_probed_less_often() {
        let Fixture(mut probes, _) = Fixture::new(|_| {});
        let probe = probes.begin(BootInstant(INTERVAL)).unwrap();
        probes.finish(&probe, ProbeOutcome::Unknown, Millis(15_000), BootInstant(16_000));
        let cooldown = 15_000 * limits::PROBE_COOLDOWN_FACTOR;
        assert_eq!(probes.next_at(), Some(BootInstant(16_000 + cooldown)));
    }
}
