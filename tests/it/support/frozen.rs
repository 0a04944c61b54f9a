//! Suspends a process, to control the order in which it and a test see an event.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A guard that keeps a process stopped with SIGSTOP and resumes it when dropped, even if the test
/// fails.
pub struct Frozen(Pid);

impl Frozen {
    /// Suspends the process `pid` with SIGSTOP.
    pub fn new(pid: i32) -> Self {
        kill(Pid::from_raw(pid), Signal::SIGSTOP).unwrap();
        Self(Pid::from_raw(pid))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = kill(self.0, Signal::SIGCONT);
    }
}
