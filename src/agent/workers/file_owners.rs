//! Finds the owner for the files that the agent creates for a container, whose IDs the engine may
//! map to other IDs on the host.

use std::io;
use std::path::{Component, Path};

use crate::agent::AgentContext;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::{MountSource, Spec, UserNamespace};
use crate::os::file_tree::Node;
use crate::os::projected_dir;
use crate::os::user_namespace::IdMapping;

/// Returns the mapping of IDs for a container of `spec`. May call the engine.
pub fn id_mapping(context: &AgentContext, spec: &Spec) -> IdMapping {
    match context.engine.get().map(|engine| engine.id_mapping()).unwrap_or_default() {
        // On a rootless engine, `host` means the engine's own namespace, so the mapping stays.
        IdMapping::Remapped(_) if spec.security_context.userns == Some(UserNamespace::Host) => {
            IdMapping::Identity
        }
        mapping => mapping,
    }
}

/// Gives the container's root those writable mounts of `spec` that the agent fills: models,
/// knowledge bases and ioFog volume mounts. Their later versions inherit that owner.
pub fn hand_over_mounts(context: &AgentContext, spec: &Spec) -> EngineResult<()> {
    for mount in spec.mounts.iter().filter(|mount| !mount.read_only) {
        let MountSource::Host { path, .. } = &mount.source else { continue };
        let Ok(inner) = Path::new(path).strip_prefix(&context.data_dir) else { continue };
        if inner.components().all(|part| matches!(part, Component::Normal(_)))
            && projected_dir::is_complete(Path::new(path))
            && let Some(root) = id_mapping(context, spec).container_root()
        {
            let hand_over = || -> io::Result<()> {
                Node::open(&context.data_dir.canonicalize()?.join(inner))?.hand_over(root)
            };
            hand_over().map_err(|error| {
                let text = format!("failed to change the owner of the mount source: {error}");
                EngineError::new(EngineErrorKind::HostPath, "mount", path.as_str(), text)
            })?;
        }
    }
    Ok(())
}
