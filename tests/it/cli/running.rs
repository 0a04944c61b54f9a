//! `bargee run`: what it declares, what it writes, and how it ends.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use bargee::api::backend::BackendError;
use bargee::cli::Outcome;
use bargee::cli::failure::Exit;
use bargee::domain::ids::{DnsLabel, Uid, WorkloadKey};
use bargee::domain::protocol::request::WorkloadAction;
use bargee::domain::protocol::response::{Applied, Change, Rejection};
use bargee::domain::record::one_off::OneOffRun;
use bargee::domain::status::state::State;
use bargee::domain::status::workload::WorkloadStatus;
use bargee::domain::time::Millis;
use bargee::os::http::stdcopy::{ERR, OUT, SERVER, header};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::cli::terminal::{Gone, MadeUpTime, Ran, Terminal};
use crate::support::fake_backend::{FakeBackend, JOB, TestServer, serve, view};

/// It has ended with this.
fn job(exit_code: i32, exit_error: &str) -> WorkloadStatus {
    let state = if exit_code == 0 { State::SucceededOk } else { State::FailedExecFailed };
    let (exit_code, exit_error) = (Some(exit_code), exit_error.to_owned());
    WorkloadStatus {
        state,
        exit_code,
        exit_error,
        pid: 0,
        is_one_off: true,
        ..view("default", "job", JOB)
    }
}

fn frame(stream: u8, text: &str) -> Vec<u8> {
    [&header(stream, text.len()), text.as_bytes()].concat()
}

/// An agent that runs `job`, of which each look reads one of `outputs`.
fn running(job: WorkloadStatus, outputs: &[Vec<u8>]) -> TestServer {
    let served = serve(FakeBackend::new().with([job]));
    let label = |text| DnsLabel::parse(text).unwrap();
    let key = WorkloadKey { application: label("default"), name: label("job") };
    let applied = Applied { key, uid: Uid::new(JOB), generation: 1, change: Change::Created };
    served.fake.set(|inner| {
        inner.apply_results.push_back(Ok(vec![applied]));
        inner.outputs.extend(outputs.iter().cloned());
    });
    served
}

#[test]
fn it_is_declared_followed_and_removed() {
    let output = [frame(OUT, "a\n"), frame(ERR, "b\n"), frame(OUT, "c")].concat();
    let served = running(job(7, ""), &[output]);
    let words = "run --rm --name job --application shop -e A=b=c -v data:/d --timeout 1m \
                 busybox:1 -- ls -l --rm /";
    let ran = Terminal::of(&served).run(words);
    assert_eq!(ran, Ran { exit: 7, out: "a\nc".into(), err: "b\n".into() });

    let (files, errand, id) = served.fake.set(|inner| inner.runs.remove(0));
    let timeout = Some(Millis(60_000));
    assert_eq!(errand, OneOffRun { auto_remove: true, timeout, timed_out: false });
    assert!(id.is_some());
    let manifest: Value = serde_json::from_str(&files[0].text).unwrap();
    let wanted = json!({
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
    assert_eq!(manifest, wanted);
    let verbs = served.fake.set(|inner| inner.actions.clone());
    assert_eq!(verbs, [(JOB.to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn without_rm_it_stays_and_has_a_name_of_its_own() {
    let served = running(job(0, ""), &[]);
    assert_eq!(Terminal::of(&served).run("run busybox:1").exit, 0);
    served.fake.set(|inner| {
        assert_eq!(inner.actions, []);
        let manifest: Value = serde_json::from_str(&inner.runs[0].0[0].text).unwrap();
        let name = manifest["metadata"]["name"].as_str().unwrap();
        assert!(name.starts_with("run-") && name.len() == 10, "{name}");
        assert_eq!(manifest["spec"].get("command"), None);
    });
}

#[test]
fn what_came_before_an_output_broke_off_is_not_written_again() {
    let begin = [frame(OUT, "one\n"), frame(ERR, "two\n")].concat();
    let cut = [&begin[..], &header(OUT, 6), b"th"].concat();
    let whole = [begin, frame(OUT, "three\n")].concat();
    let served = running(job(3, ""), &[cut, whole]);
    let ran = Terminal::of(&served).run("run busybox:1 ls");
    assert_eq!(ran, Ran { exit: 3, out: "one\nthree\n".into(), err: "two\n".into() });
}

#[test]
fn why_it_could_not_be_run_is_told() {
    let refused =
        WorkloadStatus { started_at_ms: 0, container: None, ..job(127, "no such command") };
    let ran = Terminal::of(&running(refused, &[])).run("run busybox:1 ls");
    assert_eq!(ran, Ran { exit: 127, out: "".into(), err: "error: no such command\n".into() });

    let served = running(job(0, ""), &[]);
    let conflict = Rejection::Conflict("default/job is there already".to_owned());
    served.fake.set(|inner| inner.apply_results = [Err(BackendError::Rejected(conflict))].into());
    let ran = Terminal::of(&served).run("run --name job busybox:1");
    assert_eq!((ran.exit, ran.err.as_str()), (125, "error: default/job is there already\n"));
}

#[test]
fn what_was_deployed_over_it_is_left_alone() {
    let served = running(WorkloadStatus { is_one_off: false, ..job(0, "") }, &[]);
    let ran = Terminal::of(&served).run("run --rm --name job busybox:1");
    let why = "error: it was deployed by somebody, and stays\n";
    assert_eq!(ran, Ran { exit: 125, out: "".into(), err: why.into() });
    assert_eq!(served.fake.set(|inner| inner.actions.clone()), []);
}

#[test]
fn when_nobody_reads_its_output_it_is_removed() {
    let served = running(job(0, ""), &[frame(OUT, "a\n")]);
    let busy = BackendError::Rejected(Rejection::Busy("too many tasks".to_owned()));
    served.fake.set(|inner| inner.action_error = Some(busy));
    let fake = Arc::clone(&served.fake);
    // The agent has too much to do for longer than one that is away is waited for.
    let time = MadeUpTime::new(move |now| {
        fake.set(|inner| inner.action_error.take_if(|_| now > 90_000));
    });
    let terminal = Terminal { time, ..Terminal::of(&served) };
    let mut err = Vec::new();
    let outcome = terminal.run_into("run --rm busybox:1 yes", &mut Gone, &mut err);
    assert_eq!(outcome, Outcome::Ended(Exit::Command(141)));
    assert!(err.is_empty(), "{}", String::from_utf8_lossy(&err));
    let verbs = served.fake.set(|inner| inner.actions.clone());
    assert_eq!(verbs, [(JOB.to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn a_store_that_cannot_write_is_told_and_not_waited_for_for_ever() {
    let served = running(job(0, ""), &[]);
    let full = Rejection::Store("the disk is full".to_owned());
    served.fake.set(|inner| inner.apply_results = [Err(BackendError::Rejected(full))].into());
    let ran = Terminal::of(&served).run("run busybox:1");
    assert_eq!(ran.exit, 125);
    let told = "the disk is full; trying again for 60s\nerror: the disk is full\n";
    assert!(ran.err.starts_with(told), "{}", ran.err);
}

#[test]
fn a_log_that_cannot_be_read_hides_no_exit_code() {
    let output = [frame(OUT, "a\n"), frame(SERVER, "invalid character")].concat();
    let ran = Terminal::of(&running(job(3, ""), &[output])).run("run busybox:1 ls");
    assert_eq!(ran, Ran { exit: 3, out: "a\n".into(), err: "invalid character\n".into() });
}

#[test]
fn a_log_that_is_refused_is_asked_for_again_and_not_for_ever() {
    for (refusals, out, err) in [(2, "a\n", ""), (99, "", "read the log of c-job: not now\n")] {
        let served = running(job(3, ""), &[frame(OUT, "a\n")]);
        served.fake.set(|inner| inner.output_failures = refusals);
        let ran = Terminal::of(&served).run("run busybox:1 ls");
        assert_eq!(ran, Ran { exit: 3, out: out.into(), err: err.into() });
    }
}

#[test]
fn what_is_new_in_a_log_that_was_rotated_is_written() {
    let cut = [&frame(OUT, "1\n2\n3\n4\n")[..], &header(OUT, 6), b"5"].concat();
    let rotated = [frame(OUT, "4\n"), frame(OUT, "5\n"), frame(OUT, "6\n")].concat();
    let ran = Terminal::of(&running(job(0, ""), &[cut, rotated])).run("run busybox:1 ls");
    assert_eq!((ran.exit, ran.out.as_str()), (0, "1\n2\n3\n4\n54\n5\n6\n"));
    assert!(ran.err.contains("the log was rotated"), "{}", ran.err);
}

#[test]
fn the_end_of_a_rotated_log_that_begins_as_before_is_not_lost() {
    let same = "x\n".repeat(1_000);
    let cut = [&frame(OUT, &same.repeat(2))[..], &header(OUT, 6)].concat();
    let rotated = [frame(OUT, &same), frame(OUT, "result\n")].concat();
    let ran = Terminal::of(&running(job(0, ""), &[cut, rotated.clone(), rotated])).run("run a");
    assert!(ran.exit == 0 && ran.out.ends_with("x\nresult\n"), "{}", ran.exit);
    assert_eq!(ran.err.matches("the log was rotated").count(), 1, "{}", ran.err);
}

#[test]
fn a_gap_in_the_log_is_told() {
    let output = [frame(OUT, "a\n"), frame(bargee::os::http::stdcopy::GAP, " "), frame(OUT, "z\n")];
    let ran = Terminal::of(&running(job(0, ""), &[output.concat()])).run("run busybox:1 ls");
    assert!(ran.out == "a\nz\n" && ran.err.starts_with("lines may be missing here"), "{ran:?}");
}

#[test]
fn a_signal_before_it_is_known_to_be_declared_leaves_nothing() {
    let served = running(job(0, ""), &[]);
    let away = BackendError::Unavailable("the agent is about to end".to_owned());
    served.fake.set(|inner| inner.apply_results = [Err(away)].into());
    let mut command = Command::new(env!("CARGO_BIN_EXE_bargee"));
    crate::support::clear_settings(&mut command);
    command.arg("--socket").arg(&served.socket).args(["run", "--rm", "busybox:1"]);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut told = String::new();
    BufReader::new(child.stderr.take().unwrap()).read_line(&mut told).unwrap();
    assert!(told.contains("trying again"), "{told}");
    // It was declared all the same.
    let uid = served.fake.set(|inner| {
        let uid = Uid::from_random(inner.runs[0].2.unwrap().to_be_bytes());
        inner.views = vec![Arc::new(view("default", "late", uid.as_str()))];
        uid
    });
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let verbs = served.fake.set(|inner| inner.actions.clone());
    assert_eq!(verbs, [(uid.as_str().to_owned(), WorkloadAction::Remove)]);
}

#[test]
fn a_command_line_that_makes_no_sense_is_refused() {
    let served = running(job(0, ""), &[]);
    for (words, why) in [
        ("run", "the image to run is missing"),
        ("run --env A busybox:1", "must be NAME=VALUE"),
        ("run --timeout soon busybox:1", "must be a time"),
        ("run -it busybox:1", "-i is not supported yet"),
    ] {
        let ran = Terminal::of(&served).run(words);
        assert!(ran.exit == 2 && ran.err.contains(why), "{words}: {ran:?}");
    }
    assert!(served.fake.set(|inner| inner.runs.is_empty()));
}
