//! Tells systemd when the agent is ready and when it is stopping, using the `sd_notify(3)`
//! protocol.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::time::Duration;

use super::ffi;

/// The environment variable in which systemd passes the address of its notification socket.
const SOCKET_VAR: &str = "NOTIFY_SOCKET";
/// How long sending an `sd_notify` message may block while systemd's socket queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The service manager that started this process. Without one, notifications do nothing.
#[derive(Debug)]
pub struct ServiceManager {
    socket: Option<OsString>,
}

impl ServiceManager {
    /// Reads and removes `NOTIFY_SOCKET`, so that child processes do not inherit it.
    ///
    /// Must be called before any other thread is started.
    pub fn take_from_environment() -> Self {
        Self { socket: ffi::take_env_var(SOCKET_VAR) }
    }

    /// Passes `NOTIFY_SOCKET` on to a `program` that replaces this process.
    pub fn pass_to(&self, program: &mut Command) {
        program.envs(self.socket.iter().map(|socket| (SOCKET_VAR, socket)));
    }

    /// Tells systemd that the agent has started and serves its API.
    pub fn notify_ready(&self) {
        self.notify("READY=1");
    }

    /// Reports that the agent has begun to shut down. systemd then expects the process to exit, so
    /// this must not precede a re-exec.
    pub fn notify_stopping(&self) {
        self.notify("STOPPING=1");
    }

    fn notify(&self, state: &str) {
        if let Some(socket) = &self.socket
            && let Err(error) = send(socket, state)
        {
            log::warn!("failed to send {state} to systemd at {}: {error}", socket.display());
        }
    }
}

fn send(address: &OsStr, state: &str) -> io::Result<()> {
    let address = match address.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(address)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}
