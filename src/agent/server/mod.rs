//! Connects the HTTP API to the running agent: listeners, tokens and the backend.

pub(crate) mod backend;
pub(crate) mod inventory;
pub(crate) mod listeners;
mod outdated;
pub(crate) mod tokens;
