//! Finds TCP and UDP sockets, and their processes, in `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

/// The most lines of a table, or descriptors of a process, that are read. A container decides how
/// many it has.
const MAX_ENTRIES: usize = 200_000;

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
    let address = parse_address(fields.get(1).filter(|_| fields.get(3) == Some(&state))?)?;
    Some(ListeningSocket { address, inode: fields.get(9)?.parse().ok()? })
}

fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    // The kernel prints an address as 32-bit words in the byte order of the host.
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Returns the inode of the TCP socket that connects the IPv4 address `from` to `to` in the network
/// namespace of process `pid`. The inode is 0 if no process has the socket open anymore.
pub fn find_connection(pid: u32, from: SocketAddr, to: SocketAddr) -> Option<u64> {
    let lines = |name: &str| {
        let file = File::open(format!("/proc/{pid}/net/{name}")).map(BufReader::new);
        file.into_iter().flat_map(|file| file.lines().map_while(Result::ok)).take(MAX_ENTRIES)
    };
    // To list one namespace's sockets, the kernel walks those of all namespaces. The routing table
    // is much cheaper to read, and has every address of the namespace.
    let entry = format!("-- {}", from.ip());
    lines("fib_trie").find(|line| line.ends_with(&entry))?;
    ["tcp", "tcp6"].into_iter().flat_map(lines).find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let ends = (parse_address(fields.next()?)?, parse_address(fields.next()?)?);
        fields.nth(6).filter(|_| ends == (from, to))?.parse().ok()
    })
}

/// Returns the inodes of the sockets that process `pid` has open, or none if this process may not
/// inspect it.
pub fn open_in(pid: u32) -> impl Iterator<Item = u64> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.take(MAX_ENTRIES).filter_map(|file| {
        let link = fs::read_link(file.path()).ok()?;
        link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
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
        for inode in open_in(pid).filter(|inode| inodes.contains(inode)) {
            if let Ok(name) = fs::read_to_string(process.path().join("comm")) {
                let name = name.trim_end().to_owned();
                owners.entry(inode).or_insert(SocketOwner { name, pid });
            }
        }
    }
    owners
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connection_belongs_to_its_process_only_while_it_is_open() {
        let (listener, pid) = (TcpListener::bind("127.0.0.1:0").unwrap(), std::process::id());
        let to = listener.local_addr().unwrap();
        let client = TcpStream::connect(to).unwrap();
        let from = client.local_addr().unwrap();
        let is_open = |to| {
            find_connection(pid, from, to).is_some_and(|inode| open_in(pid).any(|it| it == inode))
        };
        assert!(is_open(to) && !is_open(SocketAddr::new(to.ip(), 1)));
        drop(client);
        assert!(!is_open(to));
    }
}
