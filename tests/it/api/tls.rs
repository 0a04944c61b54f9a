//! Tests of TLS: loading certificate files, the relay thread that turns a TLS connection into a
//! plaintext Unix socket, and HTTPS on the API listener.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;
use std::time::Duration;

use bargee::limits;
use bargee::os::http::remote::{Remote, RemoteUrl};
use bargee::os::tls::relay::RelayThread;
use bargee::os::tls::{self, ClientOptions};
use rustls::ServerConnection;

use crate::api::http::{Connection, get};
use crate::support::certificates::Certificates;
use crate::support::fake_backend::{ADMIN_TOKEN, FakeBackend, WEB, serve_tls, view};
use crate::support::{DEADLINE, until};

fn remote(address: SocketAddr, options: &ClientOptions) -> Remote {
    Remote::new(RemoteUrl::parse(&format!("https://{address}")).unwrap(), None, options).unwrap()
}

fn connect(address: SocketAddr, certificates: &Certificates) -> Connection {
    Connection::from_stream(remote(address, &certificates.client_options()).open(DEADLINE).unwrap())
}

fn admin() -> String {
    format!("Authorization: Bearer {ADMIN_TOKEN}\r\n")
}

/// Opens a TLS connection, and returns the client's and the server's plaintext Unix sockets.
fn relayed_pair() -> (UnixStream, UnixStream) {
    let (certificates, listener) = (Certificates::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let remote = remote(listener.local_addr().unwrap(), &certificates.client_options());
    thread::scope(|scope| {
        let client = scope.spawn(|| remote.open(DEADLINE).unwrap());
        let tls = ServerConnection::new(certificates.server_config()).unwrap();
        let relay = RelayThread::spawn(()).unwrap();
        let server = relay.add(tls.into(), listener.accept().unwrap().0).unwrap();
        (client.join().unwrap(), server)
    })
}

#[test]
fn relay_carries_more_than_its_buffers_in_both_directions_at_once() {
    let (client, server) = relayed_pair();
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    client.set_write_timeout(Some(DEADLINE)).unwrap();
    server.set_read_timeout(Some(DEADLINE)).unwrap();
    server.set_write_timeout(Some(DEADLINE)).unwrap();
    let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(64 << 10);
    let mut received = Vec::new();
    thread::scope(|scope| {
        // The server closes its socket right after its last write, which must still arrive.
        scope.spawn(move || io::copy(&mut &server, &mut &server).unwrap());
        scope.spawn(|| {
            (&client).write_all(&sent).unwrap();
            client.shutdown(Shutdown::Write).unwrap();
        });
        (&client).read_to_end(&mut received).unwrap();
    });
    assert!(received == sent, "received {} of {} bytes", received.len(), sent.len());
}

#[test]
fn relay_blocks_a_writer_whose_peer_does_not_read() {
    let (_client, mut server) = relayed_pair();
    server.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
    let error = io::copy(&mut io::repeat(0).take(256 << 20), &mut server).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn https_client_needs_a_token_and_can_reuse_its_connection() {
    let certificates = Certificates::new();
    let server = serve_tls(FakeBackend::new(), &certificates);
    let mut client = connect(server.address, &certificates);
    for (headers, status) in [(admin(), 200), (admin(), 200), (String::new(), 401)] {
        client.request("GET", "/v1/ms", &headers, b"");
        assert_eq!(client.read_response().status, status);
    }
    assert_eq!(client.read_to_end(), "");
}

#[test]
fn silent_exec_session_ends_when_its_https_client_disconnects() {
    let certificates = Certificates::new();
    let server = serve_tls(FakeBackend::new().with([view("shop", "web", WEB)]), &certificates);
    let (_process, output) = crossbeam_channel::unbounded();
    server.fake.set(|state| state.streams.command = Some(output));
    let path = "/v1/ms/web/exec/sessions";
    let mut client = connect(server.address, &certificates);
    client.request("POST", path, &admin(), br#"{"command":["sleep","1000"]}"#);
    assert_eq!(client.head().status, 200);
    let caller =
        || get(&server.socket, path).json()["items"][0]["client"].as_str().map(str::to_owned);
    assert!(caller().unwrap().starts_with("127.0.0.1:"));
    drop(client);
    until("the session to end", || caller().is_none().then_some(()));
}

#[test]
fn stalled_handshakes_and_garbage_are_closed_without_blocking_other_clients() {
    let certificates = Certificates::new();
    let server = serve_tls(FakeBackend::new(), &certificates);
    let send = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(server.address).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_millis(limits::HEADER_TIMEOUT_MS / 2)))
            .unwrap();
        stream.write_all(bytes).unwrap();
        stream
    };
    let assert_closed = |mut stream: TcpStream| {
        let mut response = Vec::new();
        let error = stream.read_to_end(&mut response).err().map(|error| error.kind());
        assert!(matches!(error, None | Some(io::ErrorKind::ConnectionReset)), "{error:?}");
        assert!(!response.starts_with(b"HTTP"));
    };
    assert_closed(send(b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n"));
    let start_of_handshake = [0x16, 3, 1, 2, 0, 1];
    let oldest = send(&start_of_handshake);
    let _others: Vec<_> =
        (0..limits::MAX_IDLE_TCP_CONNECTIONS).map(|_| send(&start_of_handshake)).collect();
    assert_closed(oldest);
    let mut client = connect(server.address, &certificates);
    client.request("GET", "/v1/ms", &admin(), b"");
    assert_eq!(client.read_response().status, 200);
}

#[test]
fn client_gives_up_on_a_stalled_handshake() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let remote = remote(listener.local_addr().unwrap(), &ClientOptions::default());
    let error = remote.open(Duration::from_millis(100)).unwrap_err().to_string();
    assert!(error.ends_with("the TLS handshake timed out"), "{error}");
}

#[test]
fn ureq_trusts_the_ca_file_and_errors_point_to_the_cause() {
    let status = |certificates: &Certificates, options: &ClientOptions| {
        let server = serve_tls(FakeBackend::new(), certificates);
        let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
        let config = config.tls_config(tls::ureq_config(options).unwrap()).build();
        let response =
            ureq::Agent::from(config).get(format!("https://{}/v1/ms", server.address)).call();
        response
            .map(|response| response.status().as_u16())
            .map_err(|error| (tls::explain(&error), tls::certificate_problem(&error)))
    };
    let (valid, future) = (Certificates::new(), Certificates::valid_from(3000));
    assert_eq!(status(&valid, &valid.client_options()), Ok(401));
    let ca_pem = Some(std::fs::read_to_string(&valid.ca).unwrap());
    assert_eq!(status(&valid, &ClientOptions { ca_pem, ..Default::default() }), Ok(401));
    let (error, problem) = status(&valid, &ClientOptions::default()).unwrap_err();
    assert_eq!(problem, Some(tls::CertificateProblem::Untrusted));
    assert!(error.ends_with("neither in the trust store nor in the CA file"), "{error}");
    let (error, problem) = status(&future, &future.client_options()).unwrap_err();
    assert_eq!(problem, Some(tls::CertificateProblem::ClockSkew));
    assert!(error.ends_with("this device's clock may be wrong"), "{error}");
}

#[test]
fn unusable_file_is_named_in_the_error() {
    let certificates = Certificates::new();
    let Certificates { ca, server_cert, server_key, client_key, .. } = &certificates;
    let missing = Path::new("/nonexistent/key");
    let version_1 = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/api/x509-v1.pem"));
    let cases: [(&Path, &Path, &Path, &str); 5] = [
        (version_1, server_key, version_1, "must be X.509 version 3"),
        (server_cert, missing, missing, "No such file"),
        (client_key, server_key, client_key, "not a list of certificates"),
        (server_cert, ca, ca, "no unencrypted private key"),
        (server_cert, client_key, client_key, "does not belong to"),
    ];
    for (cert_file, key_file, path, cause) in cases {
        let error = tls::server_config(cert_file, key_file).unwrap_err();
        assert!(error.path == path && error.cause.contains(cause), "{error}");
    }
    let without_key = ClientOptions { key_file: None, ..certificates.client_options() };
    assert_eq!(tls::ureq_config(&without_key).unwrap_err().path, certificates.client_cert);
}
