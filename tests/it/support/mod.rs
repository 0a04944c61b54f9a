//! Helpers shared by the integration tests.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use std::{fs, thread};

use bargee::domain::ids::WorkloadKey;
use bargee::domain::runtime::{PublishedPort, UserName};
use bargee::os::clock;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::socket::{Shutdown, shutdown};
use serde::de::DeserializeOwned;

pub mod agent;
pub mod certificates;
pub mod cluster_store;
pub mod converged;
pub mod cri;
pub mod device;
pub mod docker_api;
pub mod docker_registry;
pub mod engine;
pub mod fake_backend;
pub mod frozen;
pub mod images;
pub mod link;
pub mod manifest;
pub mod model_registry;
pub mod mounts;
pub mod permits;
pub mod proxy;
pub mod pty;
pub mod recorded;
pub mod registry;
pub mod registry_proxy;
pub mod relay;
pub mod scripted_engine;
pub mod strace;
pub mod timing;
pub mod webdriver;
pub mod webhook;

/// Timeout for every wait in the tests. It is long enough even under an emulator on a busy machine,
/// so reaching it means that the test has failed.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// How far the agent's log file may lag behind, because a separate thread writes it.
const LOG_FLUSH_DELAY: Duration = Duration::from_millis(200);

/// Calls `poll` until it returns a value. Panics after [`DEADLINE`] with a message that includes
/// `description`.
pub fn until<T>(description: impl Display, poll: impl FnMut() -> Option<T>) -> T {
    within(DEADLINE, description, poll)
}

/// Like [`until`], but panics after `deadline`. Use it to wait for one of the agent's long timers.
pub fn within<T>(
    deadline: Duration,
    description: impl Display,
    mut poll: impl FnMut() -> Option<T>,
) -> T {
    let started_ms = clock::boot_ms();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        let waited = Duration::from_millis(clock::boot_ms() - started_ms);
        assert!(
            waited < deadline,
            "timed out after {} s waiting for {description}",
            waited.as_secs()
        );
        // Poll, because the awaited condition depends on another process and there is no
        // notification to block on.
        thread::park_timeout(Duration::from_millis(20));
    }
}

/// Returns a free TCP port that no other test gets. It is below the kernel's ephemeral range, so
/// no socket is assigned to it by chance before a container publishes it.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(21_000);
    loop {
        let port = NEXT.fetch_add(1, Ordering::Relaxed);
        // An abstract socket reserves the port against other test processes until this one exits.
        let name = SocketAddr::from_abstract_name(format!("bargee-test-port-{port}")).unwrap();
        if let Ok(reservation) = UnixDatagram::bind_addr(&name)
            && let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        {
            let is_free = is_reachable(&listener);
            close_listener(listener);
            if is_free {
                std::mem::forget(reservation);
                return port;
            }
        }
    }
}

/// Returns whether a connection to the listener's address arrives there. A port can be bound even
/// if the firewall forwards it elsewhere, as it does after a test run was killed with its engines.
fn is_reachable(listener: &TcpListener) -> bool {
    const TIMEOUT_MS: u16 = 1000;
    let timeout = Duration::from_millis(TIMEOUT_MS.into());
    TcpStream::connect_timeout(&listener.local_addr().unwrap(), timeout).is_ok()
        && poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], TIMEOUT_MS) == Ok(1)
}

/// Closes a listening socket, so that it refuses connections and frees its port at once. Dropping
/// it is not enough: a process that another test is spawning keeps it open until it calls exec.
pub fn close_listener(listener: impl AsRawFd) {
    shutdown(listener.as_raw_fd(), Shutdown::Both).unwrap();
}

/// The setting that turns image garbage collection off, so that no test depends on how full the
/// host's disk is.
pub const NO_IMAGE_GC: (&str, &str) = ("BARGEE_IMAGE_GC_HIGH_THRESHOLD_PERCENT", "100");

/// The setting that turns off ioFog's local API, whose port the agents of all tests would share.
pub const NO_LOCAL_API: (&str, &str) = ("BARGEE_CONTROLLER_LOCAL_API_PORT", "none");

/// Keeps `command` from inheriting `BARGEE_*` variables, which the agent would read as settings.
pub fn clear_settings(command: &mut Command) -> &mut Command {
    command.env_clear().envs(std::env::vars().filter(|(name, _)| !name.starts_with("BARGEE_")))
}

/// Returns the number of bytes that a process has written to storage.
pub fn bytes_written(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    line.unwrap().parse().unwrap()
}

/// Returns a numeric field of `/proc/PID/status`, such as `Threads` or `VmRSS` (in KiB).
pub fn proc_status_field(pid: u32, name: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = text.lines().find(|line| line.starts_with(name)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Returns the number of open file descriptors of a process.
pub fn open_fd_count(pid: u32) -> u64 {
    fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count() as u64
}

/// Returns how many threads of a process have this name.
pub fn thread_count(pid: u32, name: &str) -> usize {
    let all = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let names = all.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|thread_name| thread_name.trim_end() == name).count()
}

/// Returns the number in the environment `variable`, or `default` if it is not set.
pub fn size_from_env(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// The size in bytes and modification time in nanoseconds of each file, by name.
pub type Files = BTreeMap<String, (u64, i64)>;

/// Returns the size and modification time of each file in `directory`.
pub fn files(directory: &Path) -> Files {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let describe = |entry: fs::DirEntry| {
        let metadata = entry.metadata().unwrap();
        let changed = metadata.mtime() * 1_000_000_000 + metadata.mtime_nsec();
        (entry.file_name().to_string_lossy().into_owned(), (metadata.size(), changed))
    };
    entries.map(describe).collect()
}

/// Parses the agent's response to `GET path` as JSON. Panics unless the status is 200.
pub fn parse_response<T: DeserializeOwned>(path: &str, response: Option<(u16, String)>) -> T {
    match response {
        Some((200, text)) => serde_json::from_str(&text).unwrap(),
        other => panic!("GET {path}: {other:?}"),
    }
}

/// Sleeps long enough that the agent, if it is stopped next, does not count earlier container exits
/// as part of a system shutdown.
pub fn wait_past_shutdown_exit_window() {
    pause(Duration::from_millis(bargee::limits::SHUTDOWN_EXIT_MS + 1_000));
}

/// Sleeps for `time`. Use it before asserting that nothing has happened.
pub fn pause(time: Duration) {
    let started_ms = clock::boot_ms();
    let elapsed = || Duration::from_millis(clock::boot_ms() - started_ms);
    while elapsed() < time {
        thread::park_timeout(time.saturating_sub(elapsed()));
    }
}

/// Runs each test case on its own thread, and panics with the names of those that failed. Intended
/// for cases that mostly wait.
pub fn run_in_parallel<T: Sync>(cases: &[(&str, T)], run: impl Fn(&T) + Sync) {
    let failed: Vec<&str> = thread::scope(|scope| {
        let run = &run;
        let running: Vec<_> = cases
            .iter()
            .map(|(name, case)| {
                let failed = move || catch_unwind(AssertUnwindSafe(|| run(case))).is_err();
                (name, scope.spawn(failed))
            })
            .collect();
        let results = running.into_iter().map(|(name, thread)| (*name, thread.join().unwrap()));
        results.filter(|(_, failed)| *failed).map(|(name, _)| name).collect()
    });
    assert!(failed.is_empty(), "failed: {failed:?}");
}

/// Runs each test case on its own thread like [`run_in_parallel`], using its `Debug` output as its
/// name.
pub fn run_each_in_parallel<T: Debug + Sync>(cases: &[T], run: impl Fn(&T) + Sync) {
    let named: Vec<_> = cases.iter().map(|case| (format!("{case:?}"), case)).collect();
    let cases: Vec<_> = named.iter().map(|(name, case)| (name.as_str(), *case)).collect();
    run_in_parallel(&cases, |case| run(case));
}

/// Formats published ports, for comparing them with their text.
pub fn port_texts(ports: &[PublishedPort]) -> Vec<String> {
    ports.iter().map(ToString::to_string).collect()
}

/// Returns the user of an image or volume: a workload for `application/name`, or else a container.
pub fn user_name(name: &str) -> UserName {
    WorkloadKey::parse(name).map_or_else(|_| UserName::Container(name.into()), UserName::Workload)
}
