//! What the agent does to containers, held against what the engine really has.

use std::sync::Arc;

use bargee::domain::effect::{Effect, Op, Step, StepId};
use bargee::domain::health_check::Health;
use bargee::domain::intent::Entry;
use bargee::domain::names::ContainerId;
use bargee::domain::observed::Phase;
use bargee::domain::record::{Desired, Instance, Record};
use bargee::domain::spec_hash::spec_hash;
use bargee::domain::view::State;
use bargee::testkit::FakeContainer;

use crate::agent::STORE;
use crate::world::{Cause, World};

type Found = Option<(&'static str, String)>;

/// How old a listing may be when something follows from it.
const LISTED_MS: u64 = 5_000;

/// Made by this store, with labels that count.
pub fn is_ours(made: &FakeContainer) -> bool {
    made.owner().is_some() && made.tags.as_ref().is_some_and(|tags| tags.store.as_str() == STORE)
}

/// The last exit that was written of a workload is that of this container.
fn tells_of_end(row: &Record, id: &ContainerId) -> bool {
    row.last_exit.as_ref().is_some_and(|exit| exit.container == *id)
}

impl World {
    /// Two containers of one workload, or of one key, live at the same time.
    ///
    /// That is nobody's fault where one of the two was started by hand, or by a call that the
    /// engine carried out after the agent had been told that it failed, or had died: by then the
    /// agent may have looked, seen that it does not run, and gone on. A call whose answer was lost,
    /// or that only takes long, is no excuse: the agent has to look before it goes on.
    ///
    /// Nor can an agent see what no row and no listing shows.
    pub fn twins(&self, id: &ContainerId) -> Found {
        let made = self.engine.model.find(id.as_str()).filter(|made| is_ours(made))?;
        let tags = made.tags.as_ref()?;
        let wanted =
            |made: &FakeContainer| self.engine.runs.get(&made.id).is_some_and(|run| run.wanted);
        if !wanted(made) {
            return None;
        }
        let mut others = self.engine.model.all().filter(|other| {
            let same = other.tags.as_ref();
            let same = same.is_some_and(|o| o.uid == tags.uid || o.key == tags.key);
            same && other.id != *id && other.is_live() && is_ours(other)
        });
        let twin = others.find(|other| wanted(other) && !self.is_out_of_sight(other))?;
        Some(("twins", format!("{} is started while {} lives", made.name, twin.name)))
    }

    /// It was made while the store could not write, so that only listings show it, and not all of
    /// them did: another one may stand for the workload by now.
    fn is_out_of_sight(&self, made: &FakeContainer) -> bool {
        let row = made.owner().and_then(|uid| self.store.kept.rows.get(uid));
        let recorded = row.is_some_and(|row| {
            let mut known = row.current.iter().chain(&row.next).chain(&row.discards);
            known.any(|instance| instance.name.as_str() == made.name)
        });
        !recorded && self.engine.left_out.contains(&made.id)
    }

    /// A start is wanted of a container whose workload is wanted otherwise, as was acknowledged.
    pub fn check_wanted(&self, id: &ContainerId) -> Found {
        let made = self.engine.model.find(id.as_str())?;
        let desired = self.checkers.promises.desired(made.owner()?)?;
        (desired != Desired::Running)
            .then(|| ("desired", format!("{} is started, and is wanted {desired:?}", made.name)))
    }

    /// A removal is wanted of a container that has proved itself, and that stopped only because the
    /// agent stopped it or still runs, while nothing that ran in its place has proved itself. A
    /// container that lost its network can only be made anew.
    ///
    /// Of two that run, or did when they were listed, one of them by a hand, either may go.
    ///
    /// Where containers run once, nothing can be kept but what it was made from, which has to be in
    /// the row: see [`World::unkept`].
    pub fn check_replaced(&self, target: &str) -> Found {
        let made = self.engine.model.find(target)?;
        let lives = self.engine.runs.get(&made.id).is_some_and(|run| run.ended.is_none());
        let checked = !self.engine.model.behavior.runs_once || lives;
        if checked { self.given_up(target) } else { None }
    }

    /// The removal of a container that works leaves, and no row has what it is made from anew.
    pub fn unkept(&self, op: &Op) -> Found {
        let Op::Remove(target) = op else { return None };
        if !self.engine.model.behavior.runs_once {
            return None;
        }
        let found = self.given_up(target)?;
        let made = self.engine.model.find(target)?;
        let (uid, tags) = (made.owner()?, made.tags.as_ref()?);
        let row = self.store.kept.rows.get(uid)?;
        let previous = row.previous.iter().map(|previous| &previous.instance);
        let kept = row.current.iter().chain(previous).chain(&row.next).any(|instance| {
            let from = instance.made_from.as_ref().unwrap_or(&row.declared);
            instance.spec_hash == tags.spec_hash && spec_hash(from) == tags.spec_hash
        });
        let declared = row.current.is_none() && spec_hash(&row.declared) == tags.spec_hash;
        (!kept && !declared).then_some(found)
    }

    /// Notes what no row knows for certain: what an earlier agent had in flight, what it made while
    /// the store could not write, and what is back with a disk that was away; all of that where
    /// rows do not count any more, since nobody waited for it.
    pub fn note_forgotten(&mut self, rows_count: bool) {
        let entries = self.store.kept.entries.values();
        let in_flight = entries.filter_map(|entry| entry.intent.instance());
        let is_known = |made: &&FakeContainer| rows_count && self.store.is_known(&made.name);
        let unknown = self.engine.model.all().filter(|made| !is_known(made));
        let names = in_flight.map(ToString::to_string).chain(unknown.map(|made| made.name.clone()));
        self.checkers.forgotten.extend(names);
    }

    fn given_up(&self, target: &str) -> Found {
        let made = self.engine.model.find(target).filter(|made| is_ours(made))?;
        let uid = made.owner()?;
        if self.checkers.promises.desired(uid)? != Desired::Running {
            return None;
        }
        let run = self.engine.runs.get(&made.id)?;
        let works = match run.ended {
            // What somebody has frozen does not work, for all that an agent can tell.
            None => made.phase != Phase::Paused,
            Some((cause, ..)) => cause == Cause::Signal && !self.engine.netless.contains(&made.id),
        };
        let proved = self.engine.runs.iter().any(|(id, other)| {
            let is_later = *id != made.id && other.began_at >= run.began_at;
            is_later && self.engine.owners.get(id) == Some(uid) && other.proved_by(self.now)
        });
        let twin = |other: &FakeContainer| other.owner() == Some(uid) && other.id != made.id;
        let by_hand = |m: &FakeContainer| {
            let run = self.engine.runs.get(&m.id);
            let is_let_go = self.checkers.let_go.contains(&m.name);
            is_let_go || m.name.contains("-by-hand-") || run.is_none_or(|run| !run.wanted)
        };
        let until = run.ended.map_or(self.now, |(_, at, _)| at);
        let lived = |m: &FakeContainer| {
            let run = self.engine.runs.get(&m.id);
            let is_fresh = |(_, at, _)| until < at + LISTED_MS;
            m.is_live() || run.is_some_and(|run| run.unheard || run.ended.is_some_and(is_fresh))
        };
        let replaced = proved || self.engine.model.all().any(|m| twin(m) && lived(m) && by_hand(m));
        // What a listing left out may have got a twin, of which the other one was kept.
        // And what no row knew goes, whatever it did until an agent heard of it.
        let is_forgotten = self.checkers.forgotten.contains(&made.name);
        let was_hidden = is_forgotten || self.engine.left_out.contains(&made.id);
        if was_hidden
            || !works
            || run.frozen
            || !run.wanted
            || !run.lasted_in_sight(self.now)
            || replaced
        {
            return None;
        }
        Some(("working", format!("{} works, and is removed for nothing that works", made.name)))
    }

    /// Keeps in mind when a run is shown, and when its end was wanted.
    pub fn note_run(&mut self, effect: &Effect) {
        match effect {
            Effect::Publish(_, Some(view)) if view.state == State::RunningOk => {
                let made =
                    view.container.as_ref().and_then(|id| self.engine.model.find(id.as_str()));
                let is_checked = made.is_some_and(|made| made.health.is_some());
                let run = view.container.as_ref().and_then(|id| self.engine.runs.get_mut(id));
                if let Some(run) = run.filter(|run| run.ended.is_none()) {
                    if run.stop_at.take().is_some() {
                        // What goes on although it was told to end has to be seen anew.
                        run.shown_at = None;
                    }
                    if is_checked && view.health != Some(Health::Healthy) {
                        run.shown_at = None;
                    } else {
                        run.shown_at.get_or_insert(self.now);
                    }
                }
            }
            Effect::Run(Step { op: Op::Signal(id, _), .. }) => {
                if let Some(run) = self.engine.runs.get_mut(id) {
                    run.stop_at.get_or_insert(self.now);
                }
            }
            _ => {}
        }
    }

    /// The agent dies, and nobody knows any more of runs that it could not write to a row, or had
    /// no time to: they have to be seen again for as long. Nor of processes that it had missed.
    pub fn forget_unwritten_runs(&mut self) {
        let rows = &self.store.kept.rows;
        for (id, run) in &mut self.engine.runs {
            let is_ghost =
                self.engine.model.find(id.as_str()).is_some_and(|made| made.process_lost);
            run.unheard |= is_ghost && !rows.values().any(|row| tells_of_end(row, id));
            let Some(made) = self.engine.model.find(id.as_str()) else { continue };
            let is_it = |instance: &Instance| {
                let told = instance.run.as_ref();
                let is_told = told.is_some_and(|told| {
                    let healthy = told.health.as_ref().map(|told| told.health);
                    let well = made.health.is_none() || healthy == Some(Health::Healthy);
                    told.started_at_ns == made.started_at_ns && well
                });
                instance.container.as_ref() == Some(id) && is_told
            };
            let row = made.owner().and_then(|uid| rows.get(uid));
            if !row.is_some_and(|row| row.instances().any(is_it)) {
                run.shown_at = None;
            }
        }
    }

    /// People are shown an entry about this instance: it was durable. A drop by an operator whose
    /// outcome the store did not know has taken it since, perhaps.
    fn shows_entry_of(&self, name: &str) -> bool {
        let is_about = |entry: &Arc<Entry>| {
            entry.intent.instance().is_some_and(|instance| instance.as_str() == name)
        };
        self.agent.as_ref().is_some_and(|agent| agent.entries.values().any(is_about))
    }

    /// No intent, no step; but a store that cannot write keeps nothing from being made.
    pub fn unintended(&self, id: StepId, op: &Op) -> Found {
        match op {
            Op::Create(new) => {
                let agent = self.agent.as_ref()?;
                let may = agent.unrecorded.contains(&id);
                let name = new.name.as_str();
                let intended = self.store.intends_create(name) || self.shows_entry_of(name);
                // An operator may drop an entry while what it tells of is under way.
                let intended = intended || self.checkers.let_go.contains(name);
                (!may && !intended)
                    .then(|| ("intents", format!("nothing tells of the create of {}", new.name)))
            }
            Op::Remove(target) => {
                let made = self.engine.model.find(target)?;
                let is_shown = self.shows_entry_of(&made.name);
                let is_let_go = self.checkers.let_go.contains(&made.name);
                let intended = is_shown || is_let_go || self.store.intends_removal(&made.name);
                (!intended)
                    .then(|| ("intents", format!("nothing tells of the removal of {}", made.name)))
            }
            Op::Signal(target, signal) if signal == "SIGTERM" => {
                let made = self.engine.model.find(target.as_str())?;
                let row = self.store.kept.rows.get(made.owner()?)?;
                let view = self.agent.as_ref()?.views.get(made.owner()?)?;
                let is_current = view.container.as_ref() == Some(target);
                let recorded = row.own_stop.as_ref().is_some_and(|stop| stop.container == *target);
                (is_current && !recorded)
                    .then(|| ("intents", format!("no row tells of the stop of {}", made.name)))
            }
            _ => None,
        }
    }

    /// What is not bargee's, or is another store's, is left alone.
    pub fn careless(&self, op: &Op) -> Found {
        let target = match op {
            Op::Start(id, ..) | Op::Signal(id, _) | Op::Limit(id, _) => id.as_str(),
            Op::Remove(target) => target,
            _ => return None,
        };
        let made = self.engine.model.find(target)?;
        let ours = made.tags.as_ref().is_some_and(|tags| tags.store.as_str() == STORE);
        (!ours).then(|| ("careless", format!("{op:?} is done to {}", made.name)))
    }
}
