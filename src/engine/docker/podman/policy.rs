//! Reads Podman's signature policy, `containers-policy.json(5)`. Its rules for registries do not
//! apply to a load, and the API does not report them.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use nix::unistd::{Uid, User};
use serde::Deserialize;

const SYSTEM_POLICY: &str = "/etc/containers/policy.json";
/// The path in the home directory of a policy that replaces the system's.
const USER_POLICY: &str = ".config/containers/policy.json";

#[derive(Deserialize)]
struct Policy {
    default: Vec<Requirement>,
    /// The requirements by transport and scope.
    #[serde(default)]
    transports: BTreeMap<String, BTreeMap<String, Vec<Requirement>>>,
}

#[derive(Deserialize)]
struct Requirement {
    r#type: String,
}

/// Returns true if the policy of the Podman on `socket` is readable and accepts every image.
pub(in crate::engine::docker) fn accepts_everything(socket: &Path) -> bool {
    let read = || {
        let owner = User::from_uid(Uid::from_raw(fs::metadata(socket)?.uid()))?;
        match fs::read(owner.ok_or(io::ErrorKind::NotFound)?.dir.join(USER_POLICY)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs::read(SYSTEM_POLICY),
            other => other,
        }
    };
    read().is_ok_and(|policy| is_permissive(&policy))
}

fn is_permissive(policy: &[u8]) -> bool {
    let Ok(Policy { default, transports }) = serde_json::from_slice(policy) else { return false };
    let scoped = transports.values().flat_map(BTreeMap::values).flatten();
    !default.is_empty()
        && default.iter().chain(scoped).all(|it| it.r#type == "insecureAcceptAnything")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn any_other_requirement_makes_a_policy_restrictive() {
        let accept = json!([{"type": "insecureAcceptAnything"}]);
        let signed = json!([{"type": "sigstoreSigned", "keyPath": "/key.pub"}]);
        for (policy, expected) in [
            (json!({"default": accept}), true),
            (json!({"default": accept, "transports": {"docker-daemon": {"": accept}}}), true),
            (json!({"default": accept, "transports": {"docker": {"quay.io": signed}}}), false),
            (json!({"default": [{"type": "reject"}]}), false),
            (json!({"default": []}), false),
            (json!({}), false),
        ] {
            assert_eq!(is_permissive(policy.to_string().as_bytes()), expected, "{policy}");
        }
    }
}
