//! Tests of the `bargee deploy` command.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use crate::support::fake_backend::{NOW, downloading, modified};
use bargee::api::backend::BackendError;
use bargee::domain::ids::{DnsLabel, Uid, WorkloadKey};
use bargee::domain::protocol::{Applied, Change};
use bargee::domain::runtime::PullErrorReason;
use bargee::domain::spec::ValidationError;
use bargee::domain::status::{
    PullPace, PullProgress, RolloutPhase, RuntimeState, State, StatusReason, WorkloadStatus,
};
use bargee::domain::time::Millis;
use bargee::limits;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{
    DB, FakeBackend, TestServer, WEB, crashed, serve, stopped, view,
};
use crate::support::pty::Pty;

fn applied(name: &str, uid: &str, generation: u64, change: Change) -> Applied {
    let label = |text| DnsLabel::parse(text).unwrap();
    let key = WorkloadKey { application: label("shop"), name: label(name) };
    Applied { key, uid: Uid::new(uid), generation, change }
}

/// Starts a fake agent that responds to every request to apply manifests with `result`.
fn agent(result: Result<Vec<Applied>, BackendError>) -> TestServer {
    let server = serve(FakeBackend::new());
    server.fake.set(|state| state.apply_results.push_back(result));
    server
}

fn write_file(path: &Path, bytes: &[u8]) {
    fs::File::create(path).unwrap().write_all(bytes).unwrap();
}

#[test]
fn prints_one_line_per_workload() {
    let server = agent(Ok(vec![
        applied("web", WEB, 2, Change::Replaced),
        applied("db", DB, 1, Change::Unchanged),
    ]));
    let terminal = Terminal { stdin: "kind: Workload", ..Terminal::of(&server) };
    assert_snapshot!(terminal.transcript(&["deploy -f -", "apply -f - --dry-run"]));
    assert_eq!(terminal.run("deploy -f - -o json").json()["items"][0]["change"], "replaced");
    let requests = server.fake.set(|state| state.applied.clone());
    assert_eq!(requests[0].0[0].name, "standard input");
    assert_eq!(requests[0].0[0].text, "kind: Workload");
    let dry_runs: Vec<_> = requests.iter().map(|(_, options)| options.dry_run).collect();
    assert_eq!(dry_runs, [false, true, false]);
}

#[test]
fn prune_lists_workloads_before_removing_them() {
    let server = agent(Ok(vec![
        applied("web", WEB, 1, Change::Started),
        applied("old", DB, 3, Change::Removed),
    ]));
    assert_snapshot!(Terminal::of(&server).transcript(&[
        "deploy -f - --prune --start",
        "deploy -f - --prune --dry-run",
        "deploy -f - --prune -o yaml",
    ]));
    let requests = server.fake.set(|state| state.applied.clone());
    assert!(requests.iter().all(|(_, options)| options.prune));
    let flags: Vec<_> =
        requests.iter().map(|(_, options)| (options.dry_run, options.start)).collect();
    assert_eq!(flags, [(true, true), (false, true), (true, false), (true, false), (false, false)]);
}

#[test]
fn directory_expands_to_its_sorted_manifests() {
    let server = agent(Ok(Vec::new()));
    let directory = tempfile::tempdir().unwrap();
    for name in ["b.yml", "a.yaml", "c.json", ".hidden.yaml", "a.yaml~", "notes.txt", "a.yaml.swp"]
    {
        write_file(&directory.path().join(name), name.as_bytes());
    }
    fs::create_dir(directory.path().join("d.yaml")).unwrap();
    let path = directory.path().display();
    let output = Terminal::of(&server).run(&format!("deploy -f {path} -f {path}/notes.txt"));
    assert_eq!(output.exit, 0, "{}", output.err);
    let files = server.fake.set(|state| state.applied[0].0.clone());
    let texts: Vec<&str> = files.iter().map(|file| file.text.as_str()).collect();
    assert_eq!(texts, ["a.yaml", "b.yml", "c.json", "notes.txt"]);
    assert_eq!(files[0].name, format!("{path}/a.yaml"));
}

#[test]
fn unusable_files_fail_before_anything_is_sent() {
    let server = agent(Ok(Vec::new()));
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::create_dir(path("empty")).unwrap();
    write_file(&path("binary"), b"a: 1\nb: \xff\xfe");
    write_file(&path("large"), &vec![b'#'; limits::BODY_BYTES + 1]);
    // A file full of quotes exceeds the request size limit only after JSON escaping.
    write_file(&path("quotes"), &vec![b'"'; limits::BODY_BYTES - 1]);
    for (name, message) in [
        ("missing", "missing: No such file or directory"),
        ("empty", "no *.yaml, *.yml or *.json files in"),
        ("binary", "binary:2: the file is not UTF-8 text"),
        ("large", "large: the manifests exceed 1048576 bytes"),
        ("quotes", "the manifests exceed 1048576 bytes"),
    ] {
        let output = Terminal::of(&server).run(&format!("deploy -f {}", path(name).display()));
        assert_eq!((output.exit, output.out.as_str()), (1, ""), "{name}");
        assert!(output.err.contains(message), "{name}: {}", output.err);
    }
    assert!(server.fake.set(|state| state.applied.is_empty()));
}

/// Deploys `manifest` to an agent that finds an error at each `(line, field)`.
fn deploy_invalid(manifest: &str, errors: &[(usize, &str)]) -> String {
    let problem = |&(line, field): &(usize, &str)| ValidationError {
        file: "standard input".into(),
        line,
        field: field.into(),
        message: "invalid value".into(),
        conflict: None,
    };
    let server = agent(Err(BackendError::Invalid(errors.iter().map(problem).collect())));
    Terminal { stdin: manifest, ..Terminal::of(&server) }.transcript(&["deploy -f -"])
}

#[test]
fn validation_errors_show_the_source_line() {
    let manifest = "kind: Workload\nspec:\n  image: Größe\x1b[2J\n\n";
    assert_snapshot!(deploy_invalid(manifest, &[(3, "spec.image"), (4, ""), (99, ""), (0, "")]));
}

#[test]
fn validation_errors_hide_lines_that_may_contain_secrets() {
    for (manifest, field) in [
        ("kind: Registry\nspec:\n  pasword: hunter2", "spec.pasword"),
        ("spec:\n  env:\n    TOKEN: [hunter2]", "spec.env.TOKEN"),
        ("spec:\n  env:\n    TOKEN: hunter2: x", ""),
        ("\n\nspec: {image: 1, env: {TOKEN: hunter2}}", "spec.image"),
        ("spec:\n  env:\n  TOKEN: hunter2", "spec.TOKEN"),
        ("\n\nAPI_TOKEN: hunter2", "API_TOKEN"),
        ("\nspec:\n  command: [app, --token=hunter2, null]", "spec.command[2]"),
        (
            "\nspec:\n  healthCheck: {test: [CMD, hunter2], interval: 1ms}",
            "spec.healthCheck.interval",
        ),
        ("\n{\"spec\": {\"env\": {\n\"T\":\"hunter2\"},\"ports\":[\"x\"]}}", "spec.ports[0]"),
        ("\nspec: {\n  image: 1, command: [hunter2]}", "spec.image"),
    ] {
        let output = deploy_invalid(manifest, &[(3, field)]);
        assert!(output.contains("standard input:3") && !output.contains("hunter2"), "{output}");
    }
}

fn agent_updating_web() -> TestServer {
    agent(Ok(vec![applied("web", WEB, 2, Change::Replaced)]))
}

/// Runs the CLI `command` while the fake agent reports `status_at(time in ms)` as the status of
/// workload `shop/web`.
fn deploy_web(command: &str, status_at: impl Fn(u64) -> WorkloadStatus) -> String {
    let server = agent_updating_web();
    let update = |now| server.fake.publish_at(now, vec![status_at(now)]);
    update(0);
    Terminal::of(&server).on_sleep(update).transcript(&[command])
}

fn running() -> WorkloadStatus {
    WorkloadStatus { generation: 2, observed_generation: 2, ..view("shop", "web", WEB) }
}

fn pulling(done_bytes: u64) -> WorkloadStatus {
    modified(running(), |status| {
        status.state = State::PendingStarting;
        status.runtime_state = RuntimeState::Pulling;
        status.reason = downloading(1);
        status.pull.progress = Some(PullProgress { done_bytes, total_bytes: 4 << 20 });
        status.observed_generation = 1;
    })
}

#[test]
fn wait_prints_each_stage_once() {
    assert_snapshot!(deploy_web("deploy -f - --wait", |now| match now {
        0..1_000 => pulling(now << 10),
        _ => running(),
    }));
}

#[test]
fn wait_prints_a_pull_error_once_across_retries() {
    let error = "pull nginx:1.27: access denied";
    let failing = |reason| {
        modified(pulling(0), |status| {
            status.reason = reason;
            status.pull.progress = None;
            status.pull.error_reason = Some(PullErrorReason::Auth);
            status.failures.message = error.into();
            status.failures.attempts = 1;
        })
    };
    assert_snapshot!(deploy_web("deploy -f - --wait", |now| match now {
        0..500 => failing(StatusReason::StartBackOff { error: error.into(), next_attempt: 2 }),
        500..1_000 => failing(downloading(2)),
        _ => running(),
    }));
}

#[test]
fn wait_draws_a_progress_bar_on_a_terminal() {
    let server = agent_updating_web();
    server.fake.set(|state| state.views = vec![Arc::new(pulling(2 << 20))]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_bargee"));
    command.env("TERM", "xterm").arg("--socket").arg(&server.socket);
    let mut pty = Pty::run(command.args(["deploy", "-f", "/dev/null", "--wait"]));
    pty.until("0 of 1 done");
    pty.until("[==========>         ] shop/web: 2.0 MiB of 4.0 MiB pulled; PullingImage: pull");
    let succeeded = WorkloadStatus { state: State::SucceededOk, ..running() };
    server.fake.set(|state| state.views = vec![Arc::new(succeeded)]);
    pty.until("\x1b[2Kshop/web: succeeded");
    assert_eq!(pty.wait_for_exit_code(), 0);
}

#[test]
fn wait_fails_early_when_the_workload_fails() {
    assert_snapshot!(deploy_web("deploy -f - --wait", |_| modified(running(), |status| {
        *status = crashed(status.clone(), 3);
        status.state = State::FailedExecFailed;
        status.runtime_state = RuntimeState::Failed;
        status.reason = StatusReason::Failed(*status.container.last_exit.clone().unwrap());
    })));
}

#[test]
fn wait_shows_the_output_of_a_failed_update() {
    assert_snapshot!(deploy_web("deploy -f - --wait", |_| modified(running(), |status| {
        status.rollout.failed_update = Some((2, "exited with code 3".into()));
        status.rollout.phase = RolloutPhase::RolledBack;
        status.rollout.failed_output = "one\n\ttwo\x1b".into();
    })));
}

fn verifying() -> WorkloadStatus {
    modified(running(), |status| status.rollout.phase = RolloutPhase::Verifying)
}

/// Returns a workload's status `now_ms` into an update whose new container crashes after 12 seconds
/// and is rolled back.
fn crashing_after_12_seconds(now_ms: u64) -> WorkloadStatus {
    match now_ms {
        0..12_000 => verifying(),
        _ => modified(running(), |status| {
            status.rollout.phase = RolloutPhase::RolledBack;
            status.rollout.failed_update = Some((2, "exited with code 1".into()));
            status.observed_generation = 1;
        }),
    }
}

#[test]
fn wait_fails_when_a_running_update_is_rolled_back() {
    assert_snapshot!(deploy_web("deploy -f - --wait", crashing_after_12_seconds));
}

#[test]
fn wait_for_running_does_not_wait_for_the_verification() {
    assert_snapshot!(deploy_web("deploy -f - --wait-for=running", crashing_after_12_seconds));
}

#[test]
fn default_timeout_covers_a_slow_pull_and_the_verification() {
    assert_snapshot!(deploy_web("deploy -f - --wait", |now| match now {
        0..60_000 => pulling(0),
        60_000..90_000 => verifying(),
        _ => running(),
    }));
}

#[test]
fn wait_prints_a_download_and_outlasts_the_default_timeout_while_it_progresses() {
    let transcript = deploy_web("deploy -f - --wait", |now| match now {
        0..130_000 => modified(pulling(3 << 20), |status| {
            let pace =
                PullPace { progress_at: NOW.instant + Millis(now), bytes_per_second: 32 << 10 };
            status.pull.pace = Some(pace);
        }),
        _ => running(),
    });
    let line = "shop/web: 3.0 MiB of 4.0 MiB pulled, 32.0 KiB/s, 32s left\n";
    // One line about every five seconds.
    assert!((20..=26).contains(&transcript.matches(line).count()), "{transcript}");
    assert!(transcript.contains("shop/web: ready"), "{transcript}");
}

#[test]
fn default_timeout_covers_a_migration_and_a_kept_update_fails() {
    assert_snapshot!(deploy_web("deploy -f - --wait", |now| modified(verifying(), |status| {
        if now < 300_000 {
            status.reason = StatusReason::AwaitingHealth { unhealthy: None };
            status.next_attempt = Some(bargee::domain::time::BootInstant(u64::from(u32::MAX)));
        } else {
            status.rollout.phase = RolloutPhase::Failed;
            status.rollout.failed_update = Some((2, "exited with code 1".into()));
        }
    })));
}

#[test]
fn wait_times_out_during_a_pull() {
    assert_snapshot!(deploy_web("deploy -f - --wait=90s", |_| pulling(0)));
}

#[test]
fn wait_times_out_before_the_minimum_uptime() {
    assert_snapshot!(deploy_web("deploy -f - --wait=4s", |_| running()));
}

#[test]
fn wait_timeout_mentions_an_unreachable_engine() {
    let server = agent_updating_web();
    server.fake.set(|state| {
        state.views = vec![Arc::new(pulling(0))];
        state.status.engine_up = false;
        state.status.engine_error = "connection refused".into();
    });
    assert_snapshot!(Terminal::of(&server).transcript(&["deploy -f - --wait"]));
}

#[test]
fn waits_for_several_workloads_together() {
    let server = agent(Ok(vec![
        applied("web", WEB, 2, Change::Replaced),
        applied("db", DB, 1, Change::Created),
    ]));
    let update = |now| server.fake.publish_at(now, vec![running(), stopped("shop", "db", DB)]);
    update(0);
    assert_snapshot!(Terminal::of(&server).on_sleep(update).transcript(&["deploy -f - --wait"]));
}

#[test]
fn wait_fails_when_the_workload_is_removed() {
    assert_snapshot!(Terminal::of(&agent_updating_web()).transcript(&["deploy -f - --wait"]));
}
