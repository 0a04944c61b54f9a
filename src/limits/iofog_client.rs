//! Timeouts and size limits of the HTTP client for an ioFog Controller.

use super::{CLI_RESPONSE_TIMEOUT_MS, REQUEST_TIMEOUT_MS};

/// Timeout for one request to the ioFog Controller, including the response body.
pub const CONTROLLER_REQUEST_TIMEOUT_MS: u64 = 30_000;
/// Timeout for each of the two requests that provisioning sends to the ioFog Controller.
pub const CONTROLLER_PROVISION_TIMEOUT_MS: u64 = 20_000;
/// Timeout for each of the up to three requests that deprovisioning sends to the ioFog Controller.
pub const CONTROLLER_DEPROVISION_TIMEOUT_MS: u64 = 5_000;
/// How long provisioning and deprovisioning wait for the node's status to show their result.
pub const CONTROLLER_PUBLISH_TIMEOUT_MS: u64 = 5_000;
/// How long an idle connection to the ioFog Controller is reused. The Controller closes it after
/// 5 s, and a request that is sent at that moment would fail.
pub const CONTROLLER_IDLE_CONNECTION_MS: u64 = 2_000;
/// Maximum size of a response body from the ioFog Controller.
pub const CONTROLLER_RESPONSE_BYTES: u64 = 16 << 20;
/// How long a JSON Web Token for the ioFog Controller is valid.
pub const CONTROLLER_JWT_LIFETIME_MS: u64 = 600_000;
/// A rejected request is signed and sent again if the response shows that the agent's estimate of
/// the ioFog Controller's clock was off by more than this.
pub const CONTROLLER_CLOCK_TOLERANCE_MS: u64 = 5_000;
/// How long `controller.rebootCommand` may run before it is killed.
pub const REBOOT_COMMAND_TIMEOUT_MS: u64 = 120_000;
/// How long an exec session of the ioFog Controller waits for a new microservice to start.
pub const CONTROLLER_SESSION_START_MS: u64 = 300_000;
/// An exec session of the ioFog Controller ends after this long without input. The Controller does
/// not always tell the agent that the user has left.
pub const CONTROLLER_SESSION_IDLE_MS: u64 = 1_800_000;
/// The most output in one frame of a session. After this much, the agent also waits until the ioFog
/// Controller has received it.
pub const CONTROLLER_SESSION_OUTPUT_BYTES: usize = 32 << 10;
/// Maximum size of a message from the ioFog Controller, and of input that a shell has not read.
pub const CONTROLLER_SESSION_INPUT_BYTES: usize = 1 << 20;
/// The least time between two frames of output. The ioFog Controller drops frames that arrive
/// faster than its router takes them.
pub const CONTROLLER_SESSION_FRAME_GAP_MS: u64 = 40;
/// The pause after a session's first frame of output, and after its last. The ioFog Controller
/// reorders frames while it connects to its router, and drops those in transit when a session ends.
pub const CONTROLLER_SESSION_PAUSE_MS: u64 = 500;

const _: () = assert!(
    2 * CONTROLLER_PROVISION_TIMEOUT_MS + CONTROLLER_PUBLISH_TIMEOUT_MS < CLI_RESPONSE_TIMEOUT_MS
);
const _: () = assert!(
    REQUEST_TIMEOUT_MS + 3 * CONTROLLER_DEPROVISION_TIMEOUT_MS + CONTROLLER_PUBLISH_TIMEOUT_MS
        < CLI_RESPONSE_TIMEOUT_MS
);
