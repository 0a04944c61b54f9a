//! Reads secret files and registry credentials, and installs registry certificates for the engine.

pub(crate) mod registry_auth;
pub(crate) mod registry_trust;
pub(crate) mod secret_files;
pub(crate) mod secret_store;
