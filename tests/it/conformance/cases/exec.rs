//! Conformance cases for running additional commands in a container (exec).

use std::time::Duration;

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::ContainerAction::Died;
use bargee::domain::runtime::{EngineErrorKind, Output};
use bargee::engine::exec::Exec;
use bargee::os::cancel::Cancel;
use bargee::os::clock;

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{EventWatcher, container, run, run_to_exit, shell, with_spec};
use crate::support::until;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The stdout, stderr and exit code of an exec command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExecResult {
    pub out: String,
    err: String,
    code: i32,
}

fn start_shell(engine: &EngineUnderTest, id: &ContainerId, line: &str) -> Box<dyn Exec> {
    engine.exec(id, &["sh", "-c", line].map(str::to_owned)).unwrap()
}

/// Collects an exec command's output until `is_enough` returns true or the command exits.
fn read_until(
    engine: &EngineUnderTest,
    exec: &mut dyn Exec,
    is_enough: impl Fn(&ExecResult) -> bool,
) -> ExecResult {
    let (deadline_ms, mut result) = (clock::boot_ms_after(engine.timeout), ExecResult::default());
    while !is_enough(&result) {
        assert!(clock::boot_ms() < deadline_ms, "{result:?}");
        match exec.next(POLL_INTERVAL).unwrap() {
            None => exec.wait_until_ready(&Cancel::default(), engine.timeout),
            Some(Output::Out(bytes)) => result.out.push_str(&String::from_utf8(bytes).unwrap()),
            Some(Output::Err(bytes)) => result.err.push_str(&String::from_utf8(bytes).unwrap()),
            Some(Output::Exited(code)) => return ExecResult { code, ..result },
        }
    }
    result
}

pub(super) fn run_shell(engine: &EngineUnderTest, id: &ContainerId, line: &str) -> ExecResult {
    read_until(engine, &mut *start_shell(engine, id, line), |_| false)
}

fn run_idle_container(engine: &EngineUnderTest, name: &str) -> ContainerId {
    run(engine, &container(name, &["sleep", "1000"]))
}

pub fn exec_returns_stdout_stderr_and_exit_code(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "commanded");
    let result = run_shell(engine, &id, "echo out; echo err >&2; exit 3");
    assert_eq!(result, ExecResult { out: "out\n".into(), err: "err\n".into(), code: 3 });
    assert_eq!(run_shell(engine, &id, "true"), ExecResult::default());
}

pub fn exec_inherits_user_environment_and_working_dir(engine: &EngineUnderTest) {
    let new = with_spec(container("likewise", &["sleep", "1000"]), |spec| {
        (spec.user, spec.working_dir) = (Some("7:8".into()), Some("/tmp".into()));
    });
    let mut new = new;
    new.env.insert("WORD".into(), "heard".into());
    let id = run(engine, &new);
    assert_eq!(run_shell(engine, &id, "echo $WORD; pwd; id -u; id -g").out, "heard\n/tmp\n7\n8\n");
}

pub fn exec_streams_output_as_it_is_written(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "written");
    let line = "echo first; until [ -e /tmp/go ]; do sleep 0.05; done; echo second; seq 20000";
    let mut exec = start_shell(engine, &id, line);
    let first = read_until(engine, &mut *exec, |result| result.out.ends_with('\n'));
    assert_eq!(first.out, "first\n");
    assert_eq!(run_shell(engine, &id, "true > /tmp/go").code, 0);
    let rest = read_until(engine, &mut *exec, |_| false);
    assert!(rest.out.starts_with("second\n1\n2\n") && rest.out.ends_with("\n19999\n20000\n"));
}

pub fn exec_of_unrunnable_command_exits_126_or_127(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "without");
    for (command, code) in [("nosuch", 127), ("/bin/nosuch", 127), ("/etc/hosts", 126)] {
        let mut exec = engine.exec(&id, &[command.to_owned()]).unwrap();
        let result = read_until(engine, &mut *exec, |_| false);
        assert_eq!((result.out.as_str(), result.code), ("", code), "{command}: {result:?}");
        assert!(result.err.contains(command), "{result:?}");
    }
}

pub fn exec_fails_unless_container_is_running(engine: &EngineUnderTest) {
    let kind = |id: &ContainerId| engine.exec(id, &["true".to_owned()]).map(drop).unwrap_err().kind;
    let missing = ContainerId::new("0".repeat(64));
    assert_eq!(kind(&missing), EngineErrorKind::ContainerNotFound);
    let exited = run_to_exit(engine, &shell("over", "exit 0")).id;
    assert!(matches!(
        kind(&exited),
        EngineErrorKind::Conflict | EngineErrorKind::ContainerNotFound
    ));
}

/// The container's PID 1 does not reap children, so a process that is killed after its parent
/// remains as a zombie.
pub fn killed_or_dropped_exec_leaves_no_processes(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "left");
    let processes = || run_shell(engine, &id, "cat /proc/[0-9]*/stat").out;
    let is_zombie = |stat: &&str| stat.contains(") Z ");
    let count_live = || processes().lines().filter(|stat| !is_zombie(stat)).count();
    let before = count_live();
    // Poll the process count, because Docker may not have noticed the command's exit yet.
    let wait_for_original_count = |line| {
        until(format_args!("`{line}` to exit"), || (count_live() == before).then_some(()));
    };
    for line in ["echo up; sleep 1234", "echo up; sleep 1234; true", "echo up; sleep 1234 | cat"] {
        let mut exec = start_shell(engine, &id, line);
        read_until(engine, &mut *exec, |result| result.out == "up\n");
        exec.kill().unwrap();
        wait_for_original_count(line);
        let mut exec = start_shell(engine, &id, line);
        read_until(engine, &mut *exec, |result| result.out == "up\n");
        drop(exec);
        wait_for_original_count(line);
    }
    // Allow two zombies: on a slow machine, one kill may stop waiting for the shell to reap its
    // children. Always killing the shell first would leave at least four.
    let remaining = processes();
    assert!(remaining.lines().filter(is_zombie).count() <= 2, "{remaining}");
}

pub fn exec_finishes_when_its_process_exits(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "over-when");
    // An exec command that closes its output before it exits must still report its exit code.
    assert_eq!(run_shell(engine, &id, "exec >&- 2>&-; sleep 0.3; exit 4").code, 4);
    // An exec command must finish even if it leaves a background process that keeps its output
    // open. The pause makes the exit happen while the reader waits for an idle command.
    let result = run_shell(engine, &id, "sleep 1000 & echo left; sleep 1");
    assert_eq!(result, ExecResult { out: "left\n".into(), ..ExecResult::default() });
}

pub fn exec_ends_when_container_is_killed(engine: &EngineUnderTest) {
    let id = run_idle_container(engine, "ends-with");
    let mut exec = start_shell(engine, &id, "echo up; sleep 1234");
    read_until(engine, &mut *exec, |result| result.out == "up\n");
    let watcher = EventWatcher::new(engine);
    engine.signal(&id, "SIGKILL").unwrap();
    watcher.wait_for(&id, Died);
    let deadline_ms = clock::boot_ms_after(engine.timeout);
    // Accept an error too, because some engines discard the command's exit code when the container
    // exits.
    while let Ok(output) = exec.next(POLL_INTERVAL) {
        assert!(clock::boot_ms() < deadline_ms);
        if let Some(Output::Exited(code)) = output {
            assert_ne!(code, 0);
            break;
        }
    }
}
