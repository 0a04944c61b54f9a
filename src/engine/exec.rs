//! The engine-independent interface and helpers for running an additional command in a container,
//! as `docker exec` does.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::{Timeout, Transient};
use crate::domain::runtime::{EngineError, EngineResult, Input, Output};
use crate::limits::LOG_CHUNK_BYTES;
use crate::os::cancel::Cancel;
use crate::os::{cgroup, clock, process_tree};

/// The operation name that appears in exec error messages.
pub(super) const CALL: &str = "run a command in";

/// Sends stdin data, end of input, or a terminal resize to an exec command. Blocks while the
/// command is not reading, until the command exits.
pub type ExecInput = Box<dyn FnMut(Input) -> io::Result<()> + Send>;

/// A connection to the stdin and the output of a container's main process.
pub struct Attachment {
    /// The container's output. It ends when the container exits or the connection breaks.
    pub output: Box<dyn Iterator<Item = Output> + Send>,
    /// Writes to the container's stdin and resizes its terminal.
    pub input: ExecInput,
    /// Closes the connection to the container, which ends any blocked read of `output` or write to
    /// `input`.
    pub close: Box<dyn FnOnce() + Send>,
}

/// A command running in a container. Dropping it before it exits kills the command and all
/// processes that it started.
pub trait Exec: Send {
    /// Returns the exec command's next output chunk or its exit code, or `None` if nothing arrives
    /// within `wait`. The exit code is always the last item.
    ///
    /// Fails if the connection to the engine fails. The state of the command is then unknown.
    fn next(&mut self, wait: Duration) -> EngineResult<Option<Output>>;

    /// Waits without polling until [`Exec::next`] may have a result, `cancel` is canceled, or
    /// `timeout` has passed. Call this only after `next` has returned `None`. Returns at once if
    /// the command's exit can be detected only by polling.
    fn wait_until_ready(&mut self, cancel: &Cancel, timeout: Duration);

    /// Kills the exec command and all processes that it started, unless it has already exited.
    ///
    /// Fails if the process cannot be killed, or the engine cannot report the command's state.
    fn kill(&mut self) -> EngineResult<()>;

    /// Returns the handle for writing to the exec command's stdin and resizing its terminal. Call
    /// this only once. Returns `None` if the command has neither stdin nor a terminal.
    fn take_input(&mut self) -> Option<ExecInput> {
        None
    }
}

/// The stdout and stderr pipes of an exec command. Each becomes `None` when it reaches end of file.
#[derive(Debug, Default)]
pub(super) struct OutputPipes(pub [Option<File>; 2]);

impl OutputPipes {
    /// Returns true if the exec command's stdout and stderr pipes are both closed.
    pub fn is_closed(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// Waits until a pipe or `exit` is readable, `cancel` is canceled, or `timeout` has passed.
    pub fn wait_readable(&self, exit: BorrowedFd<'_>, cancel: &Cancel, timeout: Duration) {
        let mut fds: Vec<_> = self.0.iter().flatten().map(|pipe| pipe.as_fd()).collect();
        fds.push(exit);
        cancel.wait_readable(&fds, timeout);
    }

    /// Reads the next chunk from the exec command's stdout or stderr. Returns `None` if nothing
    /// arrives within `wait` or both pipes are closed.
    pub fn read(&mut self, wait: Duration) -> io::Result<Option<Output>> {
        let deadline_ms = clock::boot_ms_after(wait);
        while !self.is_closed() {
            let open = self.0.iter().flatten();
            let mut fds: Vec<_> =
                open.map(|pipe| PollFd::new(pipe.as_fd(), PollFlags::POLLIN)).collect();
            let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
            match poll(&mut fds, PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX)) {
                Ok(0) => return Ok(None),
                Err(Errno::EINTR) => continue,
                other => other?,
            };
            // Only read pipes that poll reported as ready. Reading a FIFO before its writer has
            // opened it would return end of file.
            let ready: Vec<bool> = fds.iter().map(|fd| fd.any().unwrap_or(true)).collect();
            let mut ready = ready.into_iter();
            for (pipe, to_output) in self.0.iter_mut().zip([Output::Out, Output::Err]) {
                let Some(file) = pipe else { continue };
                if ready.next() != Some(true) {
                    continue;
                }
                let mut buffer = vec![0; LOG_CHUNK_BYTES];
                match file.read(&mut buffer) {
                    Ok(0) => *pipe = None,
                    Ok(count) => {
                        buffer.truncate(count);
                        return Ok(Some(to_output(buffer)));
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(None)
    }
}

/// Returns the shell-style exit code for a command that failed to start: 127 if it was not found,
/// and otherwise 126. Only the runtime's error message distinguishes the two, and Docker matches on
/// it as well.
pub(super) fn start_failure_exit_code(message: &str) -> i32 {
    // runc and crun differ in wording and capitalization.
    let message = message.to_lowercase();
    let not_found_messages =
        ["executable file not found", "not found in $path", "no such file or directory"];
    if not_found_messages.iter().any(|missing| message.contains(missing)) { 127 } else { 126 }
}

/// Returns the error for a command that the container runtime did not start in time.
pub(super) fn start_timeout(container: &ContainerId) -> EngineError {
    let message = "timed out waiting for the container runtime to start the command";
    EngineError::new(Timeout, CALL, container.as_str(), message)
}

/// Kills an exec command and all processes that it started. `pid` is the command's host PID, and
/// the command has its own session in `container`. No engine API can do this; at most they signal
/// the one process.
pub(super) fn kill_session(container: &ContainerId, pid: u32) -> EngineResult<()> {
    // The exec command may have exited and its PID been reused, so check before killing that the
    // process is in the container's cgroup.
    if !cgroup::is_in_container(Path::new("/proc"), pid, container.as_str()) {
        return Ok(());
    }
    process_tree::kill_session(pid).map_err(|error| {
        let hint = match error.kind() {
            io::ErrorKind::PermissionDenied => ": run the agent as root",
            _ => "",
        };
        let message = format!("failed to kill process {pid}: {error}{hint}");
        EngineError::new(Transient, CALL, container.as_str(), message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_command_exits_with_127_on_runc_and_crun() {
        for (message, code) in [
            (r#"exec: "nosuch": executable file not found in $PATH"#, 127),
            ("crun: executable file `nosuch` not found in $PATH", 127),
            ("crun: executable file `/nosuch` not found: No such file or directory", 127),
            ("crun: open executable: Permission denied", 126),
        ] {
            assert_eq!(start_failure_exit_code(message), code, "{message}");
        }
    }
}
