//! Uses strace to observe a running process's system calls and to inject faults into them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::until;

/// The system calls that make writes durable.
pub const SYNCS: &str = "fsync,fdatasync";

/// Returns an strace expression that kills the process when it calls sync after `skip` earlier
/// syncs. That sync is not executed.
pub fn kill_at_sync(skip: usize) -> String {
    format!("inject={SYNCS}:signal=SIGKILL:when={}", skip + 1)
}

/// An strace process attached to all threads of another process. Dropping it detaches strace.
#[derive(Debug)]
pub struct Strace {
    process: Child,
    log: PathBuf,
}

impl Strace {
    /// Attaches strace to process `pid` and writes the trace to `log`. All system calls made after
    /// this returns are traced and counted.
    pub fn attach(pid: u32, strace_args: &[&str], log: &Path) -> Self {
        let stderr_path = log.with_extension("said");
        let process = Command::new("strace")
            .args(["-f", "-o"])
            .arg(log)
            .args(strace_args)
            .args(["-p", &pid.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&stderr_path).unwrap())
            .spawn()
            .expect("strace must be installed");
        let mut strace = Self { process, log: log.to_owned() };
        until("strace to be attached", || {
            let stderr_text = fs::read_to_string(&stderr_path).unwrap();
            let exit_status = strace.process.try_wait().unwrap();
            assert!(exit_status.is_none(), "strace exited ({exit_status:?}): {stderr_text}");
            stderr_text.contains("attached").then_some(())
        });
        strace
    }

    /// Returns the strace output written so far.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }

    /// Returns how many of the system calls in the comma-separated `names` the traced process has
    /// entered so far.
    pub fn count(&self, names: &str) -> usize {
        let is_call_entry = |line: &str| {
            let call = line.split_once(' ').map_or("", |(_, call)| call.trim_start());
            names.split(',').any(|name| call.starts_with(&format!("{name}(")))
        };
        self.log().lines().filter(|line| is_call_entry(line)).count()
    }

    /// Detaches strace from the process and returns the complete trace.
    pub fn detach(self) -> String {
        let log = self.log.clone();
        drop(self);
        String::from_utf8_lossy(&fs::read(log).unwrap()).into_owned()
    }

    /// Waits for strace to exit, which happens when the traced process exits, and returns the
    /// complete trace.
    pub fn wait(mut self) -> String {
        until("strace to exit", || self.process.try_wait().unwrap());
        self.log()
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        if self.process.try_wait().is_ok_and(|ended| ended.is_some()) {
            return;
        }
        // SIGTERM makes strace detach cleanly from the traced process.
        let _ = kill(Pid::from_raw(self.process.id().try_into().unwrap()), Signal::SIGTERM);
        let _ = self.process.wait();
    }
}
