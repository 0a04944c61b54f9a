//! Runs a command that the user has configured, with a timeout.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::clock;
use crate::util::duration::format_ms;

/// Interval for checking whether the command has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `program` and waits for it to exit. Kills its process group after `timeout_ms`.
///
/// # Errors
/// Returns a message if the program cannot be started, fails or times out.
pub fn run(program: &str, arguments: &[String], timeout_ms: u64) -> Result<(), String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).process_group(0);
    let mut child = command.spawn().map_err(|error| format!("failed to run {program}: {error}"))?;
    let deadline_ms = clock::boot_ms() + timeout_ms;
    while clock::boot_ms() < deadline_ms {
        match child.try_wait() {
            Ok(None) => thread::park_timeout(EXIT_POLL_INTERVAL),
            Ok(Some(status)) if status.success() => return Ok(()),
            Ok(Some(status)) => return Err(format!("{program} ended with {status}")),
            Err(error) => return Err(format!("failed to wait for {program}: {error}")),
        }
    }
    // Killing the timed-out command fails if it switched to another user. Waiting for it to exit
    // could then block forever.
    if killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL).is_ok() {
        let _ = child.wait();
    }
    Err(format!("{program} timed out after {}", format_ms(timeout_ms)))
}
