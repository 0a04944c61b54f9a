//! Messages of containerd's own services: those used, with the fields used. Numbers are those of
//! `github.com/containerd/containerd/api`.

use std::collections::BTreeMap;

use prost::Message;

/// Nothing: an answer in which nothing is read.
#[derive(Clone, PartialEq, Message)]
pub struct Empty {}

/// Send a signal (`services.tasks.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct KillRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(uint32, tag = "3")]
    pub signal: u32,
}

/// Tell what happens (`services.events.v1`). An event passes if one of the filters fits.
#[derive(Clone, PartialEq, Message)]
pub struct SubscribeRequest {
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
}

/// Tell all that this happens (`services.events.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct PublishRequest {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, optional, tag = "2")]
    pub event: Option<Any>,
}

/// What happened.
#[derive(Clone, PartialEq, Message)]
pub struct Envelope {
    #[prost(string, tag = "3")]
    pub topic: String,
    #[prost(message, optional, tag = "4")]
    pub event: Option<Any>,
}

/// A message of another kind (`google.protobuf`).
#[derive(Clone, PartialEq, Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: prost::bytes::Bytes,
}

/// What all events of tasks begin with (`events`).
#[derive(Clone, PartialEq, Message)]
pub struct TaskEvent {
    #[prost(string, tag = "1")]
    pub container_id: String,
}

/// A process ended (`events`): that of the container if both ids are the same.
#[derive(Clone, PartialEq, Message)]
pub struct TaskExit {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub id: String,
}

/// A container is gone (`events`).
#[derive(Clone, PartialEq, Message)]
pub struct ContainerDelete {
    #[prost(string, tag = "1")]
    pub id: String,
}

/// Who containerd is (`services.introspection.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ServerResponse {
    #[prost(string, tag = "1")]
    pub uuid: String,
}

/// What is being written into the store of content (`services.content.v1`)?
#[derive(Clone, PartialEq, Message)]
pub struct ListStatusesRequest {}

/// All of that.
#[derive(Clone, PartialEq, Message)]
pub struct ListStatusesResponse {
    #[prost(message, repeated, tag = "1")]
    pub statuses: Vec<Ingest>,
}

/// One of that. `total` is 0 where nobody knows.
#[derive(Clone, PartialEq, Message)]
pub struct Ingest {
    #[prost(string, tag = "3")]
    pub reference: String,
    #[prost(int64, tag = "4")]
    pub offset: i64,
    #[prost(int64, tag = "5")]
    pub total: i64,
}

/// What is in the store of content, as far as a filter fits (`services.content.v1`)?
#[derive(Clone, PartialEq, Message)]
pub struct ListContentRequest {
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
}

/// Some of that; more may follow.
#[derive(Clone, PartialEq, Message)]
pub struct ListContentResponse {
    #[prost(message, repeated, tag = "1")]
    pub content: Vec<Content>,
}

/// One of that.
#[derive(Clone, PartialEq, Message)]
pub struct Content {
    #[prost(btree_map = "string, string", tag = "5")]
    pub labels: BTreeMap<String, String>,
}

/// Which file systems are there, as far as a filter fits (`services.snapshots.v1`)? Of the answers,
/// of which there is none if there are none, nothing is read.
#[derive(Clone, PartialEq, Message)]
pub struct ListSnapshotsRequest {
    #[prost(string, tag = "1")]
    pub snapshotter: String,
    #[prost(string, repeated, tag = "2")]
    pub filters: Vec<String>,
}

/// Look at a container of containerd's own, below the CRI (`services.containers.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct GetContainerRequest {
    #[prost(string, tag = "1")]
    pub id: String,
}

/// The same.
#[derive(Clone, PartialEq, Message)]
pub struct GetContainerResponse {
    #[prost(message, optional, tag = "1")]
    pub container: Option<Container>,
}

/// Which containers are there (`services.containers.v1`)?
#[derive(Clone, PartialEq, Message)]
pub struct ListContainersRequest {}

/// All containers, those included that are not of the CRI.
#[derive(Clone, PartialEq, Message)]
pub struct ListContainersResponse {
    #[prost(message, repeated, tag = "1")]
    pub containers: Vec<Container>,
}

/// A container, and what its runtime will be told to make of it (`services.containers.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct Container {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub labels: BTreeMap<String, String>,
    #[prost(string, tag = "3")]
    pub image: String,
    #[prost(message, optional, tag = "5")]
    pub spec: Option<Any>,
}

/// Change the fields that are named (`services.containers.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct UpdateContainerRequest {
    #[prost(message, optional, tag = "1")]
    pub container: Option<Container>,
    #[prost(message, optional, tag = "2")]
    pub update_mask: Option<FieldMask>,
}

/// Names of fields (`google.protobuf`).
#[derive(Clone, PartialEq, Message)]
pub struct FieldMask {
    #[prost(string, repeated, tag = "1")]
    pub paths: Vec<String>,
}

/// Make another process in a container (`services.tasks.v1`). Its output goes to FIFOs.
#[derive(Clone, PartialEq, Message)]
pub struct ExecProcessRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub stdin: String,
    #[prost(string, tag = "3")]
    pub stdout: String,
    #[prost(string, tag = "4")]
    pub stderr: String,
    #[prost(bool, tag = "5")]
    pub terminal: bool,
    #[prost(message, optional, tag = "6")]
    pub spec: Option<Any>,
    #[prost(string, tag = "7")]
    pub exec_id: String,
}

/// Such a process: what is asked with to start it, to wait for it and to forget it.
#[derive(Clone, PartialEq, Message)]
pub struct ExecProcess {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub exec_id: String,
}

/// Another size for its terminal.
#[derive(Clone, PartialEq, Message)]
pub struct ResizePtyRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub exec_id: String,
    #[prost(uint32, tag = "3")]
    pub width: u32,
    #[prost(uint32, tag = "4")]
    pub height: u32,
}

/// The end of its standard input.
#[derive(Clone, PartialEq, Message)]
pub struct CloseIoRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub exec_id: String,
    #[prost(bool, tag = "3")]
    pub stdin: bool,
}

/// It runs.
#[derive(Clone, PartialEq, Message)]
pub struct StartResponse {
    /// Of the host.
    #[prost(uint32, tag = "1")]
    pub pid: u32,
}

/// It has ended.
#[derive(Clone, PartialEq, Message)]
pub struct WaitResponse {
    #[prost(uint32, tag = "1")]
    pub exit_status: u32,
}

/// A blob is written, a piece at a time (`services.content.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct WriteContentRequest {
    #[prost(int32, tag = "1")]
    pub action: i32,
    /// A name for what is under way.
    #[prost(string, tag = "2")]
    pub reference: String,
    /// Bytes in all.
    #[prost(int64, tag = "3")]
    pub total: i64,
    #[prost(int64, tag = "5")]
    pub offset: i64,
    #[prost(bytes = "vec", tag = "6")]
    pub data: Vec<u8>,
    #[prost(btree_map = "string, string", tag = "7")]
    pub labels: BTreeMap<String, String>,
}

/// Of it: this is a piece.
pub const WRITE: i32 = 1;
/// This is the end.
pub const COMMIT: i32 = 2;

/// How far it has come, and the digest of that.
#[derive(Clone, PartialEq, Message)]
pub struct WriteContentResponse {
    #[prost(int64, tag = "4")]
    pub offset: i64,
    #[prost(string, tag = "6")]
    pub digest: String,
}

/// Begin or end a lease: what is made with it is kept as long (`services.leases.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct Lease {
    #[prost(string, tag = "1")]
    pub id: String,
    /// Of its end: answer once that is cleaned away which nothing else keeps.
    #[prost(bool, tag = "2")]
    pub sync: bool,
}

/// Give an image a name, or the name another image (`services.images.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct NameImageRequest {
    #[prost(message, optional, tag = "1")]
    pub image: Option<NamedImage>,
}

/// A name, and the manifest that it stands for.
#[derive(Clone, PartialEq, Message)]
pub struct NamedImage {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "3")]
    pub target: Option<Descriptor>,
}

/// What a blob is (`types`).
#[derive(Clone, PartialEq, Message)]
pub struct Descriptor {
    #[prost(string, tag = "1")]
    pub media_type: String,
    #[prost(string, tag = "2")]
    pub digest: String,
    #[prost(int64, tag = "3")]
    pub size: i64,
}
