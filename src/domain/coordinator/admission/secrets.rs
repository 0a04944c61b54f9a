//! Validates changes to the cluster's secrets, and binds the references to them. The workloads that
//! use a changed secret get a new generation in the same commit.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use super::{ClusterApply, Proposal, RequestInputs, RunRequest, apply};
use crate::domain::cluster::keys::ObjectKey;
use crate::domain::cluster::secret::{ClusterSecret, encode_value};
use crate::domain::coordinator::secrets;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{Token, format_names};
use crate::domain::protocol::{AppliedRegistry, Change, Rejection};
use crate::domain::spec::SecretKey;

/// Maximum number of secrets in a cluster. Every coordinator keeps their values in memory.
const MAX_SECRETS: usize = 2_000;

/// The versions that the secrets in a request have once it is committed.
type Versions<'a> = BTreeMap<&'a SecretKey, Token>;

/// Plans an apply of manifests, after binding each of their references to the secret's current
/// version, whichever version it names.
pub(super) fn bind_and_apply(
    view: &ClusterView,
    request: &ClusterApply,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let (mut versions, mut changed) = (Versions::new(), BTreeSet::new());
    for document in &request.documents.secrets {
        let (key, current) = (&document.key, current_version(view, &document.key));
        let kept = current.clone().filter(|_| !secrets::is_changed(view, document));
        changed.extend(kept.is_none().then_some(key));
        versions.insert(key, kept.unwrap_or_else(|| new_version(inputs, key, current)));
    }
    let created = changed.iter().filter(|key| !view.secrets().contains_key(**key)).count();
    if created > 0 && view.secrets().len() + created > MAX_SECRETS {
        let text = format!("a cluster can have at most {MAX_SECRETS} secrets");
        return Err(Rejection::Conflict(text));
    }
    let lookup =
        |key: &SecretKey| versions.get(key).cloned().or_else(|| current_version(view, key));
    let (mut bound, mut missing) = (request.clone(), BTreeSet::new());
    for document in &mut bound.documents.workloads {
        document.manifest = document.manifest.bind_secrets(lookup);
        missing.extend(document.manifest.secret_refs().filter(|it| it.1.is_none()).map(|it| it.0));
    }
    for registry in &mut bound.documents.registries {
        registry.login.iter_mut().for_each(|login| login.bind_secret(lookup));
        missing.extend(registry.secret_ref().filter(|it| it.1.is_none()).map(|it| it.0.clone()));
    }
    let mut proposal = apply::apply(view, &bound, inputs)?;
    proposal.response.warnings.extend(missing.iter().map(|key| {
        format!("secret {key} does not exist; create it with `bargee secret set --cluster {key}`")
    }));
    for document in &request.documents.secrets {
        let (key, version) = (&document.key, versions[&document.key].clone());
        let change = match (changed.contains(key), view.secrets().contains_key(key)) {
            (false, _) => Change::Unchanged,
            (true, false) => Change::Created,
            (true, true) => Change::UpdatedInPlace,
        };
        if change != Change::Unchanged {
            let object = ObjectKey::SecretValue(key.clone(), version.clone());
            proposal.objects.insert(object, Some(encode_value(&document.value)));
            let secret = ClusterSecret { version, updated_at_ms: inputs.now_ms };
            proposal.put(ObjectKey::Secret(key.clone()), &secret)?;
        }
        proposal.response.secrets.push((key.clone(), change));
    }
    rebind_others(view, &versions, &mut proposal)?;
    Ok(proposal)
}

/// Binds the workloads and registries that `proposal` does not mention to `versions`. Their
/// references to other secrets stay as they are, which matters after an undo.
fn rebind_others(
    view: &ClusterView,
    versions: &Versions,
    proposal: &mut Proposal,
) -> Result<(), Rejection> {
    let mentioned: BTreeSet<_> =
        proposal.response.workloads.iter().map(|it| it.key.clone()).collect();
    for (key, existing) in view.workloads().iter().filter(|it| !mentioned.contains(it.0)) {
        let (stored, refs) = (&existing.stored, || existing.manifest.secret_refs());
        let is_user = refs().any(|(secret, _)| versions.contains_key(&secret));
        // A job of `bargee run` is never updated.
        if !is_user || stored.deletion.is_some() || stored.one_off.is_some() {
            continue;
        }
        let manifest = existing.manifest.bind_secrets(|secret| {
            versions.get(secret).or_else(|| refs().find(|it| it.0 == *secret)?.1).cloned()
        });
        let (mut workload, change) =
            apply::replace_manifest(existing, &manifest, stored.pinned.clone());
        if change != Change::Unchanged {
            apply::keep_pause(view, existing, &mut workload, proposal);
            proposal.set_workload(key, &workload, change)?;
        }
    }
    for (name, registry) in view.registries() {
        let Some((secret, bound)) = registry.secret_ref() else { continue };
        let Some(version) = versions.get(secret).filter(|it| Some(*it) != bound) else { continue };
        if proposal.response.registries.iter().all(|applied| applied.name != *name) {
            let mut registry = registry.clone();
            registry.login.iter_mut().for_each(|it| it.bind_secret(|_| Some(version.clone())));
            proposal.put(ObjectKey::Registry(name.clone()), &registry)?;
            let applied = AppliedRegistry { name: name.clone(), change: Change::UpdatedInPlace };
            proposal.response.registries.push(applied);
        }
    }
    Ok(())
}

/// Plans the creation of a `bargee run` job. A job is never updated, so its secrets must exist.
pub(super) fn bind_and_run(
    view: &ClusterView,
    request: &RunRequest,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let manifest = request.manifest.bind_secrets(|key| current_version(view, key));
    if let Some((key, _)) = manifest.secret_refs().find(|(_, version)| version.is_none()) {
        return Err(not_found(&key));
    }
    apply::run(view, &RunRequest { manifest, ..request.clone() }, inputs)
}

/// Plans the removal of a secret and all of its versions. Nodes keep those that they are assigned.
pub(super) fn remove(
    view: &ClusterView,
    key: &SecretKey,
    force: bool,
) -> Result<Proposal, Rejection> {
    if !view.secrets().contains_key(key) {
        return Err(not_found(key));
    }
    let mut proposal = Proposal::with_message(format!("removed secret {key}"));
    if let Some(users) = secrets::users(view).remove(key) {
        let users = format_names(&Vec::from_iter(users));
        if !force {
            return Err(Rejection::Conflict(format!(
                "secret {key} is used by {users}; remove the references first, or use --force"
            )));
        }
        let warning = format!("the nodes of {users} keep the value, and other nodes cannot get it");
        proposal.response.warnings.push(warning);
    }
    let versions = view.secret_values().keys().filter(|(secret, _)| secret == key);
    let values = versions.map(|(_, version)| ObjectKey::SecretValue(key.clone(), version.clone()));
    let objects = values.chain([ObjectKey::Secret(key.clone())]);
    proposal.objects.extend(objects.map(|object| (object, None)));
    Ok(proposal)
}

fn not_found(key: &SecretKey) -> Rejection {
    Rejection::NotFound(format!("secret {key} not found"))
}

fn current_version(view: &ClusterView, key: &SecretKey) -> Option<Token> {
    Some(view.secrets().get(key)?.version.clone())
}

/// Returns the random version that follows `previous`. It says nothing about the value.
fn new_version(inputs: RequestInputs, key: &SecretKey, previous: Option<Token>) -> Token {
    let name = format!("secret {key} {}", previous.as_ref().map_or("", Token::as_str));
    let hash = Sha256::new().chain_update(inputs.seed).chain_update(name).finalize();
    Token::new(format!("{:016x}", u64::from_be_bytes(std::array::from_fn(|index| hash[index]))))
}
