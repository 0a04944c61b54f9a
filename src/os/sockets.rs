//! Finds the listening TCP and UDP sockets of the host, and their processes, in `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, SocketAddr};

/// A socket that accepts connections or datagrams.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListeningSocket {
    pub address: SocketAddr,
    pub inode: u64,
}

/// A process that has a socket open.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SocketOwner {
    /// The command name, which the kernel cuts to 15 bytes.
    pub name: String,
    pub pid: u32,
}

/// Returns the listening TCP sockets, or none if `/proc` cannot be read.
pub fn tcp() -> Vec<ListeningSocket> {
    read_tables("tcp", "0A")
}

/// Returns the unconnected UDP sockets, or none if `/proc` cannot be read.
pub fn udp() -> Vec<ListeningSocket> {
    read_tables("udp", "07")
}

/// Reads the IPv4 and IPv6 sockets of `protocol` that are in `state`. See proc_net(5).
fn read_tables(protocol: &str, state: &str) -> Vec<ListeningSocket> {
    let read = |suffix| fs::read_to_string(format!("/proc/net/{protocol}{suffix}"));
    let tables = ["", "6"].map(|suffix| read(suffix).unwrap_or_default());
    let lines = tables.iter().flat_map(|table| table.lines());
    lines.filter_map(|line| parse_line(line, state)).collect()
}

fn parse_line(line: &str, state: &str) -> Option<ListeningSocket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (ip, port) = fields.get(1).filter(|_| fields.get(3) == Some(&state))?.split_once(':')?;
    // The kernel prints an address as 32-bit words in the byte order of the host.
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    let address = SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?);
    Some(ListeningSocket { address, inode: fields.get(9)?.parse().ok()? })
}

/// Returns the first process that has each of the sockets `inodes` open. A socket is left out if it
/// belongs to the kernel, or to a process that this one may not inspect.
pub fn owners(inodes: &BTreeSet<u64>) -> BTreeMap<u64, SocketOwner> {
    let mut owners = BTreeMap::new();
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if owners.len() == inodes.len() {
            break;
        }
        let Ok(pid) = process.file_name().to_string_lossy().parse() else { continue };
        let files = fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten();
        let sockets = files.filter_map(|file| {
            let link = fs::read_link(file.path()).ok()?;
            link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse::<u64>().ok()
        });
        for inode in sockets.filter(|inode| inodes.contains(inode)) {
            if let Ok(name) = fs::read_to_string(process.path().join("comm")) {
                let name = name.trim_end().to_owned();
                owners.entry(inode).or_insert(SocketOwner { name, pid });
            }
        }
    }
    owners
}
