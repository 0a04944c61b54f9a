//! Tells systemd when the agent is ready, that it is still responsive, and when it is stopping,
//! using the `sd_notify(3)` protocol.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{self, Command};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};

use super::{ffi, thread};

/// The environment variable in which systemd passes the address of its notification socket.
const SOCKET_VAR: &str = "NOTIFY_SOCKET";
/// The environment variable in which systemd passes the unit's `WatchdogSec=`, in microseconds.
const WATCHDOG_TIMEOUT_VAR: &str = "WATCHDOG_USEC";
/// The environment variable in which systemd names the process that must feed the watchdog.
const WATCHDOG_PID_VAR: &str = "WATCHDOG_PID";
/// How many times the watchdog is fed within its timeout. One late message then does no harm.
const FEEDS_PER_TIMEOUT: u32 = 3;
/// How long sending an `sd_notify` message may block while systemd's socket queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The service manager that started this process. Without one, notifications do nothing.
#[derive(Clone, Debug)]
pub struct ServiceManager {
    socket: Option<OsString>,
    /// `None` if the service manager has no watchdog for this process.
    watchdog_timeout: Option<Duration>,
}

impl ServiceManager {
    /// Reads and removes systemd's variables, so that child processes do not inherit them.
    ///
    /// Must be called before any other thread is started.
    pub fn take_from_environment() -> Self {
        let take_number = |name| ffi::take_env_var(name)?.to_str()?.parse::<u64>().ok();
        let timeout_us = take_number(WATCHDOG_TIMEOUT_VAR);
        let is_for_this_process =
            take_number(WATCHDOG_PID_VAR).is_none_or(|pid| pid == u64::from(process::id()));
        let socket = ffi::take_env_var(SOCKET_VAR);
        let watchdog_timeout = timeout_us
            .filter(|&timeout_us| timeout_us > 0 && is_for_this_process && socket.is_some())
            .map(Duration::from_micros);
        Self { socket, watchdog_timeout }
    }

    /// Passes systemd's variables on to a `program` that replaces this process.
    pub fn pass_to(&self, program: &mut Command) {
        program.envs(self.socket.iter().map(|socket| (SOCKET_VAR, socket)));
        if let Some(timeout) = self.watchdog_timeout {
            program.env(WATCHDOG_TIMEOUT_VAR, timeout.as_micros().to_string());
        }
    }

    /// Starts a thread that periodically feeds systemd's watchdog, unless `is_responsive` returns
    /// false. The thread exits when the returned sender is dropped. Without a watchdog, starts no
    /// thread and returns `None`.
    pub fn feed_watchdog(
        &self,
        is_responsive: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<Option<Sender<()>>> {
        let Some(timeout) = self.watchdog_timeout else { return Ok(None) };
        let service_manager = self.clone();
        let (stop, stopped) = bounded::<()>(0);
        thread::spawn("watchdog", move || {
            loop {
                if is_responsive() {
                    service_manager.notify("WATCHDOG=1");
                }
                let interval = timeout / FEEDS_PER_TIMEOUT;
                if stopped.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        })?;
        Ok(Some(stop))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchdog_is_fed_only_while_responsive() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_nonblocking(true).unwrap();
        let service_manager = ServiceManager {
            socket: Some(path.into_os_string()),
            watchdog_timeout: Some(Duration::from_millis(1)),
        };
        let (answer, answers) = bounded::<bool>(0);
        let _stop = service_manager.feed_watchdog(move || answers.recv() == Ok(true)).unwrap();
        // The thread accepts an answer only after it has acted on the previous one.
        for is_responsive in [true, false, true, false] {
            answer.send(is_responsive).unwrap();
        }
        let mut buffer = [0; 64];
        for _ in 0..2 {
            let length = systemd.recv(&mut buffer).unwrap();
            assert_eq!(String::from_utf8_lossy(&buffer[..length]), "WATCHDOG=1");
        }
        assert_eq!(systemd.recv(&mut buffer).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
