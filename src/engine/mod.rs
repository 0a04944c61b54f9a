//! The contract that every engine keeps, and the engines behind it.
//!
//! Every call has a timeout and answers with a typed [`Fault`]; "no such container" is an answer of
//! the engine, never a match on its text.

use std::io::Read;
use std::path::Path;

use crate::domain::declared::Image;
use crate::domain::effect::NewContainer;
use crate::domain::environment::Environment;
use crate::domain::event::ContainerEvent;
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::given::ResourceUpdate;
use crate::domain::names::{ContainerId, EngineId, EngineKind};
use crate::domain::observed::{ContainerDetails, ContainerSummary, EngineInfo};
use crate::domain::output::Attach;
use crate::domain::registry::Secret;
use crate::domain::stock::{ResourceUser, StoredImage, StoredVolume};
use crate::domain::view::PullProgress;
use crate::os::frames;

use crate::os::cancel::Cancel;
use containerd::Containerd;
use docker::{Docker, Flavor};
use exec::Exec;
pub use log_entries::LogEntries;
pub use timeouts::Timeouts;
use trust::{Trust, TrustFile};

mod archive;

pub mod containerd;

pub mod docker;

pub mod exec;

mod ends;

mod host_paths;

#[cfg(feature = "testkit")]
pub mod fuzzing;

mod log_entries;

mod log_files;

mod log_lines;

mod pull_words;

pub mod host_ports;

mod socket_url;

mod timeouts;

pub mod trust;

/// A container engine. Dispatch goes through this enum, so the compiler lists what another engine
/// must answer.
#[derive(Debug)]
pub enum Engine {
    /// Docker, over its Unix socket.
    Docker(Docker),
    /// containerd, over its Unix socket, through the CRI.
    Containerd(Containerd),
}

/// An image that is to be pulled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PullRequest<'a> {
    /// Its reference.
    pub image: &'a str,
    /// Its platform as `linux/arm64`; `None`: the device's.
    pub platform: Option<&'a str>,
    /// How its registry is asked; `None`: as by anybody.
    pub auth: Option<&'a RegistryAuth>,
}

/// How a registry is asked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RegistryAuth {
    /// User and password.
    pub credentials: Option<(String, Secret)>,
    /// Its certificate does not count, and plain HTTP will do. Podman takes that with a pull, the
    /// others from their settings.
    pub insecure: bool,
}

impl<'a> From<&'a str> for PullRequest<'a> {
    fn from(image: &'a str) -> Self {
        Self { image, platform: None, auth: None }
    }
}

impl<'a> From<&'a Image> for PullRequest<'a> {
    fn from(image: &'a Image) -> Self {
        Self { image: &image.name, platform: image.platform.as_deref(), auth: None }
    }
}

/// Which lines of a log are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogOptions {
    /// Go on with what is written later.
    pub follow: bool,
    /// Only the last lines; `None`: all.
    pub tail: Option<u64>,
}

/// How a log is read.
#[derive(Clone, Copy, Debug)]
struct LogRequest<'a> {
    options: LogOptions,
    /// Each frame begins with its time and a blank, as Docker does it.
    with_timestamps: bool,
    /// Ends a read that waits.
    cancel: &'a Cancel,
}

/// The event stream of an engine, already open.
pub trait EventStream: Send {
    /// Blocks until the next event, or until the stream ends with a fault. A line that cannot be
    /// read is skipped.
    ///
    /// # Errors
    /// The stream ended: the engine went away, or [`Engine::shutdown`] was called.
    fn next(&mut self) -> Result<ContainerEvent, EngineError>;
}

impl Engine {
    /// An engine behind a socket. Nothing is connected yet. What containerd leaves to its client is
    /// kept in `data_dir`.
    ///
    /// # Errors
    /// What is wrong with the socket, as a sentence.
    pub fn new(
        kind: EngineKind,
        socket: &Path,
        data_dir: &Path,
        timeouts: Timeouts,
    ) -> Result<Self, String> {
        let url = format!("unix://{}", socket.display());
        let docker = |flavor| Docker::with_timeouts(flavor, &url, timeouts).map(Self::Docker);
        match kind {
            EngineKind::Docker => docker(Flavor::Docker),
            EngineKind::Podman => docker(Flavor::Podman),
            EngineKind::Containerd => {
                Containerd::with_timeouts(&url, data_dir, timeouts).map(Self::Containerd)
            }
        }
    }

    /// What kind of engine it is.
    pub fn kind(&self) -> EngineKind {
        match self {
            Self::Docker(docker) => docker.kind(),
            Self::Containerd(_) => EngineKind::Containerd,
        }
    }

    /// Asks the engine whether it is there and agrees on an API version.
    ///
    /// # Errors
    /// [`FaultKind::Away`](crate::domain::fault::FaultKind) with the remedy in the message when it
    /// is not.
    pub fn ping(&self) -> Result<EngineInfo, EngineError> {
        match self {
            Self::Docker(docker) => docker.ping(),
            Self::Containerd(containerd) => containerd.ping(),
        }
    }

    /// What the engine calls itself and where it keeps its data; `None`: it does not say. What was
    /// known of its networks is forgotten, since it may be another one.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn identity(&self) -> Result<Option<EngineId>, EngineError> {
        match self {
            Self::Docker(docker) => docker.identity(),
            Self::Containerd(containerd) => containerd.identity(),
        }
    }

    /// All containers that carry bargee's labels, of every store.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn list(&self) -> Result<Vec<ContainerSummary>, EngineError> {
        match self {
            Self::Docker(docker) => docker.list(),
            Self::Containerd(containerd) => containerd.list(),
        }
    }

    /// One container by id or name; `None`: the engine says that there is none.
    ///
    /// # Errors
    /// Any other fault.
    pub fn inspect(&self, name_or_id: &str) -> Result<Option<ContainerDetails>, EngineError> {
        match self {
            Self::Docker(docker) => docker.inspect(name_or_id),
            Self::Containerd(containerd) => containerd.inspect(name_or_id),
        }
    }

    /// The environment that a container was made with, also one that has ended.
    ///
    /// # Errors
    /// `NoContainer`, `Garbled` when the engine does not tell it, and those of the connection.
    pub fn environment(&self, id: &ContainerId) -> Result<Environment, EngineError> {
        match self {
            Self::Docker(docker) => docker.environment(id),
            Self::Containerd(containerd) => containerd.environment(id),
        }
    }

    /// Makes the network if it is not there, then the container.
    ///
    /// # Errors
    /// `NoImage`, `NameTaken`, `Refused`, `Trouble` and those of the connection.
    pub fn create(&self, new: &NewContainer) -> Result<ContainerId, EngineError> {
        match self {
            Self::Docker(docker) => docker.create(new),
            Self::Containerd(containerd) => containerd.create(new),
        }
    }

    /// Starts a container; one that runs already is as good. A network of bargee's that it is on
    /// and that was removed meanwhile is made again.
    ///
    /// # Errors
    /// `NoContainer`, `NoNetwork`, `Refused`, `Trouble`, `Conflict` and those of the connection.
    pub fn start(&self, id: &ContainerId) -> Result<(), EngineError> {
        let started = match self {
            Self::Docker(docker) => docker.start(id),
            Self::Containerd(containerd) => containerd.start(id),
        };
        started.map_err(|error| match error.kind {
            EngineErrorKind::InvalidSpec => {
                EngineError { exit_code: exec::start_failure_exit_code(&error.message), ..error }
            }
            _ => error,
        })
    }

    /// Changes the limits of a container that runs, at once.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, `Refused`, `Trouble` (less memory than it
    /// uses) and those of the connection.
    pub fn update_resources(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.update_resources(id, limits),
            Self::Containerd(containerd) => containerd.update_resources(id, limits),
        }
    }

    /// Sets the limits that a container has from its next start on, which has to follow: an engine
    /// may forget them else. Containers that run once have theirs from their making.
    ///
    /// # Errors
    /// As for [`Engine::limit`] and [`Engine::start`].
    pub fn update_resources_for_next_start(
        &self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.update_resources_for_next_start(id, limits),
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Sends a signal, named with `SIG`.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, and those of the connection.
    pub fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.signal(id, signal),
            Self::Containerd(containerd) => containerd.signal(id, signal),
        }
    }

    /// Removes a container by force, with its anonymous volumes; absent is as good. What comes of a
    /// create that was given up and is still carried out may come after it.
    ///
    /// # Errors
    /// `Conflict` when its removal is under way already, `Trouble`, and those of the connection.
    pub fn remove(&self, name_or_id: &str) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.remove(name_or_id),
            Self::Containerd(containerd) => containerd.remove(name_or_id),
        }
    }

    /// Removes a network; in use or absent is as good.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn remove_network(&self, name: &str) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.remove_network(name),
            Self::Containerd(containerd) => containerd.remove_network(name),
        }
    }

    /// Pulls an image and tells how far it has come, each time that something moves. Whether it
    /// brought anything: what is there already is good, too. It has a connection of its own, which
    /// `cancel` closes; the engine ends the pull then.
    ///
    /// # Errors
    /// `Refused` for a reference that no registry could answer, `Pull` where the engine's words say
    /// why, else `Trouble`; `Timeout` when nothing came for two minutes, and those of the
    /// connection, a cancel included.
    pub fn pull<'a>(
        &self,
        image: impl Into<PullRequest<'a>>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> Result<bool, EngineError> {
        let pulled = match self {
            Self::Docker(docker) => docker.pull(image, cancel, on_progress),
            Self::Containerd(containerd) => {
                // A platform was refused by the table of fields.
                containerd.pull(image.into(), cancel, on_progress)
            }
        };
        pulled.map_err(pull_words::classify)
    }

    /// The file of its own settings by which the engine trusts the registry `host`; `None`: it
    /// takes that with a pull, or nobody but its operator may set it.
    ///
    /// # Errors
    /// `Pull`: it does not read such files as it is set up; and those of the connection.
    pub fn trust_file(
        &self,
        host: &str,
        trust: Trust<'_>,
    ) -> Result<Option<TrustFile>, EngineError> {
        match self {
            Self::Docker(docker) => Ok(match docker.kind() {
                EngineKind::Podman => trust::certificate_file(trust::PODMAN_CERT_DIRS, host, trust),
                _ => trust::certificate_file(trust::DOCKER_CERT_DIRS, host, trust),
            }),
            Self::Containerd(containerd) => containerd.trust_file(host, trust).map(Some),
        }
    }

    /// Whether the image is on the device, by a reference or by the engine's id of it.
    ///
    /// # Errors
    /// `Trouble` and those of the connection.
    pub fn has_image(&self, image: &str) -> Result<bool, EngineError> {
        match self {
            Self::Docker(docker) => docker.has_image(image),
            Self::Containerd(containerd) => containerd.has_image(image),
        }
    }

    /// The engine's id of an image, by a reference or by the beginning of its id; `None`: it is not
    /// on the device.
    ///
    /// # Errors
    /// `Trouble` and those of the connection.
    pub fn image_id(&self, image: &str) -> Result<Option<String>, EngineError> {
        match self {
            Self::Docker(docker) => docker.image_id(image),
            Self::Containerd(containerd) => containerd.image_id(image),
        }
    }

    /// All images on the device, whoever brought them.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn images(&self) -> Result<Vec<StoredImage>, EngineError> {
        match self {
            Self::Docker(docker) => docker.images(),
            Self::Containerd(containerd) => containerd.images(),
        }
    }

    /// Removes an image with all its names; absent is as good. Whether somebody needs it is for
    /// the caller to find out: not every engine does.
    ///
    /// # Errors
    /// `Conflict` when the engine says that it is in use, `Trouble`, and those of the connection.
    pub fn remove_image(&self, image: &StoredImage) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.remove_image(image),
            Self::Containerd(containerd) => containerd.remove_image(&image.id),
        }
    }

    /// Brings the images of an archive, as `docker save` makes them, onto the device. It is handed
    /// on as it comes, and not read any further once the engine has refused it. Their names, or ids
    /// where they have none, as far as the engine tells them.
    ///
    /// # Errors
    /// `Refused` when the archive broke off or is none, `Trouble`, and those of the connection.
    pub fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<String>, EngineError> {
        match self {
            Self::Docker(docker) => docker.load_images(archive),
            Self::Containerd(containerd) => containerd.load_images(archive),
        }
    }

    /// The named volumes of bargee's, of every store.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn volumes(&self) -> Result<Vec<StoredVolume>, EngineError> {
        match self {
            Self::Docker(docker) => docker.volumes(),
            Self::Containerd(containerd) => containerd.volumes(),
        }
    }

    /// Removes a named volume and what is in it; absent is as good. Whether somebody needs it is
    /// for the caller to find out.
    ///
    /// # Errors
    /// As for [`Engine::remove_image`].
    pub fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.remove_volume(name),
            Self::Containerd(containerd) => containerd.remove_volume(name),
        }
    }

    /// All containers, whoever made them, by what they need; and what the engine needs itself.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn resource_users(&self) -> Result<Vec<ResourceUser>, EngineError> {
        match self {
            Self::Docker(docker) => docker.resource_users(),
            Self::Containerd(containerd) => containerd.resource_users(),
        }
    }

    /// Makes durable what pulls brought: engines answer before the disk has it. Waits for the disk.
    ///
    /// # Errors
    /// `Trouble` when the disk fails.
    pub fn sync_images(&self) -> Result<(), EngineError> {
        match self {
            Self::Docker(docker) => docker.sync_images(),
            Self::Containerd(containerd) => containerd.sync_images(),
        }
    }

    /// Opens the event stream. It has a connection of its own; the stream that was open before
    /// ends.
    ///
    /// # Errors
    /// `Trouble` and those of the connection.
    pub fn events(&self) -> Result<Box<dyn EventStream>, EngineError> {
        match self {
            Self::Docker(docker) => docker.events(),
            Self::Containerd(containerd) => containerd.events(),
        }
    }

    /// Opens the log of a container: bytes as the process wrote them, both streams in order. A
    /// followed log blocks until something is written; it ends with the container.
    ///
    /// # Errors
    /// `NoContainer`, `Trouble` (the log driver keeps nothing) and those of the connection.
    pub fn logs(
        &self,
        id: &ContainerId,
        options: LogOptions,
    ) -> Result<Box<dyn Read + Send>, EngineError> {
        Ok(Box::new(frames::MergedOutput::new(self.framed_logs(
            id,
            options,
            &Cancel::default(),
        )?)))
    }

    /// The same with both streams apart, in [`frames`]. `cancel` ends a read that waits.
    ///
    /// # Errors
    /// As for [`Engine::logs`].
    pub fn framed_logs(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> Result<Box<dyn Read + Send>, EngineError> {
        self.open_log(id, LogRequest { options, with_timestamps: false, cancel })
    }

    /// The same line by line, each with its time.
    ///
    /// # Errors
    /// As for [`Engine::logs`].
    pub fn log_entries(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> Result<LogEntries, EngineError> {
        let log = self.open_log(id, LogRequest { options, with_timestamps: true, cancel })?;
        Ok(LogEntries::new(log, options.follow && self.kind() == EngineKind::Docker))
    }

    fn open_log(
        &self,
        id: &ContainerId,
        request: LogRequest,
    ) -> Result<Box<dyn Read + Send>, EngineError> {
        match self {
            Self::Docker(docker) => docker.open_log(id, request),
            Self::Containerd(containerd) => containerd.open_log(id, request),
        }
    }

    /// Runs a command in a running container, with the user, environment and rights of the
    /// container's own process. One that is not there ends with 127, and the reason as its output.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, `Refused`, `Trouble` and those of the
    /// connection.
    pub fn exec(&self, id: &ContainerId, command: &[String]) -> Result<Box<dyn Exec>, EngineError> {
        self.exec_with(id, command, Attach::default())
    }

    /// The same with a standard input, a terminal, or both: see [`Exec::feed`].
    ///
    /// # Errors
    /// As for [`Engine::exec`].
    pub fn exec_with(
        &self,
        id: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<Box<dyn Exec>, EngineError> {
        match self {
            Self::Docker(docker) => docker.exec(id, command, attach),
            Self::Containerd(containerd) => containerd.exec(id, command, attach),
        }
    }

    /// Ends the event stream that is open, so that its reader returns; the engine can still be
    /// used.
    pub fn close_events(&self) {
        match self {
            Self::Docker(docker) => docker.close_events(),
            Self::Containerd(containerd) => containerd.close_events(),
        }
    }

    /// Ends every connection and stream, so that whoever waits on one returns. For the stop of the
    /// agent: the engine cannot be used after it.
    pub fn shutdown(&self) {
        match self {
            Self::Docker(docker) => docker.shutdown(),
            Self::Containerd(containerd) => containerd.shutdown(),
        }
    }
}
