//! Desired state: what a manifest says about a workload or a registry, after validation.

pub mod dependency;
pub mod engine_support;
pub mod hash;
pub mod health_check;
pub mod image_ref;
pub mod registry;
pub mod secret_digest;
pub mod security;
pub mod workload;
