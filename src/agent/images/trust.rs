//! Enforces the trust policy. A pull verifies the signature and records the signer with the image's
//! ID. Every container is then created from an ID with such a record, so that neither a boot nor a
//! restart needs the registry, and no tag on the device decides what runs.
//!
//! On Podman, an ID proves only the configuration, so each create also checks that the image is not
//! [forged](Engine::is_forged). That result is never recorded, because a forgery can take the ID
//! whenever the real image is absent.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::origins;
use crate::agent::{AgentContext, inventory};
use crate::config::Config;
use crate::domain::ids::{ImageId, WorkloadKey};
use crate::domain::protocol::{CreateRequest, NewContainer};
use crate::domain::runtime::inventory::users_of_image;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, PullErrorReason};
use crate::domain::spec::image_ref::{repository_of, with_digest};
use crate::domain::spec::trust::{PublicKey, Signer, TrustPolicy, TrustRule};
use crate::domain::spec::{PullPolicy, Spec};
use crate::engine::Engine;
use crate::limits;
use crate::registry::signature::{self, Verdict};
use crate::registry::{Repository, ResolvedImage};
use crate::store::Requester;

/// Reads the keys of `images.trust`. Returns the policy, and an error for each key that it lacks.
/// Such a key verifies nothing, but does not keep the deployed workloads from starting.
pub fn read_policy(config: &Config) -> (TrustPolicy, Vec<String>) {
    let (mut policy, mut errors) = (TrustPolicy::default(), Vec::new());
    let mut read = |path: &PathBuf| {
        let describe = |error| format!("images.trust: failed to read {}: {error}", path.display());
        read_key(path).map_err(|error| errors.push(describe(error))).ok()
    };
    for (prefix, rule) in &config.images.trust.value {
        let rule = match rule {
            TrustRule::Allow => TrustRule::Allow,
            TrustRule::Reject => TrustRule::Reject,
            TrustRule::SignedBy(files) => {
                TrustRule::SignedBy(files.iter().filter_map(&mut read).collect())
            }
        };
        policy.0.insert(prefix.clone(), rule);
    }
    (policy, errors)
}

/// Like [`read_policy`], but logs the errors.
pub fn load_policy(config: &Config) -> TrustPolicy {
    let (policy, errors) = read_policy(config);
    errors.iter().for_each(|error| log::error!("{error}; the key is not trusted"));
    policy
}

fn read_key(path: &Path) -> Result<PublicKey, String> {
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(limits::PUBLIC_KEY_BYTES).read_to_string(&mut text))
        .map_err(|error| error.to_string())?;
    let expected = "expected one ECDSA P-256 public key in PEM format, such as cosign.pub";
    PublicKey::from_pem(&text).ok_or_else(|| expected.to_owned())
}

fn rule_for(context: &AgentContext, image: &str) -> TrustRule {
    context.trust_policy.lock().rule_for(image).clone()
}

fn not_trusted(image: &str, text: String) -> EngineError {
    EngineError::pull(PullErrorReason::NotTrusted, image, text)
}

/// Returns the keys of which one must have signed `image`, or `None` if it needs no signature.
fn required_keys(context: &AgentContext, image: &str) -> EngineResult<Option<Vec<PublicKey>>> {
    let problem = match rule_for(context, image) {
        TrustRule::Allow => return Ok(None),
        TrustRule::SignedBy(keys) if !keys.is_empty() => return Ok(Some(keys)),
        TrustRule::SignedBy(_) => "has no readable key for",
        TrustRule::Reject => "rejects",
    };
    Err(not_trusted(
        image,
        format!("this device's images.trust {problem} {}", repository_of(image)),
    ))
}

/// Returns true if a pull of `image` must be verified. Fails if no signature could help.
pub fn requires_signature(context: &AgentContext, image: &str) -> EngineResult<bool> {
    Ok(required_keys(context, image)?.is_some())
}

/// Verifies the signature of the index or the platform's manifest, and returns its signer. Returns
/// `None` if `image` needs no signature. `staged` is the signer that an unfinished pull of the image
/// has verified, and counts only while the policy has its key.
///
/// # Errors
/// `NotTrusted`, or the registry's error if a signature may exist that could not be read.
pub fn verify(
    context: &AgentContext,
    repository: &mut Repository,
    image: &str,
    resolved: &ResolvedImage,
    staged: Option<&Signer>,
) -> EngineResult<Option<Signer>> {
    let Some(keys) = required_keys(context, image)? else { return Ok(None) };
    let mut subjects = vec![&resolved.digest, &resolved.manifest.descriptor.digest];
    subjects.dedup();
    let was_verified = |signer: &Signer| {
        let table = context.origins.table();
        staged == Some(signer)
            || table
                .iter()
                .any(|it| it.digest == resolved.digest && it.signer.as_ref() == Some(signer))
    };
    if let Some(signer) = keys.iter().map(PublicKey::signer).find(was_verified) {
        return Ok(Some(signer));
    }
    let verdict = signature::verify(repository, &subjects, &keys);
    let problem = match verdict.map_err(|error| error.into_engine_error(image))? {
        Verdict::SignedBy(signer) => return Ok(Some(signer)),
        Verdict::Unsigned => "has no signature",
        Verdict::NoMatch => "has only signatures of other keys or for other content",
    };
    let advice = "sign it with a key in this device's images.trust";
    Err(not_trusted(image, format!("{advice} ({} {problem})", resolved.digest)))
}

/// Returns true if a new revision that names `image` may run the image `id`.
fn is_trusted(context: &AgentContext, image: &str, id: &str) -> bool {
    let rule = rule_for(context, image);
    context.origins.table().is_trusted(id, &rule)
}

/// Returns true if the policy restricts `image`, and the image `id` is forged.
fn is_forged(context: &AgentContext, engine: &Engine, image: &str, id: &str) -> EngineResult<bool> {
    Ok(rule_for(context, image) != TrustRule::Allow && engine.is_forged(id)?)
}

/// Removes the image `id` if it is a forgery of `image`, which could not be stored next to it.
/// Returns true if it did.
///
/// # Errors
/// `NotTrusted` if a container uses the forgery.
pub fn remove_forgery(
    context: &AgentContext,
    engine: &Engine,
    image: &str,
    id: &str,
) -> EngineResult<bool> {
    if !is_forged(context, engine, image, id)? {
        return Ok(false);
    }
    if let Some(user) = users_of_image(id, &engine.resource_users()?).first() {
        let advice = format!("remove {user}, which uses a forged image with the same ID ({id})");
        return Err(not_trusted(image, advice));
    }
    log::warn!("removing a forgery of {image}: the layers of {id} do not match that ID");
    for forgery in engine.images()?.iter().filter(|stored| stored.id == id) {
        inventory::remove(context, forgery, Requester::Agent)?;
    }
    Ok(true)
}

/// Returns the ID of `image` if it is on the device and a new revision may run it.
pub fn trusted_id(
    context: &AgentContext,
    engine: &Engine,
    image: &str,
) -> EngineResult<Option<String>> {
    let Some(id) = origins::image_id(context, engine, image)? else { return Ok(None) };
    Ok((is_trusted(context, image, &id) && !is_forged(context, engine, image, &id)?).then_some(id))
}

/// Returns the ID of the image `reference`, from which a new revision of `spec` is created.
///
/// # Errors
/// `ImageNotFound` if the image is missing or a pull could verify it, and otherwise `NotTrusted`.
pub fn find_image(
    context: &AgentContext,
    engine: &Engine,
    spec: &Spec,
    reference: &str,
) -> EngineResult<String> {
    let missing = || not_found(spec, "the image is not present on this device");
    let id = origins::image_id(context, engine, reference)?.ok_or_else(missing)?;
    if is_forged(context, engine, &spec.image, &id)? {
        let advice = format!(
            "allow a pull, or load it again after removing the forgery with `podman rmi {id}`"
        );
        return Err(refuse(spec, "the image on this device is forged", &advice));
    }
    require_trusted(context, spec, id)
}

fn require_trusted(context: &AgentContext, spec: &Spec, id: String) -> EngineResult<String> {
    if is_trusted(context, &spec.image, &id) {
        return Ok(id);
    }
    let advice = "load it with `bargee image load --trust`, or sign it and allow a pull";
    Err(refuse(spec, "the image on this device is not verified", advice))
}

/// Returns the error for an image that may not run. It causes a pull, if `spec` allows one.
fn refuse(spec: &Spec, problem: &str, advice: &str) -> EngineError {
    if spec.pull != PullPolicy::Never {
        return not_found(spec, problem);
    }
    EngineError { call: "find image", ..not_trusted(&spec.image, advice.to_owned()) }
}

fn not_found(spec: &Spec, text: &str) -> EngineError {
    EngineError::new(EngineErrorKind::ImageNotFound, "find image", spec.image.as_str(), text)
}

/// Decides which image `new` is created from. Fails like [`find_image`], except that a revision
/// that `is_deployed` keeps its image whatever the policy says.
pub fn choose_image(
    context: &AgentContext,
    engine: &Engine,
    new: &mut NewContainer,
    request: &CreateRequest,
) -> EngineResult<()> {
    let spec = &new.manifest.spec;
    let recorded = origins::recorded_id(context, engine, &spec.image)?;
    let is_plain = recorded.is_none() && rule_for(context, &spec.image) == TrustRule::Allow;
    if is_plain && request.digest.is_none() {
        return Ok(());
    }
    let is_present = |id: &str| -> EngineResult<bool> {
        Ok(engine.has_image(id)? && !is_forged(context, engine, &spec.image, id)?)
    };
    let id = match &new.image_id {
        Some(id) if is_present(id.as_str())? => match request.is_deployed {
            true => id.to_string(),
            false => require_trusted(context, spec, id.to_string())?,
        },
        _ => {
            let pinned = request.digest.as_ref().map(|digest| with_digest(&spec.image, digest));
            find_image(context, engine, spec, pinned.as_ref().unwrap_or(&spec.image))?
        }
    };
    // Replace the reference too, because an adapter falls back to it if the ID is gone. A tag that
    // names the same image stays, so that the engine's tools show it.
    if !is_plain || engine.image_id(&spec.image)?.as_ref() != Some(&id) {
        Arc::make_mut(&mut new.manifest).spec.image.clone_from(&id);
    }
    new.image_id = Some(ImageId::new(id));
    Ok(())
}

/// Returns the workloads that keep an image which the policy would now refuse, with its ID.
pub fn refused_workloads(context: &AgentContext) -> Vec<(WorkloadKey, String)> {
    let refused = context.status_cache.workloads().into_iter().filter_map(|status| {
        let (container, manifest) = (&status.container, &status.manifest);
        let image = container.image.as_ref().unwrap_or(&manifest.spec.image);
        let id = Some(&container.image_id).filter(|id| !id.is_empty())?;
        (!is_trusted(context, image, id)).then(|| (manifest.key.clone(), id.clone()))
    });
    refused.collect()
}
