//! Watches the manifests directory, and tells the monitor what is in it whenever that changed. What
//! follows from it is decided there.

use std::io::{self, PipeWriter};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use crossbeam_channel::{Sender, unbounded};

use super::AgentContext;
use super::inbox::Message;
use super::worker::catch_panic;
use crate::config::{Config, Origin};
use crate::domain::directory::{FileState, ManifestDirPath, Scan, ScanResult};
use crate::domain::event::Event;
use crate::domain::names::Uid;
use crate::limits;
use crate::os::directory_watch::{DirectoryWatch, WakeReason};
use crate::os::{clock, random, thread};

use reader::Reader;

mod reader;

#[cfg(test)]
mod tests;

/// Where the manifests directory is; without a slash at its end, since files are named after it.
pub fn configured_path(config: &Config) -> ManifestDirPath {
    let path: PathBuf = config.manifests_dir.value.components().collect();
    let is_default = config.manifests_dir.origin == Origin::Default;
    ManifestDirPath { path: path.display().to_string().into(), is_default }
}

/// The thread that watches the directory. It ends when this is dropped.
#[derive(Debug)]
pub struct Watcher {
    next_directory: Sender<(ManifestDirPath, DirectoryWatch)>,
    /// Ends the watch of the present directory when it is dropped.
    _stop: PipeWriter,
}

/// A directory that is not watched yet.
pub struct PreparedWatch(ManifestDirPath, DirectoryWatch, PipeWriter);

impl Watcher {
    /// All that is needed to watch the directory that `config` names.
    ///
    /// # Errors
    /// The system has no more pipes.
    pub fn prepare(config: &Config) -> io::Result<PreparedWatch> {
        DirectoryWatch::new()
            .map(|(watch, stop)| PreparedWatch(configured_path(config), watch, stop))
    }

    /// Watches another one from now on.
    pub fn switch_to(&mut self, PreparedWatch(location, watch, stop): PreparedWatch) {
        // A thread that has ended watches nothing any more.
        let _ = self.next_directory.send((location, watch));
        self._stop = stop;
    }
}

/// Starts the thread that watches the directory of `config`.
///
/// # Errors
/// The system has no more threads or pipes.
pub fn start(context: &AgentContext, config: &Config) -> io::Result<(JoinHandle<()>, Watcher)> {
    let PreparedWatch(location, watch, stop) = Watcher::prepare(config)?;
    // One for each reload, while a directory hangs.
    let (context, (next, next_directories)) =
        (context.clone(), unbounded::<(ManifestDirPath, DirectoryWatch)>());
    let thread = thread::spawn("manifests", move || {
        watch_directory(&context, &location, watch);
        for (location, watch) in next_directories {
            // Told from here, so that no look at the one before comes after it.
            let _ = context.inbox.send(Message::Event(Event::DirectoryMoved(location.clone())));
            watch_directory(&context, &location, watch);
        }
    })?;
    Ok((thread, Watcher { next_directory: next, _stop: stop }))
}

/// Looks at one directory again and again, until its watch is ended.
fn watch_directory(context: &AgentContext, location: &ManifestDirPath, mut watch: DirectoryWatch) {
    let parser_context = context.clone();
    let parse = Box::new(move |files: &[(String, String)]| parser_context.parse_manifests(files));
    let (mut reader, mut last_sent) = (Reader::new(Path::new(&*location.path), parse), None);
    loop {
        let scan = catch_panic("read the manifests directory", || {
            Ok(reader.scan(&mut watch, clock::boot_ms()))
        });
        let result = scan.unwrap_or_else(|error| ScanResult::Unreadable(error.message));
        if last_sent.as_ref() != Some(&result) {
            if !send_scan(context, &result) {
                return;
            }
            last_sent = Some(result);
        }
        if !wait_for_next_scan(&mut reader, &watch) {
            return;
        }
    }
}

/// Whether the agent still listens.
fn send_scan(context: &AgentContext, result: &ScanResult) -> bool {
    let new_uids = match generate_uids(result) {
        Ok(new_uids) => new_uids,
        Err(error) => {
            log::error!(
                "failed to generate UIDs for the workloads in the manifests directory: {error}"
            );
            return true;
        }
    };
    let scan = Box::new(Scan { result: result.clone(), new_uids });
    context.inbox.send(Message::Event(Event::Directory(scan))).is_ok()
}

/// An identity for each workload that might be new.
fn generate_uids(result: &ScanResult) -> io::Result<Vec<Uid>> {
    let ScanResult::Present(listing) = result else { return Ok(Vec::new()) };
    let count = listing.files.values().map(|content| match content {
        FileState::Valid(contents) => contents.workloads.len(),
        _ => 0,
    });
    let mut new_uids = Vec::new();
    for _ in 0..count.sum() {
        let mut bytes = [0; 16];
        random::fill(&mut bytes)?;
        new_uids.push(Uid::from_random(bytes));
    }
    Ok(new_uids)
}

/// Waits until it is worth looking again: what is told meanwhile is noted, and looked at once it
/// may have settled, so that somebody who writes or mounts all the time costs one look a second.
/// Whether to go on.
fn wait_for_next_scan(reader: &mut Reader, watch: &DirectoryWatch) -> bool {
    let now = clock::boot_ms();
    let next = now + reader.poll_interval_ms();
    let mut deadline_ms = reader.next_debounce_deadline(now).map_or(next, |at| at.min(next));
    let mut wake_on_mount = true;
    loop {
        match watch.wait(deadline_ms, wake_on_mount) {
            Ok(WakeReason::TimedOut) => return true,
            Ok(WakeReason::Stopped) => return false,
            Ok(WakeReason::Changed(changes)) => {
                let now = clock::boot_ms();
                reader.record_changes(&changes, now);
                deadline_ms = deadline_ms.min(now + limits::MANIFEST_DEBOUNCE_MS);
            }
            Ok(WakeReason::MountsChanged) => {
                wake_on_mount = false;
                deadline_ms = deadline_ms.min(clock::boot_ms() + limits::MANIFEST_DEBOUNCE_MS);
            }
            Err(error) => {
                log::error!("stopped watching the manifests directory: {error}");
                return false;
            }
        }
    }
}
