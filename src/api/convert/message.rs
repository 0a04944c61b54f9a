//! The only place where a [`Message`] becomes a string in an API response.

use crate::api::backend::role::Role;
use crate::domain::message::Message;

/// Returns the text that a client with `role` may see. Probe output can contain secrets, so only
/// administrators get it.
pub(crate) fn visible_text(message: &Message, role: Role) -> String {
    if role == Role::Admin { message.full().to_owned() } else { message.redacted() }
}
