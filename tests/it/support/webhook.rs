//! An HTTP server that stands in for the receiver of the alert webhook.

use serde_json::Value;
use tiny_http::{Request, Response, Server};

use super::DEADLINE;

/// A webhook receiver whose requests the test answers one by one.
pub struct WebhookReceiver(Server);

impl WebhookReceiver {
    pub fn listen(port: u16) -> Self {
        Self(Server::http(("127.0.0.1", port)).unwrap())
    }

    /// Waits for the next request, which stays unanswered until it is dropped.
    pub fn next_request(&self) -> Request {
        self.0.recv_timeout(DEADLINE).unwrap().expect("timed out waiting for a webhook request")
    }

    /// Waits for the next request, answers it with `status`, and returns its body.
    pub fn answer(&self, status: u16) -> Value {
        let mut request = self.next_request();
        let body = serde_json::from_reader(request.as_reader()).unwrap();
        request.respond(Response::empty(status)).unwrap();
        body
    }
}
