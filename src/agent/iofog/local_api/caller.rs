//! Finds the microservice that has opened a connection to the local API.
//!
//! A source address proves nothing: containers on the host's network share it with every process of
//! the host, and a container on a bridge can forge it. The caller is therefore the container in
//! which a process has the other end of the connection open.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::agent::status_cache::StatusCache;
use crate::domain::ids::{Source, Uid};
use crate::limits::{LOCAL_API_IDENTIFY_MS, LOCAL_API_IDENTIFY_POLL_MS};
use crate::os::cancel::Cancel;
use crate::os::{cgroup, clock, sockets};

/// Returns the microservice at the other end of `stream`, or `None` if the client is not one.
///
/// A container can connect before the agent has learned its PID from the engine, so this waits for
/// a limited time while any microservice has yet to run. `may_wait` is called before each pause,
/// and ends the search by returning false.
pub fn identify(
    cache: &StatusCache,
    stream: &TcpStream,
    stop: &Cancel,
    mut may_wait: impl FnMut() -> bool,
) -> Option<Uid> {
    let (client, server) = (stream.peer_addr().ok()?, stream.local_addr().ok()?);
    let deadline_ms = clock::boot_ms() + LOCAL_API_IDENTIFY_MS;
    loop {
        let mut may_be_starting = false;
        for workload in cache.workloads().iter().filter(|one| one.source == Source::Managed) {
            let mut is_running = false;
            for (id, pid) in workload.processes() {
                if has_connected(id.as_str(), pid, client, server) {
                    return Some(workload.uid.clone());
                }
                is_running |= cgroup::is_alive_in_container(Path::new("/proc"), pid, id.as_str());
            }
            may_be_starting |= !is_running && !workload.has_ended();
        }
        if !may_be_starting
            || clock::boot_ms() >= deadline_ms
            || !may_wait()
            || !stop.sleep(Duration::from_millis(LOCAL_API_IDENTIFY_POLL_MS))
        {
            return None;
        }
    }
}

/// Returns true if container `id`, whose main process is `pid`, has connected `client` to `server`.
fn has_connected(id: &str, pid: u32, client: SocketAddr, server: SocketAddr) -> bool {
    sockets::find_connection(pid, client, server).is_some_and(|inode| {
        let mut members = cgroup::container_processes(Path::new("/proc"), pid, id);
        members.any(|member| sockets::open_in(member).any(|open| open == inode))
    })
}
