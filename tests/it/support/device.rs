//! An isolated device for one test: a fake engine, a temporary directory, and an agent process that
//! uses both.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use bargee::api::wire::{JournalEntry, List, Status, Workload};
use bargee::domain::timing::Timing;
use bargee::testkit;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, chown, geteuid};
use serde_json::Value;
use tempfile::TempDir;

use super::converged::{EngineContainer, SystemState};
use super::scripted_engine::{Container, IMAGE, ScriptedEngine};
use super::{DEADLINE, timing, until};

/// The default intervals and timeouts of a test [`Device`]: the production values, except that the
/// agent retries quickly.
pub const TIMING: Timing = Timing { retry: timing::SHORT, ..Timing::DEFAULT };

/// The user and group ID of the standard unprivileged account.
pub const UNPRIVILEGED_UID: u32 = 65_534;

/// A test device: a fake engine, a temporary directory and, once started, an agent process.
#[derive(Debug)]
pub struct Device {
    pub engine: ScriptedEngine,
    temp_dir: TempDir,
    /// The user ID that the agent runs as, or `None` for the user of the tests.
    user: Option<u32>,
    /// True if the agent sees a fake `/proc` that lists the containers' processes.
    has_fake_proc: bool,
    /// True if the agent is started with the umask 000.
    has_empty_umask: bool,
    /// Extra environment variables for the agent.
    settings: Vec<(String, String)>,
    /// The intervals and timeouts that the agent runs with.
    timing: Timing,
    agent: Option<Child>,
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub out: String,
    pub err: String,
}

/// The name, ID and start time of each container. The list changes whenever a container is created,
/// started or removed.
pub type Fingerprint = Vec<(String, String, u64)>;

impl Device {
    /// Returns a test device whose agent is not started yet.
    pub fn new() -> Self {
        let temp_dir = tempfile::Builder::new().prefix("bargee-scripted-").tempdir().unwrap();
        fs::create_dir(temp_dir.path().join("engine")).unwrap();
        let engine = ScriptedEngine::start(&temp_dir.path().join("engine/engine.sock"));
        Self {
            engine,
            temp_dir,
            user: None,
            has_fake_proc: false,
            has_empty_umask: false,
            settings: Vec::new(),
            timing: timing::effective(TIMING),
            agent: None,
        }
    }

    /// Returns a test device whose agent is ready and runs with the intervals and timeouts in
    /// `timing`.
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

    /// Returns a test device on which the workloads `names` are deployed and running.
    pub fn running(names: &[&str]) -> Self {
        Self::running_with(TIMING, names)
    }

    /// Returns a test device whose agent uses the intervals and timeouts in `timing`, once the
    /// workloads `names` are running.
    pub fn running_with(timing: Timing, names: &[&str]) -> Self {
        let device = Self::with_timing(timing);
        device.deploy(&services(names));
        device.until_running(names);
        device
    }

    /// Returns a test device whose agent will run as an unprivileged user. The tests must run as
    /// root.
    pub fn unprivileged() -> Self {
        assert!(geteuid().is_root(), "switching to an unprivileged user requires root");
        let mut device = Self::new();
        let temp_dir = device.temp_dir.path();
        let readable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(temp_dir, readable.clone()).unwrap();
        // Copy the bargee binary, because the unprivileged user may not be able to read the build
        // directory. Another process writes the copy: if this one did, a child of another test
        // could inherit the descriptor, and executing the copy would fail with ETXTBSY.
        let mut install = Command::new("install");
        install.arg(env!("CARGO_BIN_EXE_bargee")).arg(temp_dir.join("bargee"));
        assert!(install.status().unwrap().success());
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

    /// Sets an environment variable for the agent's next start.
    pub fn set_env(&mut self, variable: &str, value: impl Into<String>) {
        self.settings.push((variable.to_owned(), value.into()));
    }

    /// Sets the agent's intervals and timeouts, from its next start on.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing::effective(timing);
    }

    /// Returns the agent's intervals and timeouts. When tests run with production timing, they may
    /// be longer than the test asked for.
    pub fn timing(&self) -> Timing {
        self.timing
    }

    /// Sleeps long enough for the agent to retry a failed operation `count` times, so that a test
    /// can then check that the retries changed nothing.
    pub fn allow_retries(&self, count: u32) {
        let interval = Duration::from(self.timing.retry);
        super::pause(interval * count + interval / 2);
    }

    /// Sleeps long enough for the agent to write its batched observed state and workload state
    /// transitions to the store.
    pub fn allow_batched_writes(&self) {
        super::pause(Duration::from(self.timing.transition_write()) + Duration::from_secs(3));
    }

    /// Returns the path of `name` in the device's temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.temp_dir.path().join(name)
    }

    /// Returns the path of `name` in the agent's data directory.
    pub fn data(&self, name: &str) -> PathBuf {
        self.path("data").join(name)
    }

    /// Returns the path of `name` in the manifests directory. The agent watches that directory only
    /// if the device's `etc` directory exists.
    pub fn manifests(&self, name: &str) -> PathBuf {
        self.path("etc/manifests.d").join(name)
    }

    /// Returns the path of the agent's API socket.
    pub fn socket(&self) -> PathBuf {
        self.path("run/api.sock")
    }

    fn log_file(&self) -> PathBuf {
        self.path("log")
    }

    /// Returns a command that runs the bargee binary with this device's settings and no arguments.
    pub fn command(&self) -> Command {
        let mut command = match self.user {
            None if self.has_fake_proc => {
                let mut command = Command::new("unshare");
                let script = r#"mount --bind "$0" /proc && exec "$@""#;
                command.args(["-m", "sh", "-c", script]).arg(self.path("proc"));
                command.arg(env!("CARGO_BIN_EXE_bargee"));
                command
            }
            None if self.has_empty_umask => {
                let mut command = Command::new("sh");
                command.args(["-c", r#"umask 000 && exec "$0" "$@""#]);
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
        // Whether the agent warns about a slow main loop would depend on the load of the machine.
        let periods = Timing { slow_event: timing::NEVER, ..self.timing };
        super::clear_settings(&mut command)
            .envs([super::NO_IMAGE_GC, super::NO_LOCAL_API])
            .env("BARGEE_NODE", "device")
            .env("BARGEE_ENGINE_URL", self.engine.url())
            .env("BARGEE_DATA_DIR", self.path("data"))
            .env("BARGEE_API_SOCKET", self.socket())
            .env(testkit::timing::VARIABLE, testkit::timing::encode(periods))
            .envs(self.settings.clone());
        if self.path("etc").exists() {
            command.env("BARGEE_MANIFESTS_DIR", self.manifests(""));
        }
        if self.path("config.yaml").exists() {
            command.arg("--config").arg(self.path("config.yaml"));
        }
        command
    }

    /// Sets the umask to 000 for the agent's next start.
    pub fn clear_umask(&mut self) {
        self.has_empty_umask = true;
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
        // Copy the boot ID and mount table into the fake `/proc`, because the agent reads them too.
        for file in ["sys/kernel/random/boot_id", "self/mountinfo"] {
            let copy = self.path("proc").join(file);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            let text = fs::read(Path::new("/proc").join(file)).unwrap();
            File::create(copy).unwrap().write_all(&text).unwrap();
        }
        self.has_fake_proc = true;
    }

    /// Starts the agent and waits until its API responds, but not until it is ready.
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

    /// Starts the agent and waits until it is ready, which means that it has listed the engine's
    /// containers.
    pub fn start(&mut self) {
        self.launch();
        self.until_ready();
    }

    /// Runs an agent that is expected to exit by itself, and returns its output.
    pub fn fail_to_start(&self) -> Output {
        let output = self.command().arg("agent").stdin(Stdio::null()).output().unwrap();
        Output::of(output)
    }

    /// Kills the agent with SIGKILL and waits for it to exit.
    pub fn kill9(&mut self) {
        let mut agent = self.agent.take().unwrap();
        agent.kill().unwrap();
        agent.wait().unwrap();
    }

    /// Returns the agent's process ID.
    pub fn pid(&self) -> u32 {
        self.agent.as_ref().unwrap().id()
    }

    /// Returns true if the agent has exited but has not been reaped yet (a zombie process).
    pub fn is_dead(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap();
        // In `/proc/PID/stat`, the state follows the process name, which is in parentheses.
        stat.rsplit_once(") ").unwrap().1.starts_with('Z')
    }

    /// Sends SIGKILL to the agent without waiting. Call [`Device::kill9`] afterwards to reap the
    /// process.
    pub fn send_sigkill(&self) {
        kill(Pid::from_raw(self.pid().try_into().unwrap()), Signal::SIGKILL).unwrap();
    }

    /// Sends SIGHUP to the agent, and returns the log line that reports the result of the
    /// configuration reload.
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

    /// Writes `text` to the agent's configuration file. It takes effect at the next start or
    /// reload.
    pub fn configure(&self, text: &str) {
        super::agent::write_file(&self.path("config.yaml"), text.as_bytes());
    }

    /// Stops the agent with SIGTERM, and asserts that it exits with code 0.
    pub fn sigterm(&mut self) {
        let mut agent = self.agent.take().unwrap();
        kill(Pid::from_raw(agent.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
        let status = until("the agent to exit", || agent.try_wait().unwrap());
        assert_eq!(status.code(), Some(0), "{}", self.log());
    }

    /// Returns the agent's resident memory in KiB. Pass `VmRSS` for the current value or `VmHWM`
    /// for the peak.
    pub fn memory_kib(&self, line: &str) -> u64 {
        super::proc_status_field(self.pid(), line)
    }

    /// Returns the number of bytes that the agent has written to storage.
    pub fn bytes_written(&self) -> u64 {
        super::bytes_written(self.pid())
    }

    /// Returns the size and modification time of each file in the data directory.
    pub fn files(&self) -> super::Files {
        super::files(&self.path("data"))
    }

    /// Returns the agent's log so far. The most recent lines may not have been written yet.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Waits for the agent's log thread to catch up, and returns the log lines that contain `text`.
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

    /// Runs a CLI command and waits for it to exit.
    pub fn cli(&self, args: &[&str]) -> Output {
        self.cli_with_stdin(args, b"")
    }

    /// Runs a CLI command with `input` on standard input, and waits for it to exit.
    pub fn cli_with_stdin(&self, args: &[&str], input: &[u8]) -> Output {
        let mut command = self.command();
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        thread::scope(|scope| {
            // Ignore errors writing to standard input: the CLI command may exit without reading all
            // of it.
            scope.spawn(move || drop(stdin.write_all(input)));
            Output::of(child.wait_with_output().unwrap())
        })
    }

    /// Sends a GET request to the agent. Returns the status and body, or `None` if there was no
    /// response.
    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        request(&self.socket(), "GET", path, b"")
    }

    /// Sends a POST request to the agent, and returns the status and body.
    pub fn post(&self, path: &str, body: &[u8]) -> (u16, String) {
        request(&self.socket(), "POST", path, body).unwrap()
    }

    /// Applies a manifest and returns the response status and body without checking them.
    pub fn apply(&self, manifest: &str) -> (u16, String) {
        self.post("/v1/deploy/microservices:apply", manifest.as_bytes())
    }

    /// Applies a manifest and asserts that the agent accepts it.
    pub fn deploy(&self, manifest: &str) {
        let (status, body) = self.apply(manifest);
        assert_eq!(status, 200, "{body}");
    }

    /// Sends a request to the agent. Returns the status and body, or `None` if there was no
    /// response.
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

    pub fn journal(&self) -> Vec<JournalEntry> {
        self.read::<List<JournalEntry>>("/v1/journal").items
    }

    pub fn status(&self) -> Status {
        self.read("/v1/system/status")
    }

    /// Returns the message of the node condition `kind`, if that condition is set.
    pub fn condition(&self, kind: &str) -> Option<String> {
        let conditions = self.status().conditions;
        conditions.into_iter().find(|item| item.kind == kind).map(|item| item.message)
    }

    /// Returns the reason that `/health/ready` gives for not being ready, or `None` if the agent is
    /// ready.
    pub fn not_ready_reason(&self) -> Option<String> {
        let (status, body) = self.get("/health/ready").unwrap();
        let cause = serde_json::from_str::<Value>(&body).unwrap()["reason"].clone();
        match status {
            200 => None,
            503 => Some(cause.as_str().unwrap().to_owned()),
            other => panic!("/health/ready returned status {other}"),
        }
    }

    pub fn until_ready(&self) {
        until("the agent to be ready", || self.not_ready_reason().is_none().then_some(()));
    }

    /// Waits until the workload `name` satisfies `predicate`.
    pub fn until(&self, name: &str, predicate: impl Fn(&Workload) -> bool) -> Workload {
        until(format_args!("{name} to change"), || Some(self.workload(name)).filter(&predicate))
    }

    /// Waits until the workload `name` is in `state`, such as `Running(Ok)`.
    pub fn until_state(&self, name: &str, state: &str) -> Workload {
        let what = format!("{name} to be {state}");
        until(what, || Some(self.workload(name)).filter(|item| item.full_state() == state))
    }

    pub fn until_running(&self, names: &[&str]) {
        for name in names {
            self.until_state(name, "Running(Ok)");
        }
    }

    /// Returns the container of the workload `name`, and asserts that there is exactly one.
    pub fn container(&self, name: &str) -> Container {
        self.engine.container(&format!("bargee-{name}-"))
    }

    /// Waits until the workload `name` has a running container that was started later than
    /// `before`.
    pub fn until_started_again(&self, name: &str, before: &Container) -> Container {
        until(format!("{name} to be started again"), || {
            let now = self.container(name);
            (now.pid != 0 && now.started > before.started).then_some(now)
        })
    }

    /// Captures the current containers, networks, workloads, journal and log. Returns `None` if the
    /// agent does not respond.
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

    /// Returns the name, ID and start time of every container.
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
    pub fn of(output: std::process::Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Sends one HTTP request on a new connection. Returns the status and body, or `None` if there was
/// no complete response.
pub fn request(socket: &Path, method: &str, path: &str, body: &[u8]) -> Option<(u16, String)> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.set_write_timeout(Some(DEADLINE)).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    // Ignore write errors: the server may respond and close the connection before it has read the
    // whole request.
    let _ = stream.write_all(&[head.as_bytes(), body].concat());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response).into_owned();
    let (head, body) = response.split_once("\r\n\r\n")?;
    let length = head.lines().filter_map(|line| line.split_once(": ")).find_map(|(name, value)| {
        name.eq_ignore_ascii_case("content-length").then(|| value.parse::<usize>().unwrap())
    });
    if length.is_some_and(|length| body.len() < length) {
        // The HTTP response body is truncated, so the server died while sending it.
        return None;
    }
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

/// Returns the manifest of a long-running workload with a restart delay of one second.
pub fn service(name: &str) -> String {
    workload(name, "serve", "restart: {delay: 1s}")
}

/// Returns one [`service`] manifest for each name, as a single YAML stream.
pub fn services(names: &[&str]) -> String {
    names.iter().map(|name| service(name)).collect()
}

/// Returns the manifest of a workload that runs the single-word `command`. `extra_spec` adds fields
/// to its spec.
pub fn workload(name: &str, command: &str, extra_spec: &str) -> String {
    let extra_spec = if extra_spec.is_empty() { String::new() } else { format!(", {extra_spec}") };
    format!(
        "---\napiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: {name}}}\n\
         spec: {{image: {IMAGE}, pull: never, command: [{command}]{extra_spec}}}\n"
    )
}
