//! A device of its own for each test: a scripted engine, a folder, and the program on it.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use bargee::api::wire::{Entry, List, Status, Workload};
use bargee::domain::timing::Timing;
use bargee::testkit;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, chown, geteuid};
use serde_json::Value;
use tempfile::TempDir;

use super::at_rest::{EngineContainer, SystemState};
use super::scripted_engine::{Container, IMAGE, ScriptedEngine};
use super::{DEADLINE, timing, until};

/// The default periods of a [`Device`]: the real ones, except that the agent retries quickly.
pub const TIMING: Timing = Timing { retry: timing::SHORT, ..Timing::DEFAULT };

/// A user without rights.
pub const UNPRIVILEGED_UID: u32 = 65_534;

/// A device.
#[derive(Debug)]
pub struct Device {
    pub engine: ScriptedEngine,
    temp_dir: TempDir,
    /// User of the agent; `None`: that of the tests.
    user: Option<u32>,
    /// The agent sees the processes of the containers in a `/proc` of its own.
    has_fake_proc: bool,
    /// Further settings of the agent.
    settings: Vec<(String, String)>,
    /// The periods that the agent runs with.
    timing: Timing,
    agent: Option<Child>,
}

/// What a command came to.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub out: String,
    pub err: String,
}

/// What does not change as long as a container is left alone.
pub type Fingerprint = Vec<(String, String, u64)>;

impl Device {
    /// A device whose agent does not run yet.
    pub fn new() -> Self {
        let temp_dir = tempfile::Builder::new().prefix("bargee-scripted-").tempdir().unwrap();
        fs::create_dir(temp_dir.path().join("engine")).unwrap();
        let engine = ScriptedEngine::start(&temp_dir.path().join("engine/engine.sock"));
        Self {
            engine,
            temp_dir,
            user: None,
            has_fake_proc: false,
            settings: Vec::new(),
            timing: timing::effective(TIMING),
            agent: None,
        }
    }

    /// Returns a device whose agent runs with `timing` and is ready.
    pub fn with_timing(timing: Timing) -> Self {
        let mut device = Self::new();
        device.set_timing(timing);
        device.start();
        device
    }

    /// Returns a test device whose agent is running and reports ready.
    pub fn started() -> Self {
        Self::with_timing(TIMING)
    }

    /// A device on which these workloads run.
    pub fn running(names: &[&str]) -> Self {
        Self::running_with(TIMING, names)
    }

    /// Returns a device whose agent runs with `timing`, once these workloads are running.
    pub fn running_with(timing: Timing, names: &[&str]) -> Self {
        let device = Self::with_timing(timing);
        device.deploy(&services(names));
        device.until_running(names);
        device
    }

    /// A device whose agent will run as a user without rights; only as root.
    pub fn unprivileged() -> Self {
        assert!(geteuid().is_root(), "switching to an unprivileged user requires root");
        let mut device = Self::new();
        let temp_dir = device.temp_dir.path();
        let readable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(temp_dir, readable.clone()).unwrap();
        // Where the tests were built may be closed to others.
        fs::copy(env!("CARGO_BIN_EXE_bargee"), temp_dir.join("bargee")).unwrap();
        for subdirectory in ["data", "run"] {
            fs::create_dir(temp_dir.join(subdirectory)).unwrap();
            chown(
                &temp_dir.join(subdirectory),
                Some(UNPRIVILEGED_UID.into()),
                Some(UNPRIVILEGED_UID.into()),
            )
            .unwrap();
        }
        File::create(device.log_file()).unwrap();
        device.user = Some(UNPRIVILEGED_UID);
        device
    }

    /// Sets a variable for the agent, before it starts.
    pub fn set_env(&mut self, variable: &str, value: impl Into<String>) {
        self.settings.push((variable.to_owned(), value.into()));
    }

    /// Sets the agent's periods, from its next start on.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing::effective(timing);
    }

    /// Returns the agent's periods. In real-time mode they may be longer than the test asked for.
    pub fn timing(&self) -> Timing {
        self.timing
    }

    /// Gives the agent time for `count` retries, before a check that they changed nothing.
    pub fn allow_retries(&self, count: u32) {
        let interval = Duration::from(self.timing.retry);
        super::pause(interval * count + interval / 2);
    }

    /// Gives the agent time to write the observed state and the transitions that it has batched.
    pub fn allow_batched_writes(&self) {
        super::pause(Duration::from(self.timing.transition_write()) + Duration::from_secs(3));
    }

    // --- places --------------------------------------------------------------------------------

    /// A path in the folder of the device.
    pub fn path(&self, name: &str) -> PathBuf {
        self.temp_dir.path().join(name)
    }

    /// Where the agent keeps its state.
    pub fn data(&self, name: &str) -> PathBuf {
        self.path("data").join(name)
    }

    /// A path in the manifests directory, which the agent looks at if `etc` is there.
    pub fn manifests(&self, name: &str) -> PathBuf {
        self.path("etc/manifests.d").join(name)
    }

    /// The agent's socket.
    pub fn socket(&self) -> PathBuf {
        self.path("run/api.sock")
    }

    fn log_file(&self) -> PathBuf {
        self.path("log")
    }

    // --- the agent -----------------------------------------------------------------------------

    /// The program with this device's settings, without arguments.
    pub fn command(&self) -> Command {
        let mut command = match self.user {
            None if self.has_fake_proc => {
                let mut command = Command::new("unshare");
                let script = r#"mount --bind "$0" /proc && exec "$@""#;
                command.args(["-m", "sh", "-c", script]).arg(self.path("proc"));
                command.arg(env!("CARGO_BIN_EXE_bargee"));
                command
            }
            None => Command::new(env!("CARGO_BIN_EXE_bargee")),
            Some(user) => {
                let mut command = Command::new(self.path("bargee"));
                command.uid(user).gid(user);
                command
            }
        };
        super::clear_settings(&mut command)
            .env("BARGEE_NODE", "device")
            .env("BARGEE_ENGINE_URL", self.engine.url())
            .env("BARGEE_DATA_DIR", self.path("data"))
            .env("BARGEE_API_SOCKET", self.socket())
            .env(testkit::timing::VARIABLE, testkit::timing::encode(self.timing))
            .envs(self.settings.clone());
        if self.path("etc").exists() {
            command.env("BARGEE_MANIFESTS_DIR", self.manifests(""));
        }
        if self.path("config.yaml").exists() {
            command.arg("--config").arg(self.path("config.yaml"));
        }
        command
    }

    /// Mounts a fake `/proc` for the agent's next start, with an entry for each running container.
    /// Fake containers have no real process, so without it the agent distrusts the PIDs in its
    /// store and inspects every container. Needs root.
    pub fn use_fake_proc(&mut self) {
        for container in self.engine.containers().iter().filter(|container| container.pid != 0) {
            let process = self.path("proc").join(container.pid.to_string());
            fs::create_dir_all(&process).unwrap();
            let group = format!("0::/docker/{}\n", container.id);
            File::create(process.join("cgroup")).unwrap().write_all(group.as_bytes()).unwrap();
        }
        // What else the agent reads there.
        for file in ["sys/kernel/random/boot_id", "self/mountinfo"] {
            let copy = self.path("proc").join(file);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            let text = fs::read(Path::new("/proc").join(file)).unwrap();
            File::create(copy).unwrap().write_all(&text).unwrap();
        }
        self.has_fake_proc = true;
    }

    /// Starts the agent and waits until it answers.
    pub fn launch(&mut self) {
        assert!(self.agent.is_none(), "the agent is already running");
        let log = OpenOptions::new().create(true).append(true).open(self.log_file()).unwrap();
        let mut command = self.command();
        command.arg("agent").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let mut agent = command.spawn().unwrap();
        until("the agent to respond", || {
            let exit_status = agent.try_wait().unwrap();
            assert!(exit_status.is_none(), "the agent exited ({exit_status:?}): {}", self.log());
            (self.socket().exists() && self.get("/health/live")?.0 == 200).then_some(())
        });
        self.agent = Some(agent);
    }

    /// Starts the agent and waits until it has listed.
    pub fn start(&mut self) {
        self.launch();
        self.until_ready();
    }

    /// Starts the agent, which has to end by itself; what it said.
    pub fn fail_to_start(&self) -> Output {
        let output = self.command().arg("agent").stdin(Stdio::null()).output().unwrap();
        Output::of(output)
    }

    /// Kills the agent.
    pub fn kill9(&mut self) {
        let mut agent = self.agent.take().unwrap();
        agent.kill().unwrap();
        agent.wait().unwrap();
    }

    /// Process id of the agent.
    pub fn pid(&self) -> u32 {
        self.agent.as_ref().unwrap().id()
    }

    /// The agent is dead, but for its name.
    pub fn is_dead(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap();
        // After the name, which is in brackets.
        stat.rsplit_once(") ").unwrap().1.starts_with('Z')
    }

    /// Sends SIGKILL to the agent. [`Device::kill9`] has to follow.
    pub fn send_sigkill(&self) {
        kill(Pid::from_raw(self.pid().try_into().unwrap()), Signal::SIGKILL).unwrap();
    }

    /// Sends SIGHUP, and waits until the log says what came of it; that line.
    pub fn reload(&self) -> String {
        let reload_lines = || {
            let log = self.log();
            log.lines()
                .filter(|line| line.contains("SIGHUP: the config"))
                .map(str::to_owned)
                .collect()
        };
        let before: Vec<String> = reload_lines();
        kill(Pid::from_raw(self.pid().try_into().unwrap()), Signal::SIGHUP).unwrap();
        until("the reload", || reload_lines().get(before.len()).cloned())
    }

    /// Has the agent read the config `text`, from its next start or reload on.
    pub fn configure(&self, text: &str) {
        super::agent::write_file(&self.path("config.yaml"), text.as_bytes());
    }

    /// Ends the agent as an init system does.
    pub fn sigterm(&mut self) {
        let mut agent = self.agent.take().unwrap();
        kill(Pid::from_raw(agent.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
        let status = until("the agent to exit", || agent.try_wait().unwrap());
        assert_eq!(status.code(), Some(0), "{}", self.log());
    }

    /// Resident memory of the agent in KiB: `VmHWM` is the most it ever was, `VmRSS` what it is.
    pub fn memory_kib(&self, line: &str) -> u64 {
        super::proc_status_field(self.pid(), line)
    }

    /// Bytes that the agent sent to storage so far.
    pub fn bytes_written(&self) -> u64 {
        super::bytes_written(self.pid())
    }

    /// What the files of its state are like.
    pub fn files(&self) -> super::Files {
        super::files(&self.path("data"))
    }

    /// What it logged so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// All lines of the log until now with `text` in them.
    pub fn log_lines(&self, text: &str) -> Vec<String> {
        super::pause(super::LOG_FLUSH_DELAY);
        self.log().lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    /// Waits for `count` log lines that contain `text`, and asserts that there are no more.
    #[track_caller]
    pub fn expect_logged(&self, text: &str, count: usize) -> Vec<String> {
        let lines = until(format_args!("{count} log lines with '{text}'"), || {
            Some(self.log_lines(text)).filter(|lines| lines.len() >= count)
        });
        assert_eq!(lines.len(), count, "{lines:#?}");
        lines
    }

    /// Runs a command line to its end.
    pub fn cli(&self, args: &[&str]) -> Output {
        self.cli_with_stdin(args, b"")
    }

    /// The same with something to read from standard input.
    pub fn cli_with_stdin(&self, args: &[&str], input: &[u8]) -> Output {
        let mut command = self.command();
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        thread::scope(|scope| {
            // It may end without reading all of it.
            scope.spawn(move || drop(stdin.write_all(input)));
            Output::of(child.wait_with_output().unwrap())
        })
    }

    // --- the API -------------------------------------------------------------------------------

    /// One GET; `None`: nobody answered.
    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        request(&self.socket(), "GET", path, b"")
    }

    /// One POST.
    pub fn post(&self, path: &str, body: &[u8]) -> (u16, String) {
        request(&self.socket(), "POST", path, body).unwrap()
    }

    /// Applies a manifest, whatever comes of it.
    pub fn apply(&self, manifest: &str) -> (u16, String) {
        self.post("/v1/deploy/microservices:apply", manifest.as_bytes())
    }

    /// Applies a manifest that has to be accepted.
    pub fn deploy(&self, manifest: &str) {
        let (status, body) = self.apply(manifest);
        assert_eq!(status, 200, "{body}");
    }

    /// One request of any method; `None`: nobody answered.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        request(&self.socket(), method, path, body.as_bytes())
    }

    fn read<T: serde::de::DeserializeOwned>(&self, path: &str) -> T {
        super::parse_response(path, self.get(path))
    }

    pub fn workloads(&self) -> Vec<Workload> {
        self.read::<List<Workload>>("/v1/ms").items
    }

    pub fn workload(&self, name: &str) -> Workload {
        self.read(&format!("/v1/ms/{name}"))
    }

    pub fn journal(&self) -> Vec<Entry> {
        self.read::<List<Entry>>("/v1/journal").items
    }

    pub fn status(&self) -> Status {
        self.read("/v1/system/status")
    }

    /// The text of a condition in the status.
    pub fn condition(&self, kind: &str) -> Option<String> {
        let conditions = self.status().conditions;
        conditions.into_iter().find(|item| item.kind == kind).map(|item| item.message)
    }

    /// Why `/health/ready` says no; `None`: it says yes.
    pub fn not_ready_reason(&self) -> Option<String> {
        let (status, body) = self.get("/health/ready").unwrap();
        let cause = serde_json::from_str::<Value>(&body).unwrap()["cause"].clone();
        match status {
            200 => None,
            503 => Some(cause.as_str().unwrap().to_owned()),
            other => panic!("/health/ready returned status {other}"),
        }
    }

    pub fn until_ready(&self) {
        until("the agent to be ready", || self.not_ready_reason().is_none().then_some(()));
    }

    /// Waits until a workload is as it should be.
    pub fn until(&self, name: &str, predicate: impl Fn(&Workload) -> bool) -> Workload {
        until(format_args!("{name} to change"), || Some(self.workload(name)).filter(&predicate))
    }

    /// Waits until a workload is in a state, as `Running(Ok)`.
    pub fn until_state(&self, name: &str, state: &str) -> Workload {
        let what = format!("{name} to be {state}");
        until(what, || Some(self.workload(name)).filter(|item| item.full_state() == state))
    }

    pub fn until_running(&self, names: &[&str]) {
        for name in names {
            self.until_state(name, "Running(Ok)");
        }
    }

    // --- the engine ----------------------------------------------------------------------------

    /// The container of a workload.
    pub fn container(&self, name: &str) -> Container {
        self.engine.container(&format!("bargee-{name}-"))
    }

    /// Waits until a container was started once more than at `before`.
    pub fn until_started_again(&self, name: &str, before: &Container) -> Container {
        until(format!("{name} to be started again"), || {
            let now = self.container(name);
            (now.pid != 0 && now.started > before.started).then_some(now)
        })
    }

    /// Engine, records, journal and log as they are now; `None`: the agent does not answer.
    pub fn system_state(&self) -> Option<SystemState> {
        let state = SystemState::read(|path| self.get(path))?;
        let snapshots = self.engine.containers().into_iter().map(|container| EngineContainer {
            started: container.started.to_string(),
            id: container.id,
            name: container.name,
            labels: container.labels,
            status: container.status,
            network: container.network,
        });
        let networks = self.engine.networks();
        Some(SystemState { containers: snapshots.collect(), networks, log: self.log(), ..state })
    }

    /// Name, id and start of every container.
    pub fn fingerprint(&self) -> Fingerprint {
        let all = self.engine.containers().into_iter();
        all.map(|container| (container.name, container.id, container.started)).collect()
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("---- log ----\n{}", self.log());
            let workloads = self.get("/v1/ms").unwrap_or_default().1;
            eprintln!("---- workloads ----\n{workloads:.4000}");
            eprintln!("---- status ----\n{}", self.get("/v1/system/status").unwrap_or_default().1);
            for container in self.engine.containers().iter().take(20) {
                eprintln!(
                    "{} {:.12} {} {}",
                    container.name, container.id, container.status, container.started
                );
            }
        }
        if self.agent.is_some() {
            self.kill9();
        }
    }
}

impl Output {
    fn of(output: std::process::Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// One request on a connection of its own.
pub fn request(socket: &Path, method: &str, path: &str, body: &[u8]) -> Option<(u16, String)> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.set_write_timeout(Some(DEADLINE)).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    // A server may answer before it has read all, and close.
    let _ = stream.write_all(&[head.as_bytes(), body].concat());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response).into_owned();
    let (head, body) = response.split_once("\r\n\r\n")?;
    let length = head.lines().filter_map(|line| line.split_once(": ")).find_map(|(name, value)| {
        name.eq_ignore_ascii_case("content-length").then(|| value.parse::<usize>().unwrap())
    });
    if length.is_some_and(|length| body.len() < length) {
        // Who answered has died in the middle of it.
        return None;
    }
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

/// The manifest of a workload that runs until it is stopped, and starts again soon.
pub fn service(name: &str) -> String {
    workload(name, "serve", "restart: {delay: 1s}")
}

/// The manifests of several.
pub fn services(names: &[&str]) -> String {
    names.iter().map(|name| service(name)).collect()
}

/// A manifest with a command of one word and further fields of its spec.
pub fn workload(name: &str, command: &str, extra_spec: &str) -> String {
    let extra_spec = if extra_spec.is_empty() { String::new() } else { format!(", {extra_spec}") };
    format!(
        "---\napiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: {name}}}\n\
         spec: {{image: {IMAGE}, pull: never, command: [{command}]{extra_spec}}}\n"
    )
}
