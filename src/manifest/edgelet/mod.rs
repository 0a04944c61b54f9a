//! Decodes the manifests of edgelet, ioFog's own agent. `docs/reference/iofog-fields.md` documents
//! their fields.

mod microservice;
mod registry;

pub use microservice::microservice;
pub use registry::{Registries, image_source, item_registry, registry};

/// The `apiVersion` of edgelet's manifests.
pub const API_VERSION: &str = "edgelet.iofog.org/v1";
