//! Sends requests to etcd's JSON gateway: authenticates, and fails over between the members.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use ureq::config::Config;
use ureq::{Agent, Body, Timeout};

use super::wire::Authenticated;
use crate::cluster::store::{
    ClusterStoreError, ConnectError, Credentials, StoreKind, StoreOptions, StoreResult, hints,
};
use crate::limits::CLUSTER_STORE_TIMEOUT_MS;
use crate::os::tls;

/// Maximum size of a response, and of one message of a watch.
pub const RESPONSE_BYTES: u64 = 64 << 20;
/// Size of the input buffer and of the output buffer of one connection.
const BUFFER_BYTES: usize = 16 << 10;

/// Whether a request may be sent to the next etcd member if its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resend {
    /// The request is idempotent.
    Allowed,
    /// The request is a conditional transaction, whose second attempt could report a conflict only
    /// because the first one succeeded.
    Forbidden,
}

/// A client of the members of one etcd cluster.
pub struct Gateway {
    /// The base URL of each member.
    members: Vec<String>,
    /// The index of the member that is tried first.
    current: AtomicUsize,
    agent: Agent,
    stream_config: Config,
    /// The HTTP client of each open stream, with the base URL of the member that serves it.
    streams: Mutex<Vec<(String, Weak<Agent>)>>,
    credentials: Option<Credentials>,
    /// The token from the last authentication. It is empty if etcd has authentication disabled.
    token: Mutex<Option<String>>,
    /// True once the client has logged that etcd has authentication disabled, until it is enabled.
    has_warned: AtomicBool,
}

/// Why a request to one member failed.
enum Failure {
    /// The member did not process the request.
    NotProcessed(String),
    /// The member may have processed the request.
    UnknownOutcome(String),
    /// The member did not process the request, because the token is missing or outdated.
    Unauthenticated(String),
    /// Every etcd member would return this error, so no other member is tried.
    Final(ClusterStoreError),
}

impl Gateway {
    pub fn new(options: &StoreOptions) -> Result<Self, ConnectError> {
        let (scheme, tls_config) = if options.url.uses_tls() {
            ("https", tls::ureq_config(&options.tls)?)
        } else {
            ("http", ureq::tls::TlsConfig::default())
        };
        let timeout = Duration::from_millis(CLUSTER_STORE_TIMEOUT_MS);
        // The connect timeout is shorter than the request timeout, so that an unreachable member
        // fails in a way that shows that the request was not sent.
        let config = || {
            Config::builder()
                .proxy(None)
                .http_status_as_error(false)
                .max_redirects(0)
                .tls_config(tls_config.clone())
                .input_buffer_size(BUFFER_BYTES)
                .output_buffer_size(BUFFER_BYTES)
                .timeout_resolve(Some(timeout * 2 / 3))
                .timeout_connect(Some(timeout * 2 / 3))
        };
        let members = options.url.endpoints().iter().map(|at| format!("{scheme}://{at}"));
        Ok(Self {
            members: members.collect(),
            current: AtomicUsize::new(0),
            agent: Agent::new_with_config(config().timeout_global(Some(timeout)).build()),
            stream_config: config().timeout_recv_response(Some(timeout)).build(),
            streams: Mutex::default(),
            credentials: options.credentials.clone(),
            token: Mutex::new(None),
            has_warned: AtomicBool::new(false),
        })
    }

    /// Calls a method such as `kv/range` and decodes its response.
    pub fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        request: &Json,
        resend: Resend,
    ) -> StoreResult<T> {
        self.send(resend, |member, token| {
            decode(post(&self.agent, member, token, method, request)?)
        })
    }

    /// Calls a streaming etcd method, such as `watch`. Shutting down the returned HTTP client
    /// interrupts a read of the body, and so does a failover away from the stream's member.
    pub fn stream(&self, method: &str, request: &Json) -> StoreResult<(Arc<Agent>, Body)> {
        let agent = Arc::new(Agent::new_with_config(self.stream_config.clone()));
        let (member, body) = self.send(Resend::Allowed, |member, token| {
            Ok((member.to_owned(), post(&agent, member, token, method, request)?))
        })?;
        let mut streams = self.streams.lock();
        streams.retain(|(_, agent)| agent.strong_count() > 0);
        streams.push((member, Arc::downgrade(&agent)));
        Ok((agent, body))
    }

    /// Ends the streams that an etcd member serves. A member that hangs keeps its connections open,
    /// so its watches would otherwise look idle while the other members accept changes.
    fn end_streams(&self, member: &str) {
        let streams = self.streams.lock();
        let served = streams.iter().filter(|(url, _)| url == member);
        for agent in served.filter_map(|(_, agent)| agent.upgrade()) {
            Agent::clone(&agent).shutdown();
        }
    }

    /// Runs `attempt` with the URL of a member and a token, on one member after another.
    fn send<T>(
        &self,
        resend: Resend,
        attempt: impl Fn(&str, &str) -> Result<T, Failure>,
    ) -> StoreResult<T> {
        let (first, count) = (self.current.load(Ordering::Relaxed), self.members.len());
        let mut causes = Vec::new();
        for index in (first..first + count).map(|index| index % count) {
            let member = &self.members[index];
            let (cause, may_continue) = match self.send_authenticated(member, &attempt) {
                Ok(response) => return Ok(response),
                Err(
                    Failure::Unauthenticated(cause)
                    | Failure::Final(ClusterStoreError::Denied(cause)),
                ) => return Err(hints::denied(self.credentials.as_ref(), &cause)),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::NotProcessed(cause)) => (cause, true),
                Err(Failure::UnknownOutcome(cause)) => (cause, resend == Resend::Allowed),
            };
            causes.push(format!("{member}: {cause}"));
            self.current.store((index + 1) % count, Ordering::Relaxed);
            if count > 1 {
                self.end_streams(member);
            }
            // An auth token names a position in etcd's log. After a restore from a backup, etcd
            // waits for that position instead of rejecting the token.
            *self.token.lock() = None;
            if !may_continue {
                break;
            }
        }
        Err(ClusterStoreError::Unreachable(causes.join("; ")))
    }

    fn send_authenticated<T>(
        &self,
        member: &str,
        attempt: &impl Fn(&str, &str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.credentials.is_none() {
            return attempt(member, "");
        }
        let known = self.token.lock().clone();
        match known.map(|token| attempt(member, &token)) {
            None | Some(Err(Failure::Unauthenticated(_))) => {
                let token = self.authenticate(member)?;
                let had_warned = self.has_warned.swap(token.is_empty(), Ordering::Relaxed);
                if token.is_empty() && !had_warned {
                    log::warn!(
                        "cluster.credentialsFile is set, but etcd has authentication disabled, so \
                         anyone who reaches etcd controls the cluster; if etcd lost its data, \
                         create its users again and run 'etcdctl auth enable'"
                    );
                }
                *self.token.lock() = Some(token.clone());
                attempt(member, &token)
            }
            Some(result) => result,
        }
    }

    /// Returns a new etcd auth token, or an empty one if authentication is disabled.
    fn authenticate(&self, member: &str) -> Result<String, Failure> {
        let request = match &self.credentials {
            Some(Credentials { user, password }) => json!({"name": user, "password": password}),
            None => json!({}),
        };
        match post(&self.agent, member, "", "auth/authenticate", &request).and_then(decode) {
            Ok(Authenticated { token }) => Ok(token),
            Err(Failure::Final(ClusterStoreError::Rejected(cause)))
                if cause.contains("authentication is not enabled") =>
            {
                Ok(String::new())
            }
            Err(Failure::UnknownOutcome(cause)) => Err(Failure::NotProcessed(cause)),
            Err(failure) => Err(failure),
        }
    }
}

fn post(
    agent: &Agent,
    member: &str,
    token: &str,
    method: &str,
    request: &Json,
) -> Result<Body, Failure> {
    // With this header, a member that has lost its leader rejects requests and ends its watches.
    let mut builder =
        agent.post(format!("{member}/v3/{method}")).header("Grpc-Metadata-Hasleader", "true");
    if !token.is_empty() {
        builder = builder.header("Authorization", token);
    }
    let response =
        builder.send(request.to_string()).map_err(|error| classify_transport(member, &error))?;
    match response.status().as_u16() {
        200 => Ok(response.into_body()),
        status => Err(classify_status(status, &read(response.into_body())?)),
    }
}

fn read(body: Body) -> Result<Vec<u8>, Failure> {
    let bytes = body.into_with_config().limit(RESPONSE_BYTES).read_to_vec();
    bytes.map_err(|error| Failure::UnknownOutcome(error.to_string()))
}

fn decode<T: DeserializeOwned>(body: Body) -> Result<T, Failure> {
    serde_json::from_slice(&read(body)?)
        .map_err(|error| Failure::UnknownOutcome(format!("failed to decode the response: {error}")))
}

fn classify_transport(member: &str, error: &ureq::Error) -> Failure {
    use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    let is_unsent = match error {
        ureq::Error::Timeout(phase) => matches!(phase, Timeout::Resolve | Timeout::Connect),
        ureq::Error::Io(error) => {
            matches!(error.kind(), ConnectionRefused | HostUnreachable | NetworkUnreachable)
        }
        other => matches!(other, ureq::Error::HostNotFound | ureq::Error::ConnectionFailed),
    };
    let cause = tls::explain(error);
    if is_unsent {
        Failure::NotProcessed(cause)
    } else if matches!(error, ureq::Error::Timeout(_)) {
        Failure::UnknownOutcome(cause)
    } else {
        let uses_tls = member.starts_with("https:");
        Failure::UnknownOutcome(hints::explain_connection(StoreKind::Etcd, uses_tls, &cause))
    }
}

/// Classifies an error response. etcd uses one status for unrelated errors, so its own clients also
/// compare the message.
fn classify_status(status: u16, body: &[u8]) -> Failure {
    let error: Json = serde_json::from_slice(body).unwrap_or_default();
    let message = match error["message"].as_str().or(error["error"]["message"].as_str()) {
        Some(message) => message.to_owned(),
        None if status == 404 => {
            let cause = "HTTP 404; check that this is the client port of etcd 3.4 or later \
                         (usually 2379), not its peer port, and that its gRPC gateway is enabled";
            return Failure::NotProcessed(cause.to_owned());
        }
        None => format!("HTTP {status}: {:.200}", String::from_utf8_lossy(body).trim()),
    };
    let says = |text: &str| message.contains(text);
    if status == 401 || says("user name is empty") || says("revision of auth store is old") {
        Failure::Unauthenticated(message)
    } else if status == 403 || says("authentication failed") {
        Failure::Final(ClusterStoreError::Denied(message))
    } else if says("etcdserver: no leader") {
        Failure::NotProcessed(message)
    } else if status == 408 || status >= 499 {
        Failure::UnknownOutcome(message)
    } else {
        Failure::Final(ClusterStoreError::Rejected(message))
    }
}
