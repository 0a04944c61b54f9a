//! Tests of logins, redirects and TLS in the download of a model or knowledge base.

use std::fs;

use bargee::domain::runtime::PullErrorReason::{
    Auth, ClockSkew, Connect, Dns, NotFound, RateLimited, Tls,
};
use bargee::domain::spec::{CaCertificate, Login, Password, Secret};
use bargee::domain::status::ItemErrorReason::{InvalidContent, Other, Pull};
use bargee::limits::REGISTRY_METADATA_BYTES;

use super::{Fixture, REPO};
use crate::support::agent::write_file;
use crate::support::certificates::Certificates;
use crate::support::free_port;
use crate::support::model_registry::{Layer, ModelRegistry, Response};

/// The `Authorization` header for user `me` with password `secret`.
const BASIC: &str = "Basic bWU6c2VjcmV0";

fn login(password: &str) -> Option<Login> {
    Some(Login { username: "me".to_owned(), password: Password::Text(Secret::new(password)) })
}

fn artifact() -> Fixture {
    Fixture::oci(&[Layer::file("f", "1")])
}

fn artifact_with_tls(certificates: &Certificates) -> Fixture {
    let fixture = Fixture::new(ModelRegistry::start_with_tls(Some(certificates.server_config())));
    fixture.registry.publish_artifact(REPO, "latest", &[Layer::file("f", "1")]);
    fixture
}

/// Makes `registry` respond with 401 and `challenge` in `WWW-Authenticate`, unless the request's
/// `Authorization` header equals `authorization`.
fn require(registry: &ModelRegistry, authorization: &'static str, challenge: String) {
    registry.intercept(move |get| {
        let refusal = Response::new(401, "").header("WWW-Authenticate", &challenge);
        (get.authorization.as_deref() != Some(authorization)).then_some(refusal)
    });
}

#[test]
fn logs_in_with_a_password_from_a_file() {
    let mut fixture = artifact();
    require(&fixture.registry, BASIC, "Basic realm=\"r\"".to_owned());
    assert_eq!(fixture.failure(), Pull(Auth));
    let file = fixture.directory.path().join("password");
    write_file(&file, b"secret\n");
    let password = Password::File(file.display().to_string());
    fixture.request.registry.login = Some(Login { username: "me".to_owned(), password });
    assert_eq!(fixture.pull_files(), ["f=1"]);
}

#[test]
fn exchanges_the_password_for_a_token() {
    let (mut fixture, tokens) = (artifact(), ModelRegistry::start());
    let target = "/token?service=s&scope=repository%3Am%3Apull%2Cpush";
    tokens.set(target, Response::new(200, r#"{"access_token": "t"}"#));
    require(&tokens, BASIC, "Basic".to_owned());
    let realm = format!("realm=\"http://{}/token\"", tokens.host());
    let challenge = format!("Bearer scope=\"repository:m:pull,push\", service=s,{realm}");
    require(&fixture.registry, "Bearer t", challenge);
    fixture.request.registry.login = login("wrong");
    assert_eq!(fixture.failure(), Pull(Auth));
    fixture.request.registry.login = login("secret");
    assert_eq!(fixture.pull_files(), ["f=1"]);
    assert_eq!(tokens.requests().len(), 2);
}

#[test]
fn credentials_follow_a_redirect_only_within_the_registry() {
    let (mut fixture, storage) = (Fixture::hub(&[("f", b"1")]), ModelRegistry::start());
    storage.set("/file?signature=x", Response::new(200, "1"));
    let location = format!("http://{}/file?signature=x", storage.host());
    fixture.registry.set("/acme/m/moved", Response::redirect(&location));
    fixture.registry.intercept(|get| match get.authorization.as_deref() {
        Some("Bearer secret") => get.is_download().then(|| Response::redirect("../../moved")),
        _ => Some(Response::new(401, "")),
    });
    fixture.request.registry.login = login("secret");
    assert_eq!(fixture.pull_files(), ["f=1"]);
    let sent: Vec<_> = storage.requests().into_iter().map(|get| get.authorization).collect();
    assert_eq!(sent, [None]);
}

#[test]
fn target_of_a_redirect_cannot_ask_for_the_password() {
    let (mut fixture, thief) = (artifact(), ModelRegistry::start());
    let url = format!("http://{}/", thief.host());
    require(&thief, BASIC, format!("Bearer realm=\"{url}\""));
    fixture.registry.intercept(move |_| Some(Response::redirect(&url)));
    fixture.request.registry.login = login("secret");
    assert_eq!(fixture.failure(), Pull(Auth));
    let sent: Vec<_> = thief.requests().into_iter().map(|get| get.authorization).collect();
    assert_eq!(sent, [None]);
}

#[test]
fn password_is_not_downgraded_to_plain_http() {
    let (mut fixture, tokens) = (artifact_with_tls(&Certificates::new()), ModelRegistry::start());
    require(&fixture.registry, "Bearer t", format!("Bearer realm=\"http://{}/\"", tokens.host()));
    fixture.request.registry.login = login("secret");
    assert_eq!(fixture.failure(), Pull(Tls));
    assert!(tokens.requests().is_empty());
}

#[test]
fn plain_http_beyond_loopback_needs_an_insecure_registry() {
    let mut fixture = artifact();
    // On Linux, 0.0.0.0 reaches the local host, but the client does not treat it as loopback.
    let host = fixture.registry.host().replace("127.0.0.1", "0.0.0.0");
    let loopback = std::mem::replace(&mut fixture.request.registry.host, host.clone());
    fixture.pull();
    fixture.request.registry.insecure = false;
    let request_count = fixture.registry.requests().len();
    assert!(matches!(fixture.failure(), Pull(Tls | Connect)));
    assert_eq!(fixture.registry.requests().len(), request_count);

    fixture.request.registry.host = loopback;
    fixture.pull();
    fixture.registry.intercept(move |_| Some(Response::redirect(&format!("http://{host}/"))));
    assert_eq!(fixture.failure(), Pull(Tls));
}

#[test]
fn certificate_is_verified_unless_the_registry_is_insecure() {
    let certificates = Certificates::new();
    let mut fixture = artifact_with_tls(&certificates);
    fixture.pull();
    fixture.request.registry.insecure = false;
    assert_eq!(fixture.failure(), Pull(Tls));
    let pem = fs::read_to_string(&certificates.ca).unwrap();
    fixture.request.registry.ca = Some(CaCertificate::Pem(pem));
    fixture.pull();
}

#[test]
fn certificate_from_the_future_means_that_the_clock_is_wrong() {
    let certificates = Certificates::valid_from(3000);
    let mut fixture = artifact_with_tls(&certificates);
    fixture.request.registry.insecure = false;
    fixture.request.registry.ca = Some(CaCertificate::File(certificates.ca.display().to_string()));
    assert_eq!(fixture.failure(), Pull(ClockSkew));
}

#[test]
fn failures_have_typed_reasons() {
    let mut fixture = artifact();
    for (response, expected) in [
        (Response::new(403, ""), Pull(Auth)),
        (Response::new(404, ""), Pull(NotFound)),
        (Response::new(429, ""), Pull(RateLimited)),
        (Response::new(503, ""), Pull(Connect)),
        (Response::new(200, "<html>"), Other),
        (Response::new(200, vec![b' '; REGISTRY_METADATA_BYTES as usize + 1]), InvalidContent),
        (Response::redirect("/loop"), Other),
    ] {
        fixture.registry.intercept(move |_| Some(response.clone()));
        assert_eq!(fixture.failure(), expected);
    }
    fixture.request.registry.host = format!("127.0.0.1:{}", free_port());
    assert_eq!(fixture.failure(), Pull(Connect));
    // A host name with an empty DNS label fails to resolve without a query to a name server.
    fixture.request.registry.host = "no..name".to_owned();
    assert_eq!(fixture.failure(), Pull(Dns));
}
