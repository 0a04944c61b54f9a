//! Names the volumes that back an image's `VOLUME` paths.
//!
//! For a `VOLUME` path that the manifest mounts nothing at, engines create an anonymous volume that
//! belongs to one container. bargee mounts its own anonymous volume there instead. Its name is
//! derived from the workload's name and the path, so every container of the workload gets the same
//! volume and no data has to be carried over. The names are a stored format and must never change.
//!
//! The data of a Compose service can be under several names, because scaling renames its first
//! replica, and because a path that the Compose file lists gets a named volume. A container mounts
//! the first of the [`compose_candidates`] that exists, so no volume is ever copied or renamed.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use super::container::{OwnerLabels, label};
use super::inventory::{StoredVolume, volume_parts, volume_prefix};
use crate::domain::ids::{DnsLabel, SnapshotId, Uid, WorkloadKey};
use crate::domain::spec::{Spec, WorkloadManifest};
use crate::util::text::{hex, truncate};

/// The longest name of an anonymous volume. Engines use the name as a directory name.
const MAX_NAME_BYTES: usize = 240;
/// The characters of a path that are escaped in the name of an anonymous volume.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-');

/// The parts that follow the workload's name in the name of a snapshot, and of failed data.
const SNAPSHOT_TAG: &str = ".snapshot-";
const FAILED_DATA_TAG: &str = ".failed-";

/// The workload that a set of anonymous volumes belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeOwner {
    /// The start of each volume's name on the engine: `bargee-APPLICATION._WORKLOAD`. A volume name
    /// in a manifest cannot start with `_`, so the two kinds of volume never collide.
    prefix: String,
    /// The engine's names of the named volumes that are deleted with the workload as well.
    named: Vec<String>,
    /// The [`compose_candidates`] for each path at which the workload has an anonymous volume.
    candidates: Vec<Vec<String>>,
}

impl VolumeOwner {
    /// Returns the owner of the volumes for the `VOLUME` paths of the workload `key`. `temporary`
    /// is the UID of a `bargee run --rm` job. Such a job gets separate volumes, because they are
    /// deleted with it and must not be those of an earlier workload of the same name.
    pub fn new(key: &WorkloadKey, temporary: Option<&Uid>) -> Self {
        let mut prefix = format!("{}_{}", volume_prefix(&key.application), key.name);
        if let Some(uid) = temporary {
            prefix.push('.');
            prefix.extend(uid.as_str().chars().take(8));
        }
        Self { prefix, named: Vec::new(), candidates: Vec::new() }
    }

    /// Returns the owner of the copies in the workload's snapshot `id`. They are named like
    /// anonymous volumes, but the engine does not know them.
    pub fn of_snapshot(key: &WorkloadKey, id: &SnapshotId) -> Self {
        Self::new(key, None).tagged(SNAPSHOT_TAG, id)
    }

    /// Returns the owner of the data that the restore of snapshot `id` sets aside.
    pub fn of_failed_data(key: &WorkloadKey, id: &SnapshotId) -> Self {
        Self::new(key, None).tagged(FAILED_DATA_TAG, id)
    }

    /// Returns the generation whose update took the copy `name`, if that is one of this workload's
    /// snapshots.
    pub fn snapshot_generation(&self, name: &str) -> Option<u64> {
        let id = name.strip_prefix(&self.prefix)?.strip_prefix(SNAPSHOT_TAG)?;
        id.split_once('-')?.0.parse().ok()
    }

    fn tagged(self, tag: &str, id: &SnapshotId) -> Self {
        Self { prefix: format!("{}{tag}{id}", self.prefix), ..self }
    }

    /// Makes the workload also own the named volumes that have these names on the engine.
    pub fn with_named(self, named: Vec<String>) -> Self {
        Self { named, ..self }
    }

    /// Makes a Compose workload also own the volumes that it mounts under other names: those that
    /// `manifest` declares as its own, and those at the image's `VOLUME` `paths`.
    pub fn with_compose<'a>(
        self,
        manifest: &'a WorkloadManifest,
        paths: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        let Some(compose) = &manifest.spec.compose else { return self };
        let declared = &compose.anonymous_volumes;
        let is_own = |path: &&String| {
            declared.get(*path).is_none_or(|owners| owners.first() == Some(&manifest.key.name))
        };
        let paths = declared.keys().chain(paths).filter(is_own);
        Self { candidates: paths.map(|path| compose_candidates(manifest, path)).collect(), ..self }
    }

    /// Returns the owner of a container's anonymous volumes, or `None` if the container is not
    /// bargee's.
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Option<Self> {
        let owner = OwnerLabels::read(|name| labels.get(name).map(String::as_str))?;
        Some(Self::new(&owner.key, labels.contains_key(label::AUTO_REMOVE).then_some(&owner.uid)))
    }

    /// Returns the engine's name for the anonymous volume at `path`. In the name, `/` becomes `_`,
    /// and other special bytes become `.` and two hex digits.
    pub fn volume_name(&self, path: &str) -> String {
        let path = normalize(path);
        let escaped = utf8_percent_encode(&path, ESCAPED).to_string();
        let mut name = format!("{}{}", self.prefix, escaped.replace('%', ".").replace('/', "_"));
        if name.len() > MAX_NAME_BYTES {
            let digest = Sha256::digest(&path);
            let hash: String = digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
            name.truncate(MAX_NAME_BYTES - hash.len());
            name.push_str(&hash);
        }
        name
    }

    /// Returns the volumes among `all` that belong to this workload.
    pub fn select<'a>(&self, all: &'a [StoredVolume]) -> Vec<&'a StoredVolume> {
        let exists = |name: &&String| all.iter().any(|volume| volume.name == **name);
        let used: Vec<&String> =
            self.candidates.iter().filter_map(|names| names.iter().find(exists)).collect();
        all.iter().filter(|one| self.owns(&one.name) || used.contains(&&one.name)).collect()
    }

    /// Returns true if the engine's volume `name` belongs to this workload by its name alone.
    pub fn owns(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|path| path.starts_with('_'))
            || self.named.iter().any(|named| named == name)
    }
}

/// Returns the engine's names of the volumes that may hold the data which a Compose workload has at
/// `path`, best first. The first is the one to create if none exists. Returns nothing for another
/// workload, or if `manifest` mounts something other than an anonymous volume at `path`.
pub fn compose_candidates(manifest: &WorkloadManifest, path: &str) -> Vec<String> {
    let WorkloadManifest { key, spec, .. } = manifest;
    let Some(compose) = &spec.compose else { return Vec::new() };
    let prefix = volume_prefix(&key.application);
    let declared = |name: &DnsLabel| format!("{prefix}{}", compose_name(name.as_str(), path));
    let from_image = |name: &DnsLabel| {
        let key = WorkloadKey { application: key.application.clone(), name: name.clone() };
        VolumeOwner::new(&key, None).volume_name(path)
    };
    let Some(mount) = spec.mounts.iter().find(|mount| normalize(&mount.target) == normalize(path))
    else {
        let owners = [&key.name].into_iter().chain(&compose.alternate_name);
        return owners.flat_map(|name| [from_image(name), declared(name)]).collect();
    };
    let owners = compose.anonymous_volumes.get(path).into_iter().flatten();
    let names: Vec<_> = owners.flat_map(|name| [declared(name), from_image(name)]).collect();
    if names.first() == mount.volume_name(&prefix).as_ref() { names } else { Vec::new() }
}

/// Returns a name such as `db_var-lib-data` for the named volume that stands for an anonymous
/// volume of a Compose file. If `target` cannot be recovered from the name, its hash is appended.
pub fn compose_name(workload: &str, target: &str) -> String {
    const MAX_PATH_BYTES: usize = 48;
    let path = target.trim_start_matches('/');
    let is_kept = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let name = truncate(path, MAX_PATH_BYTES).replace(|c| !is_kept(c), "-");
    if name.replace('-', "/") == path {
        return format!("{workload}_{name}");
    }
    format!("{workload}_{name}.{}", hex(&Sha256::digest(path)[..4]))
}

/// Returns true if the engine's volume `name` has the [`compose_name`] of some workload for `path`.
pub fn has_compose_name(name: &str, path: &str) -> bool {
    let Some((_, name)) = volume_parts(name) else { return false };
    name.split_once('_').is_some_and(|(owner, _)| compose_name(owner, &normalize(path)) == name)
}

/// The workload and path that an anonymous volume was created for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeOrigin {
    /// The workload's name within its application.
    pub workload: String,
    /// The image's `VOLUME` path. A very long path is cut short and ends with a hash.
    pub path: String,
}

impl VolumeOrigin {
    /// Parses a volume's name on the engine. Returns `None` if it is not an anonymous volume.
    pub fn parse(name: &str) -> Option<Self> {
        let (owner, path) = volume_parts(name)?.1.strip_prefix('_')?.split_once('_')?;
        let escaped = path.replace('_', "/").replace('.', "%");
        Some(Self {
            workload: owner.split('.').next()?.to_owned(),
            path: format!("/{}", percent_decode_str(&escaped).decode_utf8_lossy()),
        })
    }
}

/// Returns true if `name` is the name of an anonymous volume, generated either by bargee or by the
/// container engine.
pub fn is_anonymous(name: &str) -> bool {
    has_random_name(name) || VolumeOrigin::parse(name).is_some()
}

/// Returns true if `name` is the name of a snapshot's copy, or of a failed version's data.
pub fn is_copy(name: &str) -> bool {
    let own = volume_parts(name).map(|(_, own)| own).filter(|own| own.starts_with('_'));
    own.is_some_and(|own| own.contains(SNAPSHOT_TAG) || own.contains(FAILED_DATA_TAG))
}

/// Returns true if a volume has a name that Docker or Podman generated.
pub fn has_random_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Which of a workload's anonymous volumes are deleted along with the workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeCleanup {
    /// Only the anonymous volumes that contain nothing are deleted.
    Empty,
    /// All anonymous volumes are deleted with their data.
    All,
}

/// Returns those of an image's `VOLUME` paths at which `spec` mounts neither a volume, a host path
/// nor a tmpfs. The returned paths are normalized.
pub fn uncovered_paths<'a>(
    spec: &Spec,
    declared: impl IntoIterator<Item = &'a String>,
) -> BTreeSet<String> {
    let mounts = spec.mounts.iter().map(|mount| &mount.target);
    let tmpfs = spec.security_context.tmpfs.iter().map(|tmpfs| &tmpfs.target);
    let covered: BTreeSet<String> = mounts.chain(tmpfs).map(|path| normalize(path)).collect();
    let paths = declared.into_iter().map(|path| normalize(path));
    paths.filter(|path| path != "/" && !covered.contains(path)).collect()
}

/// Returns a path in a container in absolute form, without empty, `.` and `..` components.
pub fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::{ComposeService, Mount, MountSource};

    fn owner(name: &str, temporary: Option<&str>) -> VolumeOwner {
        let label = |text| DnsLabel::parse(text).unwrap();
        let key = WorkloadKey { application: label("shop"), name: label(name) };
        VolumeOwner::new(&key, temporary.map(Uid::new).as_ref())
    }

    #[test]
    fn names_are_stable_and_tell_workload_and_path() {
        for (temporary, path, name) in [
            (None, "/var/lib/my-db", "bargee-shop._db_var_lib_my-db"),
            (None, "/var_lib/.ä", "bargee-shop._db_var.5Flib_.2E.C3.A4"),
            (Some("0123abcd-ffff"), "/data", "bargee-shop._db.0123abcd_data"),
        ] {
            assert_eq!(owner("db", temporary).volume_name(&format!("{path}/")), name);
            let origin = VolumeOrigin { workload: "db".into(), path: path.into() };
            assert_eq!(VolumeOrigin::parse(name), Some(origin));
        }
        assert_eq!(VolumeOrigin::parse("bargee-shop.db_data"), None);
    }

    #[test]
    fn long_paths_get_distinct_names_that_fit_a_file_name() {
        let name = |last| owner("db", None).volume_name(&format!("/{}/{last}", "x".repeat(300)));
        assert_ne!(name("a"), name("b"));
        assert_eq!(name("a").len(), MAX_NAME_BYTES);
    }

    #[test]
    fn compose_workload_owns_only_the_volume_that_it_mounts() {
        let label = |text| DnsLabel::parse(text).unwrap();
        let mut spec = Spec::new("a");
        spec.mounts = [("db-1_own", "/own"), ("web_shared", "/shared"), ("named", "/named")]
            .map(|(name, path)| Mount::new(MountSource::Volume(name.into()), path))
            .into();
        spec.compose = Some(Box::new(ComposeService {
            project: "shop".into(),
            alternate_name: Some(label("db")),
            anonymous_volumes: BTreeMap::from([
                ("/own".into(), vec![label("db-1"), label("db")]),
                ("/shared".into(), vec![label("web")]),
            ]),
        }));
        let key = WorkloadKey { application: label("shop"), name: label("db-1") };
        let manifest = WorkloadManifest { key, labels: <_>::default(), spec, json: "{}".into() };
        let all = ["_db_own", "db-1_image", "_db_image", "web_shared", "named", "_db_named"]
            .map(|name| StoredVolume { name: format!("bargee-shop.{name}"), path: String::new() });
        let paths = ["/image", "/shared", "/named"].map(String::from);
        let owner = owner("db-1", None).with_compose(&manifest, &paths);
        assert_eq!(owner.select(&all), [&all[0], &all[1]]);
    }

    #[test]
    fn each_volume_has_one_owner() {
        let owners = [owner("db", None), owner("db-2", None), owner("db", Some("0123abcd"))];
        for creator in &owners {
            let name = creator.volume_name("/data");
            let owning: Vec<_> = owners.iter().filter(|owner| owner.owns(&name)).collect();
            assert_eq!(owning, [creator]);
        }
    }
}
