//! The HTTP client for one registry. It logs in and follows redirects, but sends no credentials to
//! other servers that it is redirected to.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use ureq::config::Config;
use ureq::http::{self, Method, StatusCode, Uri};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, AsSendBody, Body, BodyReader};

use super::error::{self, ErrorKind, Result};
use super::rate::{Meter, MinimumRate};
use super::url::Url;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::{CaCertificate, Password, Registry, RegistryKind};
use crate::limits::{
    REGISTRY_CONNECT_TIMEOUT_MS, REGISTRY_METADATA_BYTES, REGISTRY_PAUSE_WAIT_MS, REGISTRY_PAUSES,
    REGISTRY_REDIRECTS, SECRET_BYTES,
};
use crate::os::cancel::Cancel;
use crate::os::http::proxy;
#[cfg(feature = "tls")]
use crate::os::tls::{self, ClientOptions};
use crate::os::{clock, open};
use crate::util::feature::Feature;
use crate::util::human;
use crate::util::text::truncate;

const BUFFER_BYTES: usize = 64 << 10;
/// How much of the body of an error or a redirect is read.
const ERROR_BODY_BYTES: u64 = 4 << 10;

pub(crate) struct Client {
    agent: Agent,
    /// The registry's URL, which ends with a slash.
    base: Url,
    /// True until a response shows whether a registry that may use plain HTTP does so.
    is_scheme_unknown: bool,
    is_insecure: bool,
    /// The limit on each whole request. If it is set, nothing is retried.
    timeout: Option<Duration>,
    /// The `Authorization` header with the registry's user name and password.
    basic_login: Option<String>,
    /// The `Authorization` header that is currently sent to the registry.
    authorization: Option<String>,
    shared: Arc<Shared>,
}

/// The state that a client shares with its responses.
struct Shared {
    meter: Arc<Meter>,
    cancel: Arc<Cancel>,
    stall_timeout: Duration,
    received_bytes: AtomicU64,
}

/// The body of a request, which can be sent again after a login or a redirect.
#[derive(Clone, Copy)]
pub(super) enum Payload<'a> {
    None,
    Bytes(&'a [u8]),
    File(&'a Path),
}

#[derive(Clone, Copy)]
struct Request<'a> {
    method: &'a Method,
    url: &'a Url,
    headers: &'a [(&'a str, &'a str)],
    payload: Payload<'a>,
}

/// An HTTP response, and the URL that it came from after redirects.
pub(crate) struct Response {
    pub url: Url,
    head: http::response::Parts,
    content_length: Option<u64>,
    body: BodyStream,
    /// The registry's explanation of an error status.
    detail: Option<String>,
}

/// The body of a response, read no faster than the [`Meter`] allows.
pub(super) struct BodyStream {
    inner: MinimumRate<BodyReader<'static>>,
    shared: Arc<Shared>,
}

impl Client {
    /// Returns a client whose requests fail as soon as `cancel` is triggered. Only a name lookup or
    /// a TCP connection attempt cannot be interrupted. Sends no request yet.
    pub fn new(
        registry: &Registry,
        stall_timeout: Duration,
        meter: Arc<Meter>,
        cancel: &Cancel,
    ) -> Result<Self> {
        let host = match registry.host.as_str() {
            DOCKER_HUB | "index.docker.io" => "registry-1.docker.io",
            host => host,
        };
        let base = Url::parse(&format!("https://{host}/"))?;
        let agent = new_agent(registry, stall_timeout)?;
        let (cancel, canceled_agent) = (cancel.child(), agent.clone());
        if !cancel.begin(move || canceled_agent.shutdown()) {
            return Err(error::canceled());
        }
        let (mut basic_login, mut authorization) = (None, None);
        if let Some(login) = &registry.login {
            let password = read_password(&login.password)?;
            match registry.kind {
                RegistryKind::Oci => {
                    let encoded = STANDARD.encode(format!("{}:{password}", login.username));
                    basic_login = Some(format!("Basic {encoded}"));
                }
                RegistryKind::HuggingFace => authorization = Some(format!("Bearer {password}")),
            }
        }
        Ok(Self {
            agent,
            is_scheme_unknown: registry.insecure || base.is_loopback(),
            base,
            is_insecure: registry.insecure,
            timeout: None,
            basic_login,
            authorization,
            shared: Arc::new(Shared { meter, cancel, stall_timeout, received_bytes: 0.into() }),
        })
    }

    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = Some(timeout);
    }

    pub(super) fn cancel(&self) -> &Cancel {
        &self.shared.cancel
    }

    pub(super) fn received_bytes(&self) -> u64 {
        self.shared.received_bytes.load(Ordering::Relaxed)
    }

    /// Waits for `duration`. Fails as soon as the client is canceled.
    pub(super) fn wait(&self, duration: Duration) -> Result<()> {
        if self.cancel().sleep(duration) { Ok(()) } else { Err(error::canceled()) }
    }

    /// Returns the URL of `path`, which is relative to the registry's URL and already escaped.
    pub fn url(&mut self, path: &str) -> Result<Url> {
        if self.is_scheme_unknown {
            // As in Docker, HTTPS is tried first even where plain HTTP is allowed.
            let (url, payload) = (&self.base.with_scheme("https")?, Payload::None);
            let probe = Request { method: &Method::GET, url, headers: &[], payload };
            let uses_tls = self.call(probe, None, ()).map_or_else(is_certificate_error, |_| true);
            self.base = url.with_scheme(if uses_tls { "https" } else { "http" })?;
        }
        Url::parse(&format!("{}{path}", self.base.uri()))
    }

    /// Runs `attempt`, and once more if its connection broke, as one that was kept open often has.
    pub(super) fn retry<T>(&mut self, attempt: impl Fn(&mut Self) -> Result<T>) -> Result<T> {
        let result = match attempt(self) {
            Err(error)
                if error.kind == ErrorKind::Pull(PullErrorReason::Connect)
                    && self.timeout.is_none() =>
            {
                attempt(self)
            }
            result => result,
        };
        result.map_err(|error| if self.cancel().is_cancelled() { error::canceled() } else { error })
    }

    /// Sends a GET request, like [`Self::send`].
    pub fn get(&mut self, url: &Url, headers: &[(&str, &str)]) -> Result<Response> {
        self.send(&Method::GET, url, headers, Payload::None)
    }

    /// Sends a request, and logs in if the registry asks for that. An error status is returned as a
    /// response. A short `Retry-After` is waited out; during a long one, requests fail unsent.
    pub(super) fn send(
        &mut self,
        method: &Method,
        url: &Url,
        headers: &[(&str, &str)],
        payload: Payload,
    ) -> Result<Response> {
        let (host, meter) = (self.base.authority().to_owned(), Arc::clone(&self.shared.meter));
        let max_wait_ms = if self.timeout.is_none() { REGISTRY_PAUSE_WAIT_MS } else { 0 };
        for _ in 0..REGISTRY_PAUSES {
            let pause = meter.remaining_pause(&host);
            if pause > Duration::from_millis(max_wait_ms) {
                break;
            }
            self.wait(pause)?;
            let response = self.authorize(Request { method, url, headers, payload })?;
            let Some(pause) = response.retry_after() else { return Ok(response) };
            meter.pause(&host, pause);
        }
        let pause = human::duration(meter.remaining_pause(&host).as_secs() * 1_000);
        let message = format!("{host} is busy, and asked for no more requests for {pause}");
        Err(error::pull(PullErrorReason::RateLimited, message))
    }

    /// Sends `request`, and sends it again with new credentials if the registry asks for them.
    fn authorize(&mut self, request: Request) -> Result<Response> {
        let response = self.follow(request, &self.base, self.authorization.as_deref())?;
        // An HTTPS server answers plain HTTP with 400, if an outage made the probe fail.
        self.is_scheme_unknown &= response.status() == StatusCode::BAD_REQUEST;
        // Only the registry itself may ask for credentials, not a server that it redirected to.
        let challenge = response.header("www-authenticate").filter(|_| {
            response.status() == StatusCode::UNAUTHORIZED && response.url.has_origin_of(&self.base)
        });
        let Some(challenge) = challenge else { return Ok(response) };
        let authorization = match parameter(challenge, "realm") {
            Some(realm) if is_bearer(challenge) && realm.contains("://") => {
                let token = self.request_token(realm, challenge);
                Some(format!("Bearer {}", token.map_err(error::failed_to("log in"))?))
            }
            _ => self.basic_login.clone(),
        };
        let Some(authorization) = authorization else { return Ok(response) };
        self.authorization = Some(authorization);
        self.follow(request, &self.base, self.authorization.as_deref())
    }

    /// Gets a bearer token from `realm`, the token service in an OCI registry's `WWW-Authenticate`
    /// header. The service may be on another host, as Docker Hub's is.
    fn request_token(&self, realm: &str, challenge: &str) -> Result<String> {
        #[derive(Deserialize)]
        struct Tokens {
            token: Option<String>,
            access_token: Option<String>,
        }
        let mut url = Url::parse(realm)?;
        if self.base.is_https() && !url.is_https() && self.basic_login.is_some() {
            let message = "the registry uses HTTPS, but asks for its password over plain HTTP";
            return Err(error::pull(PullErrorReason::Tls, message));
        }
        for name in ["service", "scope"] {
            if let Some(value) = parameter(challenge, name) {
                url = url.with_parameter(name, value)?;
            }
        }
        let request =
            Request { method: &Method::GET, url: &url, headers: &[], payload: Payload::None };
        let response = self.follow(request, &url, self.basic_login.as_deref())?;
        // A missing token service says nothing about what the registry has.
        let body = response.into_bytes(REGISTRY_METADATA_BYTES).map_err(|error| {
            if error.is_not_found() { error::pull(PullErrorReason::Auth, error) } else { error }
        })?;
        // The JSON parser's error is left out, because it may quote the bearer token.
        let tokens = serde_json::from_slice::<Tokens>(&body).ok();
        let token = tokens.and_then(|tokens| tokens.token.or(tokens.access_token));
        token.ok_or_else(|| error::pull(PullErrorReason::Auth, "the response contains no token"))
    }

    /// Sends a request and follows redirects. `authorization` is sent only to URLs with the scheme,
    /// host and port of `trusted`.
    fn follow(
        &self,
        request: Request,
        trusted: &Url,
        authorization: Option<&str>,
    ) -> Result<Response> {
        let mut url = request.url.clone();
        for _ in 0..=REGISTRY_REDIRECTS {
            let host = url.authority();
            let is_local = self.base.is_loopback() && url.is_loopback();
            if !(url.is_https() || self.is_insecure || is_local) {
                let message = format!(
                    "the registry refers to {host} over plain HTTP, which is allowed only if the \
                     registry has insecure: true"
                );
                return Err(error::pull(PullErrorReason::Tls, message));
            }
            let login = authorization.filter(|_| url.has_origin_of(trusted));
            let request = Request { url: &url, ..request };
            let inner = match request.payload {
                Payload::None => self.call(request, login, ()),
                Payload::Bytes(bytes) => self.call(request, login, bytes),
                Payload::File(path) => self.call(request, login, File::open(path)?),
            };
            let inner = inner.map_err(error::network);
            let inner = inner.map_err(error::failed_to(format!("connect to {host}")))?;
            let response = Response::new(url, inner, Arc::clone(&self.shared));
            match response.header("location").filter(|_| response.status().is_redirection()) {
                Some(location) => url = response.url.join(location)?,
                None => return Ok(response),
            }
        }
        let message = format!("the registry redirected more than {REGISTRY_REDIRECTS} times");
        Err(error::other(message))
    }

    fn call(
        &self,
        Request { method, url, headers, payload: _ }: Request,
        authorization: Option<&str>,
        body: impl AsSendBody,
    ) -> std::result::Result<http::Response<Body>, ureq::Error> {
        if url.is_https() && !Feature::Tls.is_enabled() {
            return Err(ureq::Error::TlsRequired);
        }
        let headers = headers.iter().copied().chain(authorization.map(|it| ("authorization", it)));
        let request = http::Request::builder().method(method).uri(url.uri());
        let request = headers.fold(request, |request, (name, text)| request.header(name, text));
        let config = self.agent.configure_request(request.body(body)?);
        let config = config.proxy(proxy::for_url(url.uri())?).timeout_global(self.timeout);
        self.agent.run(config.build())
    }
}

impl Response {
    fn new(url: Url, response: http::Response<Body>, shared: Arc<Shared>) -> Self {
        let (head, body) = response.into_parts();
        let content_length = body.content_length();
        let inner = MinimumRate::new(body.into_reader(), shared.stall_timeout);
        let (mut body, mut text) = (BodyStream { inner, shared }, Vec::new());
        if !head.status.is_success() {
            // Reading the body also keeps the connection usable. The status is enough without it.
            let _ = body.by_ref().take(ERROR_BODY_BYTES).read_to_end(&mut text);
        }
        let json = serde_json::from_slice::<serde_json::Value>(&text).unwrap_or_default();
        let detail = json["errors"][0]["message"].as_str().map(|it| truncate(it, 200).to_owned());
        Self { url, head, content_length, body, detail }
    }

    pub fn status(&self) -> StatusCode {
        self.head.status
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.head.headers.get(name)?.as_bytes()).ok()
    }

    /// Returns the size of the body, if the server announced it.
    pub fn content_length(&self) -> Option<u64> {
        self.content_length
    }

    /// Returns the next page's URL, which is marked with `rel="next"` in the `Link` header.
    pub fn next_page(&self) -> Result<Option<Url>> {
        let links = self.header("link").unwrap_or_default().split('<');
        let mut links = links.filter_map(|link| link.split_once('>'));
        let next = links.find(|(_, parameters)| parameters.replace('"', "").contains("rel=next"));
        next.map(|(target, _)| self.url.join(target)).transpose()
    }

    /// Returns how long a busy server wants to be left alone. A date is compared with the server's
    /// own clock, because the device's may not be set.
    fn retry_after(&self) -> Option<Duration> {
        let is_busy = matches!(self.status().as_u16(), 429 | 503);
        let text = self.header("retry-after").filter(|_| is_busy)?;
        let date =
            |text: &str| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok();
        let until_date = || Some(date(text)?.as_second() - date(self.header("date")?)?.as_second());
        let seconds = text.parse().ok().or_else(until_date)?;
        Some(Duration::from_secs(seconds.max(0).unsigned_abs()))
    }

    /// Returns true for a successful response with an HTML page, as a captive portal sends.
    pub fn is_web_page(&self) -> bool {
        let media_type = self.header("content-type").unwrap_or_default().to_ascii_lowercase();
        self.status().is_success() && media_type.starts_with("text/html")
    }

    /// Fails if the status is not a success.
    pub fn check_status(&self) -> Result<()> {
        if self.status().is_success() {
            return Ok(());
        }
        Err(error::status(self.url.authority(), self.status(), self.detail.as_deref()))
    }

    /// Returns the body, or an error if the status is not a success.
    pub(super) fn into_body(self) -> Result<BodyStream> {
        self.check_status().map(|()| self.body)
    }

    /// Reads a response body of at most `max_bytes`, such as an OCI manifest, into memory.
    pub fn into_bytes(self, max_bytes: u64) -> Result<Vec<u8>> {
        if self.is_web_page() {
            return Err(error::web_page(self.url.authority()));
        }
        let mut bytes = Vec::new();
        let mut body = self.into_body()?.take(max_bytes + 1);
        body.read_to_end(&mut bytes).map_err(|cause| error::network(cause.into()))?;
        if body.limit() == 0 {
            let message = format!("the registry's response has more than {max_bytes} bytes");
            return Err(error::invalid(message));
        }
        Ok(bytes)
    }
}

impl Read for BodyStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Shared { meter, cancel, received_bytes, .. } = &*self.shared;
        let size = buffer.len().min(meter.read_size());
        let count = self.inner.read(&mut buffer[..size])?;
        received_bytes.fetch_add(count as u64, Ordering::Relaxed);
        if count > 0 && !cancel.sleep(meter.charge(count, clock::boot_us())) {
            return Err(io::Error::other(error::canceled()));
        }
        Ok(count)
    }
}

#[cfg(feature = "tls")]
fn is_certificate_error(error: ureq::Error) -> bool {
    tls::certificate_problem(&error).is_some()
}

#[cfg(not(feature = "tls"))]
fn is_certificate_error(_: ureq::Error) -> bool {
    false
}

#[cfg(feature = "tls")]
fn tls_config(registry: &Registry) -> Result<ureq::tls::TlsConfig> {
    if registry.insecure {
        return Ok(tls::unverified_ureq_config());
    }
    let mut options = ClientOptions::default();
    match &registry.ca {
        Some(CaCertificate::File(path)) => options.ca_file = Some(path.into()),
        Some(CaCertificate::Pem(text)) => options.ca_pem = Some(text.clone()),
        None => {}
    }
    tls::ureq_config(&options).map_err(|cause| error::pull(PullErrorReason::Tls, cause))
}

#[cfg_attr(not(feature = "tls"), expect(unused_variables))]
fn new_agent(registry: &Registry, stall_timeout: Duration) -> Result<Agent> {
    let connect_timeout = Some(Duration::from_millis(REGISTRY_CONNECT_TIMEOUT_MS));
    let config = Config::builder()
        // Each request selects its own proxy.
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .input_buffer_size(BUFFER_BYTES)
        .output_buffer_size(BUFFER_BYTES)
        .timeout_resolve(connect_timeout)
        .timeout_connect(connect_timeout)
        .timeout_recv_response(Some(stall_timeout))
        .timeout_per_read(Some(stall_timeout))
        .timeout_per_write(Some(stall_timeout))
        .user_agent(concat!("bargee/", env!("CARGO_PKG_VERSION")));
    #[cfg(feature = "tls")]
    let config = config.tls_config(tls_config(registry)?);
    Ok(Agent::with_parts(config.build(), DefaultConnector::default(), NameLookup))
}

/// The system's DNS resolver, wrapped so that lookup errors differ from connection errors.
#[derive(Debug)]
struct NameLookup;

impl Resolver for NameLookup {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> std::result::Result<ResolvedSocketAddrs, ureq::Error> {
        let addresses = DefaultResolver::default().resolve(uri, config, timeout);
        addresses.map_err(|_| ureq::Error::HostNotFound)
    }
}

fn read_password(password: &Password) -> Result<String> {
    let path = match password {
        Password::Text(secret) => return Ok(secret.reveal().to_owned()),
        Password::File(path) => path,
        Password::Secret { name: key, .. } => {
            let message = format!("the password is in secret {key}, which only the agent can read");
            return Err(error::pull(PullErrorReason::Auth, message));
        }
    };
    let text = open::file(Path::new(path))
        .and_then(|file| open::read_text(file, SECRET_BYTES as u64))
        .map_err(|cause| {
            let message = format!("failed to read the registry's password file {path}: {cause}");
            error::pull(PullErrorReason::Auth, message)
        })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn is_bearer(challenge: &str) -> bool {
    challenge.split(' ').next().is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer"))
}

/// Returns a parameter of a `WWW-Authenticate` header such as `Bearer realm="...",service=x`.
fn parameter<'a>(challenge: &'a str, wanted: &str) -> Option<&'a str> {
    let mut rest = challenge.split_once(' ')?.1;
    loop {
        let (name, after_name) = rest.split_once('=')?;
        let (value, after_value) = match after_name.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after_name.split_once(',').unwrap_or((after_name, "")),
        };
        if name.trim_matches([',', ' ']).eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = after_value;
    }
}
