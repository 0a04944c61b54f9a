//! Converts status [`Message`]s to strings for API responses. No other module does so, which
//! ensures that health check output is redacted for non-administrators.

use crate::api::backend::role::Role;
use crate::domain::message::Message;

/// Returns the text of a status message that a client with `role` may see. Health check output can
/// contain secrets, so only administrators get it.
pub(crate) fn visible_text(message: &Message, role: Role) -> String {
    if role == Role::Admin { message.full().to_owned() } else { message.redacted() }
}
