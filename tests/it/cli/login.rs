//! Tests of `bargee login` and `bargee context`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use bargee::api::backend::role::Role;
use bargee::cluster::pki;
use bargee::domain::cluster::api_token;
use bargee::domain::cluster::membership::{Ca, Der};
use bargee::domain::ids::NodeName;
use rustls::pki_types::PrivateKeyDer;

use crate::cli::terminal::Terminal;
use crate::support::agent::write_file;
use crate::support::certificates::Certificates;
use crate::support::fake_backend::{self, ADMIN_TOKEN, FakeBackend, WEB, serve, serve_tls, view};

fn with_home<'a>(terminal: Terminal<'a>, home: &Path, stdin: &'a str) -> Terminal<'a> {
    Terminal { env: vec![("HOME".into(), home.display().to_string())], stdin, ..terminal }
}

#[test]
fn context_replaces_the_options_and_the_socket_until_another_is_chosen() {
    let (certificates, home) = (Certificates::new(), tempfile::tempdir().unwrap());
    let remote = serve_tls(FakeBackend::new().with([view("shop", "web", WEB)]), &certificates);
    let local = serve(FakeBackend::new());
    let file = home.path().join(".config/bargee/contexts.json");
    let login =
        format!("login --name prod {} --ca-file {}", remote.address, certificates.ca.display());
    let mut terminal = with_home(Terminal::of(&local), home.path(), "wrong\n");
    assert_eq!((terminal.run(&login).exit, file.exists()), (3, false));
    terminal.stdin = ADMIN_TOKEN;
    assert_eq!(terminal.run(&login).exit, 0);
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    fs::remove_file(&certificates.ca).unwrap();

    let is_remote = |options: &str| {
        terminal.run(&format!("ps -o json {options}")).json()["items"] != serde_json::json!([])
    };
    let socket = format!("--socket {}", local.socket.display());
    assert_eq!(["", "--context local", &socket].map(is_remote), [true, false, false]);
    let listed = terminal.run("context ls -o json");
    assert_eq!(listed.json()["items"][1]["current"], true);
    assert!(!listed.out.contains(ADMIN_TOKEN));
    assert_eq!(terminal.run("context use local").exit, 0);
    assert_eq!(["", "--context prod"].map(is_remote), [false, true]);
    assert_eq!(terminal.run("context rm prod").exit, 0);
    assert_eq!(terminal.run("ps --context prod").exit, 4);

    write_file(&file, b"{");
    assert_eq!(terminal.run("ps").exit, 1, "must not fall back to this device");
}

#[test]
fn token_identifies_the_coordinators_of_its_cluster_and_no_other_server() {
    let [ca, other] = [(); 2].map(|()| pki::create_ca().unwrap());
    let token = api_token::format("secret", &[ca.certificate.fingerprint()]);
    let (key, home) = (pki::generate_key().unwrap(), tempfile::tempdir().unwrap());
    let public = pki::public_key(&key).unwrap();
    let login = |certificate: Der, sent: &Ca| {
        let chain = vec![certificate.0.into(), sent.certificate.0.clone().into()];
        let provider = Arc::clone(Certificates::new().server_config().crypto_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = builder.with_single_cert(chain, PrivateKeyDer::Pkcs8(key.0.clone().into()));
        let tls = Some(Arc::new(config.unwrap()));
        let server = fake_backend::start(FakeBackend::new(), Vec::new(), tls, None);
        server.access.set_tokens(Role::Admin, std::slice::from_ref(&token));
        let terminal = with_home(Terminal::without_agent(), home.path(), &token);
        terminal.run(&format!("login {}", server.address)).exit
    };
    let coordinator = |ca: &Ca| pki::issue_coordinator(ca, &public).unwrap();
    let node = pki::issue_node(&ca, &NodeName::parse("n1").unwrap(), &public).unwrap();
    assert_eq!(login(coordinator(&ca), &ca), 0);
    assert_eq!(login(node, &ca), 10);
    assert_eq!(login(coordinator(&other), &other), 10);
    assert_eq!(login(coordinator(&other), &ca), 10);
}
