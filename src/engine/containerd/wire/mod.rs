//! Hand-written protobuf messages for the CRI and for containerd's native services. Fields that are
//! not declared here are skipped when decoding.

pub(super) mod containerd;
pub(super) mod cri;
