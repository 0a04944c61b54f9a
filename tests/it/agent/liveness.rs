//! Tests that `/health/live` detects when the agent's monitor thread, which watches the container
//! engine, is stuck.

use std::{fs, io, ptr};

use bargee::domain::timing::Timing;

use crate::support::device::Device;
use crate::support::timing::SHORT;
use crate::support::{pause, until};

fn monitor_thread_id(device: &Device) -> libc::pid_t {
    let mut threads = fs::read_dir(format!("/proc/{}/task", device.pid())).unwrap().flatten();
    let is_monitor = |thread: &fs::DirEntry| {
        fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name == "monitor\n")
    };
    threads.find(is_monitor).unwrap().file_name().to_str().unwrap().parse().unwrap()
}

/// Stops one thread of a child process while `run` runs. A signal would stop all of its threads.
#[expect(unsafe_code, reason = "nix is built without its ptrace feature")]
fn with_thread_stopped(thread: libc::pid_t, run: impl FnOnce()) {
    let check = |result: i64| assert!(result >= 0, "{}", io::Error::last_os_error());
    // SAFETY: the ptrace requests SEIZE, INTERRUPT and DETACH dereference neither the address nor
    // the data argument.
    let ptrace = |request| check(unsafe { libc::ptrace(request, thread, 0_usize, 0_usize) } as i64);
    ptrace(libc::PTRACE_SEIZE);
    ptrace(libc::PTRACE_INTERRUPT);
    // SAFETY: `waitpid` accepts a null status pointer.
    check(unsafe { libc::waitpid(thread, ptr::null_mut(), libc::__WALL) }.into());
    // Detach ptrace even if `run` panics, because a process with a traced thread cannot be reaped.
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run));
    ptrace(libc::PTRACE_DETACH);
    result.unwrap();
}

#[test]
fn liveness_check_fails_while_monitor_thread_is_stuck() {
    let device = Device::with_timing(Timing {
        monitor_stall: SHORT,
        full_compare: SHORT,
        ..Timing::DEFAULT
    });
    let live = || device.get("/health/live").unwrap();
    with_thread_stopped(monitor_thread_id(&device), || {
        // Wait until the stopped monitor thread has missed the deadline for its next periodic
        // listing of all containers.
        pause(device.timing().full_compare.into());
        pause(device.timing().monitor_stall.into());
        let (_, body) = until("the check to fail", || Some(live()).filter(|reply| reply.0 == 503));
        assert!(body.contains("the monitor thread has been stuck"), "{body}");
    });
    until("the check to pass again", || (live().0 == 200).then_some(()));
}
