//! Converts a Compose service's privileges and kernel settings. Settings that have no effect in
//! Docker, such as `shm_size` with `ipc: host`, are dropped, because manifests reject them.

use std::collections::BTreeSet;

use super::output::{ManifestValue, Pair};
use super::values::{self, flag, integer, is_true, items, map_values, read, unique_strings};
use super::{Project, keys};
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

pub fn fields(project: &Project, service: &Members) -> Vec<Pair> {
    let shm_size = |field: &Field| {
        if is_host(service, "ipc") {
            project.warn(field, "is ignored, because ipc: host uses the host's /dev/shm");
            return None;
        }
        values::size(field)
    };
    let oom_score_adj = |field: &Field| {
        integer(field).filter(|score| *score != 0).map(|score| ManifestValue::literal(field, score))
    };
    let ulimits = |field: &Field| map_values(field, |limit| ulimit(project, limit));
    let (cap_add, cap_drop) = capabilities(project, service);
    vec![
        ("privileged", read(service, "privileged", flag)),
        ("readOnly", read(service, "read_only", flag)),
        ("capAdd", cap_add),
        ("capDrop", cap_drop),
        ("securityOpt", read(service, "security_opt", |list| unique_strings(list, security_opt))),
        ("sysctls", read(service, "sysctls", values::string_map)),
        ("ulimits", read(service, "ulimits", ulimits)),
        ("pid", read(service, "pid", namespace)),
        ("ipc", read(service, "ipc", namespace)),
        ("shmSize", read(service, "shm_size", shm_size)),
        ("oomScoreAdj", read(service, "oom_score_adj", oom_score_adj)),
    ]
}

pub fn init(project: &Project, service: &Members) -> Option<ManifestValue> {
    read(service, "init", |field| {
        let init = flag(field)?;
        if is_host(service, "pid") {
            project.warn(field, "is ignored, because pid: host uses the host's init process");
            return None;
        }
        Some(init)
    })
}

fn is_host(service: &Members, namespace: &str) -> bool {
    service.get(namespace).is_some_and(|field| values::is_word(&field, "host"))
}

/// Converts a service's `pid` or `ipc` namespace mode.
fn namespace(field: &Field) -> Option<ManifestValue> {
    match field.text("host or private")? {
        "host" => Some(ManifestValue::text(field, "host")),
        // `shareable` differs from `private` only if another container joins the namespace.
        "private" | "shareable" => None,
        other => field.reject(format_args!(
            "{} is not supported: a container has its own namespace or the host's; to share one \
             between services, set host on each of them",
            quoted(other)
        )),
    }
}

/// Converts `cap_add` and `cap_drop`. As in Docker, a capability in both lists is added, unless
/// `cap_add` contains `ALL`, in which case it is dropped.
fn capabilities(
    project: &Project,
    service: &Members,
) -> (Option<ManifestValue>, Option<ManifestValue>) {
    let normalize = |name: &str| name.to_ascii_uppercase().trim_start_matches("CAP_").to_owned();
    let mut added = BTreeSet::new();
    let cap_add = read(service, "cap_add", |list| {
        let names = items(list, |item| {
            let name = normalize(item.text("a capability")?);
            added.insert(name.clone()).then(|| ManifestValue::text(item, name))
        });
        if added.contains("ALL") {
            added.retain(|name| name == "ALL");
            return Some(ManifestValue::words(list, ["ALL"]));
        }
        ManifestValue::list(list, names)
    });
    let cap_drop = read(service, "cap_drop", |list| {
        if is_true(service, "privileged") {
            project.warn(list, "is ignored, because privileged grants all capabilities");
            return None;
        }
        unique_strings(list, |_, name| Some(normalize(name)).filter(|name| !added.contains(name)))
    });
    (cap_add, cap_drop)
}

/// Normalizes the spelling of a `security_opt` item, so that duplicates can be detected.
fn security_opt(item: &Field, text: &str) -> Option<String> {
    match text.split_once('=').or_else(|| text.split_once(':')) {
        Some((name @ "no-new-privileges", "true" | "True" | "TRUE" | "1")) => Some(name.to_owned()),
        Some(("no-new-privileges", "false" | "False" | "FALSE" | "0") | ("seccomp", "builtin")) => {
            None
        }
        Some(("seccomp", profile)) if profile != "unconfined" => item.reject(
            "a seccomp profile file is not supported; remove it to use the engine's default \
             profile, or use seccomp=unconfined",
        ),
        Some((name, value)) => Some(format!("{name}={value}")),
        None => Some(text.to_owned()),
    }
}

fn ulimit(project: &Project, field: &Field) -> Option<ManifestValue> {
    if !field.is_mapping() {
        return Some(ManifestValue::literal(field, integer(field)?));
    }
    let members = project.section(field, &keys::ULIMIT)?;
    let limit =
        |key| members.required(key, integer).map(|limit| ManifestValue::literal(field, limit));
    ManifestValue::mapping(field, [("soft", limit("soft")), ("hard", limit("hard"))])
}
