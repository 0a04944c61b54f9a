//! Deletes entries from the kernel's connection tracking table, using ctnetlink.
//!
//! The kernel applies NAT rules only to the first packet of a flow, and a UDP flow lasts as long as
//! its sender keeps sending. Without a deletion, such a flow never reaches a restarted container.

use std::fs::File;
use std::io::{self, Read, Write};
use std::iter;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use nix::sys::socket::{
    AddressFamily, SockFlag, SockProtocol, SockType, setsockopt, socket, sockopt,
};
use nix::sys::time::TimeVal;

// Message types and flags, from `linux/netlink.h` and `linux/netfilter/nfnetlink_conntrack.h`.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const CT_GET: u16 = 0x101;
const CT_DELETE: u16 = 0x102;
const REQUEST_WITH_ACK: u16 = 0x005;
const REQUEST_DUMP: u16 = 0x301;

// Netlink attribute types for conntrack, and the mask that strips the flags from a type.
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_DST: u16 = 4;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_DST_PORT: u16 = 3;
const ATTRIBUTE_TYPE_MASK: u16 = 0x3fff;

const IPPROTO_UDP: u8 = 17;
const MESSAGE_HEADER_BYTES: usize = 16;
/// The `nfgenmsg` header that starts every payload. This value selects all address families.
const ALL_FAMILIES: [u8; 4] = [0; 4];
/// The size of the largest datagram in a netlink dump.
const DATAGRAM_BYTES: usize = 32 << 10;
const RESPONSE_TIMEOUT_SECONDS: i32 = 2;

/// Deletes the tracked UDP flows that are addressed to one of `ports` on this host.
///
/// Fails with `PermissionDenied` without `CAP_NET_ADMIN`.
pub fn delete_udp_flows(ports: &[u16]) -> io::Result<()> {
    let (family, protocol) = (AddressFamily::Netlink, SockProtocol::NetlinkNetFilter);
    let fd = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::new(RESPONSE_TIMEOUT_SECONDS.into(), 0))?;
    let netlink = File::from(fd);
    let mut stale = Vec::new();
    request(&netlink, CT_GET, REQUEST_DUMP, &ALL_FAMILIES, |entry| {
        if is_local_udp_flow(entry, ports) {
            stale.push(entry.to_vec());
        }
    })?;
    for entry in stale {
        match request(&netlink, CT_DELETE, REQUEST_WITH_ACK, &entry, |_| {}) {
            // The conntrack entry has expired since it was listed, so there is nothing to delete.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    Ok(())
}

/// Sends a netlink request, and passes the payload of each response to `on_entry` until the kernel
/// reports the request's result.
fn request(
    mut netlink: &File,
    kind: u16,
    flags: u16,
    payload: &[u8],
    mut on_entry: impl FnMut(&[u8]),
) -> io::Result<()> {
    let length = u32::try_from(MESSAGE_HEADER_BYTES + payload.len()).map_err(io::Error::other)?;
    let parts: [&[u8]; 5] =
        [&length.to_ne_bytes(), &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], payload];
    netlink.write_all(&parts.concat())?;
    let mut buffer = vec![0; DATAGRAM_BYTES];
    loop {
        let count = netlink.read(&mut buffer)?;
        for (kind, payload) in messages(&buffer[..count]) {
            if kind == NLMSG_ERROR || kind == NLMSG_DONE {
                return match bytes_at(payload, 0).map_or(0, i32::from_ne_bytes) {
                    0 => Ok(()),
                    negated => Err(io::Error::from_raw_os_error(negated.saturating_neg())),
                };
            }
            on_entry(payload);
        }
    }
}

/// Splits a netlink datagram into the type and payload of each message.
fn messages(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    iter::from_fn(move || {
        let length = usize::try_from(u32::from_ne_bytes(bytes_at(rest, 0)?)).ok()?;
        let kind = u16::from_ne_bytes(bytes_at(rest, 4)?);
        let payload = rest.get(MESSAGE_HEADER_BYTES..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, payload))
    })
}

/// Returns the value of the netlink attribute of type `kind`.
fn attribute(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(bytes_at(attributes, 0)?));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes(bytes_at(attributes, 2)?) & ATTRIBUTE_TYPE_MASK == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Returns true if a conntrack entry is a UDP flow to one of `ports` on this host. To exclude
/// outgoing flows to the same port number, this tries to bind the destination address, which only
/// succeeds for a local one.
fn is_local_udp_flow(entry: &[u8], ports: &[u16]) -> bool {
    udp_destination(entry)
        .is_some_and(|to| ports.contains(&to.port()) && UdpSocket::bind((to.ip(), 0)).is_ok())
}

/// Returns the destination, before NAT, of a conntrack entry that tracks a UDP flow.
fn udp_destination(entry: &[u8]) -> Option<SocketAddr> {
    let tuple = attribute(entry.get(ALL_FAMILIES.len()..)?, CTA_TUPLE_ORIG)?;
    let protocol = attribute(tuple, CTA_TUPLE_PROTO)?;
    if attribute(protocol, CTA_PROTO_NUM)? != [IPPROTO_UDP] {
        return None;
    }
    let port = u16::from_be_bytes(bytes_at(attribute(protocol, CTA_PROTO_DST_PORT)?, 0)?);
    let addresses = attribute(tuple, CTA_TUPLE_IP)?;
    let ip = match attribute(addresses, CTA_IP_V4_DST) {
        Some(v4) => IpAddr::from(bytes_at::<4>(v4, 0)?),
        None => IpAddr::from(bytes_at::<16>(attribute(addresses, CTA_IP_V6_DST)?, 0)?),
    };
    Some(SocketAddr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(kind: u16, value: &[u8]) -> Vec<u8> {
        let length = u16::try_from(4 + value.len()).unwrap();
        let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    fn entry(protocol: u8, destination: [u8; 4], port: u16) -> Vec<u8> {
        let nested = |kind: u16, parts: &[Vec<u8>]| encode(kind | 0x8000, &parts.concat());
        let addresses = nested(1, &[encode(1, &[10, 0, 0, 9]), encode(2, &destination)]);
        let ports = [encode(1, &[protocol]), encode(2, &[0, 9]), encode(3, &port.to_be_bytes())];
        [vec![2, 0, 0, 0], nested(1, &[addresses, nested(2, &ports)])].concat()
    }

    #[test]
    fn selects_only_udp_flows_to_the_given_local_ports() {
        let (local, remote) = ([127, 0, 0, 1], [203, 0, 113, 7]);
        assert!(is_local_udp_flow(&entry(17, local, 5140), &[5140]));
        for other in [entry(6, local, 5140), entry(17, local, 53), entry(17, remote, 5140), vec![]]
        {
            assert!(!is_local_udp_flow(&other, &[5140]), "{other:?}");
        }
    }
}
