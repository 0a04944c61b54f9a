//! Finds an unprivileged user's directories, as the XDG Base Directory Specification defines them.

use std::env;
use std::path::PathBuf;

use nix::unistd::{Uid, geteuid};

/// The directory in which systemd creates each user's runtime directory.
pub const RUNTIME_DIRS: &str = "/run/user";

/// The base directories of a user other than root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserDirs {
    /// `$HOME`.
    pub home: PathBuf,
    /// `$XDG_CONFIG_HOME`.
    pub config: PathBuf,
    /// `$XDG_DATA_HOME`.
    pub data: PathBuf,
    /// `$XDG_RUNTIME_DIR`, or the data directory on a system that has no runtime directories.
    pub runtime: PathBuf,
}

impl UserDirs {
    /// Returns the directories of this process's user.
    pub fn of_process() -> Option<Self> {
        Self::new(geteuid(), |name| env::var_os(name).map(PathBuf::from))
    }

    /// Returns the directories that the environment selects, or `None` for root and for a user
    /// without `HOME`. As the specification requires, relative paths are ignored.
    pub fn new(uid: Uid, variable: impl Fn(&str) -> Option<PathBuf>) -> Option<Self> {
        let path = |name: &str| variable(name).filter(|path| path.is_absolute());
        let home = path("HOME").filter(|_| !uid.is_root())?;
        let config = path("XDG_CONFIG_HOME").unwrap_or_else(|| home.join(".config"));
        let data = path("XDG_DATA_HOME").unwrap_or_else(|| home.join(".local/share"));
        // `sudo -u` and cron do not set the variable.
        let usual = PathBuf::from(format!("{RUNTIME_DIRS}/{uid}"));
        let runtime = path("XDG_RUNTIME_DIR").or_else(|| usual.is_dir().then_some(usual));
        Some(Self { home, config, runtime: runtime.unwrap_or_else(|| data.clone()), data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_variables_override_the_home_directory_except_for_root() {
        let dirs = |uid| {
            UserDirs::new(Uid::from_raw(uid), |name| match name {
                "HOME" => Some("/h".into()),
                "XDG_CONFIG_HOME" => Some("relative".into()),
                "XDG_DATA_HOME" => Some("/d".into()),
                _ => None,
            })
        };
        let UserDirs { config, data, runtime, .. } = dirs(987_654).unwrap();
        assert_eq!([config, data, runtime], ["/h/.config", "/d", "/d"].map(PathBuf::from));
        assert_eq!(dirs(0), None);
    }
}
