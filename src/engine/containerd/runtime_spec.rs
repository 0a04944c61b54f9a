//! What the CRI has no field for and containerd can do: it is put into the specification that the
//! runtime gets of a container (OCI). containerd hands that over at the start, so it is completed
//! right before each start: nothing runs without it, whenever an agent or the device may die.
//! What is to be put in is noted on the container when it is made.

use serde_json::{Map, Value, json};

use super::calls::Calls;
use super::grpc::{Code, Status};
use super::transport::Ask;
use super::wire::own;
use crate::domain::declared::{Network, Spec};
use crate::domain::environment::Environment;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::isolation::Tmpfs;
use crate::domain::names::ContainerId;
use crate::domain::observed::label;

const GET: &str = "/containerd.services.containers.v1.Containers/Get";
const UPDATE: &str = "/containerd.services.containers.v1.Containers/Update";

/// The part of the specification that the CRI cannot ask for, as JSON; `None`: there is none.
pub(super) fn part(spec: &Spec, hostname: &str) -> Option<String> {
    let isolation = &spec.isolation;
    let mut linux = Map::new();
    let mut part = Map::new();
    if !isolation.ulimits.is_empty() {
        let limit = |limit: Option<u64>| limit.unwrap_or(u64::MAX);
        let limits = isolation.ulimits.iter().map(|(name, ulimit)| {
            let kind = format!("RLIMIT_{}", name.to_ascii_uppercase());
            json!({"type": kind, "soft": limit(ulimit.soft), "hard": limit(ulimit.hard)})
        });
        part.insert("process".into(), json!({"rlimits": limits.collect::<Vec<_>>()}));
    }
    let shm = isolation.shm_bytes.map(|bytes| {
        let options = ["nosuid", "noexec", "nodev", "mode=1777", &format!("size={bytes}")];
        json!({"destination": "/dev/shm", "type": "tmpfs", "source": "shm", "options": options})
    });
    let mounts: Vec<Value> = shm.into_iter().chain(isolation.tmpfs.iter().map(tmpfs)).collect();
    if !mounts.is_empty() {
        part.insert("mounts".into(), mounts.into());
    }
    if !isolation.sysctls.is_empty() {
        linux.insert("sysctl".into(), json!(isolation.sysctls));
    }
    let mut resources = Map::new();
    if let Some(pids) = spec.resources.pids {
        resources.insert("pids".into(), json!({"limit": pids}));
    }
    if let Some(bytes) = spec.resources.memory_reservation_bytes {
        resources.insert("memory".into(), json!({"reservation": bytes}));
    }
    if !resources.is_empty() {
        linux.insert("resources".into(), resources.into());
    }
    // Its sandbox has the host's network, and with that the host's name.
    let has_no_network = spec.network == Network::None;
    if has_no_network || spec.network == Network::Host && isolation.hostname.is_some() {
        let network = has_no_network.then(|| json!({"type": "network"}));
        let own: Vec<Value> = network.into_iter().chain([json!({"type": "uts"})]).collect();
        linux.insert("namespaces".into(), own.into());
        part.insert("hostname".into(), hostname.into());
    }
    if !linux.is_empty() {
        part.insert("linux".into(), linux.into());
    }
    (!part.is_empty()).then(|| Value::from(part).to_string())
}

fn tmpfs(tmpfs: &Tmpfs) -> Value {
    let mut options = vec!["nosuid".to_owned(), "nodev".to_owned()];
    options.push(if tmpfs.exec { "exec" } else { "noexec" }.to_owned());
    options.extend(tmpfs.size_bytes.map(|bytes| format!("size={bytes}")));
    options.extend(tmpfs.mode.map(|mode| format!("mode={mode:o}")));
    json!({"destination": tmpfs.target, "type": "tmpfs", "source": "tmpfs", "options": options})
}

/// The container that `ask` is about as containerd has it, and its specification.
///
/// # Errors
/// `NoContainer`, `Garbled`, and those of the connection.
pub(super) fn read(calls: &Calls, ask: &Ask) -> Result<(own::Container, Value), Fault> {
    let get = Ask { method: GET, ..*ask };
    let request = own::GetContainerRequest { id: ask.object.to_owned() };
    let answer = calls.transport.call::<own::GetContainerResponse>(&get, &request)?;
    let container = answer.map_err(|status| refused(ask, status))?.container.unwrap_or_default();
    let spec = container.spec.as_ref().and_then(|spec| serde_json::from_slice(&spec.value).ok());
    match spec {
        Some(spec) => Ok((container, spec)),
        None => Err(ask.fault(FaultKind::Garbled, "its specification for the runtime is none")),
    }
}

/// The environment of a container, as its runtime is told it.
///
/// # Errors
/// As for [`read`].
pub(super) fn environment(calls: &Calls, id: &ContainerId) -> Result<Environment, Fault> {
    let ask = Ask::read("inspect container", id.as_str(), GET);
    let (mut container, spec) = read(calls, &ask)?;
    let told = spec.pointer("/process/env").and_then(Value::as_array);
    let told = told.ok_or_else(|| ask.fault(FaultKind::Garbled, "it has no environment"))?;
    let variables = told.iter().filter_map(Value::as_str).map(str::to_owned).collect();
    Ok(Environment { variables, secret_names: container.labels.remove(label::SECRETS) })
}

fn refused(ask: &Ask, status: Status) -> Fault {
    let is_gone = status.code == Code::NotFound;
    ask.refused(if is_gone { FaultKind::NoContainer } else { FaultKind::Trouble }, status)
}

/// Puts `part` into the specification of the container that `ask` is about. To do it again changes
/// nothing.
///
/// # Errors
/// `NoContainer`, and those of the connection.
pub(super) fn complete(calls: &Calls, ask: &Ask, part: &str) -> Result<(), Fault> {
    let (mut container, whole) = read(calls, ask)?;
    let whole = completed(whole, part)
        .ok_or_else(|| ask.fault(FaultKind::Garbled, "what is noted for its runtime is no JSON"))?;
    container.spec.get_or_insert_default().value = whole.to_string().into();
    let update = Ask { method: UPDATE, ..*ask };
    let update_mask = Some(own::FieldMask { paths: vec!["spec".into()] });
    let request = own::UpdateContainerRequest { container: Some(container), update_mask };
    let answer = calls.transport.call::<own::Empty>(&update, &request)?;
    answer.map(drop).map_err(|status| refused(ask, status))
}

fn completed(mut whole: Value, part: &str) -> Option<Value> {
    merge(&mut whole, serde_json::from_str(part).ok()?);
    // What is mounted into another mount has to come after it.
    if let Some(mounts) = whole.get_mut("mounts").and_then(Value::as_array_mut) {
        let depth = |mount: &Value| {
            let target = mount.get("destination").and_then(Value::as_str).unwrap_or_default();
            target.split('/').filter(|name| !name.is_empty()).count()
        };
        mounts.sort_by_key(depth);
    }
    Some(whole)
}

/// Fields are put beside fields. In lists, each item takes the place of the one about the same.
fn merge(whole: &mut Value, part: Value) {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => {
            for (name, value) in part {
                merge(whole.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(whole), Value::Array(part)) => {
            for item in part {
                match whole.iter_mut().find(|other| about(other) == about(&item)) {
                    Some(other) => *other = item,
                    None => whole.push(item),
                }
            }
        }
        (whole, part) => *whole = part,
    }
}

/// What an item of a list is about: mounts are told apart by their place, the others by their kind.
fn about(item: &Value) -> Option<&str> {
    ["destination", "type"].iter().find_map(|name| item.get(name)?.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::isolation::Ulimit;

    #[test]
    fn what_asks_for_nothing_beyond_the_cri_has_no_part() {
        let on_host = Spec { network: Network::Host, ..Spec::new("a") };
        assert_eq!((part(&Spec::new("a"), "web"), part(&on_host, "web")), (None, None));
    }

    #[test]
    fn a_part_takes_the_place_of_what_is_about_the_same() {
        let mut spec = Spec { network: Network::None, ..Spec::new("a") };
        spec.isolation.ulimits.insert("core".into(), Ulimit { soft: Some(0), hard: None });
        spec.isolation.shm_bytes = Some(4096);
        let tmpfs = |target: &str| Tmpfs {
            target: target.into(),
            size_bytes: None,
            mode: Some(0o700),
            exec: false,
        };
        spec.isolation.tmpfs = vec![tmpfs("/run")];
        spec.resources.memory_reservation_bytes = Some(1 << 20);
        let part = part(&spec, "web").unwrap();
        let whole = json!({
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
        let made = completed(whole, &part).unwrap();
        assert_eq!(completed(made.clone(), &part).as_ref(), Some(&made), "again changes nothing");
        assert_eq!((&made["hostname"], &made["process"]["args"]), (&json!("web"), &json!(["a"])));
        let limits = made["process"]["rlimits"].as_array().unwrap();
        assert_eq!((limits.len(), &limits[1]["hard"]), (2, &json!(u64::MAX)));
        let mounts = made["mounts"].as_array().unwrap().iter();
        let mounts: Vec<_> = mounts.map(|one| [&one["destination"], &one["type"]]).collect();
        let expected =
            [["/proc", "proc"], ["/run", "tmpfs"], ["/run/x", "bind"], ["/dev/shm", "tmpfs"]];
        assert_eq!(mounts, expected);
        assert_eq!(
            made["linux"]["resources"]["memory"],
            json!({"limit": 7, "reservation": 1 << 20})
        );
        let own = [
            json!({"type": "ipc", "path": "/i"}),
            json!({"type": "network"}),
            json!({"type": "uts"}),
        ];
        assert_eq!(made["linux"]["namespaces"], json!(own));
    }

    #[test]
    fn what_is_no_part_is_left() {
        assert_eq!(completed(json!({}), "{"), None);
    }
}
