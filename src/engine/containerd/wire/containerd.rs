//! Protobuf messages of containerd's native services, limited to the messages and fields that
//! bargee uses. Field numbers are from `github.com/containerd/containerd/api`.

use std::collections::BTreeMap;

use prost::Message;

use crate::engine::layers::Blob;

/// The request to send a signal to a container's process (`services.tasks.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct KillRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(uint32, tag = "3")]
    pub signal: u32,
}

/// The request to subscribe to events (`services.events.v1`) or to list content store blobs
/// (`services.content.v1`). An item is selected if any filter matches.
#[derive(Clone, PartialEq, Message)]
pub struct FilterRequest {
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
}

/// The request to publish an event to all subscribers (`services.events.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct PublishRequest {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(message, optional, tag = "2")]
    pub event: Option<Any>,
}

/// A containerd event together with its topic.
#[derive(Clone, PartialEq, Message)]
pub struct Envelope {
    #[prost(string, tag = "3")]
    pub topic: String,
    #[prost(message, optional, tag = "4")]
    pub event: Option<Any>,
}

/// An encoded protobuf message of any type (`google.protobuf`).
#[derive(Clone, PartialEq, Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: prost::bytes::Bytes,
}

/// containerd's event for a process that exited. The process is the container's main process if
/// `id` equals `container_id`.
#[derive(Clone, PartialEq, Message)]
pub struct TaskExit {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub id: String,
}

/// containerd's event for a process that was deleted after its exit. The process is the container's
/// main process if `id` is empty or equals `container_id`.
#[derive(Clone, PartialEq, Message)]
pub struct TaskDelete {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "5")]
    pub id: String,
}

/// The identity of a containerd installation (`services.introspection.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ServerResponse {
    #[prost(string, tag = "1")]
    pub uuid: String,
}

/// The plugins that containerd has loaded (`services.introspection.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct PluginsResponse {
    #[prost(message, repeated, tag = "1")]
    pub plugins: Vec<Plugin>,
}

/// One plugin of containerd, with the settings that it publishes.
#[derive(Clone, PartialEq, Message)]
pub struct Plugin {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(btree_map = "string, string", tag = "5")]
    pub exports: BTreeMap<String, String>,
}

/// The writes in progress in containerd's content store.
#[derive(Clone, PartialEq, Message)]
pub struct ListStatusesResponse {
    #[prost(message, repeated, tag = "1")]
    pub statuses: Vec<Ingest>,
}

/// One write in progress in containerd's content store. `total` is 0 if the size is unknown.
#[derive(Clone, PartialEq, Message)]
pub struct Ingest {
    #[prost(string, tag = "3")]
    pub reference: String,
    #[prost(int64, tag = "4")]
    pub offset: i64,
    #[prost(int64, tag = "5")]
    pub total: i64,
}

/// One batch in the streamed list of content store blobs.
#[derive(Clone, PartialEq, Message)]
pub struct ListContentResponse {
    #[prost(message, repeated, tag = "1")]
    pub content: Vec<Content>,
}

/// One blob in containerd's content store.
#[derive(Clone, PartialEq, Message)]
pub struct Content {
    #[prost(string, tag = "1")]
    pub digest: String,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    #[prost(btree_map = "string, string", tag = "5")]
    pub labels: BTreeMap<String, String>,
}

/// The request to list the file system snapshots that match a filter (`services.snapshots.v1`). The
/// responses are not decoded: containerd sends none if nothing matches, and that is all bargee
/// needs to know.
#[derive(Clone, PartialEq, Message)]
pub struct ListSnapshotsRequest {
    #[prost(string, tag = "1")]
    pub snapshotter: String,
    #[prost(string, repeated, tag = "2")]
    pub filters: Vec<String>,
}

/// The response that holds containerd's native record of one container.
#[derive(Clone, PartialEq, Message)]
pub struct GetContainerResponse {
    #[prost(message, optional, tag = "1")]
    pub container: Option<Container>,
}

/// All containers in the containerd namespace, including those not created through the CRI.
#[derive(Clone, PartialEq, Message)]
pub struct ListContainersResponse {
    #[prost(message, repeated, tag = "1")]
    pub containers: Vec<Container>,
}

/// containerd's native record of a container, including the OCI spec that is passed to the runtime
/// (`services.containers.v1`).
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

/// The response that lists containerd's namespaces (`services.namespaces.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ListNamespacesResponse {
    #[prost(message, repeated, tag = "1")]
    pub namespaces: Vec<Namespace>,
}

/// A containerd namespace, which holds the containers and images of one client.
#[derive(Clone, PartialEq, Message)]
pub struct Namespace {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// The response with the task of a container (`services.tasks.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct GetTaskResponse {
    #[prost(message, optional, tag = "1")]
    pub process: Option<Task>,
}

/// The main process of a container (`containerd.v1.types.Process`).
#[derive(Clone, PartialEq, Message)]
pub struct Task {
    #[prost(int32, tag = "4")]
    pub status: i32,
}

/// The status of a task whose process has exited.
pub const TASK_STOPPED: i32 = 3;

/// The request to change the fields of a container record that `update_mask` names
/// (`services.containers.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct UpdateContainerRequest {
    #[prost(message, optional, tag = "1")]
    pub container: Option<Container>,
    #[prost(message, optional, tag = "2")]
    pub update_mask: Option<FieldMask>,
}

/// The protobuf `FieldMask`: the names of the fields that an update request changes.
#[derive(Clone, PartialEq, Message)]
pub struct FieldMask {
    #[prost(string, repeated, tag = "1")]
    pub paths: Vec<String>,
}

/// The request to create an additional process in a container (`services.tasks.v1`). `stdin`,
/// `stdout` and `stderr` are paths of FIFOs.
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

/// Identifies an exec process. It is the request of the calls that start, wait for and delete the
/// process.
#[derive(Clone, PartialEq, Message)]
pub struct ExecProcess {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub exec_id: String,
}

/// The request to resize the terminal of an exec process.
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

/// The request to close the standard input of an exec process.
#[derive(Clone, PartialEq, Message)]
pub struct CloseIoRequest {
    #[prost(string, tag = "1")]
    pub container_id: String,
    #[prost(string, tag = "2")]
    pub exec_id: String,
    #[prost(bool, tag = "3")]
    pub stdin: bool,
}

/// The response that containerd sends when a process has started.
#[derive(Clone, PartialEq, Message)]
pub struct StartResponse {
    /// The ID of the started process in the host's PID namespace.
    #[prost(uint32, tag = "1")]
    pub pid: u32,
}

/// The response that containerd sends when a process has exited.
#[derive(Clone, PartialEq, Message)]
pub struct WaitResponse {
    #[prost(uint32, tag = "1")]
    pub exit_status: u32,
}

/// The request to write one chunk of a blob to containerd's content store, or to commit the blob
/// (`services.content.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct WriteContentRequest {
    #[prost(int32, tag = "1")]
    pub action: i32,
    /// A name that identifies the write of a blob to containerd's content store while it is in
    /// progress.
    #[prost(string, tag = "2")]
    pub reference: String,
    /// The total size in bytes of the blob being written to containerd's content store.
    #[prost(int64, tag = "3")]
    pub total: i64,
    #[prost(int64, tag = "5")]
    pub offset: i64,
    #[prost(bytes = "vec", tag = "6")]
    pub data: Vec<u8>,
    #[prost(btree_map = "string, string", tag = "7")]
    pub labels: BTreeMap<String, String>,
}

/// The [`WriteContentRequest`] action that writes a chunk of a blob.
pub const WRITE: i32 = 1;
/// The [`WriteContentRequest`] action that completes a blob.
pub const COMMIT: i32 = 2;

/// containerd's response to a content store write: the number of bytes of the blob written so far,
/// and their digest.
#[derive(Clone, PartialEq, Message)]
pub struct WriteContentResponse {
    #[prost(int64, tag = "4")]
    pub offset: i64,
    #[prost(string, tag = "6")]
    pub digest: String,
}

/// The request to create or delete a containerd lease (`services.leases.v1`). Content written under
/// a lease is not garbage collected while the lease exists.
#[derive(Clone, PartialEq, Message)]
pub struct Lease {
    #[prost(string, tag = "1")]
    pub id: String,
    /// When deleting a lease, makes containerd respond only after it has garbage collected the
    /// unreferenced content.
    #[prost(bool, tag = "2")]
    pub sync: bool,
}

/// The response that lists containerd's leases (`services.leases.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ListLeasesResponse {
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<ListedLease>,
}

/// One of containerd's leases.
#[derive(Clone, PartialEq, Message)]
pub struct ListedLease {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub labels: BTreeMap<String, String>,
}

/// The request to create an image name, or to point an existing name at another image
/// (`services.images.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct NameImageRequest {
    #[prost(message, optional, tag = "1")]
    pub image: Option<NamedImage>,
}

/// The request to look up an image name. The response has the form of a [`NameImageRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct GetImageRequest {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// An image name and the manifest that it refers to.
#[derive(Clone, PartialEq, Message)]
pub struct NamedImage {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "3")]
    pub target: Option<Descriptor>,
}

/// The media type, digest and size of a blob in containerd's content store.
#[derive(Clone, PartialEq, Message)]
pub struct Descriptor {
    #[prost(string, tag = "1")]
    pub media_type: String,
    #[prost(string, tag = "2")]
    pub digest: String,
    #[prost(int64, tag = "3")]
    pub size: i64,
}

impl Descriptor {
    pub(in crate::engine) fn new(media_type: &str, blob: &Blob) -> Self {
        let size = i64::try_from(blob.size).unwrap_or(i64::MAX);
        Self { media_type: media_type.to_owned(), digest: blob.digest.clone(), size }
    }
}

/// The request to read a blob (`services.content.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ReadContentRequest {
    #[prost(string, tag = "1")]
    pub digest: String,
}

/// One chunk of a blob.
#[derive(Clone, PartialEq, Message)]
pub struct ReadContentResponse {
    #[prost(bytes = "bytes", tag = "2")]
    pub data: prost::bytes::Bytes,
}

/// The request to look up a snapshot, which ignores `parent`, or to prepare a writable one
/// (`services.snapshots.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRequest {
    #[prost(string, tag = "1")]
    pub snapshotter: String,
    #[prost(string, tag = "2")]
    pub key: String,
    #[prost(string, tag = "3")]
    pub parent: String,
}

/// The mounts of a writable snapshot. They stay encoded, because bargee only passes them on.
#[derive(Clone, PartialEq, Message)]
pub struct PrepareSnapshotResponse {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub mounts: Vec<Vec<u8>>,
}

/// The mounts that make up a snapshot's file system.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotMountsResponse {
    #[prost(message, repeated, tag = "1")]
    pub mounts: Vec<SnapshotMount>,
}

/// The arguments of the `mount` call for a snapshot (`containerd.types.Mount`).
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotMount {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub source: String,
    #[prost(string, repeated, tag = "4")]
    pub options: Vec<String>,
}

/// The request to turn the writable snapshot `key` into the read-only snapshot `name`.
#[derive(Clone, PartialEq, Message)]
pub struct CommitSnapshotRequest {
    #[prost(string, tag = "1")]
    pub snapshotter: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub key: String,
}

/// The request to unpack a layer into a writable snapshot (`services.diff.v1`).
#[derive(Clone, PartialEq, Message)]
pub struct ApplyRequest {
    #[prost(message, optional, tag = "1")]
    pub diff: Option<Descriptor>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub mounts: Vec<Vec<u8>>,
}

/// The digest and size of an unpacked layer, without its compression.
#[derive(Clone, PartialEq, Message)]
pub struct ApplyResponse {
    #[prost(message, optional, tag = "1")]
    pub applied: Option<Descriptor>,
}
