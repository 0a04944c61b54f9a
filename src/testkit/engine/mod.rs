//! A container engine as a value: containers, names, networks and images, and what calls do to
//! them. It has no clock, thread or socket: whoever uses it says when things happen, and takes from
//! [`MemoryEngine::told`] what the event stream would show.
//!
//! What a process does by itself is not in here: it ends when somebody calls
//! [`MemoryEngine::exit`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::declared::Resources;
use crate::domain::effect::NewContainer;
use crate::domain::event::{ContainerAction, ContainerEvent};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::given::Relimit;
use crate::domain::health_check::{Health, Verdict};
use crate::domain::names::{ContainerId, Uid};
use crate::domain::observed::{Listed, Phase, Reading, Tags};

mod ways;

pub use ways::Ways;

/// One container.
#[derive(Clone, Debug, PartialEq)]
pub struct Made {
    /// The engine's id, never given twice.
    pub id: ContainerId,
    /// Its name now.
    pub name: String,
    /// What its labels say, if they are bargee's.
    pub tags: Option<Tags>,
    /// As it was asked for.
    pub image: Arc<str>,
    /// The network that it is on; `None`: the host's.
    pub network: Option<String>,
    /// What it is doing.
    pub phase: Phase,
    /// Start of the last run in unix nanoseconds; 0: it never ran.
    pub started_at_ns: u64,
    /// End of the last run in unix nanoseconds; 0: it goes on, or there was none.
    pub ended_at_ns: u64,
    /// Exit code of the last run.
    pub exit_code: i32,
    /// Process id; 0: no process.
    pub pid: u32,
    /// Runs so far.
    pub runs: u32,
    /// What its check says of the last run; `None`: it has none.
    pub health: Option<Health>,
    /// The engine does not run that check, and knows nothing of its health.
    pub leaves_check: bool,
    /// Its limits: those that it has, and those that it was made with.
    pub limits: [Resources; 2],
    /// Its sandbox does not run any more.
    pub is_bare: bool,
    /// Its process is gone, and the engine goes on saying what it said before.
    pub is_ghost: bool,
}

impl Made {
    /// It has a process.
    pub fn is_live(&self) -> bool {
        self.phase.is_live() && !self.is_ghost
    }

    /// Its name is not the one that its labels say.
    pub fn is_misnamed(&self) -> bool {
        self.tags.as_ref().is_some_and(|tags| tags.instance.as_str() != self.name)
    }

    /// The workload that it was made for, if its labels count.
    pub fn owner(&self) -> Option<&Uid> {
        self.tags.as_ref().filter(|_| !self.is_misnamed()).map(|tags| &tags.uid)
    }

    fn listed(&self) -> Option<Listed> {
        let tags = self.tags.clone()?;
        let misnamed = self.is_misnamed();
        let (id, phase) = (self.id.clone(), self.phase.clone());
        let health = self.health.filter(|_| phase == Phase::Running && !self.leaves_check);
        Some(Listed { id, phase, tags, misnamed, health })
    }

    /// As an inspect has it.
    pub fn reading(&self) -> Reading {
        Reading {
            id: self.id.clone(),
            phase: self.phase.clone(),
            tags: self.tags.clone(),
            started_at_ns: self.started_at_ns,
            ended_at_ns: self.ended_at_ns,
            exit_code: self.exit_code,
            oom_killed: false,
            ended_unseen: false,
            error: String::new(),
            pid: self.pid,
            ip: None,
            ports: Vec::new(),
            image_id: String::new(),
            stop_signal: None,
            verdict: self.verdict().filter(|_| !self.leaves_check),
        }
    }

    /// What its check comes to, whoever runs it.
    pub fn verdict(&self) -> Option<Verdict> {
        let words = |health| if health == Health::Unhealthy { "no" } else { "" }.to_owned();
        self.health.map(|health| Verdict { health, words: words(health) })
    }
}

/// What a start came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Begun {
    /// It runs, as a run of its own.
    Anew,
    /// It ran already.
    Already,
}

/// The engine.
#[derive(Clone, Debug)]
pub struct MemoryEngine {
    /// What kind of engine it is.
    pub ways: Ways,
    containers: BTreeMap<ContainerId, Made>,
    names: BTreeMap<String, ContainerId>,
    /// Networks that bargee made.
    pub networks: BTreeSet<String>,
    /// Images on the device.
    pub images: BTreeSet<Arc<str>>,
    /// What the event stream shows next.
    pub told: Vec<ContainerEvent>,
    last: u64,
}

impl MemoryEngine {
    /// An engine with nothing in it.
    pub fn new(ways: Ways) -> Self {
        Self {
            ways,
            containers: BTreeMap::new(),
            names: BTreeMap::new(),
            networks: BTreeSet::new(),
            images: BTreeSet::new(),
            told: Vec::new(),
            last: 0,
        }
    }

    /// Another engine of its kind with the same images. Its ids are none of this one.
    pub fn elsewhere(&self) -> Self {
        let images = self.images.clone();
        Self { images, last: self.last + (1 << 40), ..Self::new(self.ways) }
    }

    // --- what is there -------------------------------------------------------------------------

    /// All containers, in no order that means anything.
    pub fn all(&self) -> impl Iterator<Item = &Made> {
        self.containers.values()
    }

    /// A container by id or name.
    pub fn find(&self, id_or_name: &str) -> Option<&Made> {
        let id = self.names.get(id_or_name).cloned();
        self.containers.get(&id.unwrap_or_else(|| ContainerId::new(id_or_name)))
    }

    fn find_mut(&mut self, id_or_name: &str) -> Option<&mut Made> {
        let id = self.names.get(id_or_name).cloned();
        self.containers.get_mut(&id.unwrap_or_else(|| ContainerId::new(id_or_name)))
    }

    /// All containers with bargee's labels.
    pub fn list(&self) -> Vec<Listed> {
        self.containers.values().filter_map(Made::listed).collect()
    }

    // --- what calls do -------------------------------------------------------------------------

    /// Makes the network if it is not there, then the container.
    ///
    /// # Errors
    /// `NoImage`, `NameTaken`.
    pub fn create(&mut self, new: &NewContainer) -> Result<ContainerId, Fault> {
        let image = &new.declared.spec.image;
        if !self.images.contains(image.as_str()) {
            return Err(fault(FaultKind::NoImage, "create container", image, "no such image"));
        }
        let tags = Tags::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.network.as_ref().map(|network| network.name.clone());
        self.networks.extend(network.clone());
        let id = self.add(new.name.as_str(), tags, image.as_str().into(), network)?;
        if let Some(made) = self.containers.get_mut(&id) {
            made.health = new.declared.spec.check().map(|_| Health::Starting);
            made.leaves_check = self.ways.capabilities().leaves_checks;
            made.limits = [0; 2].map(|_| new.declared.spec.resources.clone());
        }
        Ok(id)
    }

    /// Puts a container there, made by whomever.
    ///
    /// # Errors
    /// `NameTaken`.
    pub fn add(
        &mut self,
        name: &str,
        tags: Option<Tags>,
        image: Arc<str>,
        network: Option<String>,
    ) -> Result<ContainerId, Fault> {
        if self.names.contains_key(name) {
            return Err(fault(FaultKind::NameTaken, "create container", name, "in use"));
        }
        self.last += 1;
        // Ids that do not sort by age, as those of engines.
        let id = format!("{:016x}", self.last.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let id = ContainerId::new(id);
        let made = Made {
            id: id.clone(),
            name: name.to_owned(),
            tags,
            image,
            network,
            phase: Phase::Created,
            started_at_ns: 0,
            ended_at_ns: 0,
            exit_code: 0,
            pid: 0,
            runs: 0,
            health: None,
            leaves_check: false,
            limits: Default::default(),
            is_bare: false,
            is_ghost: false,
        };
        self.names.insert(made.name.clone(), id.clone());
        self.containers.insert(id.clone(), made);
        Ok(id)
    }

    /// Starts a container.
    ///
    /// # Errors
    /// `NoContainer`, `NoNetwork`, `Conflict` (frozen or half removed).
    pub fn start(&mut self, id: &str, wall_ns: u64) -> Result<Begun, Fault> {
        self.last += 1;
        let last = self.last;
        let Some(made) = self.containers.get_mut(&ContainerId::new(id)) else {
            return Err(no_container("start container", id));
        };
        match made.phase {
            Phase::Running => return Ok(Begun::Already),
            Phase::Created | Phase::Exited => {}
            _ => return Err(fault(FaultKind::Conflict, "start container", id, "not in a state")),
        }
        if !self.ways.starts_in_place && (made.phase == Phase::Exited || made.is_bare) {
            return Err(fault(FaultKind::Conflict, "start container", id, "not in a state"));
        }
        if made.network.as_ref().is_some_and(|network| !self.networks.contains(network)) {
            return Err(fault(FaultKind::NoNetwork, "start container", id, "network not found"));
        }
        made.phase = Phase::Running;
        // Two runs never begin at the same time.
        made.started_at_ns = wall_ns + last % 1_000_000 + 1;
        made.ended_at_ns = 0;
        made.exit_code = 0;
        made.health = made.health.map(|_| Health::Starting);
        made.runs += 1;
        made.pid = 1_000 + u32::try_from(last % 30_000).unwrap_or(0);
        self.tell(id, ContainerAction::Started);
        Ok(Begun::Anew)
    }

    /// Changes the limits of a container.
    ///
    /// # Errors
    /// `NoContainer`.
    pub fn limit(&mut self, id: &str, limits: &Relimit) -> Result<(), Fault> {
        let made = self.containers.get_mut(&ContainerId::new(id));
        let made = made.ok_or_else(|| no_container("limit container", id))?;
        // What is set neither before nor after is left alone.
        let (has, to) = (&mut made.limits[0], &limits.to);
        if limits.touches(|one| one.memory_bytes) {
            has.memory_bytes = to.memory_bytes;
        }
        if limits.touches(|one| one.cpus_milli) {
            has.cpus_milli = to.cpus_milli;
        }
        if limits.touches(|one| one.cpuset.clone()) {
            has.cpuset.clone_from(&to.cpuset);
        }
        self.tell(id, ContainerAction::Changed);
        Ok(())
    }

    /// Whether a signal gets through to the process of a container.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run.
    pub fn signal(&mut self, id: &str) -> Result<(), Fault> {
        match self.find(id).map(Made::is_live) {
            Some(true) => Ok(()),
            Some(false) => {
                Err(fault(FaultKind::Conflict, "signal container", id, "it does not run"))
            }
            None => Err(no_container("signal container", id)),
        }
    }

    /// Removes a container by force. Whether there was one.
    pub fn remove(&mut self, id_or_name: &str) -> bool {
        let Some(made) = self.find(id_or_name) else { return false };
        let (id, live) = (made.id.clone(), made.is_live());
        if live {
            self.tell(id.as_str(), ContainerAction::Died);
        }
        self.tell(id.as_str(), ContainerAction::Removed);
        if let Some(made) = self.containers.remove(&id) {
            self.names.remove(&made.name);
        }
        true
    }

    /// Removes a network that nobody lives on. Whether it is gone.
    pub fn remove_network(&mut self, name: &str) -> bool {
        let used = |made: &Made| made.is_live() && made.network.as_deref() == Some(name);
        !self.containers.values().any(used) && self.networks.remove(name)
    }

    // --- what happens by itself, or by other hands ---------------------------------------------

    /// The process of a container ends. Whether there was one.
    pub fn exit(&mut self, id: &str, code: i32, wall_ns: u64) -> bool {
        let forgets = self.ways.forgets_limits;
        let Some(made) = self.find_mut(id).filter(|made| made.is_live()) else { return false };
        (made.phase, made.ended_at_ns) = (Phase::Exited, wall_ns);
        made.exit_code = code;
        made.pid = 0;
        if forgets {
            made.limits[0] = made.limits[1].clone();
        }
        self.tell(id, ContainerAction::Died);
        true
    }

    /// The process of a container is gone together with what supervised it, and nobody hears of it.
    pub fn vanish(&mut self, id: &str) {
        if let Some(made) = self.find_mut(id) {
            made.is_ghost = true;
        }
    }

    /// A container that does not run yet is checked as `other` is.
    pub fn check_as(&mut self, id: &str, other: &Made) {
        if let Some(made) = self.find_mut(id) {
            made.health = other.health.map(|_| Health::Starting);
            made.leaves_check = other.leaves_check;
        }
    }

    /// The check of a container that runs comes to this.
    pub fn judge(&mut self, id: &str, health: Health) {
        let Some(made) = self.find_mut(id).filter(|made| made.phase == Phase::Running) else {
            return;
        };
        if made.health.is_some_and(|before| before != health) {
            made.health = Some(health);
            if !made.leaves_check {
                self.tell(id, ContainerAction::Changed);
            }
        }
    }

    /// A container is not started: its command is not there.
    pub fn refuse_start(&mut self, id: &str) {
        let once = !self.ways.starts_in_place;
        if let Some(made) = self.find_mut(id).filter(|made| once && made.phase == Phase::Created) {
            made.phase = Phase::Exited;
            made.exit_code = 128;
        }
    }

    /// Of what is being made under this name there is a sandbox, and nothing in it.
    pub fn leave_sandbox(&mut self, new: &NewContainer) {
        let tags = Tags::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.network.as_ref().map(|network| network.name.clone());
        if let Ok(id) = self.add(new.name.as_str(), tags, "".into(), network)
            && let Some(made) = self.containers.get_mut(&id)
        {
            made.phase = Phase::Dead;
        }
    }

    /// Freezes a container that runs, or goes on with a frozen one.
    pub fn freeze(&mut self, id: &str, freeze: bool) {
        let (from, to) = match freeze {
            true => (Phase::Running, Phase::Paused),
            false => (Phase::Paused, Phase::Running),
        };
        let Some(made) = self.find_mut(id).filter(|made| made.phase == from) else { return };
        made.phase = to;
        self.tell(id, ContainerAction::Changed);
    }

    /// Gives a container that runs the word that some engines have for one on its way out.
    pub fn begin_stop(&mut self, id: &str) {
        if !self.ways.tells_stopping {
            return;
        }
        if let Some(made) = self.find_mut(id).filter(|made| made.phase == Phase::Running) {
            made.phase = Phase::Stopping;
        }
    }

    /// Every process ends and nobody tells of it.
    pub fn end_all(&mut self, code: i32, wall_ns: u64) {
        for made in self.containers.values_mut() {
            made.is_bare = true;
            if self.ways.forgets_limits {
                made.limits[0] = made.limits[1].clone();
            }
        }
        for made in self.containers.values_mut().filter(|made| made.phase.is_live()) {
            made.is_ghost = false;
            (made.phase, made.ended_at_ns) = (Phase::Exited, wall_ns);
            made.exit_code = code;
            made.pid = 0;
        }
        self.told.clear();
    }

    fn tell(&mut self, id_or_name: &str, action: ContainerAction) {
        let Some(made) = self.find(id_or_name) else { return };
        // The stream shows what has bargee's labels.
        let Some(tags) = &made.tags else { return };
        let event = ContainerEvent { id: made.id.clone(), uid: tags.uid.clone(), action };
        self.told.push(event);
    }
}

fn no_container(call: &'static str, id: &str) -> Fault {
    fault(FaultKind::NoContainer, call, id, "no such container")
}

/// A typed answer.
pub fn fault(kind: FaultKind, call: &'static str, object: &str, text: &str) -> Fault {
    Fault::new(kind, call, object, text)
}
