//! Starts and stops the agent process under benchmark, and calls its API.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bargee::os::http::unix;
use serde_json::Value;
use tempfile::TempDir;
use ureq::Body;
use ureq::http::Response;

use crate::Result;
use crate::engine::TargetEngine;
use crate::stopwatch::{now, pause, seconds_since};

/// Timeout for every wait and API call in the benchmarks. It is far longer than any of them should
/// take.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The image that `scripts/engines.sh` loads into every engine that it starts.
pub const IMAGE: &str = "localtest/busybox:1";

/// Starts agent processes on one data directory, which is kept between them so that restarts can be
/// measured.
pub struct AgentLauncher {
    program: PathBuf,
    engine: TargetEngine,
    directory: TempDir,
}

/// A running agent process. Dropping this value stops the process.
pub struct Agent {
    process: Child,
    http: ureq::Agent,
    program: PathBuf,
    socket: PathBuf,
}

/// A reader of the agent's stream of workload state transitions.
pub struct Transitions {
    lines: BufReader<Box<dyn Read>>,
}

impl AgentLauncher {
    /// Creates an empty data directory for running the binary `program` as an agent on `engine`.
    pub fn new(program: &Path, engine: &TargetEngine) -> Result<Self> {
        let (program, engine) = (program.to_owned(), engine.clone());
        Ok(Self { program, engine, directory: tempfile::tempdir()? })
    }

    /// Starts an agent and waits until it is ready.
    pub fn start(&self) -> Result<Agent> {
        self.start_with(&[])
    }

    /// Starts an agent with extra environment variables and waits until it is ready.
    pub fn start_with(&self, variables: &[(&str, &str)]) -> Result<Agent> {
        let path = self.directory.path();
        let socket = path.join("api.sock");
        let log = File::create(path.join("log"))?;
        let process = Command::new(&self.program)
            .arg("agent")
            .env_clear()
            .env("BARGEE_DATA_DIR", path.join("data"))
            .env("BARGEE_API_SOCKET", &socket)
            .env("BARGEE_ENGINE", self.engine.name.as_str())
            .env("BARGEE_IMAGE_GC_HIGH_THRESHOLD_PERCENT", "100")
            .env("BARGEE_ENGINE_URL", format!("unix://{}", self.engine.socket.display()))
            .env("BARGEE_NODE", "bench")
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;
        let http = unix::agent(&socket, TIMEOUT);
        let agent = Agent { process, http, program: self.program.clone(), socket };
        let started = now();
        while agent.get("/health/ready").is_err() {
            if started.elapsed() > TIMEOUT {
                let log = std::fs::read_to_string(path.join("log"))?;
                return Err(
                    format!("timed out waiting for the agent to become ready:\n{log}").into()
                );
            }
            pause(Duration::from_millis(20));
        }
        Ok(agent)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let id = i32::try_from(self.process.id()).map(nix::unistd::Pid::from_raw);
        if let Ok(id) = id
            && nix::sys::signal::kill(id, nix::sys::signal::SIGTERM).is_err()
        {
            let _ = self.process.kill();
        }
        let _ = self.process.wait();
    }
}

impl Agent {
    /// Stops the agent late enough that it does not take the latest container exits for part of a
    /// system shutdown, after which it would start those containers again.
    pub fn stop_without_shutdown_exits(self) {
        pause(Duration::from_millis(bargee::limits::SHUTDOWN_EXIT_MS + 1_000));
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Runs a `bargee` command against the agent and returns its output.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.program);
        command.args(arguments).env_clear().env("BARGEE_API_SOCKET", &self.socket);
        let output = command.output()?;
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            return Err(format!("bargee {} failed: {error}", arguments[0]).into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Sends a GET request to the agent and returns the JSON response.
    pub fn get(&self, path: &str) -> Result<Value> {
        parse_response(self.http.get(format!("http://agent{path}")).call()?)
    }

    /// Sends the workload manifests in the YAML text `manifests` to the agent's apply endpoint.
    pub fn apply(&self, manifests: &str) -> Result<Value> {
        self.post("/v1/deploy/microservices:apply", manifests)
    }

    /// Sends the YAML text `manifests` to `path` and returns the JSON response.
    pub fn post(&self, path: &str, manifests: &str) -> Result<Value> {
        let url = format!("http://agent{path}");
        parse_response(self.http.post(url).content_type("application/yaml").send(manifests)?)
    }

    /// Requests the removal of a workload without waiting for it to finish.
    pub fn remove(&self, key: &str) -> Result<Value> {
        let key = bargee::api::http::query::encode(key);
        parse_response(self.http.delete(format!("http://agent/v1/ms/{key}")).call()?)
    }

    /// Returns the number of workloads in `state`.
    pub fn count(&self, state: &str) -> Result<u64> {
        let status = self.get("/v1/system/status")?;
        Ok(status["counts"][state].as_u64().unwrap_or(0))
    }

    /// Waits until exactly `expected` workloads are in `state`.
    pub fn wait_for(&self, state: &str, expected: u64) -> Result<()> {
        let started = now();
        while self.count(state)? != expected {
            if started.elapsed() > TIMEOUT {
                return Err(format!(
                    "timed out waiting for {expected} workloads to reach state {state}"
                )
                .into());
            }
            pause(Duration::from_millis(10));
        }
        Ok(())
    }

    /// Removes every workload and waits until all are gone.
    pub fn remove_all(&self) -> Result<()> {
        loop {
            let response = self.get("/v1/ms")?;
            let remaining = response["items"].as_array().cloned().unwrap_or_default();
            if remaining.is_empty() {
                return Ok(());
            }
            // The agent limits the number of queued requests, so some removals may be rejected. The
            // next iteration retries them.
            for item in remaining.iter().filter(|item| item["desiredState"] != "deleted") {
                let key =
                    format!("{}/{}", string_field(item, "application"), string_field(item, "name"));
                if self.remove(&key).is_err() {
                    break;
                }
            }
            pause(Duration::from_millis(100));
        }
    }

    /// Subscribes to the workload state transitions that happen after this call.
    pub fn transitions(&self) -> Result<Transitions> {
        let past = self.http.get("http://agent/v1/events").call()?;
        let past = past.into_body().read_to_string()?;
        let mut last = past.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let since = last.next_back().and_then(|line| line["seq"].as_u64()).unwrap_or(0);
        let url = format!("http://agent/v1/events?since={since}&follow=true");
        let body = self.http.get(url).call()?.into_body();
        Ok(Transitions { lines: BufReader::new(Box::new(body.into_reader())) })
    }
}

impl Transitions {
    /// Waits for the next state transition and returns it.
    pub fn next(&mut self) -> Result<Value> {
        let started = now();
        loop {
            let mut line = String::new();
            if self.lines.read_line(&mut line)? == 0
                || seconds_since(started) > TIMEOUT.as_secs_f64()
            {
                return Err(
                    "timed out or reached the end of the stream while waiting for a transition"
                        .into(),
                );
            }
            // The agent sends empty lines as keep-alives in its stream of state transitions.
            if !line.trim().is_empty() {
                return Ok(serde_json::from_str(&line)?);
            }
        }
    }

    /// Waits until `expected` workloads have become `Running`, and returns the time at which the
    /// last one did.
    pub fn wait_until_running(&mut self, expected: usize) -> Result<Instant> {
        let mut running = BTreeSet::new();
        while running.len() < expected {
            let transition = self.next()?;
            if string_field(&transition, "to") == "Running(Ok)" {
                running.insert(string_field(&transition, "uid"));
            }
        }
        Ok(now())
    }
}

fn parse_response(mut response: Response<Body>) -> Result<Value> {
    let status = response.status().as_u16();
    let text = response.body_mut().with_config().limit(64 << 20).read_to_string()?;
    if !(200..300).contains(&status) {
        return Err(format!("the agent responded with status {status}: {text}").into());
    }
    Ok(serde_json::from_str(&text)?)
}

/// Returns a string field of a JSON object, or an empty string if there is no such field.
pub fn string_field(value: &Value, field: &str) -> String {
    value[field].as_str().unwrap_or_default().to_owned()
}

/// Returns the manifests of `count` workloads in one application, each of which only sleeps.
pub fn manifests(application: &str, count: usize) -> String {
    let manifest = |number| {
        format!(
            "apiVersion: bargee/v1\n\
             kind: Workload\n\
             metadata: {{name: w-{number:04}, application: {application}, labels: {{tier: x}}}}\n\
             spec:\n  \
               image: {IMAGE}\n  \
               pull: never\n  \
               command: [sleep, \"86400\"]\n  \
               env: {{TZ: UTC}}\n  \
               restart: {{policy: never}}\n  \
               stop: {{signal: SIGKILL, grace: 1s}}\n"
        )
    };
    (0..count).map(manifest).collect::<Vec<_>>().join("---\n")
}
