//! Sends raw HTTP requests to an engine and records its responses.

use std::io::{BufRead, BufReader};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use bargee::os::http::unix;
use serde_json::Value;

use crate::conformance::engines::EngineUnderTest;
use crate::support::DEADLINE;
use crate::support::recorded::RecordedResponse;

/// The path prefix of the Docker API version that bargee uses.
const VERSION: &str = "/v1.41";

/// An HTTP client for the Docker API that records selected responses under a name.
#[derive(Debug)]
pub struct Recorder<'a> {
    pub engine: &'a EngineUnderTest,
    http: ureq::Agent,
    /// The recorded Docker responses, each with the name of its fixture file, in request order.
    pub responses: Vec<(&'static str, RecordedResponse)>,
}

impl<'a> Recorder<'a> {
    pub fn new(engine: &'a EngineUnderTest) -> Self {
        Self { engine, http: unix::agent(engine.socket(), DEADLINE), responses: Vec::new() }
    }

    /// Sends a Docker API request, written as `POST /path`, records the response under the fixture
    /// name `name`, and returns its body.
    pub fn record(&mut self, name: &'static str, request: &str, body: &Value) -> Value {
        let response = self.send(request, body);
        let response_body = response.body.clone();
        self.responses.push((name, response));
        response_body
    }

    /// Sends a Docker API request and records its streamed response as one JSON value per line.
    pub fn record_lines(&mut self, name: &'static str, request: &str) {
        let mut response = self.send(request, &Value::Null);
        if let Value::String(text) = response.body.take() {
            response.lines = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        }
        self.responses.push((name, response));
    }

    /// Sends a Docker API request, written as `POST /path`, and returns the response without
    /// recording it.
    pub fn send(&self, request: &str, body: &Value) -> RecordedResponse {
        let (method, path) = request.split_once(' ').unwrap();
        let url = format!("http://engine{VERSION}{path}");
        let response = match method {
            "GET" => self.http.get(url).call(),
            "DELETE" => self.http.delete(url).call(),
            _ if body.is_null() => self.http.post(url).send_empty(),
            _ => self.http.post(url).content_type("application/json").send(body.to_string()),
        };
        let mut response = response.unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        let body = match serde_json::from_str(&text) {
            Ok(body) => body,
            Err(_) if text.is_empty() => Value::Null,
            Err(_) => Value::String(text),
        };
        let status = response.status().as_u16();
        RecordedResponse { request: request.to_owned(), status, body, lines: Vec::new() }
    }

    /// Opens the engine's event stream, and returns a channel that receives each event as it
    /// arrives.
    pub fn events(&self, filter: &str) -> Receiver<Value> {
        let url = format!("http://engine{VERSION}/events?filters={filter}");
        let stream = self.http.get(url).call().unwrap().into_body().into_reader();
        let (sender, receiver) = channel();
        let forward = move || {
            let lines = BufReader::new(stream).lines().map_while(Result::ok);
            for line in lines {
                if sender.send(serde_json::from_str(&line).unwrap()).is_err() {
                    return;
                }
            }
        };
        thread::Builder::new().spawn(forward).unwrap();
        receiver
    }
}
