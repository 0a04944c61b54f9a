//! The checks of `bargee doctor` for a read-only root file system. An engine does not start without
//! its data directory, so they cover only the directories that cause a failure later.

use std::path::Path;

use super::check::Check;
use crate::os::{containers_conf, disk};

const NAME: &str = "read-only";

/// Checks that the agent and the system's `engine` can write where they have to. Reports nothing on
/// a device whose file systems are all writable.
pub(super) fn checks(engine: &str, settings: &[(String, String)]) -> Vec<Check> {
    let describe = |path: &Path, effect: &str| {
        disk::is_read_only(path).then(|| format!("{} is read-only, so {effect}", path.display()))
    };
    let mut checks = Vec::new();
    for (key, value) in settings.iter().filter(|(_, value)| value.starts_with('/')) {
        let effect = match key.as_str() {
            "api.socket" => "the agent cannot start",
            "log.file" => "the agent logs to stderr",
            "cluster.joinTokenFile" if Path::new(value).exists() => "the token is not deleted",
            _ => continue,
        };
        let remedy = format!("set {key} to a path on a writable file system");
        checks
            .extend(describe(Path::new(value), effect).map(|it| Check::warning(NAME, it, remedy)));
    }
    let mut require = |directory: &Path, effect, remedy| {
        checks.extend(describe(directory, effect).map(|it| Check::error(NAME, it, remedy)));
    };
    if engine == "podman" {
        let remedy = containers_conf::NETWORK_DIRECTORY_REMEDY;
        require(&containers_conf::network_directory(), "Podman cannot store networks", remedy);
        if let Some(directory) = containers_conf::temporary_directory() {
            let remedy = "set image_copy_tmp_dir = \"storage\" under [engine] in \
                 /etc/containers/containers.conf, and restart Podman";
            require(&directory, "Podman cannot pull or load images", remedy);
        }
    } else if engine == "containerd" {
        let remedy = "mount a tmpfs there";
        require(Path::new("/var/lib/cni"), "containerd cannot set up networks", remedy);
    }
    if checks.is_empty() && disk::is_read_only(Path::new("/")) {
        checks.push(Check::ok(NAME, "/ is read-only, and the directories that change are not"));
    }
    checks
}
