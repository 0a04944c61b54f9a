//! Converts a Compose service's privileges and kernel settings. Settings that have no effect in
//! Docker, such as `shm_size` with `ipc: host`, are dropped, because manifests reject them.

use std::collections::BTreeSet;

use super::output::{ManifestValue, Pair};
use super::values::{self, flag, integer, is_true, items, map_values, read, unique_strings};
use super::{Project, Service, Services, keys};
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Members};

pub fn fields(project: &Project, services: &Services, service: &Service) -> Vec<Pair> {
    let ipc = ipc(services, service);
    let service = &service.members;
    let shm_size = |field: &Field| {
        if is_host(service, "ipc") || ipc_owner(services, service).is_some() {
            project.warn(field, "is ignored, because a shared IPC namespace has its own /dev/shm");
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
        ("annotations", read(service, "annotations", values::string_map)),
        ("sysctls", read(service, "sysctls", values::string_map)),
        ("ulimits", read(service, "ulimits", ulimits)),
        ("pid", read(service, "pid", pid)),
        ("ipc", ipc),
        ("userns", read(service, "userns_mode", values::text)),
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

fn pid(field: &Field) -> Option<ManifestValue> {
    match field.text("host or private")? {
        "host" => Some(ManifestValue::text(field, "host")),
        "private" => None,
        other => field.reject(format_args!(
            "{} is not supported: a container has its own namespace or the host's; to share one \
             between services, set host on each of them",
            quoted(other)
        )),
    }
}

/// Converts a service's `ipc`. A namespace is `shareable` exactly if another service joins it,
/// because the setting has no other effect.
fn ipc(services: &Services, service: &Service) -> Option<ManifestValue> {
    let shareable =
        || service.has_joined_ipc.then(|| ManifestValue::text(service.field, "shareable"));
    let Some(field) = values::given(&service.members, "ipc") else { return shareable() };
    let expected = "host, private, shareable or service:NAME";
    let text = field.text(expected)?;
    let owner = match text.split_once(':').unwrap_or((text, "")) {
        ("host", "") => return Some(ManifestValue::text(&field, text)),
        ("private" | "shareable", "") => return shareable(),
        ("service", name) => services.find(name, &field)?,
        ("container", name) => services.find_container(name, &field)?,
        _ => return field.reject(must_be(expected, text)),
    };
    let Some(workload) = owner.workloads.first() else {
        return field.reject("cannot share the IPC namespace of a service that has no replicas");
    };
    Some(ManifestValue::text(&field, format!("workload:{workload}")))
}

/// Returns the index of the service whose IPC namespace `service` joins, without reporting errors.
pub fn ipc_owner(services: &Services, service: &Members) -> Option<usize> {
    match values::scalar(&service.get("ipc")?)?.split_once(':')? {
        ("service", name) => services.by_name.get(name).copied(),
        ("container", name) => services.by_container_name.get(name).copied(),
        _ => None,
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
fn security_opt(_: &Field, text: &str) -> Option<String> {
    match text.split_once('=').or_else(|| text.split_once(':')) {
        Some((name @ "no-new-privileges", "true" | "True" | "TRUE" | "1")) => Some(name.to_owned()),
        Some(("no-new-privileges", "false" | "False" | "FALSE" | "0") | ("seccomp", "builtin")) => {
            None
        }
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
