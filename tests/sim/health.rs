//! Simulates the results of health checks, whether the engine or the agent runs them.

use bargee::domain::ids::{ContainerId, Uid};
use bargee::domain::protocol::Event;
use bargee::domain::runtime::{ContainerState, Health, ProbeResult, ProbeTarget};
use bargee::testkit::FakeContainer;

use super::agent::Agent;
use super::engine::FIRST_PROBE_MS;
use super::world::{SimEvent, World};

impl World {
    /// Sets the container's health check result.
    pub fn set_health(&mut self, id: &ContainerId, health: Health) {
        if let Some(run) = self.engine.runs.get(id).copied() {
            self.set_run_health(id, run.number, health);
        }
    }

    /// Sets the container's health check result. Does nothing if the container has exited or
    /// restarted since its start with this `number`.
    pub fn set_run_health(&mut self, id: &ContainerId, number: u32, health: Health) {
        // A health check gives no result while the engine, which runs it, is down, or while the
        // container is paused.
        let container = self.engine.model.find(id.as_str()).filter(|_| self.engine.up);
        if container.is_none_or(|container| {
            container.health.is_none() || container.state != ContainerState::Running
        }) {
            return;
        }
        let now = self.now;
        let Some(run) = self.engine.runs.get_mut(id).filter(|run| run.number == number) else {
            return;
        };
        run.stable = run.is_stable_at(now);
        match health {
            Health::Healthy => drop(run.healthy_since.get_or_insert(now)),
            _ => run.healthy_until = run.healthy_since.take().map(|_| now).or(run.healthy_until),
        }
        self.trace_line(|| format!("health of {id}: {health:?}"));
        self.engine.model.set_health(id.as_str(), health);
        self.deliver_events();
        let find_probe_target = |agent: &Agent| {
            let uid = agent.probe_targets.iter().find(|(_, target)| target.container == *id)?.0;
            Some((agent.id, uid.clone()))
        };
        if let Some((agent_id, uid)) = self.agent.as_ref().and_then(find_probe_target) {
            self.run_probe(agent_id, &uid);
        }
    }

    /// Starts the agent's own health probes for `target`, or stops them for this workload if
    /// `target` is `None`.
    pub fn set_probe_target(&mut self, uid: Uid, target: Option<ProbeTarget>) {
        let Some(agent) = &mut self.agent else { return };
        let agent_id = agent.id;
        match target {
            None => drop(agent.probe_targets.remove(&uid)),
            Some(target) => {
                agent.probe_targets.insert(uid.clone(), target);
                self.schedule_after(FIRST_PROBE_MS, SimEvent::Probe(agent_id, uid));
            }
        }
    }

    /// Completes one of the agent's own health probes and delivers the result.
    pub fn run_probe(&mut self, agent_id: u64, uid: &Uid) {
        let agent = self.agent.as_ref().filter(|agent| agent.id == agent_id);
        let Some(target) = agent.and_then(|agent| agent.probe_targets.get(uid)) else { return };
        if !self.engine.up {
            return self.schedule_after(FIRST_PROBE_MS, SimEvent::Probe(agent_id, uid.clone()));
        }
        let ProbeTarget { container, started_at_ns, .. } = target.clone();
        let made = self.engine.model.find(container.as_str());
        let made = made.filter(|made| made.state == ContainerState::Running && !made.process_lost);
        let verdict = made
            .filter(|made| made.started_at_ns == started_at_ns)
            .and_then(FakeContainer::health_result);
        if let Some(verdict) = verdict.filter(|verdict| verdict.health != Health::Starting) {
            let result = ProbeResult { container, started_at_ns, health: verdict };
            self.deliver_after(agent_id, 0, Event::ProbeResult(uid.clone(), result));
        }
    }

    /// Makes every container that has a health check healthy.
    pub fn make_all_healthy(&mut self) {
        let up = std::mem::replace(&mut self.engine.up, true);
        let checked = self.engine.model.all().filter(|container| container.health.is_some());
        let checked: Vec<ContainerId> = checked.map(|container| container.id.clone()).collect();
        for id in checked {
            self.set_health(&id, Health::Healthy);
        }
        self.engine.up = up;
    }
}
