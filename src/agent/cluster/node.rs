//! The thread of the node role, which connects the reconciler to a coordinator.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io, mem};

use crossbeam_channel::{Receiver, Select};

use crate::agent::credentials::secret_store::is_local;
use crate::agent::{AgentContext, now};
use crate::api;
use crate::cluster::Platform;
use crate::cluster::identity::IdentityFile;
use crate::cluster::node::{Dialer, LocalNode, NodeIdentity, NodeLink, Reports};
use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::cluster::membership::{Enrollment, EnrollmentVersion};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::encode;
use crate::domain::deploy_result::min_uptime_at;
use crate::domain::ids::{Source, Token};
use crate::domain::protocol::Event;
use crate::domain::report::PullSampler;
use crate::domain::report::build::{instance_reports, node_report};
use crate::domain::spec::{HeldVersion, Registry, SecretValue};
use crate::domain::status::{ClusterConnection, State};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use crate::os::{atomic_file, boot};

/// The file in the node's directory that holds its copy of its assignments.
const ASSIGNMENTS_FILE: &str = "assignments.json";
/// The file in the node's directory that holds the IDs of its last boots, newest first.
const BOOTS_FILE: &str = "boots.json";

/// Starts the node role's thread, which exits when `stop` disconnects. The thread is not joined,
/// because it may be waiting for a coordinator and has nothing to save.
pub fn start(
    context: &AgentContext,
    dialer: Box<dyn Dialer>,
    identity: Arc<IdentityFile>,
    open_stream: Box<dyn Fn(String) + Send>,
    platform: Arc<dyn Platform>,
    timing: ClusterTiming,
    stop: Receiver<()>,
) -> io::Result<()> {
    let (boot_id, data_dir_inode) = (boot::boot_id()?, data_dir_inode(identity.directory())?);
    let run = move |context: AgentContext| {
        let earlier_boots = record_boot(identity.directory(), &boot_id);
        let machine = NodeIdentity { boot_id, data_dir_inode, earlier_boots };
        let mut link = NodeLink::new(dialer, platform, machine, timing);
        let mut agent = LocalAgent {
            context: &context,
            identity,
            open_stream,
            next_change: None,
            pulls: PullSampler::default(),
            held_secrets: Vec::new(),
            unsaved_secrets: BTreeMap::new(),
        };
        let status_changes = &context.status_cache.subscribe();
        loop {
            let _ = status_changes.try_recv();
            // Retries a failed write. `assign` has logged the cause.
            let _ = agent.save_secrets();
            let deadline = link.tick(&mut agent);
            let deadline = agent.next_change.take().map_or(deadline, |at| at.min(deadline));
            // Ignore status changes for a moment, so that a burst of them is reported at once.
            let pause_until = now().instant + Millis(limits::CLUSTER_REPORT_INTERVAL_MS);
            if !wait(&link, &stop, Some(status_changes), deadline) {
                return;
            }
            if !status_changes.is_empty() && !wait(&link, &stop, None, deadline.min(pause_until)) {
                return;
            }
        }
    };
    context.spawn("cluster-node", run).map(drop)
}

/// Returns the inode number of the data directory, given its subdirectory `cluster/node`.
fn data_dir_inode(directory: &Path) -> io::Result<u64> {
    Ok(fs::metadata(directory.ancestors().nth(2).unwrap_or(directory))?.ino())
}

/// Adds `boot_id` to the node's list of boots, and returns the earlier ones. Without the list, a
/// rebooted node has to wait until its old lease expires.
fn record_boot(directory: &Path, boot_id: &str) -> Vec<String> {
    let saved = fs::read(directory.join(BOOTS_FILE)).unwrap_or_default();
    let saved: Vec<String> = serde_json::from_slice(&saved).unwrap_or_default();
    let is_earlier = |id: &&String| {
        id.as_str() != boot_id
            && id.len() <= limits::CLUSTER_ID_BYTES
            && !id.contains(char::is_control)
    };
    let earlier: Vec<String> =
        saved.iter().filter(is_earlier).take(limits::CLUSTER_EARLIER_BOOTS).cloned().collect();
    if saved.first().map(String::as_str) != Some(boot_id) {
        let all = [vec![boot_id.to_owned()], earlier.clone()].concat();
        save(&directory.join(BOOTS_FILE), &encode(&all));
    }
    earlier
}

/// Replaces a file that the node can do without. If that fails, deletes the old one, which may
/// hold a secret that the node no longer needs.
fn save(path: &Path, bytes: &[u8]) {
    if let Err(error) = atomic_file::replace(path, 0o600, &mut |file| file.write_all(bytes)) {
        log::warn!("cluster: failed to write {}: {error}", path.display());
        let _ = fs::remove_file(path);
    }
}

/// Blocks until `deadline`, a message from the coordinator, or until `signal` is ready.
/// Returns false if the agent is stopping.
fn wait(
    link: &NodeLink,
    stop: &Receiver<()>,
    signal: Option<&Receiver<()>>,
    deadline: BootInstant,
) -> bool {
    let mut select = Select::new();
    select.recv(stop);
    if let Some(incoming) = link.incoming() {
        select.recv(incoming);
    }
    if let Some(signal) = signal {
        select.recv(signal);
    }
    let _ = select.ready_timeout(deadline.since(now().instant).into());
    stop.try_recv().is_err_and(|error| error.is_empty())
}

struct LocalAgent<'a> {
    context: &'a AgentContext,
    identity: Arc<IdentityFile>,
    open_stream: Box<dyn Fn(String) + Send>,
    /// When the last reports become outdated, even if no status changes.
    next_change: Option<BootInstant>,
    pulls: PullSampler,
    /// Keeps the secrets of the latest assignments on the device until a workload refers to them.
    held_secrets: Vec<HeldVersion>,
    /// The secrets of the latest assignments that could not be written yet.
    unsaved_secrets: BTreeMap<Token, SecretValue>,
}

impl LocalAgent<'_> {
    /// Writes the unsaved secrets durably. The secret store also retries those that fail.
    fn save_secrets(&mut self) -> io::Result<()> {
        let mut result = Ok(());
        for (version, value) in mem::take(&mut self.unsaved_secrets) {
            match self.context.secret_store.put(&version, &value) {
                Ok(held) => self.held_secrets.push(held),
                Err(error) => {
                    self.unsaved_secrets.insert(version, value);
                    result = Err(error);
                }
            }
        }
        self.context.secret_store.set_unsaved(self.unsaved_secrets.clone());
        result
    }
}

impl LocalNode for LocalAgent<'_> {
    fn reports(&mut self) -> Option<Reports> {
        // Read the node's status first. The workloads are then at least as new as the change that
        // the status acknowledges.
        let status = self.context.status_cache.status();
        let (workloads, now) = (self.context.status_cache.workloads(), now());
        let mut instances = instance_reports(&status, &workloads, |workload| {
            api::cluster_details(workload, &workloads, &status, now)
        })?;
        let running = workloads.iter().filter(|it| it.state == State::RunningOk);
        let ready_at = running.map(|it| min_uptime_at(it)).filter(|at| *at > now.instant);
        let sample_at = self.pulls.add_to(&mut instances, &workloads, now.instant);
        self.next_change = ready_at.chain(sample_at).min();
        let version = env!("CARGO_PKG_VERSION");
        let node = node_report(&status, &workloads, version, architecture());
        Some(Reports { node, instances })
    }

    fn assign(&mut self, mut snapshot: AssignmentSnapshot) {
        self.unsaved_secrets = mem::take(&mut snapshot.secrets);
        self.held_secrets.retain(|held| self.unsaved_secrets.contains_key(&**held));
        for held in &self.held_secrets {
            self.unsaved_secrets.remove(&**held);
        }
        if let Err(error) = self.save_secrets() {
            log::warn!("cluster: failed to store a secret, retrying: {error}");
        }
        let mounts = self.context.writable_mounts();
        for assignment in snapshot.assignments.values_mut() {
            if let Ok(manifest) = &assignment.manifest
                && let Err(error) = self
                    .context
                    .policy
                    .admit(manifest, Source::Cluster)
                    .and(self.context.check_mounts(manifest))
            {
                assignment.manifest = Err(error);
            }
            let registry = assignment.stored.registry.as_ref().map(Registry::from);
            let password = registry.as_ref().and_then(|registry| registry.secret_ref()?.1);
            let refs = assignment.manifest.iter().flat_map(|manifest| manifest.spec.secret_refs());
            if refs.filter_map(|it| it.version.as_ref()).chain(password).any(is_local) {
                assignment.stored.registry = None;
                assignment.manifest =
                    Err("a cluster cannot use the device's own secrets".to_owned());
            }
            if let Ok(manifest) = &mut assignment.manifest
                && manifest.spec.secret_files().next().is_some()
                && let Err(error) =
                    self.context.secrets.add_digests(Arc::make_mut(manifest), &mounts)
            {
                assignment.manifest = Err(error);
            }
        }
        self.context.send(Event::Assignments(Box::new(snapshot)));
    }

    fn renew_lease(&mut self, lease: HeartbeatLease) {
        self.context.send(Event::HeartbeatRenewed(lease));
    }

    fn set_connection(&mut self, connection: ClusterConnection) {
        self.context.send(Event::ClusterConnection(connection));
    }

    fn load_assignments(&mut self) -> Option<Vec<u8>> {
        fs::read(self.identity.directory().join(ASSIGNMENTS_FILE)).ok()
    }

    fn save_assignments(&mut self, copy: &[u8]) {
        save(&self.identity.directory().join(ASSIGNMENTS_FILE), copy);
    }

    fn enrollment_version(&mut self) -> EnrollmentVersion {
        self.identity.enrollment().map(|enrollment| enrollment.version).unwrap_or_default()
    }

    fn save_enrollment(&mut self, enrollment: &Enrollment) -> bool {
        let log_failure = |error| {
            log::warn!("cluster: failed to store the cluster's new CAs and addresses: {error}");
        };
        self.identity.set_enrollment(enrollment.clone()).map_err(log_failure).is_ok()
    }

    fn open_stream(&mut self, ticket: String) {
        (self.open_stream)(ticket);
    }
}

/// Returns the CPU architecture as image platforms name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "386",
        "aarch64" => "arm64",
        other => other,
    }
}
