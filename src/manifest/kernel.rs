//! Kernel parameters, limits of the process, sets of processors.

use std::collections::BTreeMap;

use super::quantity::digits;
use super::shape;
use crate::domain::isolation::Ulimit;
use crate::yaml::field::Field;
use crate::yaml::nearest::nearest;
use crate::yaml::{Diagnostics, Value, quoted};

/// Parameters beside `net.` and `fs.mqueue.` that a container has of its own.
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

/// Limits as engines call them.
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

/// Whether the parameter belongs to the network namespace.
pub fn is_network_sysctl(sysctl: &str) -> bool {
    sysctl.starts_with("net.")
}

/// Whether the parameter belongs to the IPC namespace.
pub fn is_ipc_sysctl(sysctl: &str) -> bool {
    sysctl.starts_with("fs.mqueue.") || IPC_SYSCTLS.contains(&sysctl)
}

/// Kernel parameters of the container's own namespaces; the host's are not a container's to set.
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

/// Limits of the process.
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

/// One number for both, or each.
fn ulimit(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Ulimit> {
    if !matches!(field.node.value, Value::Mapping(_)) {
        let both = limit(field, diagnostics)?;
        return Some(Ulimit { soft: both, hard: both });
    }
    let members = field.members(&shape::ULIMIT, diagnostics)?;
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
        // Engines count in signed numbers.
        _ => digits::<u64>(text)
            .filter(|number| i64::try_from(*number).is_ok())
            .map(Some)
            .ok_or_else(|| format!("must be {expected}, found {}", quoted(text))),
    })
}

/// A limit as manifests have it.
pub fn limit_value(limit: Option<u64>) -> i64 {
    limit.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}

/// What a set of processors may be.
pub const CPUSET: &str = "a set of CPUs such as 0, 0-1 or 0,2-3";

/// A set of processors, as written. Which there are, the engine knows.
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

/// A number of processes.
pub fn pids(text: &str) -> Result<u32, String> {
    let max = i32::MAX.unsigned_abs();
    digits(text)
        .filter(|number| (1..=max).contains(number))
        .ok_or_else(|| format!("must be a number from 1 to {max}, found {}", quoted(text)))
}
