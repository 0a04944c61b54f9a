//! Going over to another engine on purpose. What is done when is decided in `domain/changeover.rs`;
//! here the new engine is asked and given its images while everything goes on with the one before,
//! and the store is told of the change.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::io;
use std::path::Path;
use std::thread::park_timeout;

use crossbeam_channel::Sender;

use super::engine::{Chosen, Finder};
use super::inbox::Mail;
use super::worker::guarded;
use super::{AgentError, Rooms, logins, now};
use crate::config::Settled;
use crate::domain::backoff;
use crate::domain::changeover::{self, Missing, Next, Scene};
use crate::domain::declared::Image;
use crate::domain::effect::{Commit, CommitId};
use crate::domain::event::{ChangeoverNews, Event};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::{ContainerId, EngineName};
use crate::domain::time::Tick;
use crate::engine::Engine;
use crate::os::cancel::Cancel;
use crate::os::{cgroup, clock, thread};
use crate::store::Opened;
use crate::store::error::StoreError;

/// The variable by which an agent that starts itself again tells how often in a row the engine
/// could not be left. It is no setting, and so begins otherwise.
pub const CHANGES_FAILED: &str = "_BARGEE_CHANGES_FAILED";

/// How often that was before this agent.
pub fn changes_failed() -> u32 {
    env::var(CHANGES_FAILED).ok().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// A change that is to come.
#[derive(Debug)]
pub struct Change {
    from: EngineName,
    to: EngineName,
    finder: Finder,
    /// The new engine.
    next: Chosen,
    /// Processes and their containers as they were recorded when the agent started.
    recorded: Vec<(u32, ContainerId)>,
    /// The last try failed, and the next one comes at this time.
    again_at: Option<Tick>,
}

impl Change {
    /// From the engine `from` to `to`, for the store as it was opened.
    pub fn new(config: &Settled, opened: &Opened, (from, to): (EngineName, EngineName)) -> Self {
        let current = opened.records.iter().filter_map(|record| record.current.as_ref());
        let recorded =
            current.filter_map(|one| Some((one.run.as_ref()?.pid, one.container.clone()?)));
        let failed = changes_failed();
        Self {
            from,
            to,
            finder: Finder::new(config, opened, Some(to)),
            next: Chosen::default(),
            recorded: recorded.collect(),
            again_at: (failed > 0).then(|| now().tick + backoff::update_delay(failed)),
        }
    }

    /// Starts the thread that prepares the change and says by `leave` when it is time, and whether
    /// what runs is to be stopped first. Nothing waits for its end: all that it does may be cut off
    /// by that of the process.
    ///
    /// # Errors
    /// The system has no more threads.
    pub fn start(self, rooms: &Rooms, leave: Sender<bool>) -> io::Result<()> {
        let rooms = rooms.clone();
        let prepare = move || {
            let mut images = BTreeMap::new();
            loop {
                let step = || Ok(self.step(&rooms, &mut images));
                match guarded("change the engine", step).unwrap_or(Step::Pause) {
                    Step::Leave(stops) => return leave.send(stops),
                    Step::Again => {}
                    Step::Pause => park_timeout(rooms.timing.retry.into()),
                }
            }
        };
        thread::spawn("changeover", prepare).map(drop)
    }

    fn step(&self, rooms: &Rooms, images: &mut BTreeMap<Image, Result<(), Missing>>) -> Step {
        let (from, to) = (self.from.as_str(), self.to.as_str());
        let tell = |text: String, volumes: Option<BTreeSet<String>>| {
            let text = format!("the engine is to be changed from {from} to {to}: {text}");
            let news = match volumes {
                Some(volumes) => ChangeoverNews::Asks(text, self.to, volumes),
                None => ChangeoverNews::Waits(text),
            };
            let _ = rooms.inbox.send(Mail::Event(Event::Changeover(news)));
        };
        let engine = match self.finder.find(&self.next).and_then(|one| one.ping().map(|_| one)) {
            Ok(engine) => engine,
            Err(fault) => {
                tell(fault.message, None);
                return Step::Pause;
            }
        };
        let (status, views) = (rooms.published.status(), rooms.published.workloads());
        let running = views.iter().filter_map(|view| Some((view.pid, view.container.clone()?)));
        let mut processes = running.chain(self.recorded.iter().cloned());
        let lives = |(pid, id): (u32, ContainerId)| {
            pid != 0 && cgroup::lives(Path::new("/proc"), pid, id.as_str())
        };
        let scene = Scene {
            from: self.from,
            to: self.to,
            status: &status,
            views: &views,
            images,
            some_live: !status.engine_up && processes.any(lives),
            again_at: self.again_at,
            now: now().tick,
            old_engine_wait: rooms.timing.old_engine_wait,
        };
        match changeover::next(&scene) {
            Next::Leave => Step::Leave(true),
            Next::Abandon => Step::Leave(false),
            Next::Wait(text) => {
                tell(text, None);
                Step::Pause
            }
            Next::Ask(text, volumes) => {
                tell(text, Some(volumes));
                Step::Pause
            }
            Next::Bring(image, may_pull) => {
                tell(format!("{to} gets the image {}", image.name), None);
                let brought = self.bring(rooms, engine, &image, may_pull).map_err(|fault| {
                    let before = images.get(&image).and_then(|before| before.as_ref().err());
                    Missing::again(before, fault.message, may_pull, now().tick, rooms.timing.retry)
                });
                images.insert(image, brought);
                Step::Again
            }
        }
    }

    fn bring(
        &self,
        rooms: &Rooms,
        engine: &Engine,
        image: &Image,
        may_pull: bool,
    ) -> Result<(), Fault> {
        if engine.has_image(&image.name)? {
            return Ok(());
        }
        if !may_pull {
            let text = format!(
                "the image {} is not on {}, and pull is never: load it there",
                image.name,
                self.to.as_str()
            );
            return Err(Fault::new(FaultKind::NoImage, "find image", "", text));
        }
        let access = rooms.logins.access(engine, &image.name)?;
        engine.pull(logins::wanted(image, &access), &Cancel::default(), &mut |_| {})?;
        if let Some(id) = engine.image_id(&image.name)? {
            let news = ChangeoverNews::Brought(id);
            let _ = rooms.inbox.send(Mail::Event(Event::Changeover(news)));
        }
        engine.sync_images()
    }
}

enum Step {
    /// It is time; whether what runs is to be stopped first.
    Leave(bool),
    /// There is more to do.
    Again,
    /// Nothing, for a while.
    Pause,
}

/// Has the store know that the containers are no longer on the engine `from`.
///
/// # Errors
/// It cannot write; nothing changed.
pub fn hand_over(opened: Opened, (from, to): (EngineName, EngineName)) -> Result<(), AgentError> {
    let Opened { mut store, records, changeover: before, .. } = opened;
    let writes = changeover::hand_over(records, &before, from, to);
    let commit = Commit { id: CommitId(0), declares: false, writes };
    store.commit(&[commit], clock::boot_ms()).into_iter().collect::<Result<(), StoreError>>()?;
    log::warn!("the engine is changed from {} to {}", from.as_str(), to.as_str());
    Ok(())
}
