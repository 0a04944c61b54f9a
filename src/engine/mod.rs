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
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::given::Relimit;
use crate::domain::names::{ContainerId, EngineId, EngineName};
use crate::domain::observed::{EngineInfo, Listed, Reading};
use crate::domain::output::Attach;
use crate::domain::registry::Secret;
use crate::domain::stock::{Holder, StoredImage, StoredVolume};
use crate::domain::view::PullProgress;
use crate::os::frames;

use crate::os::cancel::Cancel;
use containerd::Containerd;
use docker::{Docker, Flavour};
use exec::Exec;
pub use log_entries::Entries;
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
pub struct Wanted<'a> {
    /// Its reference.
    pub image: &'a str,
    /// Its platform as `linux/arm64`; `None`: the device's.
    pub platform: Option<&'a str>,
    /// How its registry is asked; `None`: as by anybody.
    pub access: Option<&'a Access>,
}

/// How a registry is asked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    /// User and password.
    pub login: Option<(String, Secret)>,
    /// Its certificate does not count, and plain HTTP will do. Podman takes that with a pull, the
    /// others from their settings.
    pub insecure: bool,
}

impl<'a> From<&'a str> for Wanted<'a> {
    fn from(image: &'a str) -> Self {
        Self { image, platform: None, access: None }
    }
}

impl<'a> From<&'a Image> for Wanted<'a> {
    fn from(image: &'a Image) -> Self {
        Self { image: &image.name, platform: image.platform.as_deref(), access: None }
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
struct LogAsk<'a> {
    options: LogOptions,
    /// Each frame begins with its time and a blank, as Docker does it.
    is_timed: bool,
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
    fn next(&mut self) -> Result<ContainerEvent, Fault>;
}

impl Engine {
    /// An engine behind a socket. Nothing is connected yet. What containerd leaves to its client is
    /// kept in `data_dir`.
    ///
    /// # Errors
    /// What is wrong with the socket, as a sentence.
    pub fn of(
        name: EngineName,
        socket: &Path,
        data_dir: &Path,
        timeouts: Timeouts,
    ) -> Result<Self, String> {
        let url = format!("unix://{}", socket.display());
        let docker = |flavour| Docker::with_timeouts(flavour, &url, timeouts).map(Self::Docker);
        match name {
            EngineName::Docker => docker(Flavour::Docker),
            EngineName::Podman => docker(Flavour::Podman),
            EngineName::Containerd => {
                Containerd::with_timeouts(&url, data_dir, timeouts).map(Self::Containerd)
            }
        }
    }

    /// What kind of engine it is.
    pub fn name(&self) -> EngineName {
        match self {
            Self::Docker(docker) => docker.name(),
            Self::Containerd(_) => EngineName::Containerd,
        }
    }

    /// Asks the engine whether it is there and agrees on an API version.
    ///
    /// # Errors
    /// [`FaultKind::Away`](crate::domain::fault::FaultKind) with the remedy in the message when it
    /// is not.
    pub fn ping(&self) -> Result<EngineInfo, Fault> {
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
    pub fn identity(&self) -> Result<Option<EngineId>, Fault> {
        match self {
            Self::Docker(docker) => docker.identity(),
            Self::Containerd(containerd) => containerd.identity(),
        }
    }

    /// All containers that carry bargee's labels, of every store.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn list(&self) -> Result<Vec<Listed>, Fault> {
        match self {
            Self::Docker(docker) => docker.list(),
            Self::Containerd(containerd) => containerd.list(),
        }
    }

    /// One container by id or name; `None`: the engine says that there is none.
    ///
    /// # Errors
    /// Any other fault.
    pub fn inspect(&self, name_or_id: &str) -> Result<Option<Reading>, Fault> {
        match self {
            Self::Docker(docker) => docker.inspect(name_or_id),
            Self::Containerd(containerd) => containerd.inspect(name_or_id),
        }
    }

    /// The environment that a container was made with, also one that has ended.
    ///
    /// # Errors
    /// `NoContainer`, `Garbled` when the engine does not tell it, and those of the connection.
    pub fn environment(&self, id: &ContainerId) -> Result<Environment, Fault> {
        match self {
            Self::Docker(docker) => docker.environment(id),
            Self::Containerd(containerd) => containerd.environment(id),
        }
    }

    /// Makes the network if it is not there, then the container.
    ///
    /// # Errors
    /// `NoImage`, `NameTaken`, `Refused`, `Trouble` and those of the connection.
    pub fn create(&self, new: &NewContainer) -> Result<ContainerId, Fault> {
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
    pub fn start(&self, id: &ContainerId) -> Result<(), Fault> {
        let started = match self {
            Self::Docker(docker) => docker.start(id),
            Self::Containerd(containerd) => containerd.start(id),
        };
        started.map_err(|fault| match fault.kind {
            FaultKind::Refused => {
                Fault { exit_code: exec::code_of_refusal(&fault.message), ..fault }
            }
            _ => fault,
        })
    }

    /// Changes the limits of a container that runs, at once.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, `Refused`, `Trouble` (less memory than it
    /// uses) and those of the connection.
    pub fn limit(&self, id: &ContainerId, limits: &Relimit) -> Result<(), Fault> {
        match self {
            Self::Docker(docker) => docker.limit(id, limits),
            Self::Containerd(containerd) => containerd.limit(id, limits),
        }
    }

    /// Sets the limits that a container has from its next start on, which has to follow: an engine
    /// may forget them else. Containers that run once have theirs from their making.
    ///
    /// # Errors
    /// As for [`Engine::limit`] and [`Engine::start`].
    pub fn limit_next_run(&self, id: &ContainerId, limits: &Relimit) -> Result<(), Fault> {
        match self {
            Self::Docker(docker) => docker.limit_next_run(id, limits),
            Self::Containerd(_) => Ok(()),
        }
    }

    /// Sends a signal, named with `SIG`.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, and those of the connection.
    pub fn signal(&self, id: &ContainerId, signal: &str) -> Result<(), Fault> {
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
    pub fn remove(&self, name_or_id: &str) -> Result<(), Fault> {
        match self {
            Self::Docker(docker) => docker.remove(name_or_id),
            Self::Containerd(containerd) => containerd.remove(name_or_id),
        }
    }

    /// Removes a network; in use or absent is as good.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn remove_network(&self, name: &str) -> Result<(), Fault> {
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
        image: impl Into<Wanted<'a>>,
        cancel: &Cancel,
        tell: &mut dyn FnMut(PullProgress),
    ) -> Result<bool, Fault> {
        let pulled = match self {
            Self::Docker(docker) => docker.pull(image, cancel, tell),
            Self::Containerd(containerd) => {
                // A platform was refused by the table of fields.
                containerd.pull(image.into(), cancel, tell)
            }
        };
        pulled.map_err(pull_words::classified)
    }

    /// The file of its own settings by which the engine trusts the registry `host`; `None`: it
    /// takes that with a pull, or nobody but its operator may set it.
    ///
    /// # Errors
    /// `Pull`: it does not read such files as it is set up; and those of the connection.
    pub fn trust_file(&self, host: &str, trust: Trust<'_>) -> Result<Option<TrustFile>, Fault> {
        match self {
            Self::Docker(docker) => Ok(match docker.name() {
                EngineName::Podman => trust::certificate(trust::PODMAN, host, trust),
                _ => trust::certificate(trust::DOCKER, host, trust),
            }),
            Self::Containerd(containerd) => containerd.trust_file(host, trust).map(Some),
        }
    }

    /// Whether the image is on the device, by a reference or by the engine's id of it.
    ///
    /// # Errors
    /// `Trouble` and those of the connection.
    pub fn has_image(&self, image: &str) -> Result<bool, Fault> {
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
    pub fn image_id(&self, image: &str) -> Result<Option<String>, Fault> {
        match self {
            Self::Docker(docker) => docker.image_id(image),
            Self::Containerd(containerd) => containerd.image_id(image),
        }
    }

    /// All images on the device, whoever brought them.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn images(&self) -> Result<Vec<StoredImage>, Fault> {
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
    pub fn remove_image(&self, image: &StoredImage) -> Result<(), Fault> {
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
    pub fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<String>, Fault> {
        match self {
            Self::Docker(docker) => docker.load_images(archive),
            Self::Containerd(containerd) => containerd.load_images(archive),
        }
    }

    /// The named volumes of bargee's, of every store.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn volumes(&self) -> Result<Vec<StoredVolume>, Fault> {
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
    pub fn remove_volume(&self, name: &str) -> Result<(), Fault> {
        match self {
            Self::Docker(docker) => docker.remove_volume(name),
            Self::Containerd(containerd) => containerd.remove_volume(name),
        }
    }

    /// All containers, whoever made them, by what they need; and what the engine needs itself.
    ///
    /// # Errors
    /// Any fault; never a partial list.
    pub fn holders(&self) -> Result<Vec<Holder>, Fault> {
        match self {
            Self::Docker(docker) => docker.holders(),
            Self::Containerd(containerd) => containerd.holders(),
        }
    }

    /// Makes durable what pulls brought: engines answer before the disk has it. Waits for the disk.
    ///
    /// # Errors
    /// `Trouble` when the disk fails.
    pub fn sync_images(&self) -> Result<(), Fault> {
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
    pub fn events(&self) -> Result<Box<dyn EventStream>, Fault> {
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
    ) -> Result<Box<dyn Read + Send>, Fault> {
        Ok(Box::new(frames::Joined::new(self.output(id, options, &Cancel::default())?)))
    }

    /// The same with both streams apart, in [`frames`]. `cancel` ends a read that waits.
    ///
    /// # Errors
    /// As for [`Engine::logs`].
    pub fn output(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> Result<Box<dyn Read + Send>, Fault> {
        self.log(id, LogAsk { options, is_timed: false, cancel })
    }

    /// The same line by line, each with its time.
    ///
    /// # Errors
    /// As for [`Engine::logs`].
    pub fn entries(
        &self,
        id: &ContainerId,
        options: LogOptions,
        cancel: &Cancel,
    ) -> Result<Entries, Fault> {
        let log = self.log(id, LogAsk { options, is_timed: true, cancel })?;
        Ok(Entries::new(log, options.follow && self.name() == EngineName::Docker))
    }

    fn log(&self, id: &ContainerId, ask: LogAsk) -> Result<Box<dyn Read + Send>, Fault> {
        match self {
            Self::Docker(docker) => docker.output(id, ask),
            Self::Containerd(containerd) => containerd.output(id, ask),
        }
    }

    /// Runs a command in a running container, with the user, environment and rights of the
    /// container's own process. One that is not there ends with 127, and the reason as its output.
    ///
    /// # Errors
    /// `NoContainer`, `Conflict` when it does not run, `Refused`, `Trouble` and those of the
    /// connection.
    pub fn exec(&self, id: &ContainerId, command: &[String]) -> Result<Box<dyn Exec>, Fault> {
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
    ) -> Result<Box<dyn Exec>, Fault> {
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
