//! Creates and verifies the keys and certificates of a cluster. All keys are Ed25519.
//!
//! A certificate says only whether its holder is a coordinator or a node, and which node. Validity
//! dates are never checked, because a device's clock may be decades off. A node is revoked by
//! removing its key from the cluster store.

#[cfg_attr(not(feature = "cluster"), path = "disabled.rs")]
mod backend;

pub use self::backend::*;

/// Why a key or certificate could not be created or read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct PkiError(String);
