//! Sets up the engines on which the conformance cases run.

use std::env;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bargee::domain::ids::EngineKind;
use bargee::engine::{Engine, Timeouts};
use parking_lot::{Mutex, MutexGuard};
use tempfile::TempDir;

use crate::support::DEADLINE;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{IMAGE, Kind, shared_of};
use crate::support::registry::{LAYER_BYTES, Registry};
use crate::support::scripted_engine::ScriptedEngine;

/// An engine together with a client for one conformance case. Each case needs its own client,
/// because a client has only one event stream.
#[derive(Debug)]
pub struct EngineUnderTest {
    client: Engine,
    socket: PathBuf,
    /// The maximum time to wait for an engine event.
    pub timeout: Duration,
    memory: Option<ScriptedEngine>,
    /// Whether the engine cannot restart an exited container, so that it must be recreated.
    pub recreate_on_restart: bool,
    dir: Option<TempDir>,
}

/// A test image that is available in a registry but not yet on the device.
#[derive(Debug)]
pub struct PullableImage {
    /// The reference with which the image can be pulled.
    pub image: String,
    /// An image reference in the test image's repository, with a tag that does not exist.
    pub missing_tag: String,
    /// The registry that serves the image, or `None` for the in-memory engine.
    pub registry: Option<Registry>,
}

impl PullableImage {
    /// Publishes another image and makes the registry lose its layers. Returns the image's
    /// reference, or `None` for the in-memory engine, which has no real registry.
    pub fn without_layers(&self) -> Option<String> {
        let registry = self.registry.as_ref()?;
        registry.publish("cut");
        registry.delete_layers();
        Some(registry.image("cut"))
    }
}

/// Returns the socket of the engine that the tests start and share. Inside a test VM or container,
/// `BARGEE_TEST_ENGINE_SOCKET` names the socket of the system's engine instead.
fn socket(kind: Kind) -> PathBuf {
    env::var_os("BARGEE_TEST_ENGINE_SOCKET").map_or_else(|| shared_of(kind).socket(), PathBuf::from)
}

/// Returns a new client for the Docker daemon that all conformance cases share.
pub fn docker() -> EngineUnderTest {
    EngineUnderTest::new(EngineKind::Docker, socket(Kind::Docker), DEADLINE)
}

/// Returns a new client for the Podman service that all conformance cases share.
pub fn podman() -> EngineUnderTest {
    EngineUnderTest::new(EngineKind::Podman, socket(Kind::Podman), DEADLINE)
}

/// Returns a new client for the containerd that all conformance cases share, with its own directory
/// for logs and volumes.
pub fn containerd() -> EngineUnderTest {
    let dir = tempfile::Builder::new().prefix("bargee-data-").tempdir().unwrap();
    let socket = socket(Kind::Containerd);
    let client =
        Engine::new(EngineKind::Containerd, &socket, dir.path(), Timeouts::default()).unwrap();
    let base = EngineUnderTest::new(EngineKind::Docker, socket, DEADLINE);
    EngineUnderTest { client, recreate_on_restart: true, dir: Some(dir), ..base }
}

/// Starts an in-memory engine for one conformance case.
pub fn memory() -> EngineUnderTest {
    let dir = tempfile::Builder::new().prefix("bargee-memory-").tempdir().unwrap();
    let engine = ScriptedEngine::start(&dir.path().join("engine.sock"));
    engine.add_shell_image(IMAGE);
    let base = EngineUnderTest::new(EngineKind::Docker, dir.path().join("engine.sock"), DEADLINE);
    EngineUnderTest { memory: Some(engine), dir: Some(dir), ..base }
}

/// Starts an in-memory engine with a fault injected. It has a short timeout, so that a test does
/// not wait long for a lost event.
pub fn faulty(inject_fault: impl Fn(&ScriptedEngine)) -> EngineUnderTest {
    let engine = memory();
    inject_fault(engine.memory());
    EngineUnderTest { timeout: Duration::from_secs(2), ..engine }
}

impl EngineUnderTest {
    fn new(kind: EngineKind, socket: PathBuf, timeout: Duration) -> Self {
        // The Docker and Podman clients do not use bargee's data directory, so any path will do.
        let client = Engine::new(kind, &socket, Path::new("/"), Timeouts::default()).unwrap();
        Self { client, socket, timeout, memory: None, recreate_on_restart: false, dir: None }
    }

    /// Returns the temporary data directory of this conformance case's engine client.
    pub fn data_dir(&self) -> &Path {
        self.dir.as_ref().unwrap().path()
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns a raw Docker API client for checking the engine's state without going through
    /// bargee's client.
    pub fn api(&self) -> DockerApi {
        DockerApi::new(&self.socket)
    }

    /// On containerd, keeps other conformance cases from closing an event stream until the guard is
    /// dropped. containerd can lose or repeat an event for one subscriber when another disconnects.
    pub fn lock_event_streams(&self) -> Option<MutexGuard<'static, ()>> {
        static LOCK: Mutex<()> = Mutex::new(());
        (self.client.kind() == EngineKind::Containerd).then(|| LOCK.lock())
    }

    /// Returns the in-memory engine, and panics if this is a real engine.
    pub fn memory(&self) -> &ScriptedEngine {
        self.memory.as_ref().unwrap()
    }

    /// Publishes an image of at least [`LAYER_BYTES`] bytes in a test registry. The engine has not
    /// pulled it yet.
    pub fn pullable_image(&self) -> PullableImage {
        const {
            assert!(
                LAYER_BYTES <= 4 << 20,
                "LAYER_BYTES must not exceed the size of an in-memory image"
            )
        };
        let Some(engine) = &self.memory else {
            let registry = Registry::start_with_unique_repository();
            let (image, absent) = (registry.image("1"), registry.image("none"));
            return PullableImage { image, missing_tag: absent, registry: Some(registry) };
        };
        let (image, absent) = ("registry.test/shop/web:1", "registry.test/shop/web:none");
        engine.publish(image);
        PullableImage { image: image.into(), missing_tag: absent.into(), registry: None }
    }
}

impl Deref for EngineUnderTest {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.client
    }
}
