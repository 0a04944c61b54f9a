//! The blocking HTTP client for an ioFog Controller, which also tracks the Controller's clock.

use std::time::Duration;

use ureq::{Agent, http};

use super::Identity;
use crate::domain::iofog::{ControllerRequest, ControllerResponse};
use crate::domain::status::{ControllerError, ControllerErrorReason};
use crate::domain::time::Millis;
use crate::limits;
use crate::os::clock;
use crate::os::http::proxy;
use crate::os::tls::{self, CertificateProblem, ClientOptions};

const BUFFER_BYTES: usize = 16 << 10;

/// Sends requests to one ioFog Controller. Never follows a redirect, and uses a proxy only as a
/// tunnel for TLS, so credentials reach no other host.
#[derive(Clone)]
pub struct Client {
    url: String,
    agent: Agent,
    /// The Controller's Unix time minus this device's boot clock, in milliseconds. The device's
    /// wall clock is not used, because it may show 1970 or jump.
    clock_offset_ms: Option<i128>,
}

impl Client {
    /// Creates a client for the ioFog Controller at `url` without connecting. Fails if `ca` is not
    /// a list of certificates in PEM format.
    pub(super) fn new(
        url: &str,
        ca: Option<&str>,
        timeout: Millis,
    ) -> Result<Self, ControllerError> {
        let proxy = url.parse().map_or(Ok(None), |url| proxy::for_url(&url));
        let mut config = Agent::config_builder()
            .proxy(proxy.map_err(|error| describe_failure(&error.into()))?)
            .http_status_as_error(false)
            .max_redirects(0)
            .user_agent(concat!("bargee/", env!("CARGO_PKG_VERSION")))
            .max_idle_age(Duration::from_millis(limits::CONTROLLER_IDLE_CONNECTION_MS))
            .input_buffer_size(BUFFER_BYTES)
            .output_buffer_size(BUFFER_BYTES)
            .timeout_global(Some(timeout.into()));
        if url.starts_with("https:") {
            let options = ClientOptions { ca_pem: ca.map(str::to_owned), ..Default::default() };
            config = config.tls_config(tls::ureq_config(&options).map_err(|error| {
                ControllerError { reason: ControllerErrorReason::Tls, message: error.to_string() }
            })?);
        }
        Ok(Self { url: url.to_owned(), agent: config.build().into(), clock_offset_ms: None })
    }

    /// Creates a client for the ioFog Controller that issued `identity`. `timeout` applies to each
    /// HTTP request.
    pub fn for_identity(identity: &Identity, timeout: Millis) -> Result<Self, ControllerError> {
        Self::new(&identity.url, identity.ca.as_deref(), timeout)
    }

    /// Returns the Unix time on the ioFog Controller's clock in milliseconds, or this device's time
    /// until the Controller has responded.
    pub fn controller_time_ms(&self) -> u64 {
        let time = self.clock_offset_ms.map(|offset| offset + i128::from(clock::boot_ms()));
        time.and_then(|time| time.try_into().ok()).unwrap_or_else(clock::wall_ms)
    }

    /// Asks the ioFog Controller for its time, unless a response has already shown it.
    pub fn learn_clock(&mut self) -> Result<(), ControllerError> {
        if self.clock_offset_ms.is_none() {
            self.send("GET", "status", None, None)?;
        }
        Ok(())
    }

    /// Sends an authenticated request. Fails only if no complete response arrives.
    pub fn call(
        &mut self,
        identity: &Identity,
        request: &ControllerRequest,
    ) -> Result<ControllerResponse, ControllerError> {
        self.learn_clock()?;
        let send_signed = |client: &mut Self| {
            let signed = identity.authorization(client.controller_time_ms());
            let authorization = signed.map_err(|cause| ControllerError {
                reason: ControllerErrorReason::Unauthorized,
                message: format!("failed to sign the request: {cause}"),
            })?;
            client.send(request.method, request.path, Some(&authorization), request.body.as_deref())
        };
        let offset_ms = self.clock_offset_ms;
        let response = send_signed(self)?;
        // If the Controller's clock has jumped, it rejects the token as expired (401), or from
        // version 3.8 as issued in the future (503).
        let jump_ms = offset_ms.zip(self.clock_offset_ms).map_or(0, |(old, new)| old.abs_diff(new));
        if matches!(response.status, 401 | 503)
            && jump_ms > limits::CONTROLLER_CLOCK_TOLERANCE_MS.into()
        {
            return send_signed(self);
        }
        Ok(response)
    }

    /// Sends one request to `path`, which is relative to `/api/v3/`.
    pub(super) fn send(
        &mut self,
        method: &str,
        path: &str,
        authorization: Option<&str>,
        body: Option<&str>,
    ) -> Result<ControllerResponse, ControllerError> {
        let uri = format!("{}/api/v3/{path}", self.url);
        let mut request = http::Request::builder().method(method).uri(uri);
        if let Some(authorization) = authorization {
            request = request.header("authorization", authorization);
        }
        self.exchange(request, body).map_err(|error| describe_failure(&error))
    }

    fn exchange(
        &mut self,
        request: http::request::Builder,
        body: Option<&str>,
    ) -> Result<ControllerResponse, ureq::Error> {
        let mut response = match body {
            Some(json) => {
                self.agent.run(request.header("content-type", "application/json").body(json)?)?
            }
            None => self.agent.run(request.body(())?)?,
        };
        let timestamp = response.headers().get("x-timestamp");
        if let Some(ms) = timestamp.and_then(|value| value.to_str().ok()?.parse::<u64>().ok()) {
            self.clock_offset_ms = Some(i128::from(ms) - i128::from(clock::boot_ms()));
        }
        let reader = response.body_mut().with_config().limit(limits::CONTROLLER_RESPONSE_BYTES);
        let body = reader.read_to_vec()?;
        Ok(ControllerResponse { status: response.status().as_u16(), body })
    }
}

fn describe_failure(error: &ureq::Error) -> ControllerError {
    use ureq::Error::{BodyExceedsLimit, LargeResponseHeader, Protocol};
    let reason = match (tls::certificate_problem(error), error) {
        (Some(CertificateProblem::ClockSkew), _) => ControllerErrorReason::ClockSkew,
        (Some(CertificateProblem::Untrusted), _) => ControllerErrorReason::Tls,
        (None, BodyExceedsLimit(_) | LargeResponseHeader(..) | Protocol(_)) => {
            ControllerErrorReason::BadResponse
        }
        (None, _) => ControllerErrorReason::Unreachable,
    };
    ControllerError { reason, message: tls::explain(error).replace(char::is_control, " ") }
}

#[cfg(test)]
pub(super) mod tests {
    use std::thread::JoinHandle;

    use super::super::identity::tests::{identity, verified_claims};
    use super::*;
    use crate::os::thread;

    const TIMEOUT: Millis = Millis(60_000);
    const REQUEST: ControllerRequest = ControllerRequest { method: "GET", path: "a", body: None };

    /// The path, `Authorization` header and body of a request.
    pub type Received = [String; 3];

    /// Starts a server that sends each status, header and body in turn. Returns its URL and a
    /// thread that yields the requests.
    pub fn serve(
        responses: Vec<(u16, &'static str, &'static str)>,
    ) -> (String, JoinHandle<Vec<Received>>) {
        let server = tiny_http::Server::http("127.0.0.1:0").unwrap();
        let url = format!("http://{}", server.server_addr());
        let respond = move |(status, header, text): (u16, &str, &str)| {
            let mut request = server.recv().unwrap();
            let body = std::io::read_to_string(request.as_reader()).unwrap();
            let authorization = request.headers().iter().find(|h| h.field.equiv("authorization"));
            let authorization = authorization.map(|h| h.value.to_string()).unwrap_or_default();
            let received = [request.url().to_owned(), authorization, body];
            let response = tiny_http::Response::from_string(text).with_status_code(status);
            let header: tiny_http::Header = header.parse().unwrap();
            request.respond(response.with_header(header)).unwrap();
            received
        };
        let run = move || responses.into_iter().map(respond).collect();
        (url, thread::spawn("controller", run).unwrap())
    }

    #[test]
    fn signs_with_the_controllers_clock_and_retries_only_after_that_clock_jumps() {
        let (url, server) = serve(vec![
            (200, "X-Timestamp: 1000000000", "{}"),
            (401, "X-Timestamp: 9000000000", "{}"),
            (200, "X-Timestamp: 9000000000", "{}"),
            (401, "Server: no timestamp", "{}"),
        ]);
        let identity = identity(&url);
        let mut client = Client::for_identity(&identity, TIMEOUT).unwrap();
        let statuses = [(); 2].map(|()| client.call(&identity, &REQUEST).unwrap().status);
        assert_eq!(statuses, [200, 401]);
        let requests = server.join().unwrap();
        assert_eq!(requests[0], ["/api/v3/status", "", ""]);
        let issued = |request: &Received| verified_claims(&request[1])["iat"].as_u64().unwrap();
        let issued: Vec<_> = requests[1..].iter().map(|r| issued(r) / 1_000_000).collect();
        assert_eq!(issued, [1, 9, 9]);
    }

    #[test]
    fn explains_a_server_without_tls() {
        let cause = rustls::Error::from(rustls::InvalidMessage::InvalidContentType);
        let message = describe_failure(&std::io::Error::other(cause).into()).message;
        assert!(message.contains("does not use TLS") && !message.contains("io: "), "{message}");
    }

    #[test]
    fn does_not_follow_a_redirect() {
        let (url, _server) =
            serve(vec![(200, "X-Timestamp: 1", "{}"), (302, "Location: http://127.0.0.1:1/", "")]);
        let identity = identity(&url);
        let mut client = Client::for_identity(&identity, TIMEOUT).unwrap();
        assert_eq!(client.call(&identity, &REQUEST).unwrap().status, 302);
    }
}
