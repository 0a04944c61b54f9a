//! Watches the manifests directory, and tells the monitor what is in it whenever that changed. What
//! follows from it is decided there.

use std::io::{self, PipeWriter};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use crossbeam_channel::{Sender, unbounded};

use super::Rooms;
use super::inbox::Mail;
use super::worker::guarded;
use crate::config::{Origin, Settled};
use crate::domain::directory::{Content, Found, Place, Scan};
use crate::domain::event::Event;
use crate::domain::names::Uid;
use crate::limits;
use crate::os::directory_watch::{DirectoryWatch, Woken};
use crate::os::{clock, random, thread};

use reader::Reader;

mod reader;

#[cfg(test)]
mod tests;

/// Where the manifests directory is; without a slash at its end, since files are named after it.
pub fn place(config: &Settled) -> Place {
    let path: PathBuf = config.manifests_dir.value.components().collect();
    let is_default = config.manifests_dir.origin == Origin::Default;
    Place { path: path.display().to_string().into(), is_default }
}

/// The thread that watches the directory. It ends when this is dropped.
#[derive(Debug)]
pub struct Watcher {
    next: Sender<(Place, DirectoryWatch)>,
    /// Ends the watch of the present directory when it is dropped.
    _stop: PipeWriter,
}

/// A directory that is not watched yet.
pub struct Prepared(Place, DirectoryWatch, PipeWriter);

impl Watcher {
    /// All that is needed to watch the directory that `config` names.
    ///
    /// # Errors
    /// The system has no more pipes.
    pub fn prepare(config: &Settled) -> io::Result<Prepared> {
        DirectoryWatch::new().map(|(watch, stop)| Prepared(place(config), watch, stop))
    }

    /// Watches another one from now on.
    pub fn turn_to(&mut self, Prepared(place, watch, stop): Prepared) {
        // A thread that has ended watches nothing any more.
        let _ = self.next.send((place, watch));
        self._stop = stop;
    }
}

/// Starts the thread that watches the directory of `config`.
///
/// # Errors
/// The system has no more threads or pipes.
pub fn start(rooms: &Rooms, config: &Settled) -> io::Result<(JoinHandle<()>, Watcher)> {
    let Prepared(place, watch, stop) = Watcher::prepare(config)?;
    // One for each reload, while a directory hangs.
    let (rooms, (next, later)) = (rooms.clone(), unbounded::<(Place, DirectoryWatch)>());
    let thread = thread::spawn("manifests", move || {
        attend(&rooms, &place, watch);
        for (place, watch) in later {
            // Told from here, so that no look at the one before comes after it.
            let _ = rooms.inbox.send(Mail::Event(Event::DirectoryMoved(place.clone())));
            attend(&rooms, &place, watch);
        }
    })?;
    Ok((thread, Watcher { next, _stop: stop }))
}

/// Looks at one directory again and again, until its watch is ended.
fn attend(rooms: &Rooms, place: &Place, mut watch: DirectoryWatch) {
    let declarer = rooms.clone();
    let declare = Box::new(move |files: &[(String, String)]| declarer.declare(files));
    let (mut reader, mut told) = (Reader::new(Path::new(&*place.path), declare), None);
    loop {
        let look = guarded("read the manifests directory", || {
            Ok(reader.look(&mut watch, clock::boot_ms()))
        });
        let found = look.unwrap_or_else(|fault| Found::Unreadable(fault.message));
        if told.as_ref() != Some(&found) {
            if !tell(rooms, &found) {
                return;
            }
            told = Some(found);
        }
        if !rest(&mut reader, &watch) {
            return;
        }
    }
}

/// Whether the agent still listens.
fn tell(rooms: &Rooms, found: &Found) -> bool {
    let fresh = match fresh(found) {
        Ok(fresh) => fresh,
        Err(error) => {
            log::error!("no random numbers for the manifests directory: {error}");
            return true;
        }
    };
    let scan = Box::new(Scan { found: found.clone(), fresh });
    rooms.inbox.send(Mail::Event(Event::Directory(scan))).is_ok()
}

/// An identity for each workload that might be new.
fn fresh(found: &Found) -> io::Result<Vec<Uid>> {
    let Found::There(listing) = found else { return Ok(Vec::new()) };
    let count = listing.files.values().map(|content| match content {
        Content::Good(good) => good.workloads.len(),
        _ => 0,
    });
    let mut fresh = Vec::new();
    for _ in 0..count.sum() {
        let mut bytes = [0; 16];
        random::fill(&mut bytes)?;
        fresh.push(Uid::from_random(bytes));
    }
    Ok(fresh)
}

/// Waits until it is worth looking again: what is told meanwhile is noted, and looked at once it
/// may have settled, so that somebody who writes or mounts all the time costs one look a second.
/// Whether to go on.
fn rest(reader: &mut Reader, watch: &DirectoryWatch) -> bool {
    let now = clock::boot_ms();
    let next = now + reader.period();
    let mut by = reader.settles_at(now).map_or(next, |at| at.min(next));
    let mut mounts_count = true;
    loop {
        match watch.wait(by, mounts_count) {
            Ok(Woken::Late) => return true,
            Ok(Woken::Stopped) => return false,
            Ok(Woken::Changed(changes)) => {
                let now = clock::boot_ms();
                reader.note(&changes, now);
                by = by.min(now + limits::MANIFEST_SETTLE_MS);
            }
            Ok(Woken::Mounted) => {
                mounts_count = false;
                by = by.min(clock::boot_ms() + limits::MANIFEST_SETTLE_MS);
            }
            Err(error) => {
                log::error!("the manifests directory is not watched any more: {error}");
                return false;
            }
        }
    }
}
