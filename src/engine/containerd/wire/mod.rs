//! Hand-written protobuf messages for the CRI and for containerd's native services. Fields that are
//! not declared here are skipped when decoding, and `()` stands for a message without any used
//! field.

pub(super) mod containerd;
pub(super) mod cri;

/// Any containerd protobuf message of which only the container or sandbox ID in field 1 is used:
/// the request of most calls on one object, the response of a create, and task and container
/// events.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Id {
    #[prost(string, tag = "1")]
    pub id: String,
}
