//! Decides which image tags a coordinator resolves, for a deploy and for `update.poll`, so that all
//! nodes run the same digest. `cluster::coordinator::tags` makes the requests.

use std::collections::BTreeMap;

use super::secrets;
use super::status::ClusterCondition;
use super::view::ClusterView;
use crate::domain::cluster::desired::{
    ClusterDocuments, ClusterRegistry, ClusterWorkload, ParsedWorkload,
};
use crate::domain::cluster::image::{PinnedImage, SkipReason};
use crate::domain::ids::{WorkloadKey, format_names};
use crate::domain::spec::image_ref::{host_of, normalize};
use crate::domain::spec::{
    Digest, Password, PullPolicy, Registry, Secret, SecretDocument, WorkloadManifest,
};
use crate::domain::time::Millis;

/// A question to a registry: which image does a tag name?
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TagLookup {
    /// The image reference in its full form.
    pub image: String,
    /// The cluster's Registry for the image's host, if it has one.
    pub registry: Option<Registry>,
    /// True if the answer needs [`PinnedImage::created_ms`], which costs further requests.
    pub needs_age: bool,
    /// The digests whose age is not needed, because an earlier poll has seen them.
    pub known: Vec<Digest>,
}

/// The answers to the [`TagLookup`]s of a deploy, by [`TagLookup::image`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ResolvedTags(pub BTreeMap<String, Result<PinnedImage, String>>);

impl ResolvedTags {
    /// Returns the answer for the image of `manifest`, unless that has no tag to resolve.
    pub fn get(&self, manifest: &WorkloadManifest) -> Option<&Result<PinnedImage, String>> {
        self.0.get(&tag_of(manifest)?)
    }

    /// Returns a warning for each tag of the `applied` workloads that could not be resolved.
    pub(super) fn warnings(&self, applied: &[(ClusterWorkload, &WorkloadManifest)]) -> Vec<String> {
        let mut failed = BTreeMap::<_, Vec<_>>::new();
        for (workload, manifest) in applied {
            if let Some(Err(error)) = self.get(manifest) {
                let group = (&manifest.spec.image, error, workload.pinned.is_some());
                failed.entry(group).or_default().push(manifest.key.to_string());
            }
        }
        let warnings = failed.iter().map(|((image, error, is_pinned), keys)| {
            let keys = format_names(keys);
            let outcome = match is_pinned {
                true => format!("the digest of {keys} stays as it is"),
                false => format!("each node of {keys} resolves the tag itself"),
            };
            format!("the coordinator failed to resolve {image}, so {outcome}: {error}")
        });
        warnings.collect()
    }
}

/// Returns the full reference of a manifest's image, if that is pulled by tag.
fn tag_of(manifest: &WorkloadManifest) -> Option<String> {
    let spec = &manifest.spec;
    (spec.pull != PullPolicy::Never && !spec.image.contains('@')).then(|| normalize(&spec.image))
}

/// Returns one lookup for each tag in `documents`, whose registries and secrets count as deployed
/// already.
pub fn for_deploy(view: &ClusterView, documents: &ClusterDocuments) -> Vec<TagLookup> {
    let mut needs_age = BTreeMap::<String, bool>::new();
    for manifest in documents.workloads.iter().map(|document| &document.manifest) {
        if let Some(image) = tag_of(manifest) {
            *needs_age.entry(image).or_default() |= manifest.spec.update.poll.is_some();
        }
    }
    let mut registries: BTreeMap<_, _> = view.registries().iter().collect();
    registries.extend(documents.registries.iter().map(|registry| (&registry.name, registry)));
    let lookups = needs_age.into_iter().map(|(image, needs_age)| {
        let registry = registries.values().find(|registry| registry.host == host_of(&image));
        let registry = registry.map(|registry| with_password(view, registry, &documents.secrets));
        TagLookup { image, registry, needs_age, known: Vec::new() }
    });
    lookups.collect()
}

/// Returns true if the lookups for `documents` could send a stored secret to a registry that the
/// cluster does not send it to yet.
pub fn redirects_secret(view: &ClusterView, documents: &ClusterDocuments) -> bool {
    documents.registries.iter().any(|new| {
        let Some((key, _)) = new.secret_ref() else { return false };
        let is_same = |old: &ClusterRegistry| {
            (&old.host, &old.ca, old.insecure) == (&new.host, &new.ca, new.insecure)
                && old.secret_ref().is_some_and(|(known, _)| known == key)
        };
        documents.secrets.iter().all(|secret| secret.key != *key)
            && !view.registries().values().any(is_same)
    })
}

/// Returns the lookup for a poll of the workload's tag.
pub(super) fn for_poll(view: &ClusterView, workload: &ParsedWorkload) -> Option<TagLookup> {
    let (stored, image) = (&workload.stored, tag_of(&workload.manifest)?);
    let registry = view.registries().values().find(|registry| registry.host == host_of(&image));
    let skipped = stored.poll.skipped.as_ref().map(|(digest, _)| digest);
    let known = stored.digest().into_iter().chain(skipped).cloned().collect();
    let registry = registry.map(|registry| with_password(view, registry, &[]));
    Some(TagLookup { image, registry, needs_age: true, known })
}

/// Returns `registry` with the value of the secret that holds its password, if that exists. The
/// `new` secrets take precedence over the stored ones.
fn with_password(
    view: &ClusterView,
    registry: &ClusterRegistry,
    new: &[SecretDocument],
) -> Registry {
    let mut registry = Registry::from(registry);
    if let Some(login) = &mut registry.login
        && let Password::Secret { name: key, .. } = login.password.clone()
    {
        let new = new.iter().find(|document| document.key == key).map(|it| it.value.clone());
        let value = new.or_else(|| secrets::current_value(view, &key));
        let text = value.and_then(|value| value.reveal_text().map(Secret::new));
        login.password = text.map_or(Password::Secret { name: key, version: None }, Password::Text);
    }
    registry
}

/// Returns the workload's `update.poll`, or `None` if its tag is not polled now.
pub(super) fn poll_interval(workload: &ParsedWorkload) -> Option<Millis> {
    let stored = &workload.stored;
    let is_active = stored.deletion.is_none() && stored.one_off.is_none() && !stored.rollout.paused;
    workload.manifest.spec.update.poll.filter(|_| is_active)
}

/// Returns the conditions that say which of `workloads` do not follow their tags.
pub fn conditions<'a>(
    workloads: impl IntoIterator<Item = &'a ParsedWorkload>,
) -> impl Iterator<Item = ClusterCondition> {
    let (mut failing, mut older, mut cause) = (Vec::<WorkloadKey>::new(), Vec::new(), None);
    for workload in workloads.into_iter().filter(|it| poll_interval(it).is_some()) {
        let (key, state) = (&workload.manifest.key, &workload.stored.poll);
        if let Some(error) = &state.error {
            failing.push(key.clone());
            cause.get_or_insert_with(|| error.clone());
        }
        if matches!(state.skipped, Some((_, SkipReason::Older))) {
            older.push(key.clone());
        }
    }
    let paused = cause.map(|cause| ClusterCondition::PollingPaused(failing, cause));
    let refused = (!older.is_empty()).then_some(ClusterCondition::OlderImageRefused(older));
    paused.into_iter().chain(refused)
}
