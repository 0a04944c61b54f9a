//! Private container engines for tests, started and removed by `scripts/engines.sh`.
//!
//! `BARGEE_TEST_ENGINE` selects the kind: `docker` (default), `podman` or `containerd`.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use super::link::Link;

/// The image that `scripts/engines.sh` loads into every engine that it starts.
pub const IMAGE: &str = "localtest/busybox:1";

/// The shortest health check timeout that a test may use on Docker, in seconds. Docker 20.10 counts
/// the start of a probe toward its timeout. If the timeout expires during that start, Docker can
/// stop answering requests for the container, and a start can take seconds on a busy machine.
pub const MIN_PROBE_TIMEOUT_S: u64 = 10;

/// The kinds of engine that `scripts/engines.sh` can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Docker,
    Podman,
    /// containerd with its CRI plugin.
    Containerd,
}

impl Kind {
    /// Returns the engine kind selected by `BARGEE_TEST_ENGINE`.
    pub fn from_env() -> Self {
        match env::var("BARGEE_TEST_ENGINE").as_deref() {
            Err(_) | Ok("docker") => Self::Docker,
            Ok("podman") => Self::Podman,
            Ok("containerd") => Self::Containerd,
            Ok(other) => {
                panic!("invalid BARGEE_TEST_ENGINE {other}: expected docker, podman or containerd")
            }
        }
    }

    /// Returns the engine's name as used by `scripts/engines.sh` and by the agent's `engine`
    /// setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
        }
    }

    /// Returns true if containers keep running when only the engine is stopped or killed.
    pub fn has_live_restore(self) -> bool {
        match self {
            Self::Docker => false,
            Self::Podman | Self::Containerd => true,
        }
    }

    /// Returns true if the engine cannot start an exited container again, so that a restart has to
    /// recreate it.
    pub fn recreates_on_restart(self) -> bool {
        self == Self::Containerd
    }

    /// Returns the subdirectory in which the engine stores containers, images and volumes.
    pub fn data_subdirectory(self) -> &'static str {
        self.name()
    }

    /// Returns the PID files of the engine's daemons, relative to its directory. The shims that
    /// supervise individual containers are not included.
    pub fn pid_files(self) -> &'static [&'static str] {
        match self {
            Self::Docker => &["docker.pid", "exec/containerd/containerd.pid"],
            Self::Podman => &["podman.pid"],
            Self::Containerd => &["exec/containerd/containerd.pid"],
        }
    }
}

/// A private container engine. It is removed, with its containers and data, soon after this value
/// is dropped or the test process exits for any reason.
#[derive(Debug)]
pub struct TestEngine {
    kind: Kind,
    directory: PathBuf,
    /// A helper process that removes the engine when its standard input closes. Only the test
    /// process holds that pipe open.
    cleanup_process: Child,
    /// A process in the network namespace that the engine runs in, or `None` for the host's.
    network_of: Option<u32>,
}

/// Returns the engine of the selected kind that all tests in this binary share. Tests must not stop
/// it.
pub fn shared() -> &'static TestEngine {
    shared_of(Kind::from_env())
}

/// Returns the engine of `kind` that all tests in this binary share. Tests must not stop it.
pub fn shared_of(kind: Kind) -> &'static TestEngine {
    static DOCKER: OnceLock<TestEngine> = OnceLock::new();
    static PODMAN: OnceLock<TestEngine> = OnceLock::new();
    static CONTAINERD: OnceLock<TestEngine> = OnceLock::new();
    let shared = match kind {
        Kind::Docker => &DOCKER,
        Kind::Podman => &PODMAN,
        Kind::Containerd => &CONTAINERD,
    };
    shared.get_or_init(|| TestEngine::start_kind(kind))
}

impl TestEngine {
    /// Starts an engine of the kind selected by `BARGEE_TEST_ENGINE`, and waits until it responds.
    pub fn start() -> Self {
        Self::start_kind(Kind::from_env())
    }

    /// Starts an engine of `kind` and waits until it responds.
    pub fn start_kind(kind: Kind) -> Self {
        Self::start_in(kind, None)
    }

    /// Like [`Self::start`], for an engine that pulls its images through `link`.
    pub fn start_behind(link: &Link) -> Self {
        Self::start_in(Kind::from_env(), Some(link.pid()))
    }

    fn start_in(kind: Kind, network_of: Option<u32>) -> Self {
        let directory = tempfile::Builder::new().prefix("bargee-engine-").tempdir().unwrap().keep();
        let cleanup_process = Command::new("sh")
            .args(["-c", r#"cat; exec "$0" remove "$1" "$2""#])
            .arg(script())
            .arg(kind.name())
            .arg(&directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // Use a separate process group so that pressing Ctrl-C does not also kill the process
            // that removes the test engine.
            .process_group(0)
            .spawn()
            .unwrap();
        let engine = Self { kind, directory, cleanup_process, network_of };
        engine.start_again();
        engine
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the directory that holds the engine's socket and data.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the path of the engine's socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.join(match self.kind {
            Kind::Docker => "docker.sock",
            Kind::Podman => "podman.sock",
            Kind::Containerd => "containerd.sock",
        })
    }

    /// Returns the `unix://` URL of the engine's socket.
    pub fn url(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// Stops the engine gracefully and keeps its data.
    pub fn stop(&self) {
        self.run_script("stop", &[]);
    }

    /// Kills the engine and all its processes, as a power cut would, and keeps its data.
    pub fn kill(&self) {
        self.run_script("stop", &["--now"]);
    }

    /// Starts the engine after it was stopped or killed.
    pub fn start_again(&self) {
        self.run_script("start", &[]);
    }

    fn run_script(&self, action: &str, options: &[&str]) {
        let mut command = Command::new(script());
        if let Some(pid) = self.network_of {
            command = Command::new("nsenter");
            command.arg(format!("--net=/proc/{pid}/ns/net")).arg(script());
        }
        let exit_status = command
            .args([action, self.kind.name()])
            .arg(&self.directory)
            .args(options)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .status()
            .unwrap();
        let (kind, directory) = (self.kind.name(), self.directory.display());
        assert!(exit_status.success(), "engines.sh {action} {kind} {directory}");
    }
}

impl Drop for TestEngine {
    fn drop(&mut self) {
        drop(self.cleanup_process.stdin.take());
        let _ = self.cleanup_process.wait();
    }
}

/// Returns the path of `scripts/engines.sh`.
pub fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/engines.sh")
}
