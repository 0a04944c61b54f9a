//! Plain requests to an engine, and what it answers.

use std::io::{BufRead, BufReader};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use bargee::os::unix_http;
use serde_json::Value;

use crate::conformance::tested::EngineUnderTest;
use crate::support::DEADLINE;
use crate::support::recorded::RecordedResponse;

/// The version that bargee speaks.
const VERSION: &str = "/v1.41";

/// Asks, and keeps the answers that have names.
#[derive(Debug)]
pub struct Recorder<'a> {
    /// The engine that is asked.
    pub engine: &'a EngineUnderTest,
    http: ureq::Agent,
    /// Answers by name, in their order.
    pub responses: Vec<(&'static str, RecordedResponse)>,
}

impl<'a> Recorder<'a> {
    /// Asks `tested`.
    pub fn new(engine: &'a EngineUnderTest) -> Self {
        Self { engine, http: unix_http::agent(engine.socket(), DEADLINE), responses: Vec::new() }
    }

    /// Asks, as `POST /path`, and keeps the answer.
    pub fn record(&mut self, name: &'static str, request: &str, body: &Value) -> Value {
        let response = self.send(request, body);
        let response_body = response.body.clone();
        self.responses.push((name, response));
        response_body
    }

    /// Asks, and keeps the lines that come.
    pub fn record_lines(&mut self, name: &'static str, request: &str) {
        let mut response = self.send(request, &Value::Null);
        if let Value::String(text) = response.body.take() {
            response.lines = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        }
        self.responses.push((name, response));
    }

    /// Asks.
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

    /// Opens the event stream; its lines come as they come.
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
