//! Intervals and bounds of the synchronization with an ioFog Controller, and of the local API.

/// How often the agent asks the Controller for changes, until the Controller sets an interval.
pub const IOFOG_POLL_INTERVAL_MS: u64 = 20_000;
/// How often the agent sends a status report, until the Controller sets an interval.
pub const IOFOG_STATUS_INTERVAL_MS: u64 = 10_000;
/// The shortest interval between polls or status reports that the Controller can set.
pub const IOFOG_INTERVAL_MIN_MS: u64 = 1_000;
/// The longest interval between polls or status reports that the Controller can set.
pub const IOFOG_INTERVAL_MAX_MS: u64 = 300_000;
/// The delay after a failed request to the Controller. It doubles with each consecutive failure.
pub const IOFOG_RETRY_MIN_MS: u64 = 1_000;
/// The longest delay after a failed request to the Controller.
pub const IOFOG_RETRY_MAX_MS: u64 = 60_000;
/// How often the agent reads all definitions, in case the Controller did not announce a change.
pub const IOFOG_FULL_READ_INTERVAL_MS: u64 = 300_000;
/// How many consecutive reads must agree before a changed microservice list is used.
pub const IOFOG_CONFIRM_READS: u32 = 3;
/// The time between the reads that confirm a changed microservice list. A Controller's update of an
/// application was measured to take up to 600 ms.
pub const IOFOG_CONFIRM_DELAY_MS: u64 = 1_000;
/// How many times one poll tries to confirm a changed microservice list before the poll fails.
pub const IOFOG_CONFIRM_ATTEMPTS: u32 = 5;
/// Maximum number of entries in each of the ioFog Controller's lists: microservices, volume mounts,
/// registries, models and knowledge bases. A longer list fails the poll.
pub const IOFOG_MAX_LIST_ENTRIES: usize = 1_000;
/// Maximum combined number of files in the ioFog Controller's volume mounts. More fail the poll.
pub const IOFOG_MAX_MOUNT_FILES: usize = 10_000;
/// How long a poll waits for the node to store the ioFog Controller's definitions. After that, the
/// next poll acknowledges the changes.
pub const IOFOG_STORE_WAIT_MS: u64 = 30_000;
/// The space in a status report to the ioFog Controller for the list of microservices.
pub const IOFOG_REPORT_MICROSERVICES_BYTES: usize = 60 << 10;
/// The space in a status report to the ioFog Controller for the list of models. The list of
/// knowledge bases gets the same amount.
pub const IOFOG_REPORT_ITEMS_BYTES: usize = 12 << 10;
/// The length at which each text in a status report to the ioFog Controller is cut.
pub const IOFOG_REPORT_TEXT_BYTES: usize = 512;
/// Maximum number of logs and exec sessions that the ioFog Controller can have open.
pub const IOFOG_MAX_SESSIONS: usize = 8;

/// The port of the local API for microservices, on which ioFog's SDKs expect it.
pub const LOCAL_API_PORT: u16 = 54_321;
/// Maximum number of connections from all microservices to the local API.
pub const LOCAL_API_CONNECTIONS: usize = 512;
/// Maximum number of connections to the local API whose container is not known yet.
pub const LOCAL_API_UNIDENTIFIED_CONNECTIONS: usize = 128;
/// Maximum number of connections to the local API from one microservice, and of unidentified
/// connections from one address.
pub const LOCAL_API_CONNECTIONS_PER_CLIENT: usize = 16;
/// How long a connection to the local API waits for the agent to learn the PID of a new container.
pub const LOCAL_API_IDENTIFY_MS: u64 = 30_000;
/// The time between the attempts to find the container of a connection to the local API.
pub const LOCAL_API_IDENTIFY_POLL_MS: u64 = 200;
/// How much of a request body the local API keeps, and the maximum size of a WebSocket message.
pub const LOCAL_API_MESSAGE_BYTES: usize = 1_024;

const _: () = assert!(IOFOG_MAX_SESSIONS < super::MAX_STREAMS, "leave streams for other clients");
const _: () = assert!(
    IOFOG_REPORT_MICROSERVICES_BYTES + 2 * IOFOG_REPORT_ITEMS_BYTES + 16 * IOFOG_REPORT_TEXT_BYTES
        < 100_000,
    "the Controller rejects a request body of more than 100 KiB"
);
