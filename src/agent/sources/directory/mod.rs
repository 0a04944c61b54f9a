//! Watches the manifests directory and sends its contents to the monitor thread whenever they
//! change. The reconciler decides what to apply.

use std::io::{self, PipeWriter};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use crossbeam_channel::{Sender, unbounded};
use reader::Reader;

use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::config::{Config, Origin};
use crate::domain::ids::{Source, Uid};
use crate::domain::protocol::{Event, FileState, ManifestDirPath, Pool, Scan, ScanResult};
use crate::domain::spec::ValidationError;
use crate::limits;
use crate::os::directory_watch::{DirectoryWatch, WakeReason};
use crate::os::{clock, random};

mod projects;
mod reader;
mod writable;

#[cfg(test)]
mod tests;

/// Returns the location of the manifests directory. The path has no trailing slash, because file
/// names are appended to it in messages.
pub fn configured_path(config: &Config) -> ManifestDirPath {
    let path: PathBuf = config.manifests_dir.value.components().collect();
    let is_default = config.manifests_dir.origin == Origin::Default;
    ManifestDirPath { path: path.display().to_string().into(), is_default }
}

/// A handle to the thread that watches the manifests directory. Dropping the handle stops the
/// thread.
#[derive(Debug)]
pub struct Watcher {
    next_directory: Sender<(ManifestDirPath, DirectoryWatch)>,
    /// Dropping this pipe end stops the watch on the current manifests directory.
    _stop: PipeWriter,
}

/// The resources needed to watch a manifests directory, allocated before the watch starts.
pub struct PreparedWatch(ManifestDirPath, DirectoryWatch, PipeWriter);

impl Watcher {
    /// Allocates the resources to watch the manifests directory named in `config`. Fails if a pipe
    /// cannot be created.
    pub fn prepare(config: &Config) -> io::Result<PreparedWatch> {
        DirectoryWatch::new()
            .map(|(watch, stop)| PreparedWatch(configured_path(config), watch, stop))
    }

    /// Stops watching the current manifests directory and starts watching the prepared one.
    pub fn switch_to(&mut self, PreparedWatch(location, watch, stop): PreparedWatch) {
        // Sending fails only if the watcher thread has exited, and then there is no watch to
        // switch.
        let _ = self.next_directory.send((location, watch));
        self._stop = stop;
    }
}

/// Starts the thread that watches the manifests directory named in `config`.
pub fn start(context: &AgentContext, config: &Config) -> io::Result<(Watcher, JoinHandle<()>)> {
    let PreparedWatch(location, watch, stop) = Watcher::prepare(config)?;
    // The channel of manifests directories to watch next is unbounded, because each configuration
    // reload may add one while a directory scan hangs.
    let (next_directory, next_directories) = unbounded::<(ManifestDirPath, DirectoryWatch)>();
    let thread = context.spawn("manifest-watch", move |context| {
        watch_directory(&context, &location, watch);
        for (location, watch) in next_directories {
            // Tell the reconciler about the new manifests directory from the watcher thread, so
            // that no scan of the old directory can arrive after that message.
            context.send(Event::DirectoryMoved(location.clone()));
            watch_directory(&context, &location, watch);
        }
    })?;
    Ok((Watcher { next_directory, _stop: stop }, thread))
}

/// Scans one manifests directory repeatedly and reports changes, until its watch is stopped.
fn watch_directory(context: &AgentContext, location: &ManifestDirPath, mut watch: DirectoryWatch) {
    let parser_context = context.clone();
    let parse = Box::new(move |files: &[(String, String)]| {
        let invalid = |message| {
            let file = files.first().map(|(name, _)| name.clone()).unwrap_or_default();
            vec![ValidationError::new(file, 0, String::new(), message)]
        };
        let mut documents = parser_context.parse_manifests(files)?;
        parser_context.policy.admit_all(&documents).map_err(invalid)?;
        documents.new_secrets =
            parser_context.store_secrets(&documents.secrets).map_err(invalid)?;
        Ok(documents)
    });
    let (mut reader, mut last_sent) = (Reader::new(Path::new(&*location.path), parse), None);
    let mut last_registries = Vec::new();
    loop {
        // A manifest in the format of ioFog's edgelet agent can take its image's host name from a
        // Registry resource, so invalid files are read again when the registries change.
        let registries: Vec<_> =
            context.status_cache.status().registries.iter().map(|one| one.name.clone()).collect();
        if registries != last_registries {
            last_registries = registries;
            reader.retry_invalid_files();
        }
        reader.set_writable_mounts(context.writable_mounts());
        let scan = context.pools.track(Pool::ManifestScan, || {
            catch_panic("read the manifests directory", || {
                Ok(reader.scan(&mut watch, clock::boot_ms()))
            })
        });
        let result = scan.unwrap_or_else(|error| ScanResult::Unreadable(error.message));
        match scan_to_send(result, &mut last_sent, random_uid) {
            Ok(Some(scan)) => {
                context.send(Event::SourceSnapshot(Source::Directory, scan.into()));
            }
            Ok(None) => {}
            Err(error) => log::error!("failed to generate workload UIDs, will retry: {error}"),
        }
        if !wait_for_next_scan(&mut reader, &watch) {
            return;
        }
    }
}

/// Converts a scan of the manifests directory to a message for the reconciler, or returns `None` if
/// the scan equals `last_sent`. Updates `last_sent`. Generates a UID for every workload, which the
/// reconciler uses if the workload is new.
fn scan_to_send(
    result: ScanResult,
    last_sent: &mut Option<ScanResult>,
    new_uid: fn() -> io::Result<Uid>,
) -> io::Result<Option<Scan>> {
    if last_sent.as_ref() == Some(&result) {
        return Ok(None);
    }
    let count_workloads = |file: &FileState| match file {
        FileState::Valid(contents) => contents.workloads.len(),
        _ => 0,
    };
    let workloads = match &result {
        ScanResult::Present(listing) => listing.files.values().map(count_workloads).sum(),
        _ => 0,
    };
    let new_uids = (0..workloads).map(|_| new_uid()).collect::<io::Result<_>>()?;
    *last_sent = Some(result.clone());
    Ok(Some(Scan { result, new_uids }))
}

pub fn random_uid() -> io::Result<Uid> {
    let mut bytes = [0; 16];
    random::fill(&mut bytes).map(|()| Uid::from_random(bytes))
}

/// Waits until it is time to scan the manifests directory again. Returns false if the watch was
/// stopped or failed.
///
/// Change notifications are recorded and debounced, so a process that writes or mounts continuously
/// causes only one scan per second.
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
