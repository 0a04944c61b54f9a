//! Runs the bargee binary as an agent on a real engine, with its own directory, socket and node
//! name, and runs CLI commands against it.
//!
//! `BARGEE_BIN` overrides the binary that was built with the tests. `BARGEE_RUNNER` names a wrapper
//! that runs the binary, such as an emulator.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use std::{env, thread};

use bargee::api::wire::{List, Status, Transition, Workload};
use bargee::domain::ids::{ContainerId, EngineKind};
use bargee::domain::runtime::ContainerSummary;
use bargee::domain::timing::Timing;
use bargee::engine::{Engine, Timeouts};
use bargee::os::clock;
use bargee::os::http::unix;
use bargee::testkit;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::docker_api::{Container, DockerApi};
use super::engine::{Kind, TestEngine};
use super::frozen::Frozen;
use super::link::Link;
use super::manifest::Manifest;
use super::{DEADLINE, cri, timing, until};

/// An agent under test. Dropping it kills the process and removes the containers and networks that
/// it created.
#[derive(Debug)]
pub struct Agent {
    temp_dir: TempDir,
    data: PathBuf,
    node: String,
    /// A direct client of the engine, if the engine has the Docker API.
    docker: Option<DockerApi>,
    /// A direct client of the engine, if the engine is containerd.
    containerd: Option<Engine>,
    engine: &'static str,
    url: String,
    http: ureq::Agent,
    /// Extra environment variables for the agent.
    variables: Vec<(&'static str, String)>,
    /// A file with the boot ID that the agent sees, or `None` to use the host's boot ID.
    boot_id_file: Option<PathBuf>,
    /// A process in the network namespace that the agent runs in, or `None` for the host's.
    network_of: Option<u32>,
    /// The intervals and timeouts that the agent runs with.
    timing: Timing,
    /// The bargee binary that runs the agent and the CLI.
    binary: OsString,
    process: Option<Child>,
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    /// The finished command's standard output.
    pub out: String,
    /// The finished command's standard error.
    pub err: String,
}

impl Agent {
    /// Starts an agent on `engine` and waits until it is ready.
    pub fn on(engine: &TestEngine) -> Self {
        Self::with_timing(engine, Timing::DEFAULT)
    }

    /// Starts an agent on `engine` with the intervals and timeouts in `timing`, and waits until it
    /// is ready.
    pub fn with_timing(engine: &TestEngine, timing: Timing) -> Self {
        let mut agent = Self::new(engine, &engine.url());
        agent.set_timing(timing);
        agent.start();
        agent
    }

    /// Returns an agent that is not started yet and will connect to `engine` at `url`.
    pub fn new(engine: &TestEngine, url: &str) -> Self {
        static LAST: AtomicUsize = AtomicUsize::new(0);
        let temp_dir = tempfile::Builder::new().prefix("bargee-agent-").tempdir().unwrap();
        let socket = temp_dir.path().join("api.sock");
        let kind = engine.kind();
        Self {
            // Agents that share an engine see each other's containers and tell them apart by node
            // name, so each needs a unique one.
            node: format!("node-{}", LAST.fetch_add(1, Ordering::Relaxed)),
            docker: (kind != Kind::Containerd).then(|| DockerApi::new(&engine.socket())),
            containerd: (kind == Kind::Containerd).then(|| {
                let client = Engine::new(
                    EngineKind::Containerd,
                    &engine.socket(),
                    &temp_dir.path().join("data"),
                    Timeouts::default(),
                );
                client.unwrap()
            }),
            engine: kind.name(),
            url: url.to_owned(),
            http: unix::agent(&socket, DEADLINE),
            boot_id_file: None,
            network_of: None,
            timing: Timing::DEFAULT,
            binary: env::var_os("BARGEE_BIN").unwrap_or(env!("CARGO_BIN_EXE_bargee").into()),
            process: None,
            variables: Vec::new(),
            data: temp_dir.path().join("data"),
            temp_dir,
        }
    }

    /// Starts the agent and waits until it is ready, which means that it has listed the engine's
    /// containers.
    pub fn start(&mut self) {
        self.launch();
        until("the agent to be ready", || (self.get("/health/ready")?.0 == 200).then_some(()));
    }

    /// Starts the agent and waits until its API responds, but not until it is ready.
    pub fn launch(&mut self) {
        assert!(self.process.is_none(), "the agent is already running");
        let log = OpenOptions::new().create(true).append(true).open(self.log_file()).unwrap();
        let mut process = self
            .program()
            .arg("agent")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        until("the agent to respond", || {
            let exit_status = process.try_wait().unwrap();
            assert!(exit_status.is_none(), "the agent exited ({exit_status:?}): {}", self.log());
            (self.get("/health/live")?.0 == 200).then_some(())
        });
        self.process = Some(process);
    }

    /// Kills the agent with SIGKILL and waits for it to exit.
    pub fn kill9(&mut self) {
        let mut process = self.process.take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Kills the agent with SIGKILL and starts it again.
    pub fn kill9_and_start(&mut self) {
        self.kill9();
        self.start();
    }

    /// Stops the agent with SIGTERM, and asserts that it exits promptly with code 0.
    pub fn sigterm(&mut self) {
        let mut process = self.process.take().unwrap();
        let started_ms = clock::boot_ms();
        kill(Pid::from_raw(process.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
        let status = until("the agent to exit", || process.try_wait().unwrap());
        let took = Duration::from_millis(clock::boot_ms() - started_ms);
        // Allow the agent more time to exit under an emulator. The limit is still short enough to
        // detect a shutdown that waits for a timeout.
        let limit =
            Duration::from_secs(if env::var_os("BARGEE_RUNNER").is_some() { 30 } else { 5 });
        timing::assert_within("SIGTERM", took, limit);
        assert_eq!(status.code(), Some(0), "{}", self.log());
    }

    /// Sends SIGTERM to the agent without waiting for it to exit.
    pub fn send_sigterm(&self) {
        kill(Pid::from_raw(self.pid().try_into().unwrap()), Signal::SIGTERM).unwrap();
    }

    /// Waits for the agent to exit after a signal, and asserts that its exit code is 0.
    pub fn until_exited(&mut self) {
        let mut process = self.process.take().unwrap();
        let status = until("the agent to exit", || process.try_wait().unwrap());
        assert_eq!(status.code(), Some(0), "{}", self.log());
    }

    /// Stops the agent with SIGTERM and starts it again.
    pub fn restart(&mut self) {
        self.sigterm();
        self.start();
    }

    /// Simulates a reboot: from its next start on, the agent sees the boot ID `id`.
    pub fn set_boot_id(&mut self, id: &str) {
        let file = self.temp_dir.path().join(format!("boot-{id}"));
        write_file(&file, format!("{id}\n").as_bytes());
        self.boot_id_file = Some(file);
    }

    /// Puts the agent behind `link`, from its next start on.
    pub fn set_link(&mut self, link: &Link) {
        self.network_of = Some(link.pid());
    }

    pub fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().id()
    }

    /// Returns the agent's node name.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Returns the engine kind, such as `docker`.
    pub fn engine(&self) -> &'static str {
        self.engine
    }

    /// Sets the node name for the agent's next start.
    pub fn set_node(&mut self, node: &str) {
        node.clone_into(&mut self.node);
    }

    /// Sets an environment variable for the agent's next start.
    pub fn set_env(&mut self, variable: &'static str, value: impl Into<String>) {
        self.variables.push((variable, value.into()));
    }

    /// Returns the value that [`Self::set_env`] last gave to `variable`.
    pub fn env(&self, variable: &str) -> Option<&str> {
        let latest = self.variables.iter().rfind(|(name, _)| *name == variable);
        latest.map(|(_, value)| value.as_str())
    }

    /// Sets the agent's intervals and timeouts, from its next start on.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing::effective(timing);
    }

    /// Like [`Self::set_timing`], but also in real-time mode. For tests that would otherwise wait
    /// for several minutes.
    pub fn force_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Sets the binary for the CLI and for the agent's next start, and returns the previous one.
    pub fn replace_binary(&mut self, binary: OsString) -> OsString {
        std::mem::replace(&mut self.binary, binary)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.data.clone()
    }

    /// Sets the data directory for the agent's next start.
    pub fn set_data_dir(&mut self, path: PathBuf) {
        self.data = path;
    }

    /// Creates a manifests directory that the agent watches from its next start on, and returns its
    /// path.
    pub fn use_manifests_dir(&self) -> PathBuf {
        let directory = self.manifests_dir();
        fs::create_dir(&directory).unwrap();
        directory
    }

    fn manifests_dir(&self) -> PathBuf {
        self.temp_dir.path().join("manifests.d")
    }

    /// Returns the agent's log so far. The most recent lines may not have been written yet.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Waits for the agent's log thread to catch up, and returns the log.
    pub fn flushed_log(&self) -> String {
        super::pause(super::LOG_FLUSH_DELAY);
        self.log()
    }

    fn log_file(&self) -> PathBuf {
        self.temp_dir.path().join("log")
    }

    /// Returns a command that runs the bargee binary with this agent's settings and no arguments.
    pub fn program(&self) -> Command {
        let mut args: Vec<OsString> = env::var_os("BARGEE_RUNNER").into_iter().collect();
        args.push(self.binary.clone());
        if let Some(boot) = &self.boot_id_file {
            let script = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;
            let wrapper = ["unshare", "-m", "sh", "-c", script].map(OsString::from);
            args.splice(0..0, wrapper.into_iter().chain([boot.into()]));
        }
        if let Some(pid) = self.network_of {
            args.splice(0..0, ["nsenter".into(), format!("--net=/proc/{pid}/ns/net").into()]);
        }
        let mut command = Command::new(&args[0]);
        command.args(&args[1..]);
        let settings = [
            ("BARGEE_NODE", self.node.clone()),
            ("BARGEE_ENGINE", self.engine.to_owned()),
            ("BARGEE_ENGINE_URL", self.url.clone()),
            (super::NO_IMAGE_GC.0, super::NO_IMAGE_GC.1.to_owned()),
            (super::NO_LOCAL_API.0, super::NO_LOCAL_API.1.to_owned()),
            ("BARGEE_DATA_DIR", self.data_dir().display().to_string()),
            ("BARGEE_API_SOCKET", self.temp_dir.path().join("api.sock").display().to_string()),
            ("BARGEE_LOG_LEVEL", "debug".to_owned()),
            (testkit::timing::VARIABLE, testkit::timing::encode(self.timing)),
        ];
        super::clear_settings(&mut command).envs(settings).envs(self.variables.clone());
        if self.manifests_dir().exists() {
            command.env("BARGEE_MANIFESTS_DIR", self.manifests_dir());
        }
        command
    }

    /// Runs a CLI command and waits for it to exit.
    pub fn run(&self, args: &[&str]) -> Output {
        self.run_with_stdin(args, "")
    }

    /// Runs a CLI command with `input` on standard input, and waits for it to exit.
    pub fn run_with_stdin(&self, args: &[&str], input: &str) -> Output {
        let mut command = self.program();
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // Ignore errors writing to standard input: the CLI command may exit without reading all of
        // it.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let output = child.wait_with_output().unwrap();
        Output {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Runs a CLI command, asserts that it succeeds, and returns its standard output.
    pub fn ok(&self, args: &[&str]) -> String {
        self.run(args).expect(0, args)
    }

    /// Runs a CLI command with `-o json` and parses its output.
    pub fn json<T: DeserializeOwned>(&self, args: &[&str]) -> T {
        let args = [args, &["-o", "json"]].concat();
        let text = self.ok(&args);
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{args:?}: {error}: {text}"))
    }

    /// Runs `bargee deploy` and returns once the manifests are accepted, without waiting for the
    /// workloads to start.
    pub fn deploy(&self, manifests: &[Manifest]) {
        self.deploy_with(&[], manifests).expect(0, &["deploy"]);
    }

    /// Runs `bargee deploy` with extra command-line options.
    pub fn deploy_with(&self, options: &[&str], manifests: &[Manifest]) -> Output {
        let args = [&["deploy", "-f", "-"], options].concat();
        self.run_with_stdin(&args, &Manifest::to_yaml(manifests))
    }

    /// Starts a long-running CLI command and returns a reader of its output lines.
    pub fn follow(&self, args: &[&str]) -> Lines {
        Lines::new(self.program().args(args))
    }

    /// Follows the state transitions of all workloads, starting with the oldest that the agent has
    /// retained.
    pub fn events(&self) -> Lines {
        self.follow(&["events", "-f", "-o", "json"])
    }

    /// Sends a GET request directly to the agent's API. Returns the status and body, or `None` if
    /// there was no response.
    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        let mut response = self.http.get(format!("http://bargee{path}")).call().ok()?;
        Some((response.status().as_u16(), response.body_mut().read_to_string().ok()?))
    }

    /// Sends a POST request without a body directly to the agent's API, and returns the status and
    /// body.
    pub fn post(&self, path: &str) -> (u16, String) {
        self.post_with(path, "")
    }

    /// Sends a POST request with `body` directly to the agent's API, and returns the status and
    /// body.
    pub fn post_with(&self, path: &str, body: &str) -> (u16, String) {
        let mut response = self.http.post(format!("http://bargee{path}")).send(body).unwrap();
        (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
    }

    fn read<T: DeserializeOwned>(&self, path: &str) -> T {
        super::parse_response(path, self.get(path))
    }

    pub fn workloads(&self) -> Vec<Workload> {
        self.read::<List<Workload>>("/v1/ms").items
    }

    /// Returns the current status of the workload `name`.
    pub fn workload(&self, name: &str) -> Workload {
        self.read(&format!("/v1/ms/{name}"))
    }

    /// Returns the agent's node status.
    pub fn status(&self) -> Status {
        self.read("/v1/system/status")
    }

    /// Returns the message of the node condition `kind`, if that condition is set.
    pub fn condition(&self, kind: &str) -> Option<String> {
        let conditions = self.status().conditions.into_iter();
        conditions.filter(|item| item.kind == kind).map(|item| item.message).next()
    }

    /// Waits until the workload `name` satisfies `predicate`. `description` is used in the timeout
    /// message.
    pub fn until(
        &self,
        name: &str,
        description: &str,
        predicate: impl Fn(&Workload) -> bool,
    ) -> Workload {
        until(format_args!("{name} to be {description}"), || {
            Some(self.workload(name)).filter(&predicate)
        })
    }

    /// Waits until the workload `name` is in `state`, such as `Running(Ok)`.
    pub fn until_state(&self, name: &str, state: &str) -> Workload {
        self.until(name, state, |item| item.full_state() == state)
    }

    /// Waits until all workloads in `names` are running.
    pub fn until_running(&self, names: &[&str]) -> Vec<Workload> {
        names.iter().map(|name| self.until_state(name, "Running(Ok)")).collect()
    }

    /// Returns a direct client of the engine's Docker API. Panics on containerd.
    pub fn docker(&self) -> &DockerApi {
        self.docker.as_ref().unwrap()
    }

    /// Returns a direct client of containerd. Panics on other engines.
    pub fn containerd(&self) -> &Engine {
        self.containerd.as_ref().unwrap()
    }

    /// Returns this agent's pods on containerd, including partially created ones.
    pub fn pods(&self) -> Vec<ContainerSummary> {
        let mut all = self.containerd.as_ref().map_or(Vec::new(), |item| item.list().unwrap());
        all.retain(|item| item.labels.node == self.node);
        all
    }

    /// Returns this agent's containers sorted by workload, or an empty list if the engine does not
    /// respond.
    pub fn containers(&self) -> Vec<Container> {
        match &self.containerd {
            Some(containerd) => cri::containers(containerd, &self.node),
            None => self.docker().containers(&self.node),
        }
    }

    /// Returns the container with this ID, whichever agent it belongs to, or `None` if it does not
    /// exist.
    pub fn find(&self, id: &str) -> Option<Container> {
        match &self.containerd {
            Some(containerd) => cri::container(containerd, id),
            None => self.docker().container(id),
        }
    }

    /// Returns the names of the networks that this agent created.
    pub fn networks(&self) -> Vec<String> {
        self.docker.as_ref().map_or(Vec::new(), |docker| docker.networks(&self.node))
    }

    /// Sends a signal to a container directly through the engine, bypassing the agent.
    pub fn signal(&self, id: &str, signal: &str) {
        match &self.containerd {
            Some(containerd) => containerd.signal(&ContainerId::new(id), signal).unwrap(),
            None => {
                // After SIGKILL, Docker and Podman respond only once they see the container exited.
                let _frozen = self.freeze();
                let path = format!("/containers/{id}/kill?signal={signal}");
                self.docker().post(&path, &serde_json::Value::Null);
            }
        }
    }

    /// Stops a container directly through Docker or Podman, bypassing the agent.
    pub fn stop_container(&self, id: &str) {
        let _frozen = self.freeze();
        self.docker().post(&format!("/containers/{id}/stop?t=10"), &serde_json::Value::Null);
    }

    /// Force-removes a container directly through the engine, bypassing the agent.
    pub fn remove(&self, id: &str) {
        let _frozen = self.freeze();
        match &self.containerd {
            Some(containerd) => containerd.remove(id).unwrap(),
            None => assert!(self.docker().delete(&format!("/containers/{id}?force=1&v=1"))),
        }
    }

    /// Suspends the agent, if it runs, for an engine call that has several steps. Otherwise the
    /// agent could restart or remove the exited container first, which would make that call fail.
    fn freeze(&self) -> Option<Frozen> {
        self.process.as_ref().map(|process| Frozen::new(process.id().try_into().unwrap()))
    }

    /// Returns the container of the workload `name`, and asserts that there is exactly one.
    pub fn container(&self, name: &str) -> Container {
        let mut found = self.containers();
        found.retain(|item| item.workload == name);
        assert_eq!(found.len(), 1, "{name}: {found:?}");
        found.remove(0)
    }

    /// Asserts that the agent left no containers or networks on the engine.
    pub fn assert_engine_clean(&self) {
        assert_eq!(self.containers(), []);
        for name in self.networks() {
            // Docker can miscount a network's endpoints when many containers join and leave at
            // once, and then refuses to remove the network until it restarts. A leftover network is
            // acceptable only in that case.
            let path = format!("/networks/{name}");
            assert_eq!(self.docker().read(&path)["Containers"], serde_json::json!({}));
            assert!(!self.docker().delete(&path), "{name} was left behind");
        }
    }

    /// Prints the agent's log, workloads, status and containers to help debug a failed test.
    fn print_diagnostics(&self) {
        eprintln!("---- log of {} ----\n{}", self.node, self.log());
        let list = self.get("/v1/ms").unwrap_or_default().1;
        let list = serde_json::from_str::<List<Workload>>(&list);
        eprintln!("---- workloads ----");
        for item in list.map(|list| list.items).unwrap_or_default() {
            let details =
                (item.full_state(), &item.state_info, &item.error_message, &item.last_error);
            let counts = (item.generation, item.observed_generation, item.restart_count);
            eprintln!("{} {:.12} {counts:?} {details:?}", item.key(), item.container_id);
        }
        eprintln!("---- status ----\n{}", self.get("/v1/system/status").unwrap_or_default().1);
        for Container { id, workload, started_at, finished_at, status, .. } in self.containers() {
            eprintln!("{workload} {id:.12} {status} started {started_at} finished {finished_at}");
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_diagnostics();
        }
        if self.process.is_some() {
            self.kill9();
        }
        if let Some(containerd) = &self.containerd {
            // If containerd is unreachable, skip removing the test's containers: they are deleted
            // together with the engine.
            let all = containerd.list().unwrap_or_default();
            for item in all.iter().filter(|item| item.labels.node == self.node) {
                let _ = containerd.remove(item.id.as_str());
            }
        }
        let Some(docker) = &self.docker else { return };
        for container in self.containers() {
            docker.delete(&format!("/containers/{}?force=1&v=1", container.id));
        }
        for network in docker.networks(&self.node) {
            docker.delete(&format!("/networks/{network}"));
        }
    }
}

impl Output {
    /// Asserts that the command exited with `code`, and returns its standard output.
    pub fn expect(self, code: i32, args: &[&str]) -> String {
        assert_eq!(self.code, code, "{args:?} wrote: {}{}", self.out, self.err);
        self.out
    }
}

/// A reader of the output lines of a long-running command. Dropping it kills the command.
#[derive(Debug)]
pub struct Lines {
    process: Child,
    lines: Receiver<String>,
}

impl Lines {
    fn new(command: &mut Command) -> Self {
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let out = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = channel();
        let read = move || {
            for line in out.lines().map_while(Result::ok) {
                // Ignore errors when forwarding an output line: the test may have dropped the
                // channel's receiver.
                let _ = sender.send(line);
            }
        };
        thread::Builder::new().spawn(read).unwrap();
        Self { process, lines }
    }

    /// Returns the next output line of the long-running CLI command, or `None` if it has exited.
    pub fn next(&self) -> Option<String> {
        match self.lines.recv_timeout(DEADLINE) {
            Ok(line) => Some(line),
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => None,
            Err(error) => panic!("failed to read the next output line: {error}"),
        }
    }

    /// Reads the output of `bargee events` until the workload `key` reaches `state`, and returns
    /// all of its state transitions that were read.
    pub fn until(&self, key: &str, state: &str) -> Vec<Transition> {
        let mut transitions = Vec::new();
        loop {
            let line = self.next().unwrap();
            let transition: Transition = serde_json::from_str(&line).unwrap();
            if transition.key == key {
                let is_last = transition.to == state;
                transitions.push(transition);
                if is_last {
                    return transitions;
                }
            }
        }
    }

    /// Sends the signal `name` to the long-running CLI command.
    pub fn signal(&self, name: &str) {
        let process = Pid::from_raw(i32::try_from(self.process.id()).unwrap());
        kill(process, name.parse::<Signal>().unwrap()).unwrap();
    }

    /// Waits for the long-running CLI command to exit and returns its exit code.
    pub fn wait_for_exit_code(&mut self) -> i32 {
        self.process.wait().unwrap().code().unwrap()
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Creates or overwrites a file with `bytes`.
pub fn write_file(path: &std::path::Path, bytes: &[u8]) {
    File::create(path).unwrap().write_all(bytes).unwrap();
}
