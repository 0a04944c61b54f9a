//! The thread that runs the state machine in `domain::iofog` and executes its effects.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::Duration;

use crossbeam_channel::{Receiver, Select};

use super::host::HostSampler;
use super::sessions::SessionThreads;
use super::{ControllerLink, LinkState, cleanup, commands};
use crate::agent::now;
use crate::domain::ids::{Source, Uid};
use crate::domain::iofog::{
    ControllerDefinitions, ControllerSync, InvalidItem, NodeSnapshot, SyncEffect, SyncEvent,
    WorkloadSample,
};
use crate::domain::status::{ControllerError, ControllerState};
use crate::domain::time::BootInstant;
use crate::iofog::{Client, Identity};
use crate::manifest::iofog::{CONFIG_DIR, Conversion, convert};

struct SyncThread<'a> {
    link: &'a ControllerLink,
    identity: &'a Identity,
    stop: &'a Receiver<()>,
    client: Client,
    /// Why the ioFog Controller's time could not be read for a status report. The report then fails
    /// with this error, instead of being sent with the device's time.
    clock_error: Option<ControllerError>,
    host: HostSampler,
    sessions: SessionThreads,
    progress: Progress,
    /// The host directories (volume mounts and configuration) that containers mount according to
    /// the ioFog Controller's latest definitions.
    directories: BTreeSet<PathBuf>,
    /// The warnings already logged about the ioFog Controller's latest definitions.
    warnings: Vec<String>,
    /// The invalid models and knowledge bases in the ioFog Controller's latest definitions.
    invalid_items: Vec<InvalidItem>,
    /// The ioFog Controller's latest definitions, if some of their files could not be written. They
    /// are applied again before each status report.
    unwritten: Option<Box<ControllerDefinitions>>,
}

/// How far the ioFog Controller's latest definitions have been applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The reconciler has yet to store the snapshot of the Controller's definitions with this
    /// sequence number.
    Storing(u64),
    /// Volume mount and configuration directories that the Controller no longer defines may have to
    /// be deleted.
    CleaningUp,
    Idle,
}

/// Synchronizes with the ioFog Controller until `stop` disconnects or the agent shuts down.
pub fn run(link: &ControllerLink, identity: &Identity, stop: &Receiver<()>) {
    let client = match Client::for_identity(identity, link.context.timing.controller_request) {
        Ok(client) => client,
        Err(error) => {
            if let Some(_state) = link.lock_unless_stopped(stop) {
                link.publish_connection(identity, ControllerState::Failed(error));
            }
            return;
        }
    };
    let mut thread = SyncThread {
        link,
        identity,
        stop,
        client,
        clock_error: None,
        host: HostSampler::new(&identity.url),
        sessions: SessionThreads::new(
            link.context.clone(),
            link.own_api.clone(),
            identity.clone(),
            stop.clone(),
        ),
        progress: Progress::Idle,
        directories: BTreeSet::new(),
        warnings: Vec::new(),
        invalid_items: Vec::new(),
        unwritten: None,
    };
    thread.run();
}

impl SyncThread<'_> {
    /// Returns `None` when the thread has been stopped.
    fn run(&mut self) -> Option<()> {
        let (link, stop) = (self.link, self.stop);
        let mut sync = ControllerSync::new(self.link.files.load_state());
        let status_changes = self.link.context.status_cache.subscribe();
        let second_ms = self.link.context.timing.controller_second.0;
        let sync_time = || BootInstant(now().instant.0 * 1_000 / second_ms);
        let mut events = VecDeque::from([SyncEvent::Tick]);
        loop {
            let _ = status_changes.try_recv();
            let stored = self.check_progress(&*link.lock_unless_stopped(stop)?);
            // `Stored` skips the queue, because a queued event may lead to a newer snapshot of the
            // ioFog Controller's definitions, to which `Stored` would then wrongly refer.
            if let Some(event) = stored.or_else(|| events.pop_front()) {
                for effect in sync.step(sync_time(), event) {
                    events.extend(self.execute(effect)?);
                }
                continue;
            }
            let mut select = Select::new();
            select.recv(self.stop);
            select.recv(self.sessions.ended());
            if self.progress != Progress::Idle {
                select.recv(&status_changes);
            }
            let wait = sync.next_deadline().map_or(Duration::MAX, |deadline| {
                Duration::from_micros(deadline.since(sync_time()).0.saturating_mul(second_ms))
            });
            let _ = select.ready_timeout(wait);
            // A step can send a request, so report only one ended session at a time.
            events.push_back(
                self.sessions.take_ended().map_or(SyncEvent::Tick, SyncEvent::SessionEnded),
            );
        }
    }

    /// Returns `Stored` once the reconciler has stored the ioFog Controller's latest microservices.
    /// Later calls delete the config and volume mount directories that no workload uses anymore.
    fn check_progress(&mut self, state: &LinkState) -> Option<SyncEvent> {
        let applied = self.link.context.status_cache.status().managed.applied_sequence;
        match self.progress {
            Progress::Storing(sequence) if applied >= sequence => {
                self.progress = Progress::CleaningUp;
                return Some(SyncEvent::Stored);
            }
            Progress::CleaningUp => {
                let is_waiting = cleanup::delete_unused(self.link, state, &self.directories);
                self.progress = if is_waiting { Progress::CleaningUp } else { Progress::Idle };
            }
            Progress::Storing(_) | Progress::Idle => {}
        }
        None
    }

    /// Executes one effect and returns its result, if it has one. The outer `None` means that the
    /// thread has been stopped.
    fn execute(&mut self, effect: SyncEffect) -> Option<Option<SyncEvent>> {
        let link = self.link;
        let state = link.lock_unless_stopped(self.stop)?;
        match effect {
            SyncEffect::Send(request) => {
                drop(state);
                let response = match self.clock_error.take() {
                    Some(error) => Err(error),
                    None => self.client.call(self.identity, &request),
                };
                return Some(Some(SyncEvent::Response(response)));
            }
            SyncEffect::CollectStatus => {
                drop(state);
                if let Some(definitions) = self.unwritten.take() {
                    self.apply(definitions)?;
                }
                self.clock_error = self.client.learn_clock().err();
                return Some(Some(SyncEvent::Status(Box::new(self.collect_status()))));
            }
            SyncEffect::Apply(definitions) => {
                drop(state);
                self.apply(definitions)?;
            }
            SyncEffect::Save(saved) => {
                link.files.store_state(&saved).unwrap_or_else(|error| log::warn!("{error}"));
            }
            SyncEffect::Connection(connection) => {
                link.publish_connection(self.identity, connection);
            }
            SyncEffect::Prune => commands::prune(link),
            SyncEffect::Reboot => commands::reboot(link),
            SyncEffect::OpenSession(session) => self.sessions.open(session, self.client.clone()),
            SyncEffect::CloseSession(session) => self.sessions.close(&session),
        }
        Some(None)
    }

    /// Writes the files that the microservices mount, and then sends the reconciler a snapshot of
    /// the ioFog Controller's definitions. A microservice whose files cannot be written is
    /// rejected. Returns `None` if the thread has been stopped.
    fn apply(&mut self, mut definitions: Box<ControllerDefinitions>) -> Option<()> {
        let link = self.link;
        let ControllerLink { context, files, .. } = link;
        let engine = context.status_cache.status().engine_kind;
        let Conversion { mut snapshot, mut directories, mut warnings, invalid_items } =
            convert(&definitions, &self.identity.uuid, files.dir(), engine);
        for (uid, microservice) in &mut snapshot.workloads {
            if let Ok(manifest) = &microservice.manifest
                && let Err(error) = context
                    .policy
                    .admit(manifest, Source::Managed)
                    .and(context.check_mounts(manifest))
            {
                microservice.manifest = Err(error);
            }
            if microservice.manifest.is_err() && context.status_cache.workload(uid).is_none() {
                directories.remove(&files.dir().join(CONFIG_DIR).join(uid.as_str()));
            }
        }
        let mut has_failed = false;
        for (dir, contents) in &directories {
            // Lock for one directory at a time, so that deprovisioning need not wait for all.
            let state = link.lock_unless_stopped(self.stop)?;
            let written = files.write_mounted(dir, contents);
            if written == Ok(true)
                && let Some(local_api) = &state.local_api
                && let Ok(uid) = dir.strip_prefix(files.dir().join(CONFIG_DIR))
            {
                local_api.signal_change(&Uid::new(uid.to_string_lossy()));
            }
            let Err(error) = written else { continue };
            let message = format!("{error}; the agent keeps retrying");
            for microservice in snapshot.workloads.values_mut() {
                if microservice.manifest.as_ref().is_ok_and(|one| cleanup::mounts(one, dir)) {
                    microservice.manifest = Err(message.clone());
                }
            }
            warnings.push(message);
            has_failed = true;
        }
        warnings.extend_from_slice(&definitions.warnings);
        for warning in warnings.iter().filter(|warning| !self.warnings.contains(warning)) {
            log::warn!("{warning}");
        }
        self.warnings = warnings;
        self.invalid_items = invalid_items;
        self.directories = directories.into_keys().collect();
        // The reconciler remembers rebuild requests, so a retry must not repeat them.
        definitions.microservices.values_mut().for_each(|one| one.rebuild = false);
        self.unwritten = has_failed.then_some(definitions);
        let mut state = link.lock_unless_stopped(self.stop)?;
        if let Some(local_api) = &state.local_api {
            local_api.retain(|uid| snapshot.workloads.contains_key(uid));
        }
        self.progress = Progress::Storing(link.send_snapshot(&mut state, snapshot));
        Some(())
    }

    fn collect_status(&mut self) -> NodeSnapshot {
        let ControllerLink { context, files, usage_samples, agent_started_at, .. } = self.link;
        // Read the node's status first, so that the workload statuses are at least as new.
        let node = context.status_cache.status();
        let workloads = context.status_cache.workloads().into_iter().map(|status| {
            let usage = usage_samples.read().latest.get(&status.uid).copied();
            let usage = usage.filter(|_| status.container.pid != 0);
            WorkloadSample {
                status,
                cpu_percent: usage.and_then(|usage| usage.cpu_percent),
                memory_bytes: usage.and_then(|usage| usage.memory_bytes),
            }
        });
        NodeSnapshot {
            now: now(),
            controller_time_ms: self.client.controller_time_ms(),
            node,
            workloads: workloads.collect(),
            host: self.host.sample(files.dir(), *agent_started_at),
            invalid_items: self.invalid_items.clone(),
        }
    }
}
