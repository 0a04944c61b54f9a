//! Enforces the device's `policy`. Each source checks the manifests that it supplies. A worker
//! checks again before it creates or starts a container, because a link may have changed, and a
//! stored or adopted revision may be older than the policy.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::status_cache::StatusCache;
use crate::config::Config;
use crate::domain::ids::{ContainerId, DnsLabel, Source, WorkloadKey};
use crate::domain::protocol::OperationKind;
use crate::domain::record::Desired;
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::policy::{AllowedPath, DevicePolicy, HostAccess, Rule};
use crate::domain::spec::{Ipc, Network, Registry, Spec, WorkloadManifest};
use crate::domain::status::WorkloadStatus;
use crate::engine::host::paths::not_responding;
use crate::manifest::Documents;
use crate::manifest::iofog::{CONFIG_DIR, MOUNTS_DIR};
use crate::os::links::{RemoteMounts, ResolvedPath};
use crate::os::writable_mounts::WritableMounts;

/// Why an adopted container is forbidden: its access to the host is unknown.
const NO_MANIFEST: &str = "the device's policy forbids a container without a manifest";

/// Returns whether a spec shares one kind of namespace with the host, and with which workload.
type Sharing = fn(&Spec) -> (bool, Option<&DnsLabel>);

/// The namespaces that a workload can share with another one.
const JOINABLE_NAMESPACES: [(&str, Sharing); 2] = [
    ("network", |spec| (spec.network == Network::Host, spec.network.owner())),
    ("ipc", |spec| (spec.security_context.ipc == Ipc::Host, spec.security_context.ipc.owner())),
];

/// The device's policy, which stays the same until the agent restarts.
#[derive(Debug)]
pub struct Policy {
    rules: DevicePolicy,
    /// The directory with the files that the agent mounts into an ioFog Controller's microservices.
    iofog_dir: PathBuf,
    status_cache: Arc<StatusCache>,
}

/// A workload's use of a host path, without links.
struct UsedPath {
    target: PathBuf,
    writes: bool,
    workload: WorkloadKey,
    is_deleted: bool,
}

/// The host paths of all workloads, which are resolved when a check first needs them.
type UsedPaths = OnceCell<Vec<UsedPath>>;

impl Policy {
    pub fn new(config: &Config, status_cache: Arc<StatusCache>) -> Self {
        let iofog_dir = config.data_dir.value.join("iofog");
        Self { rules: config.policy.to_policy(), iofog_dir, status_cache }
    }

    /// Fails with a message if the policy forbids a workload that `source` supplies. A path whose
    /// file system hangs is left to the check before the start.
    pub fn admit(&self, manifest: &WorkloadManifest, source: Source) -> Result<(), String> {
        violation(self.check(manifest, source, &UsedPaths::new())).map_or(Ok(()), Err)
    }

    /// Like [`Self::admit`], for the documents of a deploy or of a file in the manifests directory.
    pub fn admit_all(&self, documents: &Documents) -> Result<(), String> {
        for manifest in documents.workloads.iter().chain(&documents.control_plane) {
            self.admit(manifest, Source::Local).map_err(|it| format!("{}: {it}", manifest.key))?;
        }
        documents.registries.iter().try_for_each(|registry| self.check_registry(registry))
    }

    /// Fails with a message unless the agent may read the password and CA files of `registry`.
    pub fn check_registry(&self, registry: &Registry) -> Result<(), String> {
        self.check_paths(&HostAccess::of_registry(registry), registry.source)
            .map_err(|error| format!("registry {}: {}", registry.name, error.message))
    }

    /// Fails if `op` prepares, creates or starts a container that the policy forbids.
    /// `reaches_host` inspects a volume, which keeps the settings that it was created with.
    pub fn check_operation(
        &self,
        op: &OperationKind,
        reaches_host: impl Fn(&str) -> EngineResult<bool>,
    ) -> EngineResult<()> {
        if self.rules.is_empty() {
            return Ok(());
        }
        if matches!(op, OperationKind::Start(_, None, _)) {
            return Err(refusal(NO_MANIFEST));
        }
        let Some(manifest) = op.manifest_to_run() else { return Ok(()) };
        let source = self.find(&manifest.key).map_or(Source::Local, |status| status.source);
        self.check(manifest, source, &UsedPaths::new())?;
        let prefix = volume_prefix(&manifest.key.application);
        for name in manifest.spec.mounts.iter().filter_map(|mount| mount.volume_name(&prefix)) {
            if self.rules.host_paths.is_some() && reaches_host(&name)? {
                let access = format!("the volume {name}, whose driver can mount any host path");
                return Err(refusal(Rule::HostPaths.violation(access)));
            }
        }
        Ok(())
    }

    /// Fails if the policy forbids the running container `id`, because a command in it would have
    /// the container's access to the host.
    pub fn check_exec(&self, id: &ContainerId) -> EngineResult<()> {
        let workloads = self.status_cache.workloads();
        let status = workloads.iter().find(|status| status.container.id.as_ref() == Some(id));
        let text = status.and_then(|status| self.violation_of(status, &UsedPaths::new()));
        let Some(text) = text else { return Ok(()) };
        Err(EngineError::new(EngineErrorKind::PolicyViolation, "exec in", id.as_str(), text))
    }

    /// Describes each workload that the policy forbids, such as one that is older than the policy.
    pub fn violations(&self, workloads: &[Arc<WorkloadStatus>]) -> Vec<String> {
        let used = UsedPaths::new();
        let describe = |status: &Arc<WorkloadStatus>| {
            Some(format!("{}: {}", status.manifest.key, self.violation_of(status, &used)?))
        };
        workloads.iter().filter_map(describe).collect()
    }

    /// Checks the workload's manifest, and the older ones while its container has one of them.
    fn violation_of(&self, status: &WorkloadStatus, used: &UsedPaths) -> Option<String> {
        if status.container.lacks_manifest && !self.rules.is_empty() {
            return Some(NO_MANIFEST.to_owned());
        }
        let older = status.rollout.rollback_manifests.iter().filter(|_| status.rollout.is_outdated);
        older.chain([&status.manifest]).find_map(|it| {
            violation(self.check(&it.with_gpus(&status.container.gpus), status.source, used))
        })
    }

    fn check(
        &self,
        manifest: &WorkloadManifest,
        source: Source,
        used: &UsedPaths,
    ) -> EngineResult<()> {
        if self.rules.is_empty() {
            return Ok(());
        }
        self.rules.check(&manifest.spec).map_err(refusal)?;
        for (name, sharing) in JOINABLE_NAMESPACES {
            if !self.rules.allows_namespace(name) && self.may_join_host(manifest, sharing) {
                let access =
                    format!("joining a workload that may be in the host's {name} namespace");
                return Err(refusal(Rule::HostNamespaces.violation(access)));
            }
        }
        let accesses = HostAccess::of_workload(&manifest.spec);
        self.check_paths(&accesses, source)?;
        self.check_not_nested(&manifest.key, &accesses, used)
    }

    /// Fails if one workload writes to a directory above a path of another. Its container could
    /// replace that path with a link after this check and before the engine mounts it. A workload's
    /// own containers never run while another of them starts.
    fn check_not_nested(
        &self,
        key: &WorkloadKey,
        accesses: &[HostAccess],
        used: &UsedPaths,
    ) -> EngineResult<()> {
        if self.rules.host_paths.is_none() || accesses.is_empty() {
            return Ok(());
        }
        let (used, remote) = (used.get_or_init(|| self.used_paths()), RemoteMounts::read());
        for HostAccess { path, writes } in accesses {
            let own = remote.resolve_local(Path::new(path));
            let is_nested = |other: &&UsedPath| {
                other.target != own.target()
                    && (other.writes && own.target().starts_with(&other.target)
                        || *writes && other.target.starts_with(own.target()))
            };
            let mut others = used.iter().filter(|it| it.workload != *key || it.is_deleted);
            if let Some(UsedPath { target, workload, .. }) = others.find(is_nested) {
                return Err(refusal(Rule::HostPaths.violation(format!(
                    "{path} while {workload} uses {}, because the outer path is writable; use the \
                     same path or separate ones",
                    target.display()
                ))));
            }
        }
        Ok(())
    }

    fn used_paths(&self) -> Vec<UsedPath> {
        let (remote, mut used) = (RemoteMounts::read(), Vec::new());
        for status in self.status_cache.workloads() {
            let manifests = status.rollout.rollback_manifests.iter().chain([&status.manifest]);
            let accesses = manifests.flat_map(|manifest| HostAccess::of_workload(&manifest.spec));
            used.extend(accesses.map(|HostAccess { path, writes }| UsedPath {
                target: remote.resolve_local(Path::new(path)).target().to_owned(),
                writes,
                workload: status.manifest.key.clone(),
                is_deleted: status.desired == Desired::Deleted,
            }));
        }
        used
    }

    /// Returns true if `workload:NAME` leads to a workload with a revision that has the host's
    /// namespace, or whose container has no manifest.
    fn may_join_host(&self, manifest: &WorkloadManifest, sharing: Sharing) -> bool {
        let mut owners = Vec::from_iter(sharing(&manifest.spec).1.cloned());
        let mut visited = 0;
        while let Some(name) = owners.get(visited).cloned() {
            visited += 1;
            let key = WorkloadKey { application: manifest.key.application.clone(), name };
            let Some(owner) = self.find(&key) else { continue };
            if owner.container.lacks_manifest {
                return true;
            }
            for revision in owner.rollout.rollback_manifests.iter().chain([&owner.manifest]) {
                match sharing(&revision.spec) {
                    (true, _) => return true,
                    (_, Some(next)) if !owners.contains(next) => owners.push(next.clone()),
                    _ => {}
                }
            }
        }
        false
    }

    /// Returns the workload `key`, preferring it to an earlier one that is being removed.
    fn find(&self, key: &WorkloadKey) -> Option<Arc<WorkloadStatus>> {
        let named = self.status_cache.workloads().into_iter().filter(|it| it.manifest.key == *key);
        named.min_by_key(|status| status.desired == Desired::Deleted)
    }

    fn check_paths(&self, accesses: &[HostAccess], source: Source) -> EngineResult<()> {
        let Some(listed) = &self.rules.host_paths else { return Ok(()) };
        let writable = writable_entries(listed);
        for access in accesses {
            let path = access.path;
            let resolved = ResolvedPath::with_timeout(path).map_err(|error| {
                not_responding("check", path, &error).unwrap_or_else(|| {
                    EngineError::new(EngineErrorKind::HostPath, "check", path, error.to_string())
                })
            })?;
            if let Some(error) = resolved.failure() {
                let access = format!("{path}, whose symbolic links cannot be checked: {error}");
                return Err(refusal(Rule::HostPaths.violation(access)));
            }
            // A container can change such a link at any time.
            writable.check_no_links(&resolved).map_err(|_| {
                let access = format!("{path}, which has a symbolic link below a writable entry");
                refusal(Rule::HostPaths.violation(access))
            })?;
            let target = resolved.target();
            if access.check(target, listed).is_err() {
                access.check(target, &self.resolve_entries(listed, source)).map_err(refusal)?;
            }
        }
        Ok(())
    }

    /// Returns the paths that `listed` and the agent's own mounts for `source` lead to. Leaves out
    /// an entry with a link that a container could have created through another entry.
    fn resolve_entries(&self, listed: &[AllowedPath], source: Source) -> Vec<AllowedPath> {
        let writable = writable_entries(listed);
        let own = [CONFIG_DIR, MOUNTS_DIR].into_iter().filter(|_| source == Source::Managed);
        let own = own.map(|name| AllowedPath { path: self.iofog_dir.join(name), read_only: false });
        let remote = RemoteMounts::read();
        let resolve = |entry: AllowedPath| {
            let resolved = remote.resolve_local(&entry.path);
            writable.check_no_links(&resolved).ok()?;
            Some(AllowedPath { path: resolved.target().to_owned(), ..entry })
        };
        listed.iter().cloned().chain(own).filter_map(resolve).collect()
    }
}

fn writable_entries(listed: &[AllowedPath]) -> WritableMounts {
    let mut writable = WritableMounts::default();
    let paths = listed.iter().filter(|entry| !entry.read_only);
    writable.add("", paths.filter_map(|entry| entry.path.to_str()));
    writable
}

/// Returns the message of a check that the policy has failed, as opposed to a hanging file system.
fn violation(result: EngineResult<()>) -> Option<String> {
    let error = result.err().filter(|error| error.kind == EngineErrorKind::PolicyViolation)?;
    Some(error.message)
}

fn refusal(cause: impl ToString) -> EngineError {
    EngineError::new(EngineErrorKind::PolicyViolation, "start", "", cause.to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::ids::Uid;
    use crate::domain::protocol::Effect;
    use crate::manifest;

    /// Returns a policy with empty lists, except for `host_paths`.
    fn strict(host_paths: Vec<AllowedPath>) -> Policy {
        let rules = DevicePolicy {
            forbids_privileged: true,
            host_namespaces: Some(Vec::new()),
            capabilities: Some(Vec::new()),
            devices: Some(Vec::new()),
            host_paths: Some(host_paths),
        };
        let status_cache = Arc::new(StatusCache::new(Vec::new(), 0));
        Policy { rules, iofog_dir: "/data/iofog".into(), status_cache }
    }

    fn documents(kind: &str, name: &str, spec: &str) -> Documents {
        let text = format!(
            "apiVersion: bargee/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
        );
        manifest::parse(&[("test.yaml".to_owned(), text)], None).unwrap()
    }

    fn workload(name: &str, spec: &str) -> WorkloadManifest {
        documents("Workload", name, &format!("image: a, {spec}")).workloads.remove(0)
    }

    fn allows(policy: &Policy, spec: &str) -> bool {
        policy.admit(&workload("web", spec), Source::Cluster).is_ok()
    }

    #[test]
    fn each_kind_of_host_access_is_forbidden_by_its_own_rule() {
        let volume = |settings| format!("volumes: [{{source: v, target: /v, {settings}}}]");
        let log = |driver, option| format!("log: {{driver: {driver}, options: {{{option}}}}}");
        let cases: [(Rule, &[&str]); 5] = [
            (
                Rule::Privileged,
                &[
                    "privileged: true",
                    "hooks: {postStart: [{command: [a], privileged: true}]}",
                    "hooks: {preStop: [{command: [a]}, {command: [b], privileged: true}]}",
                    "securityOpt: [seccomp=unconfined]",
                    "securityOpt: [apparmor=unconfined]",
                    "securityOpt: [systempaths=unconfined]",
                    r#"securityOpt: ['seccomp={"defaultAction": "SCMP_ACT_ALLOW"}']"#,
                    "annotations: {run.oci.keep_original_groups: 1}",
                    "securityOpt: ['label=type:spc_t']",
                ],
            ),
            (
                Rule::HostNamespaces,
                &["network: host", "pid: host", "ipc: host", "userns: host", "userns: keep-id"],
            ),
            (Rule::Capabilities, &["capAdd: [NET_ADMIN]", "capAdd: [ALL]"]),
            (
                Rule::Devices,
                &[
                    "devices: [/dev/sda]",
                    "cdiDevices: [nvidia.com/gpu=all]",
                    "deviceCgroupRules: ['b *:* rwm']",
                    "runtime: nvidia",
                ],
            ),
            (
                Rule::HostPaths,
                &[
                    "volumes: ['/etc:/host:ro']",
                    "env: {A: {file: /etc/shadow}}",
                    "envFile: /etc/environment",
                    &volume("driverOptions: {type: none, o: bind, device: /}"),
                    &volume("driverOptions: {type: nfs, o: 'ro,rbind', device: /}"),
                    &volume("driverOptions: {type: ext4, device: /dev/sda1}"),
                    &volume("driver: local-persist"),
                    &log("k8s-file", "path: /etc/cron.d/job"),
                    &log("syslog", "syslog-address: 'unix:///run/docker.sock'"),
                    &log("syslog", "syslog-tls-key: /etc/key.pem"),
                ],
            ),
        ];
        for (rule, specs) in cases {
            let mut relaxed = strict(Vec::new());
            match rule {
                Rule::Privileged => relaxed.rules.forbids_privileged = false,
                Rule::HostNamespaces => relaxed.rules.host_namespaces = None,
                Rule::Capabilities => relaxed.rules.capabilities = None,
                Rule::Devices => relaxed.rules.devices = None,
                Rule::HostPaths => relaxed.rules.host_paths = None,
            }
            for spec in specs {
                assert!(!allows(&strict(Vec::new()), spec) && allows(&relaxed, spec), "{spec}");
            }
        }
        for spec in [
            "securityOpt: [no-new-privileges], capDrop: [ALL], volumes: ['data:/data']",
            &volume("driverOptions: {type: nfs, o: 'addr=nas,rw', device: ':/share'}"),
            &log("syslog", "syslog-address: 'udp://logs:514'"),
        ] {
            assert!(allows(&strict(Vec::new()), spec), "{spec}");
        }
    }

    #[test]
    fn lists_allow_only_their_entries() {
        let mut policy = strict(Vec::new());
        policy.rules.host_namespaces = Some(vec!["network".into()]);
        policy.rules.capabilities = Some(vec!["NET_RAW".into()]);
        policy.rules.devices = Some(vec!["/dev/serial".into(), "c 189:* rwm".into()]);
        for (allowed, forbidden) in [
            ("network: host", "pid: host"),
            ("capAdd: [cap_net_raw]", "capAdd: [NET_RAW, SYS_ADMIN]"),
            ("devices: [/dev/serial/by-id/a]", "devices: ['/dev/serial/../sda:/dev/sda']"),
            ("deviceCgroupRules: ['c 189:* rwm']", "deviceCgroupRules: ['c *:* rwm']"),
        ] {
            assert!(allows(&policy, allowed) && !allows(&policy, forbidden), "{forbidden}");
        }
    }

    #[test]
    fn host_paths_are_compared_after_their_links_are_resolved() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for name in ["disk", "conf", "private"] {
            std::fs::create_dir(root.join(name)).unwrap();
        }
        for (link, target) in [("data", "disk"), ("disk/out", "../private"), ("disk/loop", "loop")]
        {
            symlink(target, root.join(link)).unwrap();
        }
        symlink("new", root.join("disk/inside")).unwrap();
        // A container can have created the link `data/out`, so that entry allows nothing.
        let listed = [("data", false), ("conf", true), ("data/out", true)];
        let listed =
            listed.map(|(name, read_only)| AllowedPath { path: root.join(name), read_only });
        let policy = strict(listed.to_vec());
        for (name, mode, expected) in [
            ("data", "rw", true),
            ("disk/new/below", "rw", true),
            ("conf", "ro", true),
            ("conf", "rw", false),
            ("conf2", "ro", false),
            ("data/../data", "ro", false),
            ("data/out", "ro", false),
            ("data/loop", "ro", false),
            ("data/inside", "ro", false),
        ] {
            let spec = format!("volumes: ['{}/{name}:/in:{mode}']", root.display());
            assert_eq!(allows(&policy, &spec), expected, "{name}:{mode}");
        }
        for (name, expected) in [("conf/file", true), ("private/file", false)] {
            let file = root.join(name).display().to_string();
            let login = format!("username: u, password: {{file: {file}}}");
            for field in [login, format!("ca: {file}")] {
                let registry = documents("Registry", "r", &format!("url: r.example, {field}"));
                assert_eq!(policy.admit_all(&registry).is_ok(), expected, "{field}");
            }
        }
    }

    #[test]
    fn no_workload_may_write_above_the_path_of_another() {
        let policy = strict(vec![AllowedPath { path: "/shop".into(), read_only: false }]);
        let mounting = |name, volume: &str| workload(name, &format!("volumes: ['/shop/{volume}']"));
        for (name, volume) in [("writer", "a/b:/in"), ("reader", "c/d:/in:ro")] {
            let manifest = Arc::new(mounting(name, volume));
            let status = Arc::new(WorkloadStatus { manifest, ..new_status() });
            policy.status_cache.apply_effect(Effect::Publish(Uid::new(name), Some(status)));
        }
        for (name, volume, expected) in [
            ("web", "a/b/below:/in:ro", false),
            ("web", "c:/in", false),
            ("web", "a/b:/in", true),
            ("web", "a:/in:ro", true),
            ("web", "c/d/below:/in", true),
            ("writer", "a/b/below:/in", true),
        ] {
            let admitted = policy.admit(&mounting(name, volume), Source::Cluster);
            assert_eq!(admitted.is_ok(), expected, "{name} {volume}");
        }
    }

    #[test]
    fn existing_volume_that_reaches_the_host_cannot_be_mounted_by_name() {
        let check = |policy: &Policy, volume: &str| {
            let manifest = workload("web", &format!("volumes: ['{volume}:/in']"));
            let op = OperationKind::CheckPaths(Arc::new(manifest));
            policy.check_operation(&op, |name| Ok(name.ends_with("bound"))).map_err(|it| it.kind)
        };
        let mut policy = strict(Vec::new());
        assert_eq!(check(&policy, "bound"), Err(EngineErrorKind::PolicyViolation));
        assert_eq!(check(&policy, "plain"), Ok(()));
        policy.rules.host_paths = None;
        assert_eq!(check(&policy, "bound"), Ok(()));
    }

    #[test]
    fn only_microservices_may_mount_the_controllers_files() {
        let admits = |path: &str, source| {
            let manifest = workload("web", &format!("volumes: ['/data/iofog{path}:/in:ro']"));
            strict(Vec::new()).admit(&manifest, source).is_ok()
        };
        assert!(admits("/config/a", Source::Managed) && admits("/mounts/b", Source::Managed));
        assert!(!admits("", Source::Managed) && !admits("/mounts/b", Source::Cluster));
    }

    #[test]
    fn host_namespace_cannot_be_joined_through_older_workloads() {
        for (field, private) in [("network", "bridge"), ("ipc", "shareable")] {
            let policy = strict(Vec::new());
            for (name, mode) in [("vpn", "host"), ("proxy", "workload:vpn"), ("db", private)] {
                let manifest = Arc::new(workload(name, &format!("{field}: '{mode}'")));
                let status = Arc::new(WorkloadStatus { manifest, ..new_status() });
                policy.status_cache.apply_effect(Effect::Publish(Uid::new(name), Some(status)));
            }
            let manifest = Arc::new(workload("adopted", "tty: true"));
            let mut adopted = WorkloadStatus { manifest, ..new_status() };
            adopted.container.lacks_manifest = true;
            let adopted = Some(Arc::new(adopted));
            policy.status_cache.apply_effect(Effect::Publish(Uid::new("a"), adopted));
            let joins = |name| allows(&policy, &format!("{field}: 'workload:{name}'"));
            assert_eq!(["vpn", "proxy", "adopted", "db"].map(joins), [false, false, false, true]);
        }
    }
}
