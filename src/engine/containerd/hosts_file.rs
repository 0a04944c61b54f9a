//! Builds and writes the entries that bargee adds to a container's `/etc/hosts`.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Read};
use std::net::IpAddr;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};

use crate::domain::spec::network::HOST_GATEWAY;

/// The comment that ends each of bargee's lines. All other lines are kept.
const MARKER: &str = " # bargee\n";
/// How much of a hosts file is read and kept. The container can make the file as large as it likes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The names under which a container is known, and the additional ones that it resolves. Stored as
/// JSON in an annotation, so changes to this type must be backward compatible.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Names {
    /// The container's hostname, which only the container itself resolves.
    pub hostname: Option<String>,
    /// The container's aliases on each of its networks.
    pub networks: BTreeMap<String, Vec<String>>,
    /// The addresses, or `host-gateway`, of each name in `spec.extraHosts`, separated by spaces.
    pub extra_hosts: BTreeMap<String, String>,
}

impl Names {
    /// Returns true if both containers are on one of the same networks.
    pub fn shares_network(&self, other: &Self) -> bool {
        self.networks.keys().any(|network| other.networks.contains_key(network))
    }
}

/// A ready pod sandbox of this agent.
#[derive(Debug)]
pub(super) struct Pod {
    pub id: String,
    pub names: Names,
    /// The address on the CNI network, or `None` if the pod has not joined it.
    pub address: Option<IpAddr>,
}

/// Returns bargee's lines for the hosts file of `pod`. `pods` are all pods, including this one.
/// `gateway` is called for the value of `host-gateway`.
pub(super) fn entries(
    pod: &Pod,
    pods: &[Pod],
    gateway: impl Fn() -> io::Result<IpAddr>,
) -> io::Result<String> {
    let Names { hostname, networks, extra_hosts } = &pod.names;
    // Reverse lookups use the first line of an address, and `host-gateway` can be 127.0.0.1.
    let mut text = format!("127.0.0.1 localhost{MARKER}");
    for (name, addresses) in extra_hosts {
        for address in addresses.split(' ') {
            let gateway = (address == HOST_GATEWAY).then(&gateway).transpose()?;
            let address = gateway.map_or_else(|| address.to_owned(), |ip| ip.to_string());
            text.push_str(&format!("{address} {name}{MARKER}"));
        }
    }
    for peer in pods {
        let Some(address) = peer.address else { continue };
        let shared = networks.keys().filter_map(|network| peer.names.networks.get(network));
        let own_hostname = hostname.iter().filter(|_| peer.id == pod.id);
        // Most resolvers return every match, so omit the names that `extraHosts` overrides.
        let mut names: Vec<_> = own_hostname.chain(shared.flatten()).collect();
        names.retain(|name| !extra_hosts.contains_key(*name));
        names.sort();
        names.dedup();
        // Write one name per line, because musl reads only 512 bytes of a line.
        text.extend(names.iter().map(|name| format!("{address} {name}{MARKER}")));
    }
    Ok(text)
}

/// Replaces bargee's lines in the hosts file at `path` with `entries`, unless they are the same.
/// Writes in place, because the container has the file mounted.
pub(super) fn write(path: &Path, entries: &str) -> io::Result<()> {
    // Without `O_NONBLOCK`, the container could block the open by taking a lease on the file.
    let flags = OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW;
    let file = OpenOptions::new().read(true).write(true).custom_flags(flags.bits()).open(path)?;
    let mut old = Vec::new();
    (&file).take(MAX_FILE_BYTES).read_to_end(&mut old)?;
    let is_cut = old.len() as u64 == MAX_FILE_BYTES;
    let others = old
        .split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !line.ends_with(MARKER.as_bytes()) && (!is_cut || line.ends_with(b"\n")));
    let mut new = entries.as_bytes().to_vec();
    others.for_each(|line| new.extend_from_slice(line));
    if new != old {
        file.write_all_at(&new, 0)?;
        file.set_len(new.len() as u64)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;
    use std::time::SystemTime;

    use serde_json::{Value, json};

    use super::*;

    fn pod(host: u8, names: Value) -> Pod {
        let names = serde_json::from_value(names).unwrap();
        Pod { id: host.to_string(), names, address: Some([10, 0, 0, host].into()) }
    }

    #[test]
    fn lists_the_aliases_on_shared_networks_unless_extra_hosts_override_them() {
        let extra_hosts = json!({"cache": "fd00::2", "device": "host-gateway"});
        let networks = json!({"front": ["web"], "back": ["web"]});
        let pods = [
            pod(2, json!({"hostname": "till", "networks": networks, "extraHosts": extra_hosts})),
            pod(3, json!({"hostname": "pg", "networks": {"back": ["db", "cache"], "x": ["sql"]}})),
            pod(4, json!({"networks": {"x": ["outsider"]}})),
        ];
        let text = entries(&pods[0], &pods, || Ok([10, 0, 0, 1].into())).unwrap();
        let expected = [
            "127.0.0.1 localhost",
            "fd00::2 cache",
            "10.0.0.1 device",
            "10.0.0.2 till",
            "10.0.0.2 web",
            "10.0.0.3 db",
        ];
        assert_eq!(text.split_terminator(MARKER).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn write_keeps_other_lines_and_leaves_an_unchanged_file_alone() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        write!(file, "10.0.0.9 removed-peer{MARKER}::1 localhost\n10.1.1.1 plc").unwrap();
        let entry = format!("10.0.0.3 db{MARKER}");
        write(file.path(), &entry).unwrap();
        let expected = format!("{entry}::1 localhost\n10.1.1.1 plc");
        assert_eq!(fs::read_to_string(file.path()).unwrap(), expected);

        file.as_file().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        write(file.path(), &entry).unwrap();
        let modified = file.as_file().metadata().unwrap().modified().unwrap();
        assert_eq!(modified, SystemTime::UNIX_EPOCH);

        file.as_file().set_len(1 << 32).unwrap();
        write(file.path(), &entry).unwrap();
        assert_eq!(fs::read_to_string(file.path()).unwrap(), format!("{entry}::1 localhost\n"));
    }
}
