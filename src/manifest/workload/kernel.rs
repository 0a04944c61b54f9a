//! Parses sysctls, ulimits and cpusets.

use std::collections::BTreeMap;

use crate::domain::spec::Ulimit;
use crate::manifest::schema;
use crate::util::text::{digits, must_be};
use crate::yaml::field::Field;
use crate::yaml::nearest::did_you_mean;

/// Sysctls that belong to the IPC namespace, in addition to `fs.mqueue.*`.
const IPC_SYSCTLS: &[&str] = &[
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shm_rmid_forced",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
];

/// The ulimit names that engines accept.
const ULIMITS: &[&str] = &[
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Returns true if the sysctl belongs to the network namespace.
pub fn is_network_sysctl(sysctl: &str) -> bool {
    sysctl.starts_with("net.")
}

/// Returns true if the sysctl belongs to the IPC namespace.
pub fn is_ipc_sysctl(sysctl: &str) -> bool {
    sysctl.starts_with("fs.mqueue.") || IPC_SYSCTLS.contains(&sysctl)
}

/// Parses `spec.sysctls`. Only namespaced sysctls are allowed, because a container may not change
/// the host's.
pub fn sysctls(field: &Field) -> Option<BTreeMap<String, String>> {
    let expected = "a mapping such as {net.core.somaxconn: 1024}";
    field.map_of(expected, sysctl_name_error, |value| {
        value.parse("a string or number", |text| {
            let is_valid = !text.is_empty() && !text.chars().any(char::is_control);
            is_valid.then(|| text.to_owned()).ok_or_else(|| must_be("one line of text", text))
        })
    })
}

fn sysctl_name_error(name: &str) -> Option<String> {
    let is_known = (is_network_sysctl(name) || is_ipc_sysctl(name))
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
    let allowed = "net.*, fs.mqueue.*, kernel.msg*, kernel.sem and kernel.shm*";
    (!is_known).then(|| format!("the key is not a namespaced sysctl; allowed: {allowed}"))
}

/// Parses `spec.ulimits`.
pub fn ulimits(field: &Field) -> Option<BTreeMap<String, Ulimit>> {
    let expected = "a mapping such as {nofile: {soft: 1024, hard: 4096}}";
    let name_error = |name: &str| {
        (!ULIMITS.contains(&name)).then(|| {
            let hint = did_you_mean(name, ULIMITS.iter().copied());
            format!("the key is not a known ulimit (allowed: {}){hint}", ULIMITS.join(", "))
        })
    };
    field.map_of(expected, name_error, ulimit)
}

/// Parses one ulimit: a single number for both limits, or a mapping with `soft` and `hard`.
fn ulimit(field: &Field) -> Option<Ulimit> {
    if !field.is_mapping() {
        let both = limit(field)?;
        return Some(Ulimit { soft: both, hard: both });
    }
    let members = field.members(&schema::ULIMIT)?;
    let soft = members.required("soft", limit);
    let hard = members.required("hard", limit);
    let (soft, hard) = (soft?, hard?);
    let above = |soft: Option<u64>, hard: u64| soft.is_none_or(|soft| soft > hard);
    if hard.is_some_and(|hard| above(soft, hard)) {
        let (soft, hard) = (limit_value(soft), limit_value(hard));
        let message = format_args!(
            "ulimit soft ({soft}) is greater than hard ({hard}); raise hard or lower soft"
        );
        return field.reject(message);
    }
    Some(Ulimit { soft, hard })
}

fn limit(field: &Field) -> Option<Option<u64>> {
    field.parse_opt("a number, or -1 for no limit", |text| match text {
        "-1" => Some(None),
        // Engines store ulimits as signed 64-bit integers, so larger values are rejected.
        _ => digits::<i64>(text).map(|number| Some(number.unsigned_abs())),
    })
}

/// Converts a ulimit value to its manifest form, in which -1 means unlimited.
pub fn limit_value(limit: Option<u64>) -> i64 {
    limit.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}

/// Validates the syntax of a cpuset and returns it unchanged. The engine checks whether the CPUs
/// exist.
pub fn cpuset(field: &Field) -> Option<String> {
    let is_range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        digits::<u16>(first).zip(digits::<u16>(last)).is_some_and(|(first, last)| first <= last)
    };
    field.parse_opt("a set of CPUs such as 0, 0-1 or 0,2-3", |text| {
        text.split(',').all(is_range).then(|| text.to_owned())
    })
}

/// Parses `spec.oomScoreAdj`.
pub fn oom_score_adj(field: &Field) -> Option<i16> {
    field.parse_opt("a number from -1000 to 1000", |text| {
        text.parse().ok().filter(|score| (-1_000..=1_000).contains(score))
    })
}
