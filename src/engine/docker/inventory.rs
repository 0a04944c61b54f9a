//! Lists, loads and removes Docker or Podman images, lists and removes volumes, and finds the
//! containers that use them.

use std::collections::BTreeMap;
use std::io::Read;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::anonymous_volumes::{self, Volume};
use super::transport::{ApiRequest, TimeoutClass};
use super::wire::{MountPoint, PullLine};
use super::{Docker, url};
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, Transient};
use crate::domain::runtime::{
    EngineError, EngineResult, OwnerLabels, ResourceUser, StoredImage, StoredVolume, UserName,
    inventory,
};

/// One entry in the response of `GET /images/json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
    repo_tags: Option<Vec<String>>,
    repo_digests: Option<Vec<String>>,
    /// The image's build time in Unix seconds, or a negative number if unknown.
    created: i64,
    size: u64,
}

/// The response of `GET /volumes`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Volumes {
    volumes: Option<Vec<Volume>>,
}

/// One entry in the response of `GET /containers/json`. It is parsed strictly, because skipping a
/// container could make its image look unused.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container<M = MountPoint> {
    id: String,
    names: Option<Vec<String>>,
    #[serde(rename = "ImageID")]
    image_id: String,
    labels: Option<BTreeMap<String, String>>,
    mounts: Option<Vec<M>>,
}

impl Docker {
    /// Lists all of the engine's images. Never returns a partial list.
    pub(crate) fn images(&self) -> EngineResult<Vec<StoredImage>> {
        Ok(self.list_images()?.into_iter().map(to_stored_image).collect())
    }

    fn list_images(&self) -> EngineResult<Vec<Image>> {
        let request = ApiRequest::get("list images", "", "/images/json");
        let list = || self.transport.get_json::<Option<Vec<Image>>>(&request);
        let images = match list() {
            // Podman fails if an image is removed while it builds the list.
            Err(error) if self.is_podman() && error.message.contains("image not known") => list(),
            images => images,
        };
        Ok(images?.unwrap_or_default())
    }

    /// Returns the references by digest of the image with this ID.
    pub(crate) fn repo_digests(&self, id: &str) -> EngineResult<Vec<String>> {
        let image = self.list_images()?.into_iter().find(|image| image.id == id);
        Ok(image.and_then(|image| image.repo_digests).unwrap_or_default())
    }

    /// Removes an image and all its tags. Succeeds if the image does not exist, and fails with
    /// `Conflict` if it is in use.
    pub(crate) fn remove_image(&self, image: &StoredImage) -> EngineResult<()> {
        // Remove each tag first. Removing an image with several tags by ID requires `force`, which
        // would also remove an image that a stopped container uses.
        image.tags.iter().chain([&image.id]).try_for_each(|name| self.remove_unused_image(name))
    }

    /// Removes one name of an image, and the image itself if that was its last name. Fails with
    /// `Conflict` if the image is in use.
    pub(crate) fn remove_unused_image(&self, name: &str) -> EngineResult<()> {
        self.transport.delete("remove image", name, format!("/images/{}", url::escape(name)))
    }

    /// Uploads an image archive to the engine and returns the names of the loaded images. See
    /// [`Engine::load_images`](crate::engine::Engine::load_images) for the errors.
    pub(crate) fn load_images(&self, archive: &mut dyn Read) -> EngineResult<Vec<String>> {
        let request = ApiRequest::post("load images", "", "/images/load?quiet=1")
            .with_timeout_class(TimeoutClass::Archive);
        // Check the image archive's format before uploading it, because the engine reports an
        // invalid archive like an internal error.
        let mut header = Vec::new();
        if let Err(error) = archive.take(TAR_BLOCK_BYTES).read_to_end(&mut header) {
            return Err(request.error(InvalidSpec, format!("the upload was interrupted: {error}")));
        }
        if !may_be_archive(&header) {
            let message = "the upload is not an image archive; create one with `docker save`";
            return Err(request.error(InvalidSpec, message));
        }
        let archive = &mut header.as_slice().chain(archive);
        let reply = self.transport.upload(&request, archive, &self.cancel_set)?;
        let reply = reply.check(&request, &[200], &[]).map_err(keep_load_cause)?;
        // Docker sends status 200 before it reads the uploaded image archive, so errors appear in
        // the response body.
        let lines = reply.body.split(|byte| *byte == b'\n');
        let lines = lines.filter_map(|line| serde_json::from_slice::<PullLine>(line).ok());
        let mut names: Vec<String> = Vec::new();
        for line in lines {
            if let Some(message) = line.failure() {
                return Err(request.error(Transient, message));
            }
            // The containerd image store keeps an image that it failed to unpack, and reports
            // success. The image would fail only when a container is created.
            if line.stream.starts_with("Error unpacking image ") {
                if let Some(id) = names.last().filter(|name| name.starts_with("sha256:")) {
                    // If this fails, the image is left to garbage collection.
                    let _ = self.remove_unused_image(id);
                }
                return Err(request.error(Transient, line.stream.trim()));
            }
            names.extend(loaded_images(&line.stream));
        }
        Ok(names)
    }

    /// Lists the engine's volumes that have bargee's naming scheme. Never returns a partial list.
    pub(crate) fn volumes(&self) -> EngineResult<Vec<StoredVolume>> {
        let request = ApiRequest::get("list volumes", "", "/volumes");
        let all = self.transport.get_json::<Volumes>(&request)?.volumes.unwrap_or_default();
        let ours = all.iter().filter(|volume| inventory::volume_parts(&volume.name).is_some());
        let stored = |volume: &Volume| {
            let aliased = volume.alias_of().and_then(|name| all.iter().find(|v| v.name == name));
            let path = aliased.unwrap_or(volume).mountpoint.clone();
            StoredVolume { name: volume.name.clone(), path }
        };
        Ok(ours.map(stored).collect())
    }

    /// Returns the engine's volume with exactly this name, if there is one.
    pub(crate) fn find_volume(&self, name: &str) -> EngineResult<Option<StoredVolume>> {
        // Compare the names, because Podman can resolve a unique prefix of a volume name.
        let volume = self.inspect_volume(name)?.filter(|volume| volume.name == name);
        Ok(volume.map(|volume| StoredVolume { name: volume.name, path: volume.mountpoint }))
    }

    /// Removes a volume. Succeeds if the volume does not exist, and fails with `Conflict` if it is
    /// in use.
    pub(crate) fn remove_volume(&self, name: &str) -> EngineResult<()> {
        self.remove_aliased_volume(name)?;
        self.delete_volume(name)
    }

    /// Lists all containers, including those that are not bargee's, with the image and volumes that
    /// each one uses.
    pub(crate) fn resource_users(&self) -> EngineResult<Vec<ResourceUser>> {
        let request = ApiRequest::get("list all containers", "", "/containers/json?all=1");
        let containers: Option<Vec<Container>> = match self.transport.get_json(&request) {
            Err(error) if self.is_damage(&error) => Some(self.containers_despite_damage()?),
            other => other?,
        };
        Ok(containers.unwrap_or_default().into_iter().map(to_resource_user).collect())
    }

    /// Lists all Podman containers while a damaged one makes the Docker-compatible list fail.
    /// Podman's native list does not name volumes, so it is filtered once for each volume.
    fn containers_despite_damage(&self) -> EngineResult<Vec<Container>> {
        let list = |filter: Value| {
            let filter = url::escape(&filter.to_string());
            let target = format!("/libpod/containers/json?all=1&filters={filter}");
            let request = ApiRequest::get("list all containers", "", target);
            self.transport.get_json::<Vec<Container<IgnoredAny>>>(&request)
        };
        let convert = |Container { id, names, image_id, labels, .. }: Container<IgnoredAny>| {
            Container { id, names, image_id: format!("sha256:{image_id}"), labels, mounts: None }
        };
        let mut containers: Vec<Container> = list(json!({}))?.into_iter().map(convert).collect();
        for volume in self.volumes()? {
            let users = list(json!({"volume": [volume.name]}))?;
            for container in &mut containers {
                if users.iter().any(|user| user.id == container.id) {
                    let mount = MountPoint { name: volume.name.clone(), ..MountPoint::default() };
                    container.mounts.get_or_insert_default().push(mount);
                }
            }
        }
        Ok(containers)
    }
}

fn to_stored_image(image: Image) -> StoredImage {
    // Docker 24 and earlier report a `<none>` placeholder for an image without a name.
    let named = |names: Option<Vec<String>>| {
        let names = names.unwrap_or_default().into_iter();
        names.filter(|name| !name.starts_with("<none>")).collect::<Vec<_>>()
    };
    let tags = named(image.repo_tags);
    StoredImage {
        id: image.id,
        tags: if tags.is_empty() { named(image.repo_digests) } else { tags },
        size_bytes: image.size,
        created_ms: u64::try_from(image.created).unwrap_or(0).saturating_mul(1_000),
    }
}

const TAR_BLOCK_BYTES: u64 = 512;

/// Returns true if the data starts like a tar archive, or like a gzip, bzip2, xz or zstd stream,
/// which engines decompress.
fn may_be_archive(header: &[u8]) -> bool {
    let compression_magics: [&[u8]; 4] = [b"\x1f\x8b", b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd"];
    header.get(257..262) == Some(b"ustar")
        || compression_magics.iter().any(|magic| header.starts_with(magic))
}

/// Reduces Podman's error for a load, which lists a failure for each archive format that it tried,
/// to a failure that has nothing to do with the format.
fn keep_load_cause(error: EngineError) -> EngineError {
    let causes = ["no space left on device", "uses a different top layer"];
    let cause = error.message.split(" * ").find(|it| causes.iter().any(|cause| it.contains(cause)));
    EngineError { message: cause.unwrap_or(&error.message).trim().into(), ..error }
}

/// Extracts the image names or IDs from a `Loaded image` line of Docker's image load response,
/// which has no structured field for them. Podman lists all names on one line.
fn loaded_images(line: &str) -> impl Iterator<Item = String> {
    let names =
        ["Loaded image: ", "Loaded image ID: "].iter().find_map(|prefix| line.strip_prefix(prefix));
    names.into_iter().flat_map(|names| names.trim().split(',')).map(str::to_owned)
}

fn to_resource_user(container: Container) -> ResourceUser {
    let labels = container.labels.unwrap_or_default();
    let name = match OwnerLabels::read(|name| labels.get(name).map(String::as_str)) {
        Some(owner) => UserName::Workload(owner.key),
        None => {
            let names = container.names.unwrap_or_default();
            let name = names.first().map_or(&*container.id, |name| name.trim_start_matches('/'));
            UserName::Container(name.to_owned())
        }
    };
    let mounts = container.mounts.unwrap_or_default();
    let aliases = anonymous_volumes::legacy_mounts(&labels, &mounts).into_keys();
    let volumes = mounts.into_iter().map(|mount| mount.name).filter(|name| !name.is_empty());
    ResourceUser { name, image: container.image_id, volumes: volumes.chain(aliases).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untagged_image_is_named_by_digest_if_it_has_one() {
        let image = |tags: &str, digests: &str| {
            let text = format!(
                r#"{{"Id":"sha256:1","RepoTags":{tags},"RepoDigests":{digests},"Created":-1,
                "Size":7,"Labels":null}}"#
            );
            to_stored_image(serde_json::from_str(&text).unwrap())
        };
        let none = (r#"["<none>:<none>"]"#, r#"["<none>@<none>"]"#);
        assert_eq!(image(r#"["a:1","b:2"]"#, r#"["a@sha256:5"]"#).tags, ["a:1", "b:2"]);
        assert_eq!(image("null", r#"["a@sha256:5"]"#).tags, ["a@sha256:5"]);
        assert_eq!(
            image(none.0, none.1),
            StoredImage { id: "sha256:1".into(), size_bytes: 7, ..StoredImage::default() }
        );
    }

    #[test]
    fn parses_loaded_image_names_and_ids() {
        let parse = |line: &str| loaded_images(line).collect::<Vec<_>>();
        assert_eq!(parse("Loaded image: shop/web:1\n"), ["shop/web:1"]);
        assert_eq!(
            parse("Loaded image: docker.io/a:1,docker.io/b:1"),
            ["docker.io/a:1", "docker.io/b:1"]
        );
        assert_eq!(parse("Loaded image ID: sha256:0a\n"), ["sha256:0a"]);
        assert!(parse("The image a:1 already exists, renaming the old one\n").is_empty());
    }

    #[test]
    fn failed_podman_load_reports_only_its_cause() {
        let kept = |text: &str| keep_load_cause(EngineError::new(Transient, "load", "", text));
        let formats = "payload does not match any of the supported image formats:\n * oci: no";
        let cause = "docker-archive: writing blob: no space left on device";
        assert_eq!(kept(&format!("{formats}\n * {cause}\n * dir: no")).message, cause);
        assert_eq!(kept(formats).message, formats);
    }

    #[test]
    fn container_without_image_id_is_an_error() {
        let parsed = |text: &str| serde_json::from_str::<Container>(text).map(to_resource_user);
        let complete = r#"{"Id":"c1","Names":["/pg"],"ImageID":"i","Labels":null,
            "Mounts":[{"Type":"bind"},{"Type":"volume","Name":"v"}]}"#;
        let user = parsed(complete).unwrap();
        assert_eq!((user.name, &*user.image), (UserName::Container("pg".into()), "i"));
        assert_eq!(user.volumes, ["v"]);
        assert!(parsed(r#"{"Id":"c1","Names":["/pg"]}"#).is_err());
    }
}
