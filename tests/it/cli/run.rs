//! Tests of the `bargee run` command.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use bargee::api::backend::{BackendError, WithUsers};
use bargee::cli::{Exit, Outcome};
use bargee::domain::ids::{DnsLabel, Uid, WorkloadKey};
use bargee::domain::protocol::{Applied, Change, Rejection, WorkloadAction};
use bargee::domain::record::OneOffRun;
use bargee::domain::runtime::{Output, StoredVolume};
use bargee::domain::status::{State, WorkloadStatus};
use bargee::domain::time::Millis;
use bargee::manifest;
use bargee::os::http::stdcopy::{ERR, OUT, SERVER, header};
use insta::assert_snapshot;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::api::http::Connection;
use crate::cli::terminal::{ClosedPipe, CommandOutput, Terminal};
use crate::support::fake_backend::{DB, FakeBackend, JOB, TestServer, modified, serve, view};
use crate::support::until;

/// Returns the status of a workload that was created by `bargee run` and has exited.
fn job(exit_code: i32, exit_error: &str) -> WorkloadStatus {
    let state = if exit_code == 0 { State::SucceededOk } else { State::FailedExecFailed };
    let (exit_code, exit_error) = (Some(exit_code), exit_error.to_owned());
    modified(view("default", "job", JOB), |status| {
        status.state = state;
        status.container.exit_code = exit_code;
        status.container.exit_error = exit_error;
        status.container.pid = 0;
        status.is_one_off = true;
    })
}

fn frame(stream: u8, text: &str) -> Vec<u8> {
    [&header(stream, text.len()), text.as_bytes()].concat()
}

/// Starts a fake agent with the workload `job`. Each request for its log returns the next item of
/// `outputs`.
fn agent(job: WorkloadStatus, outputs: &[Vec<u8>]) -> TestServer {
    let server = serve(FakeBackend::new().with([job]));
    let label = |text| DnsLabel::parse(text).unwrap();
    let key = WorkloadKey { application: label("default"), name: label("job") };
    let applied = Applied { key, uid: Uid::new(JOB), generation: 1, change: Change::Created };
    server.fake.set(|state| {
        state.apply_results.push_back(Ok(vec![applied]));
        state.streams.outputs.extend(outputs.iter().cloned());
    });
    server
}

#[test]
fn creates_follows_and_removes_the_workload() {
    let log = [frame(OUT, "a\n"), frame(ERR, "b\n"), frame(OUT, "c")].concat();
    let server = agent(job(7, ""), &[log]);
    let command = "run --rm --name job --application shop -e A=b=c -v data:/d --timeout 1m \
                 busybox:1 -- ls -l --rm /";
    let output = Terminal::of(&server).run(command);
    assert_eq!(output, CommandOutput::new(7, "a\nc", "b\n"));

    let (files, options, id) = server.fake.set(|state| state.runs.remove(0));
    let timeout = Some(Millis(60_000));
    assert_eq!(options, OneOffRun { auto_remove: true, timeout, timed_out: false });
    assert!(id.is_some());
    let manifest: Value = serde_json::from_str(&files[0].text).unwrap();
    let expected = json!({
        "apiVersion": "bargee/v1",
        "kind": "Workload",
        "metadata": {"name": "job", "application": "shop"},
        "spec": {
            "image": "busybox:1",
            "command": ["ls", "-l", "--rm", "/"],
            "env": {"A": "b=c"},
            "volumes": ["data:/d"],
            "restart": {"policy": "never"},
        },
    });
    assert_eq!(manifest, expected);
    let actions = server.fake.set(|state| state.actions.clone());
    assert_eq!(actions, [(JOB.to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn volume_name_resolves_to_the_volume_of_a_compose_project() {
    let text = "{apiVersion: bargee/v1, kind: Workload, \
                metadata: {name: db, application: my-shop}, \
                spec: {image: a, volumes: [{source: data, target: /d, engineName: my_shop_data}]}}";
    let manifest = Arc::new(manifest::parse_stored(text).unwrap());
    let server = agent(job(0, ""), &[]);
    let item = StoredVolume { name: "old_data".into(), path: "/v".into() };
    server.fake.set(|state| {
        state.views.push(WorkloadStatus { manifest, ..view("my-shop", "db", DB) }.into());
        state.inventory.volumes.push(WithUsers { item, size_bytes: None, users: [].into() });
    });
    for (options, expected) in [
        ("--application my_shop -v data:/d:ro", "my_shop_data:/d:ro,external"),
        ("--application my-shop -v my_shop_data:/d", "my_shop_data:/d:rw,external"),
        ("-v old_data:/d", "old_data:/d:rw,external"),
        ("-v data:/d", "data:/d"),
    ] {
        Terminal::of(&server).run(&format!("run {options} busybox:1"));
        let (files, ..) = server.fake.set(|state| state.runs.remove(0));
        let manifest: Value = serde_json::from_str(&files[0].text).unwrap();
        assert_eq!(manifest["spec"]["volumes"], json!([expected]), "{options}");
    }
}

#[test]
fn without_rm_keeps_the_workload_under_a_generated_name() {
    let server = agent(job(0, ""), &[]);
    assert_eq!(Terminal::of(&server).run("run busybox:1").exit, 0);
    server.fake.set(|state| {
        assert_eq!(state.actions, []);
        let manifest: Value = serde_json::from_str(&state.runs[0].0[0].text).unwrap();
        let name = manifest["metadata"]["name"].as_str().unwrap();
        assert!(name.starts_with("run-") && name.len() == 10, "{name}");
        assert_eq!(manifest["spec"].get("command"), None);
    });
}

#[test]
fn reconnect_does_not_repeat_output() {
    let start = [frame(OUT, "one\n"), frame(ERR, "two\n")].concat();
    let truncated = [&start[..], &header(OUT, 6), b"th"].concat();
    let complete = [start, frame(OUT, "three\n")].concat();
    let server = agent(job(3, ""), &[truncated, complete]);
    let output = Terminal::of(&server).run("run busybox:1 ls");
    assert_eq!(output, CommandOutput::new(3, "one\nthree\n", "two\n"));
}

#[test]
fn reports_why_the_command_could_not_run() {
    let not_found = modified(job(127, "no such command"), |status| {
        status.container.started_at_ms = 0;
        status.container.id = None;
    });
    let output = Terminal::of(&agent(not_found, &[])).run("run busybox:1 ls");
    assert_eq!(output, CommandOutput::new(127, "", "error: no such command\n"));

    let server = agent(job(0, ""), &[]);
    let conflict = Rejection::Conflict("default/job already exists".to_owned());
    server.fake.set(|state| state.apply_results = [Err(BackendError::Rejected(conflict))].into());
    let output = Terminal::of(&server).run("run --name job busybox:1");
    assert_eq!((output.exit, output.err.as_str()), (125, "error: default/job already exists\n"));
}

#[test]
fn does_not_remove_a_workload_that_a_deploy_took_over() {
    let server = agent(WorkloadStatus { is_one_off: false, ..job(0, "") }, &[]);
    assert_snapshot!(Terminal::of(&server).transcript(&["run --rm --name job busybox:1"]));
    assert_eq!(server.fake.set(|state| state.actions.clone()), []);
}

#[test]
fn closed_stdout_removes_the_workload_even_if_the_agent_is_busy() {
    let server = agent(job(0, ""), &[frame(OUT, "a\n")]);
    let busy = BackendError::Rejected(Rejection::Busy("too many tasks".to_owned()));
    server.fake.set(|state| state.action_error = Some(busy));
    // For 90 seconds, the fake agent answers the CLI's request to remove the job with a "busy"
    // error. That is longer than the CLI would wait for an unreachable agent.
    let terminal = Terminal::of(&server).on_sleep(|now| {
        server.fake.set(|state| state.action_error.take_if(|_| now > 90_000));
    });
    let mut err = Vec::new();
    let outcome = terminal.run_into("run --rm busybox:1 yes", &mut ClosedPipe, &mut err);
    assert_eq!(outcome, Outcome::Exit(Exit::Process(141)));
    assert!(err.is_empty(), "{}", String::from_utf8_lossy(&err));
    let actions = server.fake.set(|state| state.actions.clone());
    assert_eq!(actions, [(JOB.to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn gives_up_when_the_store_stays_full() {
    let server = agent(job(0, ""), &[]);
    let full = Rejection::Store("the disk is full".to_owned());
    server.fake.set(|state| state.apply_results = [Err(BackendError::Rejected(full))].into());
    let output = Terminal::of(&server).run("run busybox:1");
    assert_eq!(output.exit, 125);
    let note = "the disk is full; retrying for 60s\nerror: the disk is full\n";
    assert!(output.err.starts_with(note), "{}", output.err);
}

#[test]
fn unreadable_log_does_not_hide_the_exit_code() {
    let log = [frame(OUT, "a\n"), frame(SERVER, "invalid character")].concat();
    let output = Terminal::of(&agent(job(3, ""), &[log])).run("run busybox:1 ls");
    assert_eq!(output, CommandOutput::new(3, "a\n", "invalid character\n"));
}

#[test]
fn failed_log_request_is_retried_a_bounded_number_of_times() {
    for (failures, out, err) in [(2, "a\n", ""), (99, "", "read the log of c-job: not now\n")] {
        let server = agent(job(3, ""), &[frame(OUT, "a\n")]);
        server.fake.set(|state| state.streams.output_failures = failures);
        let output = Terminal::of(&server).run("run busybox:1 ls");
        assert_eq!(output, CommandOutput::new(3, out, err));
    }
}

#[test]
fn prints_new_output_after_log_rotation() {
    let truncated = [&frame(OUT, "1\n2\n3\n4\n")[..], &header(OUT, 6), b"5"].concat();
    let rotated = [frame(OUT, "4\n"), frame(OUT, "5\n"), frame(OUT, "6\n")].concat();
    let output = Terminal::of(&agent(job(0, ""), &[truncated, rotated])).run("run busybox:1 ls");
    assert_eq!((output.exit, output.out.as_str()), (0, "1\n2\n3\n4\n54\n5\n6\n"));
    assert!(output.err.contains("the log was rotated"), "{}", output.err);
}

#[test]
fn detects_rotation_when_the_log_prefix_is_unchanged() {
    let same = "x\n".repeat(1_000);
    let truncated = [&frame(OUT, &same.repeat(2))[..], &header(OUT, 6)].concat();
    let rotated = [frame(OUT, &same), frame(OUT, "result\n")].concat();
    let output =
        Terminal::of(&agent(job(0, ""), &[truncated, rotated.clone(), rotated])).run("run a");
    assert!(output.exit == 0 && output.out.ends_with("x\nresult\n"), "{}", output.exit);
    assert_eq!(output.err.matches("the log was rotated").count(), 1, "{}", output.err);
}

#[test]
fn warns_about_a_gap_in_the_log() {
    let log = [frame(OUT, "a\n"), frame(bargee::os::http::stdcopy::GAP, " "), frame(OUT, "z\n")];
    let output = Terminal::of(&agent(job(0, ""), &[log.concat()])).run("run busybox:1 ls");
    assert!(
        output.out == "a\nz\n" && output.err.starts_with("warning: lines may be missing"),
        "{output:?}"
    );
}

#[test]
fn sigint_removes_a_workload_whose_creation_was_not_acknowledged() {
    let server = agent(job(0, ""), &[]);
    let unavailable = BackendError::Unavailable("the agent is shutting down".to_owned());
    server.fake.set(|state| state.apply_results = [Err(unavailable)].into());
    let mut command = Command::new(env!("CARGO_BIN_EXE_bargee"));
    crate::support::clear_settings(&mut command);
    command.arg("--socket").arg(&server.socket).args(["run", "--rm", "busybox:1"]);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut note = String::new();
    BufReader::new(child.stderr.take().unwrap()).read_line(&mut note).unwrap();
    assert!(note.contains("retrying"), "{note}");
    // Simulate that the agent created the workload even though the CLI's request returned an error.
    let uid = server.fake.set(|state| {
        let uid = Uid::from_random(state.runs[0].2.unwrap().to_be_bytes());
        state.views = vec![Arc::new(view("default", "late", uid.as_str()))];
        uid
    });
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let actions = server.fake.set(|state| state.actions.clone());
    assert_eq!(actions, [(uid.as_str().to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn attached_run_reports_a_command_that_does_not_start() {
    let server = agent(job(127, "no such command"), &[]);
    let output = Terminal::of(&server).run("run --rm -i busybox nosuch");
    assert_eq!(output, CommandOutput::new(127, "", "error: no such command\n"));
    let actions = server.fake.set(|state| state.actions.clone());
    assert_eq!(actions, [(JOB.to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn attached_run_is_stopped_when_its_client_disconnects() {
    let running = modified(view("default", "job", JOB), |status| status.is_one_off = true);
    let server = agent(running, &[]);
    let (container, output) = crossbeam_channel::bounded(0);
    server.fake.set(|state| state.streams.attached = Some(output));
    let mut client = Connection::open(&server.socket);
    let upgrade = "Connection: Upgrade\r\nUpgrade: tcp\r\n";
    client.request("POST", "/v1/deploy/microservices:attach", upgrade, b"manifest");
    container.send(Output::Out(b"# ".to_vec())).unwrap();
    drop(client);
    let action = until("the stop", || server.fake.set(|state| state.actions.pop()));
    assert_eq!(action, (JOB.to_owned(), WorkloadAction::Stop));
}
