//! A running container keeps the files and devices that its host paths named when it started, even
//! after the host has replaced them.

use std::fmt;

use crate::domain::ids::Uid;

/// A bind mount or device of a running container that is no longer what the host has at its path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StaleMount {
    /// The host has another file, directory, file system or device at this path, which the
    /// container gets when it is restarted.
    Replaced(String),
    /// The host has nothing usable at the path, so a restart would not help.
    Unavailable {
        /// The host path.
        path: String,
        /// Why the path cannot be used.
        cause: String,
    },
}

impl fmt::Display for StaleMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replaced(path) => write!(
                f,
                "{path} was replaced on the host, but the container still has the old one; deploy \
                 or restart the workload"
            ),
            Self::Unavailable { path, cause } => {
                write!(f, "{path} is no longer available on the host: {cause}")
            }
        }
    }
}

/// The result of comparing the mounts and devices of a running container with the host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MountCheck {
    /// The container's workload.
    pub uid: Uid,
    /// The container's main process, which identifies the run that was checked.
    pub pid: u32,
    /// A mount or device that differs, if any.
    pub stale: Option<StaleMount>,
}
