//! Commands that run in a container beside its own.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::ContainerId;
use crate::domain::output::{Input, Output};
use crate::limits::LOG_CHUNK_BYTES;
use crate::os::{cgroup, clock, session};

/// What is attempted, for faults.
pub(super) const CALL: &str = "run a command in";

/// Gives a command what is meant for it. It waits while that does not read, until it has ended.
pub type ExecInput = Box<dyn FnMut(Input) -> io::Result<()> + Send>;

/// A command under way. One that is dropped before its end is killed, with all that it started.
pub trait Exec: Send {
    /// What comes next; `None`: nothing within `wait`. Nothing comes after [`Output::Ended`].
    ///
    /// # Errors
    /// Those of the connection. What becomes of the command is not known then.
    fn next(&mut self, wait: Duration) -> Result<Option<Output>, EngineError>;

    /// Kills it, with all that it started, unless it has ended.
    ///
    /// # Errors
    /// It cannot be killed, or the engine does not say what it is.
    fn kill(&mut self) -> Result<(), EngineError>;

    /// The way to its standard input and its terminal, once; `None`: it has neither.
    fn take_input(&mut self) -> Option<ExecInput> {
        None
    }
}

/// Standard output and standard error of a command, as long as they are open.
#[derive(Debug, Default)]
pub(super) struct OutputPipes(pub [Option<File>; 2]);

impl OutputPipes {
    /// Both are closed.
    pub fn is_closed(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// Reads on; `None`: nothing within `wait`, or both have ended.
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
            // Before somebody has opened the other end, a read would find an end already.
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

/// The exit code of a command that was not begun, as shells have it. Which of the two it is, only
/// the words of the runtime tell; Docker reads them as well.
pub(super) fn start_failure_exit_code(message: &str) -> i32 {
    let not_found_messages = ["executable file not found", "no such file or directory"];
    if not_found_messages.iter().any(|missing| message.contains(missing)) { 127 } else { 126 }
}

/// Kills the process `pid` of the host, which has a session of its own in `container`, with all
/// that it started. No engine can: they signal that one process, if any.
pub(super) fn kill_session(container: &ContainerId, pid: u32) -> Result<(), EngineError> {
    // It may have ended, and its number may be another's by now.
    if !cgroup::is_in_container(Path::new("/proc"), pid, container.as_str()) {
        return Ok(());
    }
    session::kill_session(pid).map_err(|error| {
        let hint = match error.kind() {
            io::ErrorKind::PermissionDenied => ": run the agent as root",
            _ => "",
        };
        let message = format!("failed to kill process {pid}: {error}{hint}");
        EngineError::new(EngineErrorKind::Transient, CALL, container.as_str(), message)
    })
}
