//! Retries requests that the agent rejects while it replays its journal after a restart.

use super::error::{ApiError, is_recovering};
use crate::cli::io::Io;
use crate::domain::time::Millis;
use crate::limits;

/// Consecutive requests that hit the same replay share one timeout. Retrying is safe because a
/// rejected request has no effect.
#[derive(Debug, Default)]
pub(crate) struct RecoveryRetry {
    first_rejection_ms: Option<u64>,
    user_notified: bool,
}

impl RecoveryRetry {
    pub(crate) fn run<T>(
        &mut self,
        io: &mut Io,
        send: impl Fn() -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        loop {
            let result = send();
            let message = match &result {
                Err(ApiError::Rejected(_, detail)) if is_recovering(detail) => &detail.message,
                _ => {
                    self.first_rejection_ms = None;
                    return result;
                }
            };
            let now = io.clock.now_ms();
            if now - *self.first_rejection_ms.get_or_insert(now) >= limits::CLI_RECOVERING_MS {
                return result;
            }
            if !self.user_notified {
                self.user_notified = true;
                io.note(&format!("{message}; waiting up to {}", Millis(limits::CLI_RECOVERING_MS)));
            }
            io.clock.sleep_ms(limits::CLI_RECOVERING_POLL_MS);
        }
    }
}
