//! Going over to another engine on purpose: the config names one, the containers are on another.
//!
//! Everything goes on where it is until the new engine has what is needed. Then all is stopped, as
//! in a drain, the store forgets the containers, what is left of them is removed, and everything
//! starts on the new engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::backoff;
use super::declared::{Image, MountSource, Pull, Restart};
use super::directory::names;
use super::effect::Write;
use super::fields;
use super::gather::Gather;
use super::names::EngineName;
use super::pulled::Pulled;
use super::record::{Desired, Record};
use super::time::{Span, Tick};
use super::view::{State, Status, View};

/// What the store knows of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changeover {
    /// Engines that were left, and the containers that they may still have.
    pub left: BTreeMap<EngineName, Vec<String>>,
    /// Images that bargee pulled onto the engine that it is going over to.
    pub brought: Pulled,
}

impl Changeover {
    /// As text, for the store: a line for each engine, and one for the images.
    pub fn to_text(&self) -> String {
        let line = |(from, names): (&EngineName, &Vec<String>)| {
            format!("left {} {}\n", from.as_str(), names.join(" "))
        };
        let mut text: String = self.left.iter().map(line).collect();
        if self.brought != Pulled::default() {
            text.push_str(&format!("brought {}\n", self.brought.to_text()));
        }
        text
    }

    /// The inverse of [`Changeover::to_text`]. What cannot be read is left out.
    pub fn parse(text: &str) -> Self {
        let mut all = Self::default();
        for line in text.lines() {
            if let Some(brought) = line.strip_prefix("brought ") {
                all.brought = Pulled::parse(brought);
            }
            let mut words = line.split_whitespace();
            let (what, engine) = (words.next(), words.next().and_then(EngineName::parse));
            if let (Some("left"), Some(from)) = (what, engine) {
                all.left.insert(from, words.map(str::to_owned).collect());
            }
        }
        all
    }

    /// The engine to work with, and the one to go over to. `wanted` is that of the config, `known`
    /// the one that the containers are on.
    pub fn course(
        &mut self,
        wanted: Option<EngineName>,
        known: Option<EngineName>,
        has_workloads: bool,
    ) -> (Option<EngineName>, Option<EngineName>) {
        let is_change = has_workloads && known.is_some() && wanted.is_some() && wanted != known;
        let (home, to) = if is_change { (known, wanted) } else { (wanted.or(known), None) };
        // What is made there from now on must not be taken for what was left.
        self.left.retain(|left, _| Some(*left) != home);
        (home, to)
    }
}

/// An image that the new engine does not have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Missing {
    /// Why.
    pub why: String,
    /// Tries to bring it that failed.
    tries: u32,
    /// The next one comes at this time.
    again_at: Tick,
}

impl Missing {
    /// Records another failed attempt after those in `before`. A pull uses the network and backs
    /// off exponentially; a check for a local image is repeated after `retry`.
    pub fn again(
        before: Option<&Self>,
        why: String,
        is_pull: bool,
        now: Tick,
        retry: Span,
    ) -> Self {
        let tries = before.map_or(0, |before| before.tries);
        let pause = backoff::delay(Restart::default(), tries);
        let pause = if is_pull { pause } else { retry };
        Self { why, tries: tries + 1, again_at: now + pause }
    }
}

/// What is known while the containers are still on the engine before.
#[derive(Debug)]
pub struct Scene<'a> {
    /// The engine that they are on.
    pub from: EngineName,
    /// The one that is wanted.
    pub to: EngineName,
    /// The agent, which works with the engine before.
    pub status: &'a Status,
    /// Its workloads.
    pub views: &'a [Arc<View>],
    /// Images that were looked for on the new engine: it has them, or why not.
    pub images: &'a BTreeMap<Image, Result<(), Missing>>,
    /// Processes of the containers live, whatever their engine does.
    pub some_live: bool,
    /// What runs could not be stopped at the last try, and the next one comes at this time.
    pub again_at: Option<Tick>,
    /// The boot clock.
    pub now: Tick,
    /// How long to wait for the old engine when it is unreachable.
    pub old_engine_wait: Span,
}

/// What is done next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    /// Nothing yet; why not.
    Wait(String),
    /// The same, until somebody confirms that these named volumes stay behind.
    Ask(String, BTreeSet<String>),
    /// See to it that the new engine has this image, and pull it if that is allowed.
    Bring(Image, bool),
    /// Stop what runs, and go over.
    Leave,
    /// Go over: the engine before is away, and nothing of it runs.
    Abandon,
}

/// Decides what is done next, once the new engine answers.
pub fn next(scene: &Scene) -> Next {
    let (from, to) = (scene.from.as_str(), scene.to.as_str());
    let status = scene.status;
    if status.quiesced.is_some() {
        return Next::Wait("reconciling is held: `bargee resume` ends that".to_owned());
    }
    // What never ran here is not waited for. There need not be a container now: some run once.
    let runs = |view: &&Arc<View>| {
        let is_wanted = view.desired == Desired::Running && view.state != State::SucceededOk;
        is_wanted && view.observed_generation != 0
    };
    for view in scene.views.iter().filter(runs) {
        let (key, spec) = (&view.declared.key, &view.declared.spec);
        if let Some(row) = fields::refused(spec, scene.to).next() {
            return Next::Wait(format!("{key}: {} {}", row.field, row.refusal(scene.to)));
        }
        if view.on_probation || view.failed_update.is_some() {
            return Next::Wait(format!(
                "{key}: its update has not proved itself, and the version before is on {from} alone"
            ));
        }
        match scene.images.get(&spec.pulled()) {
            Some(Ok(())) => {}
            Some(Err(missing)) if missing.again_at > scene.now => {
                return Next::Wait(format!("{key}: {}", missing.why));
            }
            _ => return Next::Bring(spec.pulled(), spec.pull != Pull::Never),
        }
    }
    let volumes: BTreeSet<String> = scene.views.iter().filter_map(|view| volumes(view)).gather();
    if !volumes.is_subset(&status.leaves_volumes) {
        let told: Vec<String> = volumes.iter().cloned().collect();
        let text = format!(
            "named volumes stay on {from} with their data: {}; copy what is needed, then `bargee \
             confirm engineChange` goes over, with empty ones on {to}",
            names(&told)
        );
        return Next::Ask(text, volumes);
    }
    if status.recovering.is_some() || status.conditions.contains_key("storeFailing") {
        return Next::Wait("the store is not ready for it".to_owned());
    }
    match status.away_since {
        None if scene.again_at.is_some_and(|at| at > scene.now) => Next::Wait(format!(
            "not all that runs on {from} could be stopped, as the log says; it is tried again \
             within the hour, or when the agent is restarted"
        )),
        None if status.engine_up && status.listed => Next::Leave,
        Some(_) if scene.some_live => Next::Wait(format!(
            "{from} does not answer, and its containers still run: start it, so that they can be \
             stopped"
        )),
        Some(since) if scene.now.since(since) >= scene.old_engine_wait => Next::Abandon,
        _ => Next::Wait(format!("{from} does not answer, and has a minute to come back")),
    }
}

/// The named volumes of a workload, after its name. They may be there without a container: they
/// outlive it, and even the workload.
fn volumes(view: &View) -> Option<String> {
    let names = view.declared.spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(name.as_str()),
        MountSource::Host { .. } => None,
    });
    let names: Vec<&str> = names.collect();
    let stays = view.desired != Desired::Deleted && !names.is_empty();
    stays.then(|| format!("{} ({})", view.declared.key, names.join(", ")))
}

/// The engine `from` is left for `to`, with everything that runs on it stopped: the workloads
/// without their containers, and what is to be removed there.
pub fn hand_over(
    records: Vec<Record>,
    before: &Changeover,
    from: EngineName,
    to: EngineName,
) -> Vec<Write> {
    let made = records.iter().flat_map(Record::instances);
    let names = made.map(|instance| instance.name.to_string()).collect();
    let mut changeover = before.clone();
    changeover.left.insert(from, names);
    changeover.left.remove(&to);
    let rows = records.into_iter().map(|mut record| {
        record.leave_engine();
        Write::Update(Arc::new(record))
    });
    rows.chain([Write::KnowEngineName(to), Write::ChangeEngine(changeover)]).collect()
}

impl Record {
    /// Its containers are no more. What stood for it is kept as what it is made anew from, so that
    /// nothing is counted, and what is done stays done.
    fn leave_engine(&mut self) {
        if let Some(current) = &mut self.current {
            current.container = None;
            current.run = None;
        }
        self.next = None;
        self.previous = None;
        self.discards.clear();
        self.own_stop = None;
        self.elsewhere = None;
    }
}
