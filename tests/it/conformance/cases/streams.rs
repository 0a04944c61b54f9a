//! Conformance cases for the engine's streaming calls: events, logs and pulls.

use std::io::{BufRead, BufReader, Read};

use bargee::domain::protocol::ContainerAction::{Died, Removed, Started};
use bargee::domain::runtime::{EngineErrorKind, PullErrorReason};
use bargee::domain::status::PullProgress;
use bargee::engine::LogOptions;
use bargee::os::cancel::Cancel;

use crate::conformance::engines::{EngineUnderTest, PullableImage};
use crate::conformance::helpers::{
    EventWatcher, container, read_log, restart, run, run_to_exit, shell, spawn_blocking, with_spec,
};
use crate::support::registry::{LAYER_BYTES, Registry};

const FOLLOW: LogOptions = LogOptions { follow: true, tail: None };

pub fn delivers_events_in_order(engine: &EngineUnderTest) {
    let watcher = EventWatcher::exclusive(engine);
    let new = shell("eventful", "exit 3");
    let id = run(engine, &new);
    assert_eq!(watcher.wait_for(&id, Died), [Started]);
    let id = restart(engine, &new, &id);
    engine.remove(id.as_str()).unwrap();
    assert_eq!(watcher.wait_for(&id, Removed), [Started, Died]);
}

pub fn closing_event_stream_unblocks_reader(engine: &EngineUnderTest) {
    let mut stream = engine.events().unwrap();
    let reader = spawn_blocking(move || while stream.next().is_ok() {});
    let lock = engine.lock_event_streams();
    engine.close_events();
    reader.join();
    drop(lock);
    // A new event stream can be opened after the previous one was closed.
    let watcher = EventWatcher::new(engine);
    let id = run(engine, &shell("reopened", "exit 0"));
    watcher.wait_for(&id, Died);
}

/// Engines read stdout and stderr from separate pipes, so the stderr line can be anywhere.
pub fn log_contains_stdout_and_stderr(engine: &EngineUnderTest) {
    let line = "echo err >&2; seq 1000";
    let id = run_to_exit(engine, &shell("logged", line)).id;
    let text = read_log(engine, &id, None);
    let numbers: String = (1..=1000).map(|number| format!("{number}\n")).collect();
    let (before, after) = text.split_once("err\n").expect("the log should contain stderr");
    assert_eq!([before, after].concat(), numbers);
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    assert_eq!(read_log(engine, &id, Some(2)), lines[lines.len() - 2..].concat());
    assert_eq!(read_log(engine, &id, Some(0)), "");
}

pub fn log_contains_unterminated_last_line(engine: &EngineUnderTest) {
    let id = run_to_exit(engine, &shell("unfinished", "echo first; echo second; printf end")).id;
    assert_eq!(read_log(engine, &id, None), "first\nsecond\nend");
}

pub fn tail_counts_unterminated_last_line(engine: &EngineUnderTest) {
    let id = run_to_exit(engine, &shell("last", "echo first; echo second; printf end")).id;
    assert_eq!(read_log(engine, &id, Some(2)), "second\nend");
}

pub fn followed_log_streams_until_container_exits(engine: &EngineUnderTest) {
    let line = "trap 'echo told; exit' USR1; echo first; while :; do sleep \
                0.05; done";
    let id = run(engine, &shell("followed", line));
    let mut log = BufReader::new(engine.logs(&id, FOLLOW).unwrap());
    let mut next = String::new();
    log.read_line(&mut next).unwrap();
    assert_eq!(next, "first\n");
    engine.signal(&id, "SIGUSR1").unwrap();
    let rest = spawn_blocking(move || {
        let mut rest = String::new();
        log.read_to_string(&mut rest).map(|_| rest)
    });
    assert_eq!(rest.join().unwrap(), "told\n");
}

pub fn shutdown_unblocks_event_and_log_readers(engine: &EngineUnderTest) {
    let id = run(engine, &container("silent", &["sleep", "1000"]));
    let mut stream = engine.events().unwrap();
    let events = spawn_blocking(move || while stream.next().is_ok() {});
    let mut quiet = engine.logs(&id, FOLLOW).unwrap();
    let log = spawn_blocking(move || quiet.read(&mut [0; 16]).is_err());
    let _lock = engine.lock_event_streams();
    engine.shutdown();
    events.join();
    assert!(log.join());
    assert_eq!(engine.list().unwrap_err().kind, EngineErrorKind::Unreachable);
}

pub fn pull_makes_image_available(engine: &EngineUnderTest) {
    let PullableImage { image, missing_tag: absent, .. } = &engine.pullable_image();
    let mut reports = 0;
    assert!(engine.pull(image.as_str(), &Cancel::default(), &mut |_| reports += 1).unwrap());
    assert!(reports > 0);
    let new = with_spec(container("pulled", &["/data"]), |spec| spec.image = image.clone());
    engine.create(&new).unwrap();
    // Pulling an image that is already present succeeds too.
    engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap();
    engine.sync_images().unwrap();
    let error = engine.pull(absent.as_str(), &Cancel::default(), &mut |_| {}).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Pull(PullErrorReason::NotFound), "{error}");
}

pub fn pull_reports_progress(engine: &EngineUnderTest) {
    let PullableImage { image, registry, .. } = &engine.pullable_image();
    assert!(!engine.has_image(image).unwrap());
    // Slow the download until its size is reported. Docker may not report the size of a layer that
    // arrives at once.
    registry.iter().for_each(Registry::throttle);
    let mut reports = Vec::new();
    let mut record = |progress: PullProgress| {
        if progress.total_bytes >= LAYER_BYTES as u64 {
            registry.iter().for_each(Registry::resume);
        }
        reports.push(progress);
    };
    assert!(engine.pull(image.as_str(), &Cancel::default(), &mut record).unwrap());
    let last = reports.last().unwrap();
    assert!(engine.has_image(image).unwrap());
    assert_eq!(last.done_bytes, last.total_bytes);
    assert!(last.total_bytes >= LAYER_BYTES as u64, "{reports:?}");
    assert!(reports.is_sorted_by_key(|progress| progress.done_bytes), "{reports:?}");
    // Pulling an image that is already present reports no bytes.
    let assert_no_bytes = &mut |progress| assert_eq!(progress, PullProgress::default());
    assert!(!engine.pull(image.as_str(), &Cancel::default(), assert_no_bytes).unwrap());
}

pub fn classifies_pull_errors(engine: &EngineUnderTest) {
    let kind = |image: &str| engine.pull(image, &Cancel::default(), &mut |_| {}).unwrap_err().kind;
    let connect_error = EngineErrorKind::Pull(PullErrorReason::Connect);
    assert_eq!(kind("127.0.0.1:1/nobody/listens:1"), connect_error);
    assert_eq!(kind("Not An Image//"), EngineErrorKind::InvalidSpec);
}

/// Pulls from the registry as `localhost`, because the test engines list only 127.0.0.1 as an
/// insecure registry. The pull must succeed without that setting.
pub fn pulls_from_localhost_registry_without_tls(engine: &EngineUnderTest) {
    let image = engine.pullable_image().image.replace("127.0.0.1", "localhost");
    assert!(engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap(), "{image}");
}
