//! Applies settings that containerd supports but the CRI has no field for, by patching the
//! container's OCI runtime spec.
//!
//! The patch is stored as an annotation when the container is created. containerd passes the spec
//! to the runtime at start, so the patch is applied right before each start. A container therefore
//! never runs without it, even if the agent or the device crashes in between.

use serde_json::{Map, Value, json};

use super::Containerd;
use super::client::{Client, Rpc};
use super::grpc::{Code, Status};
use super::wire::{Id, containerd};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::{ContainerNotFound, InvalidResponse, Transient};
use crate::domain::runtime::container::label;
use crate::domain::runtime::{EngineError, EngineResult, Environment};
use crate::domain::spec::{DeviceCgroupRule, Network, Spec, Tmpfs};

pub(super) const GET: &str = "/containerd.services.containers.v1.Containers/Get";
const UPDATE: &str = "/containerd.services.containers.v1.Containers/Update";

/// Returns a JSON patch for the OCI spec with the settings that the CRI cannot express, or `None`
/// if the workload uses none of them.
pub(super) fn build_patch(spec: &Spec, hostname: &str) -> Option<String> {
    let security = &spec.security_context;
    let mut linux = Map::new();
    let mut patch = Map::new();
    if !security.ulimits.is_empty() {
        let limit = |limit: Option<u64>| limit.unwrap_or(u64::MAX);
        let limits = security.ulimits.iter().map(|(name, ulimit)| {
            let kind = format!("RLIMIT_{}", name.to_ascii_uppercase());
            json!({"type": kind, "soft": limit(ulimit.soft), "hard": limit(ulimit.hard)})
        });
        patch.insert("process".into(), json!({"rlimits": limits.collect::<Vec<_>>()}));
    }
    let shm = security.shm_bytes.map(|bytes| {
        let options = ["nosuid", "noexec", "nodev", "mode=1777", &format!("size={bytes}")];
        json!({"destination": "/dev/shm", "type": "tmpfs", "source": "shm", "options": options})
    });
    let mounts: Vec<Value> = shm.into_iter().chain(security.tmpfs.iter().map(tmpfs)).collect();
    if !mounts.is_empty() {
        patch.insert("mounts".into(), mounts.into());
    }
    if !security.sysctls.is_empty() {
        linux.insert("sysctl".into(), json!(security.sysctls));
    }
    if let Some(profile) = security.seccomp_profile() {
        // If the profile were not JSON, the runtime would refuse its text and not start unconfined.
        let parsed = serde_json::from_str(&profile.json);
        linux.insert("seccomp".into(), parsed.unwrap_or_else(|_| json!(profile.json)));
    }
    if !security.annotations.is_empty() {
        patch.insert("annotations".into(), json!(security.annotations));
    }
    let mut resources = Map::new();
    if let Some(pids) = spec.resources.pids {
        resources.insert("pids".into(), json!({"limit": pids}));
    }
    if let Some(bytes) = spec.resources.memory_reservation_bytes {
        resources.insert("memory".into(), json!({"reservation": bytes}));
    }
    if !security.device_cgroup_rules.is_empty() {
        let rules = security.device_cgroup_rules.iter().map(device_rule);
        resources.insert("devices".into(), rules.collect());
    }
    if !resources.is_empty() {
        linux.insert("resources".into(), resources.into());
    }
    // The pod sandbox uses the host's network and hostname, so give the container its own Linux
    // namespaces through the OCI spec patch.
    let has_no_network = spec.network == Network::None;
    if has_no_network || spec.network == Network::Host && security.hostname.is_some() {
        let network = has_no_network.then(|| json!({"type": "network"}));
        let namespaces: Vec<Value> = network.into_iter().chain([json!({"type": "uts"})]).collect();
        linux.insert("namespaces".into(), namespaces.into());
        patch.insert("hostname".into(), hostname.into());
    }
    if !linux.is_empty() {
        patch.insert("linux".into(), linux.into());
    }
    (!patch.is_empty()).then(|| Value::from(patch).to_string())
}

fn device_rule(rule: &DeviceCgroupRule) -> Value {
    let mut entry = json!({"allow": true, "type": rule.kind, "access": rule.permissions});
    // In the OCI spec, an omitted major or minor device number matches any number.
    for (name, number) in [("major", rule.major), ("minor", rule.minor)] {
        if let Some(number) = number {
            entry[name] = number.into();
        }
    }
    entry
}

fn tmpfs(tmpfs: &Tmpfs) -> Value {
    let mut options = tmpfs.access_options();
    options.extend((!tmpfs.suid).then(|| "nosuid".to_owned()));
    options.extend((!tmpfs.dev).then(|| "nodev".to_owned()));
    options.push(if tmpfs.exec { "exec" } else { "noexec" }.to_owned());
    options.extend(tmpfs.size_bytes.map(|bytes| format!("size={bytes}")));
    options.extend(tmpfs.mode.map(|mode| format!("mode={mode:o}")));
    json!({"destination": tmpfs.target, "type": "tmpfs", "source": "tmpfs", "options": options})
}

/// Returns containerd's native record and the parsed OCI spec of the container named by
/// `rpc.object`.
///
/// Fails with `ContainerNotFound`, or with `InvalidResponse` if the spec is missing or not JSON.
pub(super) fn read(client: &Client, rpc: &Rpc) -> EngineResult<(containerd::Container, Value)> {
    let get = Rpc { method: GET, ..*rpc };
    let request = Id { id: rpc.object.to_owned() };
    let response = client.call::<containerd::GetContainerResponse>(&get, &request)?;
    let container =
        response.map_err(|status| to_engine_error(rpc, status))?.container.unwrap_or_default();
    let spec = container.spec.as_ref().and_then(|spec| serde_json::from_slice(&spec.value).ok());
    match spec {
        Some(spec) => Ok((container, spec)),
        None => Err(rpc.error(InvalidResponse, "the container's OCI spec is missing or invalid")),
    }
}

impl Containerd {
    /// Returns a container's environment variables from its OCI spec.
    pub(crate) fn environment(&self, id: &ContainerId) -> EngineResult<Environment> {
        let rpc = Rpc::read("inspect container", id.as_str(), GET);
        let (mut container, spec) = read(&self.client, &rpc)?;
        let env = spec.pointer("/process/env").and_then(Value::as_array);
        let env = env.ok_or_else(|| {
            rpc.error(InvalidResponse, "the container's OCI spec has no environment")
        })?;
        let variables = env.iter().filter_map(Value::as_str).map(str::to_owned).collect();
        Ok(Environment { variables, secret_names: container.labels.remove(label::SECRETS) })
    }
}

fn to_engine_error(rpc: &Rpc, status: Status) -> EngineError {
    let is_missing = status.code == Code::NotFound;
    rpc.status_error(if is_missing { ContainerNotFound } else { Transient }, status)
}

/// Merges `patch` into the OCI spec that containerd stores for the container named by `rpc.object`.
/// Applying the same patch again changes nothing.
pub(super) fn apply_patch(client: &Client, rpc: &Rpc, patch: &str) -> EngineResult<()> {
    let (mut container, full_spec) = read(client, rpc)?;
    let full_spec = patched(full_spec, patch).ok_or_else(|| {
        rpc.error(InvalidResponse, "the container's OCI spec patch is not valid JSON")
    })?;
    container.spec.get_or_insert_default().value = full_spec.to_string().into();
    let update = Rpc { method: UPDATE, ..*rpc };
    let update_mask = Some(containerd::FieldMask { paths: vec!["spec".into()] });
    let request = containerd::UpdateContainerRequest { container: Some(container), update_mask };
    client.call(&update, &request)?.map_err(|status| to_engine_error(rpc, status))
}

fn patched(mut full_spec: Value, patch: &str) -> Option<Value> {
    merge(&mut full_spec, serde_json::from_str(patch).ok()?);
    // Sort mounts by depth, because a nested mount must come after its parent.
    if let Some(mounts) = full_spec.get_mut("mounts").and_then(Value::as_array_mut) {
        let depth = |mount: &Value| {
            let target = mount.get("destination").and_then(Value::as_str).unwrap_or_default();
            target.split('/').filter(|name| !name.is_empty()).count()
        };
        mounts.sort_by_key(depth);
    }
    Some(full_spec)
}

/// Merges a JSON patch into an OCI spec. Objects are merged recursively. An array item replaces the
/// existing item with the same merge key, or is appended.
fn merge(full_spec: &mut Value, patch: Value) {
    match (full_spec, patch) {
        (Value::Object(full_spec), Value::Object(patch)) => {
            for (name, value) in patch {
                merge(full_spec.entry(name).or_insert(Value::Null), value);
            }
        }
        // Skip an array that an earlier start has added, because its items may have no merge key.
        (full_spec, patch) if *full_spec == patch => {}
        (Value::Array(full_spec), Value::Array(patch)) => {
            for item in patch {
                match full_spec.iter_mut().find(|other| merge_key(other) == merge_key(&item)) {
                    Some(other) => *other = item,
                    None => full_spec.push(item),
                }
            }
        }
        (full_spec, patch) => *full_spec = patch,
    }
}

/// Returns the key that identifies an item in an OCI spec array: the destination for mounts, the
/// whole item for device cgroup rules, and the type for everything else.
fn merge_key(item: &Value) -> Option<&Value> {
    if item.get("allow").is_some() {
        return Some(item);
    }
    ["destination", "type"].iter().find_map(|name| item.get(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::Ulimit;

    #[test]
    fn no_patch_if_cri_covers_all_settings() {
        let on_host = Spec { network: Network::Host, ..Spec::new("a") };
        assert_eq!(
            (build_patch(&Spec::new("a"), "web"), build_patch(&on_host, "web")),
            (None, None)
        );
    }

    #[test]
    fn patch_replaces_items_with_the_same_key() {
        let mut spec = Spec { network: Network::None, ..Spec::new("a") };
        spec.security_context_mut()
            .ulimits
            .insert("core".into(), Ulimit { soft: Some(0), hard: None });
        spec.security_context_mut().shm_bytes = Some(4096);
        let tmpfs =
            |target: &str| Tmpfs { target: target.into(), mode: Some(0o700), ..Tmpfs::default() };
        spec.security_context_mut().tmpfs = vec![tmpfs("/run")];
        spec.resources.memory_reservation_bytes = Some(1 << 20);
        let patch = build_patch(&spec, "web").unwrap();
        let full_spec = json!({
            "hostname": "host",
            "process": {
                "args": ["a"], "rlimits": [{"type": "RLIMIT_NOFILE", "hard": 1, "soft": 1}]
            },
            "mounts": [
                {"destination": "/proc", "type": "proc"},
                {"destination": "/run/x", "type": "bind"},
                {"destination": "/dev/shm", "type": "bind", "source": "/sandbox/shm"},
            ],
            "linux": {
                "resources": {"memory": {"limit": 7}},
                "namespaces": [{"type": "ipc", "path": "/i"}, {"type": "network", "path": "/n"}],
            },
        });
        let result = patched(full_spec, &patch).unwrap();
        assert_eq!(
            patched(result.clone(), &patch).as_ref(),
            Some(&result),
            "patching must be idempotent"
        );
        assert_eq!(
            (&result["hostname"], &result["process"]["args"]),
            (&json!("web"), &json!(["a"]))
        );
        let limits = result["process"]["rlimits"].as_array().unwrap();
        assert_eq!((limits.len(), &limits[1]["hard"]), (2, &json!(u64::MAX)));
        let mounts = result["mounts"].as_array().unwrap().iter();
        let mounts: Vec<_> = mounts.map(|mount| [&mount["destination"], &mount["type"]]).collect();
        let expected =
            [["/proc", "proc"], ["/run", "tmpfs"], ["/run/x", "bind"], ["/dev/shm", "tmpfs"]];
        assert_eq!(mounts, expected);
        assert_eq!(
            result["linux"]["resources"]["memory"],
            json!({"limit": 7, "reservation": 1 << 20})
        );
        let namespaces = [
            json!({"type": "ipc", "path": "/i"}),
            json!({"type": "network"}),
            json!({"type": "uts"}),
        ];
        assert_eq!(result["linux"]["namespaces"], json!(namespaces));
    }

    #[test]
    fn seccomp_profile_survives_a_second_patch() {
        let rules = json!([{"names": ["a"]}, {"names": ["b"]}]);
        let patch = json!({"linux": {"seccomp": {"syscalls": rules}}});
        assert_eq!(patched(patch.clone(), &patch.to_string()), Some(patch));
    }

    #[test]
    fn rejects_patch_that_is_not_json() {
        assert_eq!(patched(json!({}), "{"), None);
    }
}
