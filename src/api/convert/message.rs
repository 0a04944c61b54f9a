//! Converts status [`Message`]s to strings for API responses. No other module does so, which
//! ensures that secrets are redacted for non-administrators.

use std::collections::BTreeMap;

use crate::api::backend::role::Role;
use crate::domain::message::Message;
use crate::domain::spec::WorkloadManifest;

/// Returns the text of a status message that a client with `role` may see. Only administrators get
/// the parts that can contain secrets.
pub(crate) fn visible_text(message: &Message, role: Role) -> String {
    if role == Role::Admin { message.full().to_owned() } else { message.redacted() }
}

/// Returns a workload's labels, or none unless the client is an administrator. Labels often
/// configure other programs, such as the passwords of a reverse proxy.
pub(super) fn visible_labels(manifest: &WorkloadManifest, role: Role) -> BTreeMap<String, String> {
    manifest.labels.clone().into_iter().filter(|_| role == Role::Admin).collect()
}
