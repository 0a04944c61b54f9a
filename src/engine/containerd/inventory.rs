//! Lists and removes containerd's images, and finds the containers that use each image and volume.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::client::{Client, Rpc};
use super::grpc::Code;
use super::wire::{Id, containerd, cri};
use super::{Containerd, convert};
use crate::domain::runtime::container::label;
use crate::domain::runtime::other_writers::{
    COMPOSE_PROJECT_LABEL, UnmanagedContainer, WritableMount,
};
use crate::domain::runtime::{
    EngineError, EngineErrorKind, EngineResult, ResourceUser, StoredImage, UserName,
};

const LIST_CONTAINERS: &str = "/containerd.services.containers.v1.Containers/List";

impl Containerd {
    /// Lists all images in containerd. Never returns a partial list.
    pub(crate) fn images(&self) -> EngineResult<Vec<StoredImage>> {
        let mut stored = Vec::new();
        for image in list(&self.client)? {
            // The CRI only reports an image's build time in the status of a single image.
            let Some(status) = self.client.image_status(&image.id)? else { continue };
            let tags =
                if image.repo_tags.is_empty() { image.repo_digests } else { image.repo_tags };
            let (id, size_bytes, created_ms) = (image.id, image.size, status.created_ms);
            stored.push(StoredImage { id, tags, size_bytes, created_ms });
        }
        Ok(stored)
    }

    /// Returns the references by digest of the image with this ID.
    pub(crate) fn repo_digests(&self, id: &str) -> EngineResult<Vec<String>> {
        let image = list(&self.client)?.into_iter().find(|image| image.id == id);
        Ok(image.map(|image| image.repo_digests).unwrap_or_default())
    }

    /// Removes an image and all its tags from containerd. Succeeds if the image does not exist.
    pub(crate) fn remove_image(&self, image: &StoredImage) -> EngineResult<()> {
        let rpc = Rpc::write("remove image", &image.id, "/runtime.v1.ImageService/RemoveImage");
        let image = Some(cri::ImageSpec { image: image.id.clone() });
        self.client.request(&rpc, &cri::ImageRequest { image, verbose: false })
    }

    /// Removes the image with this reference. Fails with `Conflict` if the image is in use or has
    /// other tags, because the CRI checks neither.
    pub(crate) fn remove_unused_image(&self, name: &str) -> EngineResult<()> {
        let Some(id) = self.client.image_status(name)?.map(|image| image.id) else { return Ok(()) };
        let has_other_tags = |image: &cri::Image| image.id == id && image.repo_tags.len() > 1;
        if list(&self.client)?.iter().any(has_other_tags)
            || self.resource_users()?.iter().any(|user| user.image == id)
        {
            let text = "the image is in use or has other tags";
            return Err(EngineError::new(EngineErrorKind::Conflict, "remove image", name, text));
        }
        self.remove_image(&StoredImage { id, ..StoredImage::default() })
    }

    /// Lists everything that uses an image or volume in containerd. This includes all containers
    /// and sandboxes in the CRI's namespace, and containerd itself, which needs the sandbox image.
    pub(crate) fn resource_users(&self) -> EngineResult<Vec<ResourceUser>> {
        let rpc = Rpc::read("list all containers", "", LIST_CONTAINERS);
        let all: containerd::ListContainersResponse = self.client.request(&rpc, &())?;
        // Prefer the image ID from the CRI. The native container record only has an image name,
        // which may refer to a newer image by now.
        let cri_containers = self.client.list_containers(None)?.into_iter();
        let ids: BTreeMap<_, _> = cri_containers.map(|item| (item.id, item.image_ref)).collect();
        let images = list(&self.client)?;
        let by_name = |name: &String| {
            let has_name = |image: &&cri::Image| {
                image.id == *name
                    || image.repo_tags.contains(name)
                    || image.repo_digests.contains(name)
            };
            images.iter().find(has_name).map(|image| image.id.clone()).unwrap_or_default()
        };
        let anonymous_volumes = self.anonymous_volume_dirs()?;
        let volume_at = |source: &String| {
            self.dirs.volume_at(source).or_else(|| anonymous_volumes.as_ref()?.volume_at(source))
        };
        let mut users = Vec::new();
        for container in all.containers {
            let image = ids.get(&container.id).cloned();
            let image = image.unwrap_or_else(|| by_name(&container.image));
            let mounts = mounts(&rpc, &container)?;
            let volumes = mounts.iter().filter_map(|mount| volume_at(&mount.source)).collect();
            users.push(ResourceUser { name: convert::user_name(&container), image, volumes });
        }
        let sandbox_image_id = match self.client.settings()?.sandbox_image {
            unset if unset.is_empty() => None,
            image => self.client.image_status(&image)?.map(|image| image.id),
        };
        users.extend(
            system_images(&images, sandbox_image_id).into_iter().map(|image| ResourceUser {
                name: UserName::Containerd,
                image,
                volumes: Vec::new(),
            }),
        );
        Ok(users)
    }

    /// Lists the containers that have a live task and no bargee labels. Covers all namespaces,
    /// because nerdctl and Docker have their own.
    pub(crate) fn unmanaged_containers(&self) -> EngineResult<Vec<UnmanagedContainer>> {
        let method = "/containerd.services.namespaces.v1.Namespaces/List";
        let all: containerd::ListNamespacesResponse =
            self.client.request(&Rpc::read("list namespaces", "", method), &())?;
        let filters = vec![format!(r#"labels."{}"~="^$""#, label::UID)];
        let unlabeled = containerd::FilterRequest { filters };
        let mut found = Vec::new();
        for containerd::Namespace { name: namespace } in &all.namespaces {
            let rpc = Rpc { namespace, ..Rpc::read("list all containers", "", LIST_CONTAINERS) };
            let listed: containerd::ListContainersResponse =
                self.client.request(&rpc, &unlabeled)?;
            for container in &listed.containers {
                if let UserName::Container(name) = convert::user_name(container)
                    && has_live_task(&self.client, namespace, &container.id)?
                {
                    let writable = mounts(&rpc, container)?.into_iter();
                    let writable = writable.filter(|it| !it.options.iter().any(|one| one == "ro"));
                    let mounts = writable.map(|Mount { source, destination: target, .. }| {
                        WritableMount { volume: self.dirs.volume_at(&source), source, target }
                    });
                    found.push(UnmanagedContainer {
                        name: container.labels.get("nerdctl/name").cloned().unwrap_or(name),
                        compose_project: container.labels.get(COMPOSE_PROJECT_LABEL).cloned(),
                        mounts: mounts.collect(),
                    });
                }
            }
        }
        Ok(found)
    }
}

fn list(client: &Client) -> EngineResult<Vec<cri::Image>> {
    let rpc = Rpc::read("list images", "", "/runtime.v1.ImageService/ListImages");
    Ok(client.request::<cri::ListImagesResponse>(&rpc, &())?.images)
}

/// Returns the IDs of the images that containerd itself needs. containerd 2 identifies the sandbox
/// image only by pinning it, while containerd 1.6 has no pins and reports it in its configuration.
fn system_images(images: &[cri::Image], sandbox_image_id: Option<String>) -> BTreeSet<String> {
    let pinned = images.iter().filter(|image| image.pinned).map(|image| image.id.clone());
    pinned.chain(sandbox_image_id).collect()
}

/// Returns true if the container `id` has a task whose process has not exited.
fn has_live_task(client: &Client, namespace: &str, id: &str) -> EngineResult<bool> {
    let method = "/containerd.services.tasks.v1.Tasks/Get";
    let rpc = Rpc { namespace, ..Rpc::read("inspect container", id, method) };
    match client.call::<containerd::GetTaskResponse>(&rpc, &Id { id: id.to_owned() })? {
        Ok(task) => Ok(task.process.is_some_and(|task| task.status != containerd::TASK_STOPPED)),
        Err(status) if status.code == Code::NotFound => Ok(false),
        Err(status) => Err(rpc.status_error(EngineErrorKind::Transient, status)),
    }
}

/// A mount in a container's OCI spec.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Mount {
    source: String,
    destination: String,
    options: Vec<String>,
}

/// Returns all mounts of a container that the call `rpc` has listed.
fn mounts(rpc: &Rpc, container: &containerd::Container) -> EngineResult<Vec<Mount>> {
    #[derive(Deserialize, Default)]
    #[serde(default)]
    struct Spec {
        mounts: Vec<Mount>,
    }
    let Some(spec) = &container.spec else { return Ok(Vec::new()) };
    serde_json::from_slice::<Spec>(&spec.value).map(|spec| spec.mounts).map_err(|error| {
        let message = format!("failed to read the mounts of container {}: {error}", container.id);
        rpc.error(EngineErrorKind::InvalidResponse, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_images_are_pinned_or_configured() {
        let image = |id: &str, pinned| cri::Image { id: id.into(), pinned, ..Default::default() };
        let images = [image("app", false), image("pause", true)];
        let needed = BTreeSet::from(["pause".to_owned()]);
        assert_eq!(system_images(&images, None), needed);
        assert_eq!(system_images(&images, Some("pause".to_owned())), needed);
        assert_eq!(system_images(&images[..1], Some("pause".to_owned())), needed);
    }
}
