//! Parses sysctls, ulimits, cpusets and the process limit.

use std::collections::BTreeMap;

use crate::domain::spec::security::Ulimit;
use crate::manifest::quantity::digits;
use crate::manifest::schema;
use crate::yaml::field::Field;
use crate::yaml::nearest::nearest;
use crate::yaml::{Diagnostics, Value, quoted};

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
pub fn sysctls(
    field: &Field<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<BTreeMap<String, String>> {
    let members = field.mapping("a mapping such as {net.core.somaxconn: 1024}", diagnostics)?;
    let (mut sysctls, mut all_valid) = (BTreeMap::new(), true);
    for (name, value) in members.all() {
        let text = value.parse("a string or number", diagnostics, |text| {
            let is_valid = !text.is_empty() && !text.chars().any(char::is_control);
            is_valid
                .then(|| text.to_owned())
                .ok_or_else(|| format!("must be one line of text, found {}", quoted(text)))
        });
        let is_known = (is_network_sysctl(name) || is_ipc_sysctl(name))
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
        if !is_known {
            let message = "is not a namespaced sysctl; allowed: net.*, fs.mqueue.*, kernel.msg*, \
                     kernel.sem and kernel.shm*";
            value.report(diagnostics, message);
        }
        match text {
            Some(text) if is_known => drop(sysctls.insert(name.to_owned(), text)),
            _ => all_valid = false,
        }
    }
    all_valid.then_some(sysctls)
}

/// Parses `spec.ulimits`.
pub fn ulimits(
    field: &Field<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<BTreeMap<String, Ulimit>> {
    let members =
        field.mapping("a mapping such as {nofile: {soft: 1024, hard: 4096}}", diagnostics)?;
    let (mut ulimits, mut all_valid) = (BTreeMap::new(), true);
    for (name, value) in members.all() {
        let is_known = ULIMITS.contains(&name);
        if !is_known {
            let hint = nearest(name, ULIMITS.iter().copied());
            let hint =
                hint.map(|suggestion| format!("; did you mean {suggestion}?")).unwrap_or_default();
            let all = ULIMITS.join(", ");
            value.report(diagnostics, format_args!("is not a known ulimit (allowed: {all}){hint}"));
        }
        match ulimit(&value, diagnostics) {
            Some(ulimit) if is_known => drop(ulimits.insert(name.to_owned(), ulimit)),
            _ => all_valid = false,
        }
    }
    all_valid.then_some(ulimits)
}

/// Parses one ulimit: a single number for both limits, or a mapping with `soft` and `hard`.
fn ulimit(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Ulimit> {
    if !matches!(field.node.value, Value::Mapping(_)) {
        let both = limit(field, diagnostics)?;
        return Some(Ulimit { soft: both, hard: both });
    }
    let members = field.members(&schema::ULIMIT, diagnostics)?;
    let soft = members.required("soft", diagnostics, limit);
    let hard = members.required("hard", diagnostics, limit);
    let (soft, hard) = (soft?, hard?);
    let above = |soft: Option<u64>, hard: u64| soft.is_none_or(|soft| soft > hard);
    if hard.is_some_and(|hard| above(soft, hard)) {
        let (soft, hard) = (limit_value(soft), limit_value(hard));
        let message =
            format_args!("soft ({soft}) is greater than hard ({hard}); raise hard or lower soft");
        field.report(diagnostics, message);
        return None;
    }
    Some(Ulimit { soft, hard })
}

fn limit(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Option<u64>> {
    let expected = "a number, or -1 for no limit";
    field.parse(expected, diagnostics, |text| match text {
        "-1" => Ok(None),
        // Engines use signed 64-bit integers.
        _ => digits::<u64>(text)
            .filter(|number| i64::try_from(*number).is_ok())
            .map(Some)
            .ok_or_else(|| format!("must be {expected}, found {}", quoted(text))),
    })
}

/// Converts a ulimit value to its manifest form, in which -1 means unlimited.
pub fn limit_value(limit: Option<u64>) -> i64 {
    limit.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}

/// Describes a valid cpuset, for error messages.
pub const CPUSET: &str = "a set of CPUs such as 0, 0-1 or 0,2-3";

/// Validates the syntax of a cpuset and returns it unchanged. The engine checks whether the CPUs
/// exist.
pub fn cpuset(text: &str) -> Result<String, String> {
    let invalid = || format!("must be {CPUSET}, found {}", quoted(text));
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last): (u16, u16) = digits(first).zip(digits(last)).ok_or_else(invalid)?;
        if first > last {
            return Err(invalid());
        }
    }
    Ok(text.to_owned())
}

/// Parses the maximum number of processes.
pub fn pids(text: &str) -> Result<u32, String> {
    let max = i32::MAX.unsigned_abs();
    digits(text)
        .filter(|number| (1..=max).contains(number))
        .ok_or_else(|| format!("must be a number from 1 to {max}, found {}", quoted(text)))
}
