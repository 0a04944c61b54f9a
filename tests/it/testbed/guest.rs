//! A guest: a disposable VM or container with systemd, which `scripts/testbed.sh` manages.
//!
//! `BARGEE_TEST_BED` selects `container` (the default), `vm` or `sid`, which is a container with
//! Debian sid. `BARGEE_TEST_ENGINE` selects the engine. `BARGEE_BIN` names a binary to install
//! instead of the debug build.

use std::env;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::Duration;

use bargee::api::wire::{List, State, Workload};
use bargee::os::clock;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::support::engine::Kind;
use crate::support::manifest::Manifest;
use crate::support::pause;

/// The timeout for waits in a guest. It is below the five minutes after which the agent retries a
/// failed update, so a workload that only recovers through that retry fails the test.
const DEADLINE: Duration = Duration::from_secs(240);

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(15);

/// A running test VM or container. It is removed when this value is dropped.
#[derive(Debug)]
pub struct Guest {
    directory: TempDir,
    pub engine: Kind,
    /// Whether the engine, the agent and commands run as an unprivileged user.
    is_rootless: bool,
}

/// Returns true if the guests are virtual machines, which have cgroup controllers.
pub fn is_vm() -> bool {
    env::var("BARGEE_TEST_BED").is_ok_and(|kind| kind == "vm")
}

impl Guest {
    /// Boots a new guest and enables its engine, without installing bargee.
    pub fn with_engine() -> Self {
        Self::create(false)
    }

    /// Boots a new guest with a rootless engine. The installer and all commands run as its user.
    pub fn with_rootless_engine() -> Self {
        Self::create(true)
    }

    fn create(is_rootless: bool) -> Self {
        let directory = tempfile::Builder::new().prefix("bargee-guest-").tempdir().unwrap();
        let guest = Self { directory, engine: Kind::from_env(), is_rootless };
        match env::var("BARGEE_TEST_BED").as_deref() {
            Ok("vm") => guest.script("create", &["vm"]),
            Ok("sid") => guest.script("create", &["container", "sid"]),
            _ => guest.script("create", &["container"]),
        };
        guest.script("engine", &guest.for_user(guest.engine.name()));
        guest
    }

    /// Boots a new guest and installs bargee.
    pub fn with_agent() -> Self {
        let guest = Self::with_engine();
        guest.install();
        guest
    }

    /// Runs `scripts/install.sh` in the guest.
    pub fn install(&self) {
        let binary = env::var("BARGEE_BIN").unwrap_or(env!("CARGO_BIN_EXE_bargee").into());
        self.script("install", &self.for_user(&binary));
    }

    /// Copies a file or directory from the host to `target` in the guest.
    pub fn copy(&self, source: &Path, target: &str) {
        self.script("copy", &[source.to_str().unwrap(), target]);
    }

    /// Returns the path under which the host reaches `path` in a guest that is a container.
    pub fn host_path(&self, path: &str) -> PathBuf {
        // The recorded process shares the guest's mount namespace, and therefore its root.
        let pid = std::fs::read_to_string(self.directory.path().join("pid")).unwrap();
        format!("/proc/{}/root{path}", pid.trim()).into()
    }

    /// Shuts the guest down through systemd, and boots it again.
    pub fn reboot(&self) {
        self.script("stop", &[]);
        self.boot();
    }

    /// Stops the guest without warning.
    pub fn cut_power(&self) {
        self.script("stop", &["--now"]);
    }

    /// Boots the stopped guest. The engine and the agent may still be starting when this returns.
    pub fn boot(&self) {
        self.script("start", &[]);
    }

    /// Runs a shell command in the guest.
    pub fn exec(&self, command: &str) -> Output {
        self.try_script("exec", &self.for_user(command))
    }

    /// Runs a shell command in the guest and returns its trimmed output. Panics if it fails.
    pub fn ok(&self, command: &str) -> String {
        self.script("exec", &self.for_user(command))
    }

    /// Like [`Self::ok`], but runs the command as root in a rootless guest too.
    pub fn ok_as_root(&self, command: &str) -> String {
        self.script("exec", &[command])
    }

    /// Returns the JSON body of `GET path`, or `None` if the agent does not answer with success.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        let run = if self.is_rootless { "$XDG_RUNTIME_DIR" } else { "/run" };
        let curl = format!("curl -sf --unix-socket {run}/bargee/bargee.sock localhost{path}");
        let output = self.exec(&curl);
        output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
    }

    /// Returns all workloads, or `None` if the agent does not answer.
    pub fn workloads(&self) -> Option<Vec<Workload>> {
        self.get::<List<Workload>>("/v1/ms").map(|list| list.items)
    }

    /// Waits until the workload `name` satisfies `predicate`, and returns its status.
    pub fn until_workload(&self, name: &str, predicate: impl Fn(&Workload) -> bool) -> Workload {
        self.until(|| match self.get(&format!("/v1/ms/{name}")) {
            Some(workload) if predicate(&workload) => Ok(workload),
            other => Err(other.map(Box::new)),
        })
    }

    /// Waits until the workload `name` is running, and returns its status.
    pub fn until_running(&self, name: &str) -> Workload {
        self.until_workload(name, |workload| workload.state == State::Running)
    }

    /// Calls `poll` until it succeeds. Panics with its last error after [`DEADLINE`].
    pub fn until<T, E: Debug>(&self, poll: impl FnMut() -> Result<T, E>) -> T {
        self.within(DEADLINE, poll)
    }

    /// Calls `poll` until it succeeds. Panics with its last error after `deadline`.
    pub fn within<T, E: Debug>(
        &self,
        deadline: Duration,
        mut poll: impl FnMut() -> Result<T, E>,
    ) -> T {
        let since = |start_ms| Duration::from_millis(clock::boot_ms() - start_ms);
        let started_ms = clock::boot_ms();
        loop {
            let polled_ms = clock::boot_ms();
            let error = match poll() {
                Ok(found) => return found,
                Err(error) => error,
            };
            assert!(since(started_ms) < deadline, "timed out in {self:?}: {error:#?}");
            // In an emulated VM, a poll can take seconds of the only CPU. Leave most of the time to
            // the agent and the engine.
            pause((3 * since(polled_ms)).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
        }
    }

    /// Returns `argument` with the option that selects the rootless engine's user, if there is one.
    fn for_user<'a>(&self, argument: &'a str) -> Vec<&'a str> {
        [argument].into_iter().chain(self.is_rootless.then_some("--user")).collect()
    }

    fn try_script(&self, action: &str, args: &[&str]) -> Output {
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/testbed.sh"))
            .arg(action)
            .arg(self.directory.path())
            .args(args)
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    fn script(&self, action: &str, args: &[&str]) -> String {
        let Output { status, stdout, stderr } = self.try_script(action, args);
        let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
        assert!(status.success(), "testbed.sh {action} {args:?}: {status}\n{stdout}{stderr}");
        stdout.trim().to_owned()
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if thread::panicking() {
            let unit = if self.is_rootless { "--user-unit" } else { "--unit" };
            let report =
                self.exec(&format!("bargee status; bargee ps; journalctl -b {unit} bargee -n 150"));
            eprintln!("{}", String::from_utf8_lossy(&report.stdout));
            if env::var_os("BARGEE_TEST_KEEP_GUEST").is_some() {
                self.directory.disable_cleanup(true);
                eprintln!("kept the guest in {}", self.directory.path().display());
                return;
            }
        }
        self.try_script("remove", &[]);
    }
}

/// Returns the shell command that deploys `manifests`.
pub fn deploy_command(manifests: &[Manifest]) -> String {
    format!("bargee deploy -f - <<'END'\n{}END", Manifest::to_yaml(manifests))
}
