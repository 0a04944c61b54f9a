//! Finds the resources that the device offers to workloads, once when the agent starts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::Config;
use crate::domain::resources::{Capacity, cpuset};
use crate::yaml::{self, Bounds, Diagnostics, Node, Value};
use crate::{limits, os};

/// The directories in which engines look for Container Device Interface (CDI) specifications.
const CDI_DIRECTORIES: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

/// Returns all online CPUs, and the configured memory, GPUs and storage or else their defaults.
pub(super) fn detect(config: &Config) -> Capacity {
    let share = |bytes: u64| bytes / 100 * limits::RESERVABLE_PERCENT;
    let cpus = os::capacity::cpus_online().map(|online| cpuset::parse(&online));
    let memory = os::capacity::memory_bytes().map(share);
    let storage = os::disk::total_bytes(&config.data_dir.value).ok().map(share);
    let mut gpus = config.gpus.value.clone().unwrap_or_else(|| find_gpus(&CDI_DIRECTORIES));
    let (policy, mut seen) = (config.policy.to_policy(), BTreeSet::new());
    gpus.retain(|name| policy.allows_cdi_device(name) && seen.insert(name.clone()));
    Capacity {
        cpus: cpus.filter(|cpus| !cpus.is_empty()).unwrap_or_else(|| vec![0]),
        memory_bytes: config.memory.value.or(memory).unwrap_or(u64::MAX),
        gpus,
        storage_bytes: config.storage.value.or(storage).unwrap_or(u64::MAX),
    }
}

/// Returns the CDI names of the devices of class `gpu` in the specifications in `directories`.
fn find_gpus(directories: &[impl AsRef<Path>]) -> Vec<String> {
    let entries = directories.iter().flat_map(fs::read_dir).flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|end| end == "json" || end == "yaml"));
    files.sort();
    let (mut gpus, mut seen) = (Vec::new(), BTreeSet::new());
    for path in files {
        match read_gpus(&path) {
            // A GPU may have several names, such as its index and its UUID.
            Ok(found) => gpus.extend(found.into_iter().filter_map(|(name, nodes)| {
                (nodes.is_empty() || seen.insert(nodes)).then_some(name)
            })),
            Err(error) => {
                log::warn!("failed to read the CDI specification {}: {error}", path.display());
            }
        }
    }
    gpus
}

/// Returns the name and the device nodes of each GPU in one CDI specification.
fn read_gpus(path: &Path) -> io::Result<Vec<(String, BTreeSet<String>)>> {
    let content = os::open::read_text(os::open::file(path)?, Bounds::FILE.bytes as u64)?;
    let mut diagnostics = Diagnostics::default();
    let documents = yaml::read(&content, Bounds::FILE, &mut diagnostics);
    if let Some(error) = diagnostics.into_parts().0.first() {
        return Err(io::Error::other(format!("line {}: {}", error.line, error.message)));
    }
    let spec = documents.first().map(|document| &**document);
    let Some(kind) = text(spec, "kind").filter(|kind| kind.ends_with("/gpu")) else {
        return Ok(Vec::new());
    };
    let devices = items(spec, "devices").filter_map(|device| {
        let nodes = items(member(device, "containerEdits"), "deviceNodes");
        let paths = nodes.filter_map(|node| text(node, "hostPath").or_else(|| text(node, "path")));
        let name = format!("{kind}={}", text(device, "name")?);
        Some((name, paths.map(str::to_owned).collect::<BTreeSet<_>>()))
    });
    // `all` combines the other devices. Boards with one built-in GPU may have no other name for it.
    let (all, single): (Vec<_>, Vec<_>) = devices.partition(|(name, _)| name.ends_with("=all"));
    Ok(if single.is_empty() { all } else { single })
}

fn member<'a>(node: Option<&'a Node>, key: &str) -> Option<&'a Node> {
    let Value::Mapping(entries) = &node?.value else { return None };
    entries.iter().find(|entry| entry.key == key).map(|entry| &*entry.value)
}

fn text<'a>(node: Option<&'a Node>, key: &str) -> Option<&'a str> {
    let Value::Scalar(scalar) = &member(node, key)?.value else { return None };
    Some(&scalar.text)
}

fn items<'a>(node: Option<&'a Node>, key: &'a str) -> impl Iterator<Item = Option<&'a Node>> {
    let items = match member(node, key).map(|list| &list.value) {
        Some(Value::Sequence(items)) => items.as_slice(),
        _ => &[],
    };
    items.iter().map(|item| Some(&**item))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn finds_each_gpu_once() {
        let nvidia = "---\nkind: nvidia.com/gpu\ndevices:
            - {name: all, containerEdits: {deviceNodes: [{path: /dev/n0}, {path: /dev/n1}]}}
            - {name: '0', containerEdits: {deviceNodes: [{path: /dev/n0}]}}
            - {name: '1', containerEdits: {deviceNodes: [{path: /dev/n0, hostPath: /dev/n1}]}}
            - {name: GPU-5b1e, containerEdits: {deviceNodes: [{path: /dev/n0}]}}";
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in [
            ("board.json", r#"{"kind": "board.test/gpu", "devices": [{"name": "all"}]}"#),
            ("broken.yaml", "kind: ["),
            ("nic.yaml", "{kind: a.test/nic, devices: [{name: '0'}]}"),
            ("nvidia.yaml", nvidia),
            ("old.yaml.bak", "{kind: old.test/gpu, devices: [{name: '0'}]}"),
        ] {
            let mut file = fs::File::create(directory.path().join(name)).unwrap();
            file.write_all(content.as_bytes()).unwrap();
        }
        assert_eq!(
            find_gpus(&[directory.path(), Path::new("/nonexistent")]),
            ["board.test/gpu=all", "nvidia.com/gpu=0", "nvidia.com/gpu=1"]
        );
    }
}
