//! Loads responses that the conformance suite recorded from a real engine.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::scripted_engine::InjectedFault;

/// A recorded engine response: a status with either a body or the lines of a stream.
#[derive(Clone, PartialEq, Debug)]
pub struct RecordedResponse {
    /// The method and path of the engine request that produced the recorded response.
    pub request: String,
    pub status: u16,
    /// The recorded engine response's body. A body that is not JSON is stored as a string, and an
    /// empty one as null.
    pub body: Value,
    /// The JSON lines of a recorded engine response that was streamed.
    pub lines: Vec<Value>,
}

impl RecordedResponse {
    /// Loads the recorded engine response from the fixture file `name.json`.
    pub fn read(name: &str) -> Self {
        let text = fs::read_to_string(recordings_dir().join(format!("{name}.json"))).unwrap();
        let mut all: Value = serde_json::from_str(&text).unwrap();
        let lines = all["lines"].take().as_array().cloned().unwrap_or_default();
        let status = all["status"].as_u64().unwrap().try_into().unwrap();
        let request = all["request"].as_str().unwrap().to_owned();
        Self { request, status, body: all["body"].take(), lines }
    }

    /// Returns the recorded engine response in the JSON format of the fixture files.
    pub fn to_json(&self) -> Value {
        let Self { request, status, body, lines } = self;
        let mut all = json!({"request": request, "status": status});
        if !lines.is_empty() {
            all["lines"] = lines.clone().into();
        } else if !body.is_null() {
            all["body"] = body.clone();
        }
        all
    }

    /// Returns the response body as the engine sent it.
    pub fn text(&self) -> String {
        match &self.body {
            Value::Null => self.lines.iter().map(|line| format!("{line}\n")).collect(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    /// Returns the injected fault that makes the fake engine replay this response.
    pub fn to_fault(&self) -> InjectedFault {
        InjectedFault::Response(self.status, self.text())
    }
}

/// Returns the fixture directory that holds the responses recorded from a real Docker engine.
pub fn recordings_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/docker-20.10")
}

/// Returns the injected fault that makes the fake engine replay the recorded response `name`.
pub fn replay_fault(name: &str) -> InjectedFault {
    RecordedResponse::read(name).to_fault()
}
