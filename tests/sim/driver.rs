//! Executes the actions of a simulation script: user requests, external changes to containers, and
//! injected faults.

use std::sync::Arc;

use bargee::domain::ids::{ContainerId, ContainerName, Source, StoreId, Uid};
use bargee::domain::protocol::{Apply, Event, Request, Scan, ScanResult, WorkloadAction};
use bargee::domain::record::Desired;
use bargee::domain::runtime::{ContainerState, EngineErrorKind, Health};
use bargee::domain::spec::Image;
use bargee::domain::time::Millis;
use bargee::testkit::FakeContainer;

use super::world::{ExitCause, SimEvent, World};
use crate::script::{Action, ExternalChange, FailingWrites, UserAction};
use crate::workloads;

impl World {
    pub fn execute_action(&mut self, action: &Action) {
        self.checkers.call_rate.on_action();
        match action {
            Action::Apply { workloads: specs, prune, start } => {
                let manifests = specs.iter().map(workloads::build_manifest).collect::<Vec<_>>();
                for (workload, manifest) in specs.iter().zip(&manifests) {
                    self.last_applied.insert(workload.key, manifest.clone());
                }
                self.apply_all(manifests, *prune, *start);
            }
            Action::DeployAtomically => self.is_atomic = true,
            Action::Reapply(key) => {
                if let Some(manifest) = self.last_applied.get(key).cloned() {
                    self.apply_all(vec![manifest], false, false);
                }
            }
            Action::Request(key, verb) => self.request_action(*key, *verb, Request::Action),
            Action::Cascade(key, verb) => self.request_action(*key, *verb, Request::Cascade),
            Action::ReplayJournal => self.send_request(Request::Replay(None)),
            Action::DropEntry(n) => {
                let Some(agent) = &self.agent else { return };
                let entry = agent.journal_entries.values().nth(usize::from(*n)).cloned();
                if let Some(entry) = entry {
                    let name = entry.intent.container_name().map(|name| name.as_str().to_owned());
                    self.checkers.dropped_entries.extend(name);
                    self.send_request(Request::DropEntry(entry.seq));
                }
            }
            Action::Confirm => self.confirm_conditions(),
            Action::Quiesce(ms) => self.send_request(Request::Quiesce(Millis(*ms))),
            Action::Resume => self.send_request(Request::Resume),
            Action::Files(files) => self.set_directory(workloads::directory(files)),
            Action::NoDirectory => self.set_directory(ScanResult::Missing),
            Action::Exit(n, code) => {
                if let Some(id) = self.nth_live(*n) {
                    self.end_current_run(&id, *code, ExitCause::Spontaneous);
                }
            }
            Action::LoseProcess(n) => {
                if let Some(id) = self.nth_live(*n) {
                    self.lose_process(&id);
                }
            }
            Action::Health(n, is_healthy) => {
                let has_health_check = |container: &FakeContainer| {
                    container.state == ContainerState::Running && container.health.is_some()
                };
                if let Some(id) = self.nth_container(*n, has_health_check) {
                    let health = if *is_healthy { Health::Healthy } else { Health::Unhealthy };
                    self.set_health(&id, health);
                }
            }
            Action::IgnoreSignals(n, ms) => {
                if let Some(id) = self.nth_live(*n) {
                    self.faults.ignoring_signals.push((id, self.now + ms));
                }
            }
            other => self.inject_engine_fault(other),
        }
    }

    fn inject_engine_fault(&mut self, action: &Action) {
        match action {
            Action::External(change, n) => self.apply_external_change(*change, *n),
            Action::RemoveNetwork(n) => {
                let networks = &mut self.engine.model.networks;
                if let Some(name) = networks.iter().nth(usize::from(*n)).cloned() {
                    networks.remove(&name);
                }
            }
            Action::RemoveImage(n) => {
                let images = &mut self.engine.model.images;
                let n = usize::from(*n) % images.len().max(1);
                if let Some(image) = images.iter().nth(n).cloned() {
                    images.remove(&image);
                }
            }
            Action::PullImage(n) => {
                let name = workloads::all_images().swap_remove(usize::from(*n));
                self.send_request(Request::Pull(Image::new(name)));
            }
            Action::FillDisk(percent) => self.engine.disk_used_percent = Some(*percent),
            Action::MountDisk(mounted) => self.faults.disk_missing = !mounted,
            Action::KillEngine => self.kill_engine(),
            Action::SwapDataRoot => self.swap_data_root(),
            Action::StartEngine => self.start_engine(),
            Action::InjectFault(call_kind, after, call_fault) => {
                self.faults.add(*call_kind, *after, *call_fault)
            }
            Action::FailCalls(call_kind, error, ms) => {
                self.faults.failing_calls = Some((*call_kind, *error, self.now + ms))
            }
            Action::CloseStream => self.close_stream(EngineErrorKind::Transient),
            Action::SilenceStream => {
                if let Some(stream) = &mut self.engine.stream {
                    stream.silent = true;
                }
            }
            Action::DropEvents(n) => self.faults.events_to_drop += n,
            Action::DuplicateEvents(n) => self.faults.events_to_duplicate += n,
            Action::DelayEvents(ms) => self.faults.event_delay_ms = *ms,
            Action::IncompleteLists(n) => self.faults.incomplete_lists += n,
            Action::BlockRemoval(n) => {
                if let Some(id) = self.nth_container(*n, |_| true) {
                    self.faults.unremovable.push(id);
                }
            }
            other => self.inject_device_fault(other),
        }
    }

    fn inject_device_fault(&mut self, action: &Action) {
        match action {
            Action::StoreFails(failing_writes) => self.store.failing_writes = *failing_writes,
            Action::StallStore(ms) => self.store.stalled_until = self.now + ms,
            Action::FailCommit(after, commit_fault) => {
                self.store.commit_fault = Some((*after, *commit_fault))
            }
            Action::KillAgent { commit_durable: durable, restart_delay_ms } => {
                self.kill_agent(*durable);
                self.schedule_after(*restart_delay_ms, SimEvent::StartAgent);
            }
            Action::CrashPoint(remaining, side, restart_delay_ms) => {
                self.faults.crash_point = Some((*remaining, *side, *restart_delay_ms))
            }
            Action::StopAgent(restart_delay_ms) => {
                self.stop_agent();
                self.schedule_after(*restart_delay_ms, SimEvent::StartAgent);
            }
            Action::Drain(restart_delay_ms) => {
                self.drain_agent();
                self.schedule_after(*restart_delay_ms, SimEvent::StartAgent);
            }
            Action::PowerCut { commit_durable, agent_delay_ms, engine_delay_ms } => {
                self.cut_power(*commit_durable, *agent_delay_ms, *engine_delay_ms)
            }
            Action::WallClockJump(seconds) => self.clock.wall_offset += seconds * 1_000,
            _ => {}
        }
    }

    pub fn new_uid(&mut self) -> Uid {
        self.id_counter += 1;
        Uid::new(format!("uid-{}", self.id_counter))
    }

    fn apply_all(
        &mut self,
        manifests: Vec<Arc<bargee::domain::spec::workload::WorkloadManifest>>,
        prune: bool,
        start: bool,
    ) {
        let uids = manifests.iter().map(|_| self.new_uid()).collect();
        let source = Source::Local;
        self.send_request(Request::Apply(Apply {
            source,
            manifests,
            control_plane: None,
            registries: Vec::new(),
            items: Vec::new(),
            uids,
            dry_run: false,
            prune,
            start,
            atomic: self.is_atomic && !prune,
            overcommit: false,
            keep: Default::default(),
            recreate: Default::default(),
            rerun: false,
            secrets: Vec::new(),
            host_listeners: Vec::new(),
            image_choice: Default::default(),
            found: Default::default(),
        }));
    }

    fn request_action(
        &mut self,
        key: u8,
        verb: UserAction,
        request: fn(WorkloadAction, Uid) -> Request,
    ) {
        let Some(agent) = &self.agent else { return };
        let key = workloads::key(key);
        let mut candidates: Vec<_> =
            agent.statuses.values().filter(|status| status.manifest.key == key).collect();
        candidates.sort_by_key(|status| status.desired == Desired::Deleted);
        let Some(uid) = candidates.first().map(|status| status.uid.clone()) else { return };
        let verb = match verb {
            UserAction::Start => WorkloadAction::Start,
            UserAction::Stop => WorkloadAction::Stop,
            UserAction::Restart => WorkloadAction::Restart,
            UserAction::Rebuild => WorkloadAction::Rebuild,
            UserAction::Kill => WorkloadAction::Kill("SIGKILL".to_owned()),
            UserAction::Remove => WorkloadAction::Remove,
            UserAction::RemoveNow => WorkloadAction::RemoveNow,
        };
        self.send_request(request(verb, uid));
    }

    pub fn set_directory(&mut self, found: ScanResult) {
        self.directory = found;
        self.checkers.on_directory_changed();
        if let Some(agent) = &self.agent {
            let agent_id = agent.id;
            let latency = self.random_latency();
            self.schedule_after(latency, SimEvent::ScanDirectory(agent_id));
        }
    }

    /// Delivers a scan of the manifests directory to the agent.
    pub fn scan_directory(&mut self, agent_id: u64) {
        if !self.is_current_agent(agent_id) {
            return;
        }
        let found = self.directory.clone();
        let count = match &found {
            ScanResult::Present(listing) => listing.files.len() * 4,
            _ => 0,
        };
        let fresh = (0..count).map(|_| self.new_uid()).collect();
        self.step_reconciler(Event::SourceSnapshot(
            Source::Directory,
            Box::new(Scan { result: found, new_uids: fresh }),
        ));
    }

    /// Returns the `n`-th container that satisfies `predicate`, wrapping around if there are fewer.
    pub fn nth_container(
        &self,
        n: u8,
        predicate: impl Fn(&FakeContainer) -> bool,
    ) -> Option<ContainerId> {
        let matching: Vec<&FakeContainer> =
            self.engine.model.all().filter(|container| predicate(container)).collect();
        let n = usize::from(n).checked_rem(matching.len())?;
        Some(matching[n].id.clone())
    }

    fn nth_live(&self, n: u8) -> Option<ContainerId> {
        self.nth_container(n, |container| {
            container.state == ContainerState::Running && container.is_live()
        })
    }

    /// Makes the running container exit with this code.
    pub fn end_current_run(&mut self, id: &ContainerId, code: i32, cause: ExitCause) {
        if let Some(run) = self.engine.runs.get(id).copied() {
            self.end_run(id, run.number, code, cause);
        }
    }

    fn apply_external_change(&mut self, change: ExternalChange, n: u8) {
        if !self.engine.up {
            return;
        }
        let ours = |container: &FakeContainer| container.owner().is_some();
        match change {
            ExternalChange::RemoveContainer => {
                if let Some(id) = self.nth_container(n, ours) {
                    self.end_current_run(&id, 137, ExitCause::External);
                    // If a container is removed outside the agent and its workload is no longer in
                    // the store, the agent cannot find the container's network, so the network may
                    // leak.
                    let owner = self.engine.owners.get(&id);
                    let known =
                        owner.is_some_and(|uid| self.store.durable.records.contains_key(uid));
                    self.checkers.network_leak_allowed |= !known;
                    self.engine.model.remove(id.as_str());
                }
            }
            ExternalChange::StartContainer => {
                if let Some(id) =
                    self.nth_container(n, |container| ours(container) && !container.state.is_live())
                {
                    let _ = self.start_run(&id, false);
                }
            }
            ExternalChange::StopContainer => {
                if let Some(id) = self.nth_live(n) {
                    self.end_current_run(&id, 143, ExitCause::External);
                }
            }
            ExternalChange::PauseContainer | ExternalChange::UnpauseContainer => {
                let from = if change == ExternalChange::PauseContainer {
                    ContainerState::Running
                } else {
                    ContainerState::Paused
                };
                if let Some(id) = self
                    .nth_container(n, |container| container.state == from && container.is_live())
                {
                    self.engine
                        .model
                        .set_paused(id.as_str(), change == ExternalChange::PauseContainer);
                    if let Some(run) = self.engine.runs.get_mut(&id) {
                        run.was_paused = true;
                    }
                }
            }
            ExternalChange::Duplicate
            | ExternalChange::DuplicateMisnamed
            | ExternalChange::DuplicateForeign => self.duplicate_container(change, n),
            ExternalChange::TakeNextName => self.faults.name_conflicts += 1,
        }
        self.deliver_events();
    }

    /// Creates and starts an external duplicate of an existing container, with labels copied from
    /// it.
    fn duplicate_container(&mut self, change: ExternalChange, n: u8) {
        // Skip empty CRI pod sandboxes, which have no container to copy.
        let is_complete =
            |container: &FakeContainer| container.owner().is_some() && !container.image.is_empty();
        let Some(id) = self.nth_container(n, is_complete) else { return };
        let Some(container) = self.engine.model.find(id.as_str()).cloned() else { return };
        let Some(mut tags) = container.labels.clone() else { return };
        self.id_counter += 1;
        let name = format!("bargee-{}-by-hand-{}", tags.key.name, self.id_counter);
        match change {
            ExternalChange::Duplicate => tags.container_name = ContainerName::new(name.as_str()),
            ExternalChange::DuplicateForeign => {
                tags.container_name = ContainerName::new(name.as_str());
                tags.store = StoreId::new("fedcba9876543210");
                tags.uid = Uid::new("foreign-uid");
            }
            _ => {}
        }
        let (image, network) = (container.image.clone(), container.network.clone());
        if let Ok(id) = self.engine.model.add(&name, Some(tags), image, network) {
            self.engine.model.copy_health_check(id.as_str(), &container);
            let _ = self.start_run(&id, false);
        }
    }

    /// Simulates a power cut and reboot: all processes and pending work are lost. The agent and the
    /// engine start again after the given delays.
    pub fn cut_power(&mut self, durable: bool, agent_delay_ms: u64, engine_delay_ms: u64) {
        self.kill_agent(durable);
        self.cancel_events(|_| true);
        self.engine.up = false;
        self.engine.stream = None;
        self.end_all_runs(255, ExitCause::Reboot);
        self.store.stalled_until = 0;
        self.clock.boots += 1;
        self.checkers.quiesce.on_reboot();
        self.clock.booted_at = i64::try_from(self.now).expect("the simulated time fits in i64");
        self.now += 1;
        self.schedule_after(agent_delay_ms, SimEvent::StartAgent);
        self.schedule_after(engine_delay_ms, SimEvent::StartEngine);
    }

    /// Ends the simulation's fault injection phase: clears all faults, and restores the store,
    /// engine, images, paused containers and agent.
    pub fn end_faults(&mut self) {
        self.trace_line(|| "=== the fault phase has ended".to_owned());
        self.faults.end();
        self.store.failing_writes = FailingWrites::Nothing;
        self.store.commit_fault = None;
        self.store.stalled_until = 0;
        if self.engine.on_other_data_root {
            self.swap_data_root();
        }
        self.engine.disk_used_percent = None;
        self.engine.model.images.extend(workloads::all_images());
        let paused: Vec<ContainerId> = self
            .engine
            .model
            .all()
            .filter(|container| container.state == ContainerState::Paused)
            .map(|container| container.id.clone())
            .collect();
        for id in paused {
            self.engine.model.set_paused(id.as_str(), false);
        }
        self.make_all_healthy();
        self.start_engine();
        if self.agent.is_none() {
            self.schedule_after(1, SimEvent::StartAgent);
        }
        self.deliver_events();
    }
}
