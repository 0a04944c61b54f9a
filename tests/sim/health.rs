//! What checks of running containers come to.

use bargee::domain::event::Event;
use bargee::domain::health_check::Health;
use bargee::domain::names::{ContainerId, Uid};
use bargee::domain::observed::Phase;
use bargee::domain::probes::{Judged, Target};
use bargee::testkit::FakeContainer;

use super::agent::Agent;
use super::engine::FIRST_PROBE_MS;
use super::world::{Happening, World};

impl World {
    /// The check of the present run of a container comes to this.
    pub fn judge(&mut self, id: &ContainerId, health: Health) {
        if let Some(run) = self.engine.runs.get(id).copied() {
            self.judge_run(id, run.number, health);
        }
    }

    /// The check of this run comes to this, if it has not ended.
    pub fn judge_run(&mut self, id: &ContainerId, number: u32, health: Health) {
        // The engine runs the checks; what is frozen answers none.
        let made = self.engine.model.find(id.as_str()).filter(|_| self.engine.up);
        if made.is_none_or(|made| made.health.is_none() || made.phase != Phase::Running) {
            return;
        }
        let now = self.now;
        let Some(run) = self.engine.runs.get_mut(id).filter(|run| run.number == number) else {
            return;
        };
        run.proved = run.proved_by(now);
        match health {
            Health::Healthy => drop(run.well_at.get_or_insert(now)),
            _ => run.ailed_at = run.well_at.take().map(|_| now).or(run.ailed_at),
        }
        self.note(|| format!("check of {id}: {health:?}"));
        self.engine.model.set_health(id.as_str(), health);
        self.show_events();
        let probes = |agent: &Agent| {
            let uid = agent.probed.iter().find(|(_, target)| target.container == *id)?.0;
            Some((agent.life, uid.clone()))
        };
        if let Some((life, uid)) = self.agent.as_ref().and_then(probes) {
            self.probe(life, &uid);
        }
    }

    /// The agent begins to run the check of `target`, or ends it.
    pub fn watch(&mut self, uid: Uid, target: Option<Target>) {
        let Some(agent) = &mut self.agent else { return };
        let life = agent.life;
        match target {
            None => drop(agent.probed.remove(&uid)),
            Some(target) => {
                agent.probed.insert(uid.clone(), target);
                self.after(FIRST_PROBE_MS, Happening::Probes(life, uid));
            }
        }
    }

    /// A probe of the agent's own ends.
    pub fn probe(&mut self, life: u64, uid: &Uid) {
        let agent = self.agent.as_ref().filter(|agent| agent.life == life);
        let Some(target) = agent.and_then(|agent| agent.probed.get(uid)) else { return };
        if !self.engine.up {
            return self.after(FIRST_PROBE_MS, Happening::Probes(life, uid.clone()));
        }
        let Target { container, started_at_ns, .. } = target.clone();
        let made = self.engine.model.find(container.as_str());
        let made = made.filter(|made| made.phase == Phase::Running && !made.process_lost);
        let verdict = made
            .filter(|made| made.started_at_ns == started_at_ns)
            .and_then(FakeContainer::verdict);
        if let Some(verdict) = verdict.filter(|verdict| verdict.health != Health::Starting) {
            let judged = Judged { container, started_at_ns, verdict };
            self.hears(life, 0, Event::Judged(uid.clone(), judged));
        }
    }

    /// Everything is healthy from now on.
    pub fn heal_all(&mut self) {
        let up = std::mem::replace(&mut self.engine.up, true);
        let checked = self.engine.model.all().filter(|made| made.health.is_some());
        let checked: Vec<ContainerId> = checked.map(|made| made.id.clone()).collect();
        for id in checked {
            self.judge(&id, Health::Healthy);
        }
        self.engine.up = up;
    }
}
