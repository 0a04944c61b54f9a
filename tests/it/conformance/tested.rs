//! The engines that the cases run on.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bargee::engine::Engine;
use bargee::engine::containerd::Containerd;
use bargee::engine::docker::{Docker, Flavor};
use tempfile::TempDir;

use crate::support::DEADLINE;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{IMAGE, Kind, shared_of};
use crate::support::registry::{LAYER_BYTES, Registry};
use crate::support::scripted_engine::ScriptedEngine;

/// An engine, and a client of its own for each case, because a client has one event stream.
#[derive(Debug)]
pub struct EngineUnderTest {
    client: Engine,
    socket: PathBuf,
    /// How long an event may take.
    pub timeout: Duration,
    memory: Option<ScriptedEngine>,
    /// A container that ended is not started again.
    pub recreate_on_restart: bool,
    dir: Option<TempDir>,
}

/// An image that a pull brings.
#[derive(Debug)]
pub struct PullableImage {
    /// Its reference.
    pub image: String,
    /// A tag of it that there is not.
    pub missing_tag: String,
    registry: Option<Registry>,
}

impl PullableImage {
    /// Another one, whose layers its registry has lost; `None`: it cannot lose any.
    pub fn without_layers(&self) -> Option<String> {
        let registry = self.registry.as_ref()?;
        registry.publish("cut");
        registry.delete_layers();
        Some(registry.image("cut"))
    }
}

/// The Docker that all cases share.
pub fn docker() -> EngineUnderTest {
    EngineUnderTest::new(Flavor::Docker, shared_of(Kind::Docker).socket(), DEADLINE)
}

/// The Podman that all cases share.
pub fn podman() -> EngineUnderTest {
    EngineUnderTest::new(Flavor::Podman, shared_of(Kind::Podman).socket(), DEADLINE)
}

/// The containerd that all cases share, and a folder for the logs and volumes of one case.
pub fn containerd() -> EngineUnderTest {
    let dir = tempfile::Builder::new().prefix("bargee-data-").tempdir().unwrap();
    let engine = shared_of(Kind::Containerd);
    let client = Engine::Containerd(Containerd::new(&engine.url(), dir.path()).unwrap());
    let base = EngineUnderTest::new(Flavor::Docker, engine.socket(), DEADLINE);
    EngineUnderTest { client, recreate_on_restart: true, dir: Some(dir), ..base }
}

/// An engine in memory for one case.
pub fn memory() -> EngineUnderTest {
    let dir = tempfile::Builder::new().prefix("bargee-memory-").tempdir().unwrap();
    let engine = ScriptedEngine::start(&dir.path().join("engine.sock"));
    engine.add_shell_image(IMAGE);
    let base = EngineUnderTest::new(Flavor::Docker, dir.path().join("engine.sock"), DEADLINE);
    EngineUnderTest { memory: Some(engine), dir: Some(dir), ..base }
}

/// An engine in memory that `bend` bends. What it loses is not waited for.
pub fn faulty(inject_fault: impl Fn(&ScriptedEngine)) -> EngineUnderTest {
    let engine = memory();
    inject_fault(engine.memory());
    EngineUnderTest { timeout: Duration::from_secs(2), ..engine }
}

impl EngineUnderTest {
    fn new(flavor: Flavor, socket: PathBuf, timeout: Duration) -> Self {
        let docker = Docker::new(flavor, &format!("unix://{}", socket.display())).unwrap();
        let client = Engine::Docker(docker);
        Self { client, socket, timeout, memory: None, recreate_on_restart: false, dir: None }
    }

    /// The folder that a client of this case keeps things in.
    pub fn data_dir(&self) -> &Path {
        self.dir.as_ref().unwrap().path()
    }

    /// Its socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The engine, read past the client.
    pub fn api(&self) -> DockerApi {
        DockerApi::new(&self.socket)
    }

    /// The engine in memory that this is.
    pub fn memory(&self) -> &ScriptedEngine {
        self.memory.as_ref().unwrap()
    }

    /// An image of at least [`LAYER_BYTES`] that is not on the device yet.
    pub fn pullable_image(&self) -> PullableImage {
        const {
            assert!(
                LAYER_BYTES <= 4 << 20,
                "LAYER_BYTES must not exceed the size of an in-memory image"
            )
        };
        let Some(engine) = &self.memory else {
            let registry = Registry::start();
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
