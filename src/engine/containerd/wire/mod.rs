//! Hand-written protobuf messages for the CRI and for containerd's native services. Fields that are
//! not declared here are skipped when decoding, and `()` stands for a message without any used
//! field.

pub(super) mod containerd;
pub(super) mod cri;

/// A containerd protobuf message reduced to field 1, the container or sandbox ID. Used for requests
/// about a single object, for create responses, and for task and container events.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Id {
    #[prost(string, tag = "1")]
    pub id: String,
}
