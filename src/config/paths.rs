//! Chooses the default paths: the system's, or a user's own for an agent that runs next to a
//! rootless engine. The agent and the CLI make the same choice, so that they find each other.

use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access, geteuid};

use crate::os::user_dirs::UserDirs;

/// The sockets of the system's Docker, Podman and containerd, in that order.
pub(crate) const SYSTEM_SOCKETS: [&str; 3] =
    ["/var/run/docker.sock", "/run/podman/podman.sock", "/run/containerd/containerd.sock"];

/// The default paths of the system's agent or of a user's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Paths {
    /// In `/etc`, `/var/lib` and `/run`.
    #[default]
    System,
    /// In the user's XDG directories.
    User(UserDirs),
}

impl Paths {
    /// Returns the paths for this process's user and the given environment variables.
    pub fn detect(environment: &[(String, String)]) -> Self {
        let variable = |name: &str| environment.iter().find(|(key, _)| key == name);
        let dirs = UserDirs::new(geteuid(), |name| Some(PathBuf::from(&variable(name)?.1)));
        dirs.map_or(Self::System, |dirs| Self::choose(dirs, Path::exists))
    }

    /// A user without an agent of their own uses the system's, if the device has one. Whether an
    /// agent is running does not matter: a deploy must not go to the other one in the meantime.
    fn choose(dirs: UserDirs, exists: impl Fn(&Path) -> bool) -> Self {
        let (user, system) = (Self::User(dirs), Self::System);
        // The user's configuration directory proves nothing, because `bargee login` creates it.
        let has_own = [user.config_file(), user.data_dir()].iter().any(|path| exists(path));
        let system_dirs = [system.config_dir(), system.data_dir(), system.runtime().join("bargee")];
        if has_own || !system_dirs.iter().any(|path| exists(path)) { user } else { system }
    }

    fn config_dir(&self) -> PathBuf {
        match self {
            Self::System => "/etc/bargee".into(),
            Self::User(dirs) => dirs.config.join("bargee"),
        }
    }

    fn runtime(&self) -> &Path {
        match self {
            Self::System => Path::new("/run"),
            Self::User(dirs) => &dirs.runtime,
        }
    }

    pub(super) fn config_file(&self) -> PathBuf {
        self.config_dir().join("config.yaml")
    }

    /// Returns the file with the installer's settings. The configuration file overrides it.
    pub(super) fn installer_defaults(&self) -> PathBuf {
        self.config_dir().join("defaults.yaml")
    }

    pub(super) fn manifests_dir(&self) -> PathBuf {
        self.config_dir().join("manifests.d")
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        match self {
            Self::System => "/var/lib/bargee".into(),
            Self::User(dirs) => dirs.data.join("bargee"),
        }
    }

    /// Returns the default of `api.socket`.
    pub fn api_socket(&self) -> PathBuf {
        self.runtime().join("bargee/bargee.sock")
    }

    /// Returns the file from which the service reads the agent's environment.
    pub fn environment_file(&self) -> PathBuf {
        match self {
            Self::System => "/etc/default/bargee".into(),
            Self::User(_) => self.config_dir().join("environment"),
        }
    }

    /// Returns the empty file that an installer creates while it restarts the agent.
    pub fn upgrade_marker(&self) -> PathBuf {
        self.runtime().join("bargee-upgrade")
    }

    /// Returns the socket of the Docker that the installer's `engineRecovery.command` restarts.
    pub(super) fn docker_socket(&self) -> PathBuf {
        self.runtime().join("docker.sock")
    }

    /// Returns the default sockets of Docker, Podman and containerd, in that order.
    pub fn engine_sockets(&self) -> [PathBuf; 3] {
        self.choose_sockets(Path::exists, |path| access(path, AccessFlags::W_OK).is_ok())
    }

    /// A user who may use the system's engine gets it, unless they have a rootless one. Its data
    /// directory shows that also while it is down. Probing both sockets instead would select
    /// whichever engine starts first.
    fn choose_sockets(
        &self,
        exists: impl Fn(&Path) -> bool,
        may_use: impl Fn(&Path) -> bool,
    ) -> [PathBuf; 3] {
        let [docker, podman, containerd] = SYSTEM_SOCKETS.map(PathBuf::from);
        let Self::User(dirs) = self else { return [docker, podman, containerd] };
        let choose = |system: PathBuf, own: PathBuf, data: &str| {
            let has_own = exists(&own) || exists(&dirs.data.join(data));
            if has_own || !may_use(&system) { own } else { system }
        };
        [
            choose(docker, self.docker_socket(), "docker"),
            choose(podman, dirs.runtime.join("podman/podman.sock"), "containers"),
            containerd,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dirs() -> UserDirs {
        let [home, config, data, runtime] = ["/h", "/c", "/d", "/r"].map(PathBuf::from);
        UserDirs { home, config, data, runtime }
    }

    fn one_of(paths: &'static [&'static str]) -> impl Fn(&Path) -> bool {
        move |path| paths.iter().any(|one| path == Path::new(one))
    }

    #[test]
    fn user_without_own_agent_uses_the_systems() {
        let (user, system) = ("/r/bargee/bargee.sock", "/run/bargee/bargee.sock");
        let cases: [(&[&str], &str); 6] = [
            (&[], user),
            (&["/etc/bargee", "/c/bargee"], system),
            (&["/var/lib/bargee"], system),
            (&["/run/bargee"], system),
            (&["/run/bargee", "/d/bargee"], user),
            (&["/run/bargee", "/c/bargee/config.yaml"], user),
        ];
        for (existing, expected) in cases {
            let socket = Paths::choose(dirs(), one_of(existing)).api_socket();
            assert_eq!(socket, Path::new(expected), "{existing:?}");
        }
    }

    #[test]
    fn member_of_docker_group_uses_the_systems_docker_unless_they_have_their_own() {
        let docker = |existing, usable| {
            let [docker, ..] = Paths::User(dirs()).choose_sockets(one_of(existing), one_of(usable));
            docker
        };
        assert_eq!(docker(&[], &[]), Path::new("/r/docker.sock"));
        assert_eq!(docker(&[], &["/var/run/docker.sock"]), Path::new("/var/run/docker.sock"));
        assert_eq!(docker(&["/d/docker"], &["/var/run/docker.sock"]), Path::new("/r/docker.sock"));
    }
}
