//! Private engines for tests, started and taken away by `scripts/engines.sh`.
//!
//! `BARGEE_TEST_ENGINE` says of what kind: `docker` (default), `podman` or `containerd`.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

/// The image that every engine of the script has.
pub const IMAGE: &str = "localtest/busybox:1";

/// The kinds of engines that `scripts/engines.sh` knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A dockerd.
    Docker,
    /// A Podman service.
    Podman,
    /// A containerd with the CRI.
    Containerd,
}

impl Kind {
    /// The kind that these tests are to run on.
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

    /// Its name, for the script and for `engine` in the config.
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
        }
    }

    /// Its containers go on when it ends, or is killed alone.
    pub fn has_live_restore(self) -> bool {
        match self {
            Self::Docker => false,
            Self::Podman | Self::Containerd => true,
        }
    }

    /// A container that has ended is not started again, but made anew.
    pub fn recreates_on_restart(self) -> bool {
        self == Self::Containerd
    }

    /// Where in its folder its containers, images and volumes are.
    pub fn data_subdirectory(self) -> &'static str {
        self.name()
    }

    /// Files in its folder that hold the ids of the processes which are the engine. What supervises
    /// its containers is not among them.
    pub fn pid_files(self) -> &'static [&'static str] {
        match self {
            Self::Docker => &["docker.pid", "exec/containerd/containerd.pid"],
            Self::Podman => &["podman.pid"],
            Self::Containerd => &["exec/containerd/containerd.pid"],
        }
    }
}

/// An engine of its own. It is gone, with its containers and its data, soon after this is dropped
/// or the test process has ended, however it ended.
#[derive(Debug)]
pub struct TestEngine {
    kind: Kind,
    directory: PathBuf,
    /// Waits for the end of its input, which only this process holds open, and then removes the
    /// engine.
    cleanup_process: Child,
}

/// The engine of the wanted kind that the tests of one binary share. Its tests must not stop it.
pub fn shared() -> &'static TestEngine {
    shared_of(Kind::from_env())
}

/// The same of one kind.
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
    /// Starts an engine of the wanted kind and waits until it answers.
    pub fn start() -> Self {
        Self::start_kind(Kind::from_env())
    }

    /// Starts an engine of one kind and waits until it answers.
    pub fn start_kind(kind: Kind) -> Self {
        let directory = tempfile::Builder::new().prefix("bargee-engine-").tempdir().unwrap().keep();
        let cleanup_process = Command::new("sh")
            .args(["-c", r#"cat; exec "$0" remove "$1" "$2""#])
            .arg(script())
            .arg(kind.name())
            .arg(&directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // A key press that ends the tests must not end their keeper.
            .process_group(0)
            .spawn()
            .unwrap();
        let engine = Self { kind, directory, cleanup_process };
        engine.start_again();
        engine
    }

    /// Its kind.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Its folder.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Its socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.join(match self.kind {
            Kind::Docker => "docker.sock",
            Kind::Podman => "podman.sock",
            Kind::Containerd => "containerd.sock",
        })
    }

    /// Its socket as an engine URL.
    pub fn url(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// Stops it as an operator would; its data stays.
    pub fn stop(&self) {
        self.run_script("stop", &[]);
    }

    /// Kills it and all its processes, as a power cut does; its data stays.
    pub fn kill(&self) {
        self.run_script("stop", &["--now"]);
    }

    /// Starts it after it was stopped or killed.
    pub fn start_again(&self) {
        self.run_script("start", &[]);
    }

    fn run_script(&self, action: &str, options: &[&str]) {
        let exit_status = Command::new(script())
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

/// The script that starts engines.
pub fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/engines.sh")
}
