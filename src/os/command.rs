//! Runs a command that the user has configured, with a timeout.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::Duration;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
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
    let child = spawn(program, Command::new(program).args(arguments).stdin(Stdio::null()))?;
    let status = wait(program, child, timeout_ms, || Ok(()))?;
    if status.success() { Ok(()) } else { Err(format!("{program} ended with {status}")) }
}

/// Runs `program` with the short text `input` on stdin, and returns its exit status and output.
///
/// # Errors
/// Returns a message if the program cannot be started, times out, or prints more than `max_bytes`
/// on one stream.
pub fn output(
    program: &str,
    arguments: &[&str],
    input: &str,
    max_bytes: usize,
    timeout_ms: u64,
) -> Result<Output, String> {
    let failed = |error: io::Error| format!("failed to run {program}: {error}");
    let (stdin, mut to_child) = io::pipe().map_err(failed)?;
    to_child.write_all(input.as_bytes()).map_err(failed)?;
    drop(to_child);
    let output_pipe = || -> io::Result<_> {
        let (reader, writer) = io::pipe()?;
        // Never block: a process that the program leaves behind may keep the pipe open.
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(((reader.take(max_bytes as u64 + 1), Vec::new()), writer))
    };
    let ((out, stdout), (err, stderr)) =
        (output_pipe().map_err(failed)?, output_pipe().map_err(failed)?);
    let mut streams = [out, err];
    let mut command = Command::new(program);
    let child = spawn(program, command.args(arguments).stdin(stdin).stdout(stdout).stderr(stderr))?;
    let status = wait(program, child, timeout_ms, || {
        streams.iter_mut().try_for_each(|(pipe, bytes)| match pipe.read_to_end(bytes) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(failed(error)),
            _ if pipe.limit() == 0 => Err(format!("{program} printed over {max_bytes} bytes")),
            _ => Ok(()),
        })
    })?;
    let [stdout, stderr] = streams.map(|(_, bytes)| bytes);
    Ok(Output { status, stdout, stderr })
}

fn spawn(program: &str, command: &mut Command) -> Result<Child, String> {
    command.process_group(0).spawn().map_err(|error| format!("failed to run {program}: {error}"))
}

/// Waits for `child` to exit, and calls `poll` meanwhile and once afterward. Kills the process
/// group if `poll` fails or the time is up.
fn wait(
    program: &str,
    mut child: Child,
    timeout_ms: u64,
    mut poll: impl FnMut() -> Result<(), String>,
) -> Result<ExitStatus, String> {
    let deadline_ms = clock::boot_ms() + timeout_ms;
    let message = loop {
        let status = child.try_wait().map_err(|e| format!("failed to wait for {program}: {e}"))?;
        match (poll(), status) {
            (polled, Some(status)) => return polled.map(|()| status),
            (Err(message), None) => break message,
            _ if clock::boot_ms() < deadline_ms => thread::park_timeout(EXIT_POLL_INTERVAL),
            _ => break format!("{program} timed out after {}", format_ms(timeout_ms)),
        }
    };
    // Killing the command fails if it switched to another user. Waiting for it to exit could then
    // block forever.
    if killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL).is_ok() {
        let _ = child.wait();
    }
    Err(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "test.sh system"]
    fn output_is_limited_in_size_and_time() {
        let run = |script, timeout_ms| output("sh", &["-c", script], "in", 10, timeout_ms);
        let ended = run("cat; echo e >&2; sleep 5 & exit 3", 60_000).unwrap();
        assert_eq!(ended.status.code(), Some(3));
        assert_eq!((ended.stdout, ended.stderr), (b"in".to_vec(), b"e\n".to_vec()));
        assert_eq!(run("yes", 60_000).unwrap_err(), "sh printed over 10 bytes");
        assert_eq!(run("sleep 600", 1).unwrap_err(), "sh timed out after 1ms");
    }
}
