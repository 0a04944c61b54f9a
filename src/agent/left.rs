//! Engines that were left on purpose: what this store still has there is removed when they answer.

use std::io;
use std::thread::park_timeout;
use std::time::Duration;

use super::Rooms;
use super::engine::{Chosen, Finder};
use super::inbox::Mail;
use super::worker::guarded;
use crate::config::Settled;
use crate::domain::event::{ChangeoverNews, Event};
use crate::domain::fault::Fault;
use crate::domain::names::{EngineName, StoreId};
use crate::domain::observed::{Listed, own_network};
use crate::engine::Engine;
use crate::limits;
use crate::os::{clock, thread};
use crate::store::Opened;

/// An engine that was left.
#[derive(Debug)]
pub struct Left {
    name: EngineName,
    finder: Finder,
    chosen: Chosen,
    store: StoreId,
    node: String,
}

/// The engines that were left. What still runs there ends before anything is started on another
/// one; where the engine is away, nothing ran when it was left.
pub fn quieted(config: &Settled, opened: &Opened) -> Vec<Left> {
    let quieted = |name: &EngineName| {
        let left = Left {
            name: *name,
            finder: Finder::new(config, opened, Some(*name)),
            chosen: Chosen::default(),
            store: opened.store_id.clone(),
            node: config.node.value.clone(),
        };
        // It is said with what is not removed.
        let _ = guarded("quiet an engine", || left.quiet());
        left
    };
    opened.changeover.left.keys().map(quieted).collect()
}

/// Starts the thread that removes what was left on engines, as soon as they answer. Nothing waits
/// for its end: the next agent goes on with what is still there.
///
/// # Errors
/// The system has no more threads.
pub fn start(rooms: &Rooms, mut left: Vec<Left>) -> io::Result<()> {
    if left.is_empty() {
        return Ok(());
    }
    let rooms = rooms.clone();
    let clear = move || {
        while !left.is_empty() {
            // Somebody may have said that what is there does not count.
            let known = rooms.published.status();
            left.retain(|one| {
                if !known.engines_left.contains(&one.name) {
                    return false;
                }
                let cleared = guarded("clear an engine", || one.clear());
                let news = match &cleared {
                    Ok(()) => ChangeoverNews::Cleared(one.name),
                    Err(fault) => ChangeoverNews::NotCleared(fault.message.clone()),
                };
                let _ = rooms.inbox.send(Mail::Event(Event::Changeover(news)));
                cleared.is_err()
            });
            park_timeout(rooms.timing.old_engine_cleanup.into());
        }
    };
    thread::spawn("left", clear).map(drop)
}

impl Left {
    /// Ends all that this store has running there.
    fn quiet(&self) -> Result<&Engine, Fault> {
        let engine = self.finder.find(&self.chosen)?;
        engine.ping()?;
        let live = || -> Result<Vec<Listed>, Fault> {
            let mut all = self.ours(engine)?;
            all.retain(|line| line.phase.is_live());
            Ok(all)
        };
        let mut left = live()?;
        for line in &left {
            // One that does not take it is killed with its removal.
            let _ = engine.signal(&line.id, "SIGTERM");
        }
        let by = clock::boot_ms() + limits::ENGINE_LEFT_STOP_MS;
        while !left.is_empty() && clock::boot_ms() < by {
            // Its event stream is not read.
            park_timeout(Duration::from_millis(limits::ENGINE_LEFT_STOP_MS / 50));
            left = live()?;
        }
        for line in &left {
            engine.remove(line.id.as_str())?;
        }
        Ok(engine)
    }

    /// Removes all that this store has there.
    fn clear(&self) -> Result<(), Fault> {
        let engine = self.quiet()?;
        let ours = self.ours(engine)?;
        for line in &ours {
            engine.remove(line.id.as_str())?;
            log::info!("removed {} from {}", line.tags.instance, self.name.as_str());
        }
        for line in &ours {
            engine.remove_network(&own_network(&self.store, &line.tags.key.application))?;
        }
        Ok(())
    }

    fn ours(&self, engine: &Engine) -> Result<Vec<Listed>, Fault> {
        let mut all = engine.list()?;
        all.retain(|line| line.tags.store == self.store && line.tags.node == self.node);
        Ok(all)
    }
}
