//! Kills a process together with the processes it started, by signaling every member of its Unix
//! session.

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Interval for polling the processes of an exec session that is being killed.
const SESSION_POLL_INTERVAL_MS: u64 = 10;

/// Number of initial polls in which the parent processes of an exec session are not killed, so that
/// they can reap their children.
const SESSION_REAP_POLLS: u32 = 30;
/// Number of times the processes of a killed exec session are polled before the agent gives up
/// waiting for them to exit.
const MAX_SESSION_KILL_POLLS: u32 = 400;

/// A process that belongs to the Unix session being killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Member {
    pid: i32,
    parent: i32,
    state: ProcessState,
}

/// Returns the session ID of a process that was started in a new session. The process is not always
/// the session leader: crun creates the session in a helper process that exits immediately.
fn session_of(proc: &Path, pid: u32) -> u32 {
    let fields = |pid: u32| -> Option<(u32, u32)> {
        let stat = fs::read_to_string(proc.join(format!("{pid}/stat"))).ok()?;
        // The command name in `/proc/PID/stat` can contain any character, so split at the last
        // closing parenthesis.
        let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(1);
        Some((fields.next()?.parse().ok()?, fields.nth(1)?.parse().ok()?))
    };
    let Some((parent, session)) = fields(pid) else { return pid };
    // If the process to kill shares its Unix session with its parent, the session contains
    // unrelated processes, so do not kill the whole session.
    let is_own = session != 0 && fields(parent).is_none_or(|(_, other)| other != session);
    if is_own { session } else { pid }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProcessState {
    Live,
    Stopped,
    /// The process has exited but is still in the process table, because its parent has not reaped
    /// it yet.
    Zombie,
}

/// Kills process `pid`, which was started in a new session, and every other process in that
/// session. Descendants that created their own session are not killed.
///
/// Children are killed first, and their parents get a moment to reap them. Otherwise an orphan
/// would be reparented to the container's PID 1 and, if that never reaps, remain a zombie forever.
/// For the same reason, a childless process is stopped before it is killed, since it may be about
/// to fork.
///
/// # Errors
/// Fails if this user may not signal the processes, or if one of them has not exited within four
/// seconds.
pub fn kill_session(pid: u32) -> io::Result<()> {
    let proc = Path::new("/proc");
    let leader = session_of(proc, pid);
    let mut previous = Vec::new();
    for round in 0..MAX_SESSION_KILL_POLLS {
        let members = members(proc, leader)?;
        if members.iter().all(|process| process.state == ProcessState::Zombie) {
            return Ok(());
        }
        for process in &members {
            let Some(signal) = next_signal(process, &members, previous.contains(process), round)
            else {
                continue;
            };
            match kill(Pid::from_raw(process.pid), signal) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        previous = members;
        thread::park_timeout(Duration::from_millis(SESSION_POLL_INTERVAL_MS));
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for a killed process to exit"))
}

/// Chooses the signal, if any, to send to `process` while its Unix session is being killed. `round`
/// counts the scans of `/proc` so far, and `is_unchanged` is true if the process had the same state
/// in the previous scan.
fn next_signal(
    process: &Member,
    members: &[Member],
    is_unchanged: bool,
    round: u32,
) -> Option<Signal> {
    let mut children = members.iter().filter(|other| other.parent == process.pid);
    // Delay killing a parent process for a limited number of polls, so that it can reap its
    // children. The limit is higher if a child is a zombie, because the parent will reap that child
    // as soon as it is scheduled. The limit is lower for live children, because a parent that forks
    // in a loop always has one.
    let is_spared = children.any(|child| {
        let is_zombie = child.state == ProcessState::Zombie;
        round < if is_zombie { MAX_SESSION_KILL_POLLS / 4 } else { SESSION_REAP_POLLS }
    });
    match process.state {
        ProcessState::Zombie => None,
        ProcessState::Live if is_spared => None,
        ProcessState::Live if round < SESSION_REAP_POLLS => Some(Signal::SIGSTOP),
        ProcessState::Stopped if is_spared => Some(Signal::SIGCONT),
        // A child forked just before its parent got SIGSTOP only shows up in the next scan of
        // `/proc`, so wait one scan before killing the parent.
        ProcessState::Stopped if !is_unchanged => None,
        ProcessState::Live | ProcessState::Stopped => Some(Signal::SIGKILL),
    }
}

/// Returns all processes in the session whose ID is `leader`.
fn members(proc: &Path, leader: u32) -> io::Result<Vec<Member>> {
    let names =
        fs::read_dir(proc)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let pids = names.filter_map(|name| name.parse().ok());
    // Processes that exit during the scan of `/proc` are skipped.
    let stat = |pid: i32| Some((pid, fs::read_to_string(proc.join(format!("{pid}/stat"))).ok()?));
    Ok(pids.filter_map(stat).filter_map(|(pid, stat)| parse_member(pid, &stat, leader)).collect())
}

/// Parses the contents of `/proc/PID/stat`. Returns `None` if the process is not in the session
/// `leader`.
fn parse_member(pid: i32, stat: &str, leader: u32) -> Option<Member> {
    // The command name in `/proc/PID/stat` can contain any character, so split at the last closing
    // parenthesis.
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut fields = fields.split(' ');
    let state = match fields.next()? {
        "Z" | "X" => ProcessState::Zombie,
        "T" => ProcessState::Stopped,
        _ => ProcessState::Live,
    };
    let parent = fields.next()?.parse().ok()?;
    let session: u32 = fields.nth(1)?.parse().ok()?;
    (session == leader).then_some(Member { pid, parent, state })
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn parses_session_member_from_stat() {
        let stat = "7 (a) b (c) S 5 7 6 0 -1";
        let process = Member { pid: 7, parent: 5, state: ProcessState::Live };
        assert_eq!(parse_member(7, stat, 6), Some(process));
        assert_eq!(parse_member(7, stat, 7), None);
        for (letter, state) in
            [("Z", ProcessState::Zombie), ("T", ProcessState::Stopped), ("R", ProcessState::Live)]
        {
            let stat = format!("7 (a) {letter} 5 7 6 0 -1");
            assert_eq!(parse_member(7, &stat, 6), Some(Member { state, ..process }));
        }
        assert_eq!(parse_member(7, "7 (a", 6), None);
    }

    #[test]
    fn parent_is_spared_until_it_can_reap_its_children() {
        let parent = Member { pid: 7, parent: 1, state: ProcessState::Live };
        let child = Member { pid: 8, parent: 7, state: ProcessState::Live };
        let zombie = Member { state: ProcessState::Zombie, ..child };
        let stopped = Member { state: ProcessState::Stopped, ..parent };
        let after_grace = SESSION_REAP_POLLS;
        for (process, members, is_unchanged, round, signal) in [
            (parent, vec![parent], false, 0, Some(Signal::SIGSTOP)),
            (stopped, vec![stopped], false, 1, None),
            (stopped, vec![stopped], true, 2, Some(Signal::SIGKILL)),
            (stopped, vec![stopped, child], true, 2, Some(Signal::SIGCONT)),
            (parent, vec![parent, child], true, 3, None),
            (parent, vec![parent, zombie], true, 4, None),
            (zombie, vec![parent, zombie], true, 4, None),
            (parent, vec![parent, child], true, after_grace, Some(Signal::SIGKILL)),
            (parent, vec![parent, zombie], true, after_grace, None),
            (parent, vec![parent], true, after_grace, Some(Signal::SIGKILL)),
        ] {
            assert_eq!(
                next_signal(&process, &members, is_unchanged, round),
                signal,
                "{process:?} {members:?} {round}"
            );
        }
    }

    #[test]
    #[ignore = "test.sh system"]
    fn kills_all_processes_in_the_session() {
        let script = "sleep 1000 & while :; do sleep 1000; done";
        let mut shell =
            Command::new("setsid").args(["sh", "-c", script]).stdin(Stdio::null()).spawn().unwrap();
        let proc = Path::new("/proc");
        while members(proc, shell.id()).unwrap().len() < 3 {
            thread::yield_now();
        }
        kill_session(shell.id()).unwrap();
        assert!(
            members(proc, shell.id())
                .unwrap()
                .iter()
                .all(|member| member.state == ProcessState::Zombie)
        );
        shell.wait().unwrap();
    }
    #[test]
    #[ignore = "test.sh system"]
    fn kills_session_whose_leader_has_exited() {
        let script = "sh -c 'sleep 1000; true' >/dev/null 2>&1 & echo $!";
        let output = Command::new("setsid").args(["--wait", "sh", "-c", script]).output().unwrap();
        let pid: u32 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
        let proc = Path::new("/proc");
        let leader = session_of(proc, pid);
        assert_ne!(leader, pid);
        while members(proc, leader).unwrap().len() < 2 {
            thread::yield_now();
        }
        kill_session(pid).unwrap();
        assert!(
            members(proc, leader)
                .unwrap()
                .iter()
                .all(|member| member.state == ProcessState::Zombie)
        );
    }
}
