//! Compares real Docker and the in-memory engine with responses that were recorded from Docker and
//! committed as fixtures.
//!
//! To record them again:
//! `BARGEE_RECORD=1 cargo test --test it -- --ignored conformance::recorded::docker`

mod fields;
mod recorder;
mod replay;
mod requests;
mod sanitizer;

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::io::Write;

use serde_json::Value;

use crate::conformance::engines::{docker, memory};
use crate::support::engine::{Kind, shared_of};
use crate::support::recorded::{RecordedResponse, recordings_dir};

/// The Docker version from which the response fixtures were recorded. Other versions use different
/// messages and status codes.
const VERSION: &str = "20.10";

/// The recorded Docker responses that the in-memory engine cannot produce, each with the reason.
const NOT_IN_MEMORY: &[(&str, &str)] =
    &[("pull-cut", "in-memory images never lack layers; a replay test covers this")];

/// The status values in Docker's image pull stream that bargee interprets.
const PULL_STATUSES: &[&str] =
    &["Downloading", "Download complete", "Extracting", "Pull complete", "Verifying Checksum"];
/// The pull statuses and events that Docker may omit. It skips progress lines for a slow client,
/// and misses an OOM kill if the cgroup is removed before Docker reads it.
const NOT_ALWAYS_SENT: &[&str] =
    &["Downloading", "Download complete", "Extracting", "Verifying Checksum", "oom"];

#[test]
#[ignore = "test.sh conformance"]
fn docker_matches_recorded_responses() {
    let engine = docker();
    let version = engine.ping().unwrap().version;
    if !version.starts_with(VERSION) {
        println!("skipped: this is Docker {version}, but the recordings are from {VERSION}");
        return;
    }
    let responses = requests::record(&engine);
    if env::var_os("BARGEE_RECORD").is_some() {
        save_recordings(&responses);
    }
    for (name, response) in &responses {
        assert_matches_recording(name, response);
    }
    let names: BTreeSet<String> =
        responses.iter().map(|(name, _)| format!("{name}.json")).collect();
    let files = fs::read_dir(recordings_dir()).unwrap();
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(names, files);
}

#[test]
fn in_memory_engine_matches_recorded_responses() {
    let responses = requests::record(&memory());
    for (name, response) in &responses {
        assert_matches_recording(name, response);
    }
    let names: BTreeSet<&str> = responses.iter().map(|(name, _)| *name).collect();
    for file in fs::read_dir(recordings_dir()).unwrap() {
        let file = file.unwrap().file_name().into_string().unwrap();
        let name = file.trim_end_matches(".json");
        let is_excluded =
            NOT_IN_MEMORY.iter().any(|(excluded, reason)| *excluded == name && !reason.is_empty());
        assert_ne!(names.contains(name), is_excluded, "{name}");
    }
}

fn save_recordings(responses: &[(&str, RecordedResponse)]) {
    let mut sanitizer = sanitizer::Sanitizer::new(shared_of(Kind::Docker).directory());
    for (name, response) in responses {
        let text =
            serde_json::to_string_pretty(&sanitizer.sanitize(name, response).to_json()).unwrap();
        let mut file = File::create(recordings_dir().join(format!("{name}.json"))).unwrap();
        writeln!(file, "{text}").unwrap();
    }
}

/// Asserts that an engine's response has the same HTTP status as the recorded Docker response
/// `name`, and the same JSON types in the fields that bargee reads.
fn assert_matches_recording(name: &str, response: &RecordedResponse) {
    let recorded = RecordedResponse::read(name);
    assert_eq!(response.status, recorded.status, "{name}: {response:?}");
    let paths = fields::paths_read(name, response.status);
    if recorded.lines.is_empty() {
        assert_same_types(name, &response.body, &recorded.body, paths);
        return;
    }
    let is_required = |kind: &String| !NOT_ALWAYS_SENT.contains(&&**kind);
    let required_kinds = |lines: &[Value]| -> BTreeSet<String> {
        lines.iter().filter_map(line_kind).filter(is_required).collect()
    };
    assert_eq!(required_kinds(&response.lines), required_kinds(&recorded.lines), "{name}");
    for line in &response.lines {
        let Some(kind) = line_kind(line) else { continue };
        let mut same =
            recorded.lines.iter().filter(|other| self::line_kind(other).as_ref() == Some(&kind));
        if let Some(same) = same.next() {
            assert_same_types(&format!("{name}, {kind}"), line, same, paths);
        }
    }
}

/// Returns the action, status or error in one line of Docker's event or image pull stream, or
/// `None` if bargee ignores the line.
fn line_kind(line: &Value) -> Option<String> {
    let word = line["Action"].as_str().or(line["status"].as_str()).or(line["error"].as_str())?;
    let is_event = line["Type"] == "container" && word != "create" && word != "kill";
    (is_event || PULL_STATUSES.contains(&word) || line["error"].is_string())
        .then(|| word.to_owned())
}

fn assert_same_types(name: &str, response: &Value, recorded: &Value, paths: &[&str]) {
    for path in paths {
        let (found, expected) = (fields::types(response, path), fields::types(recorded, path));
        let presence_matches =
            found.is_empty() == expected.is_empty() || *path == fields::DRIVER_STATUS;
        let is_compatible = found.is_subset(&expected) && presence_matches;
        assert!(is_compatible, "{name}: {path} is {found:?}, recorded {expected:?}: {response}");
    }
}
