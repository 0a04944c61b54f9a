//! Replaces `backend.rs` in a build without the `cluster` feature. Every function fails.

use super::PkiError;
use crate::domain::cluster::membership::{Ca, Der};
use crate::domain::ids::NodeName;
use crate::util::feature::{Feature, NotCompiledIn};

fn not_compiled_in<T>() -> Result<T, PkiError> {
    Err(PkiError(NotCompiledIn(Feature::Cluster).to_string()))
}

/// Fails, because this build has no cluster mode.
pub fn generate_key() -> Result<Der, PkiError> {
    not_compiled_in()
}

/// Fails, because this build has no cluster mode.
pub fn public_key(_: &Der) -> Result<Der, PkiError> {
    not_compiled_in()
}

/// Fails, because this build has no cluster mode.
pub fn certified_key(_: &Der) -> Result<Der, PkiError> {
    not_compiled_in()
}

/// Fails, because this build has no cluster mode.
pub fn create_ca() -> Result<Ca, PkiError> {
    not_compiled_in()
}

/// Fails, because this build has no cluster mode.
pub fn issue_node(_: &Ca, _: &NodeName, _: &Der) -> Result<Der, PkiError> {
    not_compiled_in()
}
