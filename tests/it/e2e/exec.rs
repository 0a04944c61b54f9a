//! Tests of interactive use: `exec -it` on a terminal, piped input, exec sessions, and the progress
//! display of `deploy --wait`.

use bargee::api::wire::{ExecSession, List};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::pty::Pty;
use crate::support::{thread_count, until};

fn agent_with_web() -> Agent {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    agent
}

fn sessions(agent: &Agent) -> Vec<ExecSession> {
    agent.json::<List<ExecSession>>(&["exec", "--list", "web"]).items
}

/// Waits until finished exec commands have left no sessions, container processes or agent threads
/// behind.
fn wait_until_execs_cleaned_up(agent: &Agent) {
    until("the sessions to end", || sessions(agent).is_empty().then_some(()));
    let list_processes = "cat /proc/[0-9]*/cmdline";
    until("the exec process to exit", || {
        (!agent.run(&["exec", "web", "sh", "-c", list_processes]).out.contains("4321"))
            .then_some(())
    });
    let threads =
        || ["api-stream", "api-input", "api-exec"].map(|name| thread_count(agent.pid(), name));
    until("the exec threads to exit", || (threads() == [0; 3]).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn interactive_shell_forwards_size_signals_and_exit_code() {
    let agent = agent_with_web();
    let mut pty = Pty::run(agent.program().args(["exec", "-it", "web", "--", "sh"]));
    pty.until("# ");
    pty.press("echo $TERM $(stty size)\r");
    pty.until("xterm 30 100\r\n");
    assert!(!pty.echoes(), "the terminal must be in raw mode");
    pty.resize(132, 43);
    pty.press("until stty size | grep '43 132'; do sleep 0.1; done\r");
    pty.until("43 132\r\n");
    // The terminal echoes the typed command, so wait for text that the shell computes and that is
    // not in the command itself.
    pty.press("sh -c 'trap \"exit 9\" INT; echo $((6*7))up; while :; do sleep 0.1; done'\r");
    pty.until("42up");
    pty.press("\x03");
    pty.until("^C");
    pty.press("exit $(($? + 20))\r");
    assert_eq!(pty.wait_for_exit_code(), 29);
    assert!(pty.echoes(), "the terminal mode must be restored");
    wait_until_execs_cleaned_up(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn engine_detach_keys_reach_the_command() {
    let agent = agent_with_web();
    let line = "stty raw; echo up; for n in 1 2; do dd bs=1 count=1 2>&- | od -An -tx1; done";
    let mut pty = Pty::run(agent.program().args(["exec", "-it", "web", "sh", "-c", line]));
    pty.until("up");
    for (key, shown) in [("\x10", " 10"), ("\x11", " 11")] {
        pty.press(key);
        pty.until(shown);
    }
    assert_eq!(pty.wait_for_exit_code(), 0);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn piped_input_is_delivered_completely_with_eof() {
    let agent = agent_with_web();
    let input = "0123456789abcde\n".repeat(1 << 16);
    let output = agent
        .run_with_stdin(&["exec", "-i", "web", "--", "sh", "-c", "wc -c; echo no >&2"], &input);
    assert_eq!((output.code, output.out.trim(), output.err.as_str()), (0, "1048576", "no\n"));
    assert_eq!(agent.run_with_stdin(&["exec", "-i", "web", "cat"], "").code, 0);
    let unread = agent.run_with_stdin(&["exec", "-i", "web", "--", "sh", "-c", "exit 3"], &input);
    assert_eq!(unread.code, 3, "{unread:?}");
    assert_eq!(agent.run(&["exec", "-it", "web", "nosuch"]).code, 127);
    wait_until_execs_cleaned_up(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn sessions_can_be_listed_and_ended_and_restore_the_terminal() {
    let agent = agent_with_web();
    let start_session = || {
        let pty = Pty::run(agent.program().args([
            "exec",
            "-it",
            "web",
            "sh",
            "-c",
            "echo up; sleep 4321",
        ]));
        pty.until("up");
        pty
    };
    let (mut ended, mut killed) = (start_session(), start_session());
    let listed = sessions(&agent);
    assert_eq!(
        listed.iter().map(|session| (session.tty, &*session.client)).collect::<Vec<_>>(),
        [(true, "socket"); 2]
    );
    agent.ok(&["exec", "--end", &listed[0].id.to_string(), "web"]);
    ended.until("the session was terminated");
    kill(Pid::from_raw(killed.pid().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!((ended.wait_for_exit_code(), killed.wait_for_exit_code()), (1, 143));
    assert!(ended.echoes() && killed.echoes());
    wait_until_execs_cleaned_up(&agent);
    agent.run(&["exec", "--end", &listed[0].id.to_string(), "web"]).expect(4, &["exec"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn deploy_wait_redraws_progress_on_a_terminal() {
    let agent = Agent::on(shared());
    let file = agent.data_dir().with_file_name("web.yaml");
    write_file(&file, Manifest::to_yaml(&[Manifest::service("web")]).as_bytes());
    let mut pty = Pty::run(agent.program().args(["deploy", "--wait=120s", "-f"]).arg(&file));
    assert_eq!(pty.wait_for_exit_code(), 0);
    let screen = pty.until("default/web: ready");
    assert!(screen.contains("0 of 1 done"), "{screen:?}");
    assert!(screen.contains("default/web created") && screen.contains('\x1b'), "{screen:?}");
}

#[test]
#[ignore = "test.sh smoke"]
fn user_environment_and_directory_can_be_set() {
    let agent = agent_with_web();
    let exec = |options: &[&str]| {
        let line = "echo $(id -u):$(id -g) $A $PWD";
        agent.run(&[&["exec"], options, &["web", "sh", "-c", line]].concat())
    };
    assert_eq!(exec(&["-u", "app", "-e", "A=b=c", "-w", "/etc"]).out, "1000:1000 b=c /etc\n");
    assert_eq!(exec(&["-u", "7:nogroup"]).out, "7:65534 /\n");
    let unknown = exec(&["-u", "nosuch"]);
    assert!(unknown.code != 0 && unknown.err.contains("nosuch"), "{unknown:?}");
}

/// On a busy device, containerd's shim can copy a command's output after its exit. A
/// background process that writes late has the same effect.
#[test]
#[ignore = "test.sh --full containerd"]
fn output_that_arrives_after_the_exit_is_kept() {
    let agent = agent_with_web();
    let output = agent.run(&["exec", "web", "sh", "-c", "(sleep 1.5; echo late) & exit 3"]);
    assert_eq!((output.code, output.out.as_str()), (3, "late\n"));
}
