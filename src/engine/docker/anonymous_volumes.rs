//! Mounts a workload's anonymous volumes on Docker and Podman. Both copy the image's files and
//! their owner into a new volume, as they do for one that they create themselves.
//!
//! A container that an older agent created has *legacy volumes* instead, which the engine created
//! and named. A volume cannot be renamed, so such a volume stays in use under its random name. An
//! *alias*, an empty volume with the anonymous volume's name and a label that names the legacy
//! volume, records the connection on the engine, so that it outlives the container, the workload
//! and the agent's database.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::transport::ApiRequest;
use super::wire::MountPoint;
use super::{Docker, url};
use crate::domain::ids::ContainerId;
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::{ImageNotFound, InvalidSpec};
use crate::domain::runtime::anonymous_volume::{
    VolumeOrigin, VolumeOwner, compose_candidates, has_compose_name, has_random_name, is_anonymous,
    normalize, uncovered_paths,
};
use crate::domain::runtime::container::label;
use crate::domain::runtime::{ContainerSummary, EngineError, EngineResult};
use crate::domain::spec::{Mount, MountSource, image_ref, policy};

/// The legacy volumes that container lists have shown. The maps are keyed by the name of the
/// anonymous volume that each one stands in for.
#[derive(Debug, Default)]
pub(super) struct LegacyVolumes {
    listed: Mutex<BTreeMap<String, String>>,
    /// The legacy volumes whose aliases have yet to be written.
    without_alias: Mutex<BTreeMap<String, String>>,
    /// The containers that were last listed one by one, because a damaged one broke the list.
    listed_singly: Mutex<Vec<ContainerId>>,
}

impl LegacyVolumes {
    /// Makes the next container list check the aliases of the legacy volumes again.
    pub fn clear(&self) {
        // The container of a volume without an alias may be gone, so no list would show it again.
        let without_alias = self.without_alias.lock().clone();
        *self.listed.lock() = without_alias;
        self.listed_singly.lock().clear();
    }
}

/// A volume in the response of `GET /volumes` or `GET /volumes/{name}`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Volume {
    pub name: String,
    pub mountpoint: String,
    labels: Option<BTreeMap<String, String>>,
    driver: Option<String>,
    options: Option<BTreeMap<String, String>>,
}

impl Volume {
    /// Returns the host directory that holds the data while no container uses the volume, or `None`
    /// if the data is elsewhere, such as on an NFS server.
    fn directory(&self) -> Option<&str> {
        let option = |name: &str| self.options.as_ref()?.get(name).map(String::as_str);
        let is_bind = option("o").is_some_and(|all| all.split(',').any(|it| it.ends_with("bind")));
        match (self.driver.as_deref(), option("device")) {
            (None | Some("local"), None) => Some(&self.mountpoint),
            (None | Some("local"), device) if is_bind => device,
            _ => None,
        }
    }

    /// Returns the name of the legacy volume that holds the data, if this volume is only an
    /// empty alias that points to it.
    pub fn alias_of(&self) -> Option<&str> {
        self.labels.as_ref()?.get(label::ALIAS_OF).map(String::as_str)
    }
}

/// The response of `GET /images/{name}/json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
    config: Option<ImageConfig>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ImageConfig {
    volumes: Option<BTreeMap<String, IgnoredAny>>,
}

/// The fields of an entry of `GET /containers/json` that tell which volumes hold a workload's data.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ListedMounts {
    names: Option<Vec<String>>,
    state: String,
    /// When the container was created, in Unix seconds.
    created: i64,
    labels: Option<BTreeMap<String, String>>,
    mounts: Option<Vec<MountPoint>>,
}

impl Docker {
    /// Completes a create request with what depends on the image: which image to use, and the
    /// mounts of its anonymous volumes. The result names all volumes by their names on the engine.
    pub(crate) fn resolve_image(&self, new: &NewContainer) -> EngineResult<NewContainer> {
        let (reference, image) = self.find_image(new)?;
        if let Some(tag) = &new.former_tag
            && let Err(error) = self.tag_unless_taken(&image.id, tag)
        {
            log::warn!("failed to restore the tag of an older image: {error}");
        }
        let mut resolved = NewContainer { volume_prefix: String::new(), ..new.clone() };
        let spec = &mut Arc::make_mut(&mut resolved.manifest).spec;
        spec.image = reference;
        for mount in &mut spec.mounts {
            if let Some(name) = mount.volume_name(&new.volume_prefix) {
                let existing = self.existing_compose_volume(new, &mount.target)?;
                mount.source = MountSource::Volume(existing.unwrap_or(name));
            }
        }
        let Some(owner) = VolumeOwner::from_labels(&new.labels) else { return Ok(resolved) };
        let declared = image.config.and_then(|config| config.volumes).unwrap_or_default();
        for target in uncovered_paths(spec, declared.keys()) {
            let name = match self.existing_compose_volume(new, &target)? {
                Some(name) => name,
                None => self.volume_to_mount(owner.volume_name(&target))?,
            };
            spec.mounts.push(Mount::new(MountSource::Volume(name), target));
        }
        Ok(resolved)
    }

    /// Returns the volume that already holds the data of a Compose service at `path`, if any.
    fn existing_compose_volume(
        &self,
        new: &NewContainer,
        path: &str,
    ) -> EngineResult<Option<String>> {
        for name in compose_candidates(&new.manifest, path) {
            let is_legacy = self.legacy_volumes.listed.lock().contains_key(&name);
            if is_legacy || self.find_volume(&name)?.is_some() {
                return self.volume_to_mount(name).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the image for a new container, and the reference to create the container with. That
    /// is the manifest's reference, unless the container must reuse an earlier image and the tag
    /// now points to another one.
    fn find_image(&self, new: &NewContainer) -> EngineResult<(String, Image)> {
        let reference = &new.manifest.spec.image;
        // Docker redirects or misroutes an inspect whose URL contains an invalid reference.
        if let Some(problem) = image_ref::validation_error(reference) {
            return Err(EngineError::new(
                InvalidSpec,
                "create container",
                new.name.as_str(),
                problem,
            ));
        }
        let tagged = self.inspect_image(reference)?;
        if let Some(id) = &new.image_id
            && tagged.as_ref().is_none_or(|image| image.id != id.as_str())
            && let Some(earlier) = self.inspect_image(id.as_str())?
        {
            return Ok((id.to_string(), earlier));
        }
        let image = tagged.ok_or_else(|| {
            let message = format!("image {reference} is not present on the device");
            EngineError::new(ImageNotFound, "create container", new.name.as_str(), message)
        })?;
        Ok((reference.clone(), image))
    }

    fn tag_unless_taken(&self, id: &str, tag: &str) -> EngineResult<()> {
        if self.image_id(tag)?.is_some() { Ok(()) } else { self.tag_image(id, tag) }
    }

    fn inspect_image(&self, image: &str) -> EngineResult<Option<Image>> {
        let target = format!("/images/{}/json", url::escape(image));
        let request = ApiRequest::get("inspect image", image, target);
        let reply = self.transport.call(&request)?;
        reply.check(&request, &[200, 404], &[(400, InvalidSpec)])?.json_if_found(&request)
    }

    /// Returns the name of the volume that holds the data of the anonymous volume `name`.
    fn volume_to_mount(&self, name: String) -> EngineResult<String> {
        let listed = self.legacy_volumes.listed.lock().get(&name).cloned();
        if let Some(legacy) = listed {
            // Make sure that the empty alias volume which points to the legacy volume still
            // exists, because `docker volume prune` removes it as unused.
            self.write_alias(&name, &legacy)?;
            return Ok(legacy);
        }
        let volume = self.inspect_volume(&name)?;
        Ok(volume.as_ref().and_then(Volume::alias_of).map_or(name, str::to_owned))
    }

    /// Returns the host directory with the data of the volume `name`, following an alias.
    pub(crate) fn volume_directory(&self, name: &str) -> EngineResult<Option<PathBuf>> {
        let name = self.volume_to_mount(name.to_owned())?;
        // Compare the names, because Podman can resolve a unique prefix of a volume name.
        let volume = self.inspect_volume(&name)?.filter(|volume| volume.name == name);
        let Some(volume) = volume else { return Ok(None) };
        let text = "its driver provides the data only while a container runs; remove its path \
             from spec.update.snapshot";
        let unavailable = || EngineError::new(InvalidSpec, "copy volume", name, text);
        volume.directory().map(|path| Some(path.into())).ok_or_else(unavailable)
    }

    /// Returns true if the volume `name` exists with settings that can mount a host path.
    pub(crate) fn volume_may_reach_host(&self, name: &str) -> EngineResult<bool> {
        let volume = self.inspect_volume(name)?.filter(|volume| volume.name == name);
        let Some(Volume { driver, options, .. }) = volume else { return Ok(false) };
        // Podman adds options of its own, such as `UID`.
        let mut options = options.unwrap_or_default();
        options.retain(|name, _| matches!(name.as_str(), "type" | "o" | "device"));
        Ok(policy::may_reach_host(driver.as_deref(), &options))
    }

    /// Creates aliases for the legacy volumes in `list`, the body of a container list response.
    /// Calls the engine only for a volume that has no alias yet.
    pub(super) fn adopt_legacy_volumes(&self, list: &[u8]) {
        self.adopt_volumes_of(serde_json::from_slice(list).unwrap_or_default());
    }

    /// Creates aliases for the legacy volumes of `containers`, which come from Podman's native
    /// list and so lack the names of their volumes. A damaged container's volumes stay unknown.
    pub(super) fn adopt_despite_damage(&self, containers: &[ContainerSummary]) {
        let mut ids: Vec<_> = containers.iter().map(|container| container.id.clone()).collect();
        ids.sort();
        if *self.legacy_volumes.listed_singly.lock() == ids {
            return self.write_missing_aliases();
        }
        let mut intact = Vec::new();
        for id in &ids {
            let filter = url::escape(&json!({"id": [id.as_str()]}).to_string());
            let target = format!("/containers/json?all=1&filters={filter}");
            let request = ApiRequest::get("list containers", "", target);
            match self.transport.get_json::<Vec<ListedMounts>>(&request) {
                Ok(listed) => intact.extend(listed),
                Err(error) if self.is_damage(&error) => {}
                Err(error) => return log::warn!("failed to look for legacy volumes: {error}"),
            }
        }
        self.adopt_volumes_of(intact);
        *self.legacy_volumes.listed_singly.lock() = ids;
    }

    fn adopt_volumes_of(&self, mut containers: Vec<ListedMounts>) {
        // During an update, each container of a workload has its own legacy volumes. Prefer
        // those of the running container, and then those of the newest one that has run.
        containers.sort_by_key(|one| (one.state == "running", one.state != "created", one.created));
        let mut found = BTreeMap::new();
        for ListedMounts { names, labels, mounts, .. } in containers {
            // Skip a container whose name differs from its instance label. It may have inherited
            // bargee's labels from an image that `docker commit` made, and its volumes are not the
            // workload's.
            let labels = labels.unwrap_or_default();
            let instance = labels.get(label::INSTANCE).map(String::as_str);
            if names.iter().flatten().any(|name| Some(name.trim_start_matches('/')) == instance) {
                found.extend(legacy_mounts(&labels, &mounts.unwrap_or_default()));
            }
        }
        for (name, legacy) in found {
            let known = self.legacy_volumes.listed.lock().insert(name.clone(), legacy.clone());
            if known.as_ref() != Some(&legacy) {
                self.legacy_volumes.without_alias.lock().insert(name, legacy);
            }
        }
        self.write_missing_aliases();
    }

    /// Writes the aliases that are still missing. A failure is only logged, so that containers can
    /// be removed on a full disk. The next list, removal or create tries again.
    pub(super) fn write_missing_aliases(&self) {
        let without_alias = &self.legacy_volumes.without_alias;
        let missing = without_alias.lock().clone();
        for (name, legacy) in missing {
            match self.write_alias(&name, &legacy) {
                Ok(()) => without_alias.lock().retain(|_, other| *other != legacy),
                Err(error) => {
                    log::warn!(
                        "failed to record that volume {legacy} holds the data of {name}; \
                         the data is kept, and the write is retried: {error}"
                    )
                }
            }
        }
    }

    /// Creates `name` as an empty volume whose label points to the volume `legacy`. Never
    /// replaces a volume that holds data.
    fn write_alias(&self, name: &str, legacy: &str) -> EngineResult<()> {
        if let Some(existing) = self.inspect_volume(name)? {
            if existing.alias_of().is_none_or(|current| current == legacy) {
                return Ok(());
            }
            self.delete_volume(name)?;
        }
        let body = json!({"Name": name, "Labels": {(label::ALIAS_OF): legacy}});
        let request = ApiRequest::post("create volume", name, "/volumes/create").json(body);
        self.transport.call(&request)?.check(&request, &[200, 201], &[]).map(drop)
    }

    /// Removes the legacy volume that `name` is an alias of, if there is one.
    pub(super) fn remove_aliased_volume(&self, name: &str) -> EngineResult<()> {
        if VolumeOrigin::parse(name).is_none() {
            return Ok(());
        }
        if let Some(legacy) = self.inspect_volume(name)?.as_ref().and_then(Volume::alias_of) {
            self.delete_volume(legacy)?;
        }
        self.legacy_volumes.listed.lock().remove(name);
        self.legacy_volumes.without_alias.lock().remove(name);
        Ok(())
    }

    pub(super) fn inspect_volume(&self, name: &str) -> EngineResult<Option<Volume>> {
        let target = format!("/volumes/{}", url::escape(name));
        let request = ApiRequest::get("inspect volume", name, target);
        self.transport.call(&request)?.json_if_found(&request)
    }

    /// Deletes the engine's volume `name`, without following an alias.
    pub(super) fn delete_volume(&self, name: &str) -> EngineResult<()> {
        self.transport.delete("remove volume", name, format!("/volumes/{}", url::escape(name)))
    }
}

/// Returns the paths at which a container has an anonymous volume or a legacy volume.
pub(super) fn paths(mounts: &[MountPoint]) -> Vec<String> {
    let mounts = mounts.iter().filter(|mount| {
        is_anonymous(&mount.name) || has_compose_name(&mount.name, &mount.destination)
    });
    mounts.map(|mount| normalize(&mount.destination)).collect()
}

/// Returns the legacy volumes of a container, by the name of the anonymous volume that each one
/// stands in for. The result is empty if the container is not bargee's.
pub(super) fn legacy_mounts(
    labels: &BTreeMap<String, String>,
    mounts: &[MountPoint],
) -> BTreeMap<String, String> {
    // Docker creates a volume for a relative `VOLUME` path even if another mount has the
    // absolute form of that path and hides the volume.
    let is_hidden = |mount: &MountPoint| {
        let path = normalize(&mount.destination);
        path != mount.destination && mounts.iter().any(|other| other.destination == path)
    };
    let legacy = mounts.iter().filter(|mount| has_random_name(&mount.name) && !is_hidden(mount));
    let with_name = |mount: &MountPoint| {
        let name = VolumeOwner::from_labels(labels)?.volume_name(&mount.destination);
        Some((name, mount.name.clone()))
    };
    legacy.filter_map(with_name).collect()
}
