//! The HTTP client that downloads one model or knowledge base. It logs in to the registry and
//! follows redirects, but sends no credentials to other servers that it is redirected to. Like the
//! agent's other HTTP clients, it ignores proxy environment variables.

use std::io::Read;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::config::Config;
use ureq::http::{self, StatusCode, Uri};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Body, BodyReader};

use super::error::{self, Result};
use super::rate::MinimumRate;
use super::url::Url;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::{CaCertificate, Password, Registry, RegistryKind};
use crate::limits::{ITEM_CONNECT_TIMEOUT_MS, ITEM_METADATA_BYTES, ITEM_REDIRECTS, SECRET_BYTES};
use crate::os::cancel::Cancel;
use crate::os::open;
use crate::os::tls::{self, ClientOptions};
use crate::util::text::truncate;

const BUFFER_BYTES: usize = 64 << 10;

/// The body of a registry's response.
pub(super) type BodyStream = MinimumRate<BodyReader<'static>>;

pub(super) struct Client {
    agent: Agent,
    /// The registry's URL, which ends with a slash.
    base: Url,
    is_insecure: bool,
    stall_timeout: Duration,
    /// The `Authorization` header with the registry's user name and password.
    basic_login: Option<String>,
    /// The `Authorization` header that is currently sent to the registry.
    authorization: Option<String>,
}

/// An HTTP response, and the URL that it came from after redirects.
pub(super) struct Response {
    pub url: Url,
    inner: http::Response<Body>,
    stall_timeout: Duration,
}

impl Client {
    /// Returns a client whose requests fail as soon as `cancel` is triggered. Only a name lookup or
    /// a TCP connection attempt cannot be interrupted.
    pub fn new(registry: &Registry, stall_timeout: Duration, cancel: &Cancel) -> Result<Self> {
        let agent = new_agent(registry, stall_timeout)?;
        let canceled_agent = agent.clone();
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
        let host = match registry.host.as_str() {
            DOCKER_HUB => "registry-1.docker.io",
            host => host,
        };
        let mut base = Url::parse(&format!("https://{host}/"))?;
        // As in Docker, HTTPS is tried first even where plain HTTP is allowed.
        if (registry.insecure || base.is_loopback())
            && let Err(error) = agent.get(base.uri()).call()
            && tls::certificate_problem(&error).is_none()
        {
            base = Url::parse(&format!("http://{host}/"))?;
        }
        Ok(Self {
            agent,
            base,
            is_insecure: registry.insecure,
            stall_timeout,
            basic_login,
            authorization,
        })
    }

    /// Returns the URL of `path`, which is relative to the registry's URL and already escaped.
    pub fn url(&self, path: &str) -> Result<Url> {
        Url::parse(&format!("{}{path}", self.base.uri()))
    }

    /// Sends a GET request, and logs in if the registry asks for that. An error status is returned
    /// as a response.
    pub fn get(&mut self, url: &Url, headers: &[(&str, &str)]) -> Result<Response> {
        let response = self.follow(url, headers, &self.base, self.authorization.as_deref())?;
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
        self.follow(url, headers, &self.base, self.authorization.as_deref())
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
        let body = self.follow(&url, &[], &url, self.basic_login.as_deref())?.into_bytes()?;
        // The JSON parser's error is left out, because it may quote the bearer token.
        let tokens = serde_json::from_slice::<Tokens>(&body).ok();
        let token = tokens.and_then(|tokens| tokens.token.or(tokens.access_token));
        token.ok_or_else(|| error::pull(PullErrorReason::Auth, "the response contains no token"))
    }

    /// Sends a GET request and follows redirects. `authorization` is sent only to URLs with the
    /// scheme, host and port of `trusted`.
    fn follow(
        &self,
        url: &Url,
        headers: &[(&str, &str)],
        trusted: &Url,
        authorization: Option<&str>,
    ) -> Result<Response> {
        let mut url = url.clone();
        for _ in 0..=ITEM_REDIRECTS {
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
            let headers = headers.iter().copied().chain(login.map(|text| ("authorization", text)));
            let request = headers.fold(self.agent.get(url.uri()), |request, (name, text)| {
                request.header(name, text)
            });
            let inner = request.call().map_err(error::network);
            let inner = inner.map_err(error::failed_to(format!("connect to {host}")))?;
            let response = Response { url, inner, stall_timeout: self.stall_timeout };
            match response.header("location").filter(|_| response.status().is_redirection()) {
                Some(location) => url = response.url.join(location)?,
                None => return Ok(response),
            }
        }
        Err(error::other(format_args!("the registry redirected more than {ITEM_REDIRECTS} times")))
    }
}

impl Response {
    pub fn status(&self) -> StatusCode {
        self.inner.status()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.inner.headers().get(name)?.as_bytes()).ok()
    }

    /// Returns the size of the body, if the server announced it.
    pub fn content_length(&self) -> Option<u64> {
        self.inner.body().content_length()
    }

    /// Returns true for a successful response with an HTML page, as a captive portal sends.
    pub fn is_web_page(&self) -> bool {
        let media_type = self.header("content-type").unwrap_or_default().to_ascii_lowercase();
        self.status().is_success() && media_type.starts_with("text/html")
    }

    /// Returns the body, or an error if the status is not a success.
    pub fn into_body(self) -> Result<BodyStream> {
        if !self.status().is_success() {
            return Err(error::status(self.url.authority(), self.status()));
        }
        Ok(MinimumRate::new(self.inner.into_body().into_reader(), self.stall_timeout))
    }

    /// Reads a small response body, such as an OCI manifest, into memory.
    pub fn into_bytes(self) -> Result<Vec<u8>> {
        if self.is_web_page() {
            return Err(error::web_page(self.url.authority()));
        }
        let mut bytes = Vec::new();
        let mut body = self.into_body()?.take(ITEM_METADATA_BYTES + 1);
        body.read_to_end(&mut bytes).map_err(|cause| error::network(cause.into()))?;
        if body.limit() == 0 {
            return Err(error::invalid(format_args!(
                "the registry's response has more than {ITEM_METADATA_BYTES} bytes"
            )));
        }
        Ok(bytes)
    }
}

/// Parses a JSON response. Invalid JSON is a retryable error, because a captive portal may have
/// answered instead of the registry.
pub(super) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|cause| {
        let cause = cause.to_string();
        let cause = truncate(&cause, 200);
        error::other(format_args!("the registry's response is not the expected JSON: {cause}"))
    })
}

fn new_agent(registry: &Registry, stall_timeout: Duration) -> Result<Agent> {
    let mut options = ClientOptions::default();
    match &registry.ca {
        Some(CaCertificate::File(path)) => options.ca_file = Some(path.into()),
        Some(CaCertificate::Pem(text)) => options.ca_pem = Some(text.clone()),
        None => {}
    }
    let tls_config = if registry.insecure {
        tls::unverified_ureq_config()
    } else {
        tls::ureq_config(&options).map_err(|cause| error::pull(PullErrorReason::Tls, cause))?
    };
    let connect_timeout = Some(Duration::from_millis(ITEM_CONNECT_TIMEOUT_MS));
    let config = Config::builder()
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .tls_config(tls_config)
        .input_buffer_size(BUFFER_BYTES)
        .output_buffer_size(BUFFER_BYTES)
        .timeout_resolve(connect_timeout)
        .timeout_connect(connect_timeout)
        .timeout_recv_response(Some(stall_timeout))
        .timeout_per_read(Some(stall_timeout))
        .timeout_per_write(Some(stall_timeout))
        .user_agent(concat!("bargee/", env!("CARGO_PKG_VERSION")))
        .build();
    Ok(Agent::with_parts(config, DefaultConnector::default(), NameLookup))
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
