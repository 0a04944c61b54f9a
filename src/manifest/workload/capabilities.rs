//! Parses a container's privileges: groups, capabilities and security options.

use crate::domain::spec::{SeccompProfile, SecurityOpt};
use crate::manifest::strings::is_single_word;
use crate::util::text::must_be;
use crate::yaml::field::Field;
use crate::yaml::nearest::did_you_mean;

/// The Linux capabilities, without the `CAP_` prefix.
const CAPABILITIES: &[&str] = &[
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

/// The keyword in `capAdd` and `capDrop` that stands for every Linux capability.
const ALL: &str = "ALL";

/// Parses a manifest field that holds a list, and rejects duplicate items.
pub fn list<T: PartialEq + Clone>(
    field: &Field,
    (expected_list, expected_item): (&str, &str),
    parse: impl Fn(&str) -> Result<T, String>,
) -> Option<Vec<T>> {
    let mut seen = Vec::new();
    field.list_of(expected_list, |_, item| {
        let value = item.parse(expected_item, &parse)?;
        if seen.contains(&value) {
            return item.reject("is a duplicate");
        }
        seen.push(value.clone());
        Some(value)
    })
}

/// Parses `spec.groupAdd`, the supplementary groups.
pub fn groups(field: &Field) -> Option<Vec<String>> {
    let expected = "a Unix group name or GID";
    list(field, ("a list of groups such as [dialout, 20]", expected), |text| {
        let invalid = || must_be(expected, text);
        (is_single_word(text) && !text.contains(':')).then(|| text.to_owned()).ok_or_else(invalid)
    })
}

/// Parses `spec.capDrop`, and rejects a Linux capability that is also in `added`, the value of
/// `spec.capAdd`.
pub fn dropped(field: &Field, added: &[String]) -> Option<Vec<String>> {
    let dropped = capability_list(field)?;
    match dropped.iter().find(|name| added.contains(name)) {
        Some(both) => {
            field.reject(format!("capDrop drops {both}, which capAdd adds; remove one of them"))
        }
        None => Some(dropped),
    }
}

/// Parses a list of capabilities, such as `capAdd`.
pub fn capability_list(field: &Field) -> Option<Vec<String>> {
    let expected = ("a list of capabilities such as [NET_ADMIN]", "a capability such as NET_ADMIN");
    list(field, expected, capability)
}

/// Normalizes a capability name to uppercase without `CAP_`, the form that all engines accept.
fn capability(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    if name == ALL || CAPABILITIES.contains(&name) {
        return Ok(name.to_owned());
    }
    let hint = did_you_mean(name, CAPABILITIES.iter().copied());
    Err(must_be("a capability such as NET_ADMIN, or ALL", text) + &hint)
}

const SECURITY_OPT: &str = "no-new-privileges, seccomp=unconfined, seccomp=<JSON>, \
    systempaths=unconfined, apparmor=<profile> or label=<part>";
const SECCOMP_PROFILE: &str = "seccomp must be unconfined, or a profile in JSON that has \
    defaultAction; only a Compose file can name a profile's file";

/// Parses `spec.securityOpt`.
pub fn security_opts(field: &Field) -> Option<Vec<SecurityOpt>> {
    let expected = "a list of security options such as [no-new-privileges]";
    Some(list(field, (expected, SECURITY_OPT), security_opt)?.into_iter().flatten().collect())
}

/// Parses a security option, written as `name=value` or in Docker's older form `name:value`.
/// Returns `None` for an option that has no effect because it is the default.
fn security_opt(text: &str) -> Result<Option<SecurityOpt>, String> {
    let invalid = || must_be(SECURITY_OPT, text);
    let name = |name: &str| is_single_word(name).then(|| name.to_owned()).ok_or_else(invalid);
    Ok(match text.split_once(['=', ':']).unwrap_or((text, "")) {
        ("no-new-privileges", "" | "true") => Some(SecurityOpt::NoNewPrivileges),
        ("no-new-privileges", "false") => None,
        ("seccomp", "unconfined") => Some(SecurityOpt::SeccompUnconfined),
        ("seccomp", json) => {
            Some(SecurityOpt::SeccompProfile(SeccompProfile::parse(json).ok_or(SECCOMP_PROFILE)?))
        }
        ("systempaths", "unconfined") => Some(SecurityOpt::SystemPathsUnconfined),
        ("apparmor", profile) => Some(SecurityOpt::AppArmor(name(profile)?)),
        ("label", part) => Some(SecurityOpt::Label(name(part)?)),
        _ => return Err(invalid()),
    })
}
