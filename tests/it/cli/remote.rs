//! Tests of `--host`, with which the CLI reaches an agent over HTTP or HTTPS.

use std::io::Read;
use std::net::TcpListener;
use std::thread;

use bargee::domain::runtime::Output::{Exited, Out};

use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::agent::write_file;
use crate::support::certificates::Certificates;
use crate::support::fake_backend::{ADMIN_TOKEN, FakeBackend, WEB, serve, serve_tls, view};

/// An address on which no server listens.
const REFUSED: &str = "http://127.0.0.1:1";

fn terminal<'a>(env: &[(&str, &str)]) -> Terminal<'a> {
    let env = env.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    Terminal { env, ..Terminal::without_agent() }
}

#[test]
fn requests_streams_and_uploads_work_over_http_and_https() {
    let certificates = Certificates::new();
    let fake = || FakeBackend::new().with([view("shop", "web", WEB)]);
    let archive = "x".repeat(1 << 20);
    for (scheme, server) in [("http", serve(fake())), ("https", serve_tls(fake(), &certificates))] {
        let hosts = format!("{REFUSED},{scheme}://{}", server.address);
        let ca = certificates.ca.to_str().unwrap();
        let env = [("BARGEE_HOST", &*hosts), ("BARGEE_TOKEN", ADMIN_TOKEN), ("BARGEE_CA_FILE", ca)];
        let mut terminal = terminal(&env);
        assert_eq!(terminal.run("ps -o json"), Terminal::of(&server).run("ps -o json"));

        let (process, output) = crossbeam_channel::unbounded();
        server.fake.set(|state| {
            state.streams.command = Some(output);
            state.streams.stored_logs.insert("c-web".into(), vec![(1, "line\n".into())]);
        });
        assert_eq!(terminal.run("logs web"), CommandOutput::new(0, "line\n", ""));
        for item in [Out(b"a\n".to_vec()), Exited(3)] {
            process.send(Ok(item)).unwrap();
        }
        assert_eq!(terminal.run("exec web ls"), CommandOutput::new(3, "a\n", ""));

        terminal.stdin = &archive;
        let loaded = terminal.run("image load -");
        assert_eq!(loaded.exit, 0, "{loaded:?}");
        assert_eq!(server.fake.set(|state| state.inventory.loaded.clone()), [archive.len()]);
    }
}

#[test]
fn options_override_variables() {
    let server = serve(FakeBackend::new());
    let file = server.socket.with_file_name("token");
    write_file(&file, format!("# laptop\n{ADMIN_TOKEN}\nother\n").as_bytes());
    let terminal = terminal(&[("BARGEE_HOST", REFUSED), ("BARGEE_TOKEN", "wrong")]);
    let exit = |options: String| terminal.run(&format!("ps {options}")).exit;
    assert_eq!(exit(String::new()), 10);
    assert_eq!(exit(format!("--socket {}", server.socket.display())), 0);
    assert_eq!(exit(format!("--host {}", server.address)), 3);
    assert_eq!(exit(format!("--host {} --token-file {}", server.address, file.display())), 0);
}

#[test]
fn error_gives_the_cause_for_each_address() {
    let certificates = Certificates::new();
    let (plain, tls) = (serve(FakeBackend::new()), serve_tls(FakeBackend::new(), &certificates));
    let hosts = format!("{REFUSED},https://{},https://{}", plain.address, tls.address);
    let output = terminal(&[]).run(&format!("ps --host {hosts}"));
    assert_eq!(output.exit, 10);
    for cause in ["127.0.0.1:1: Connection refused", "does not use TLS", "nor in the CA file"] {
        assert!(output.err.contains(cause), "{}", output.err);
    }
    assert!(!output.err.contains("journalctl"), "{}", output.err);
}

#[test]
fn request_that_got_no_response_is_not_sent_to_the_next_address() {
    let (first, second) = (TcpListener::bind("127.0.0.1:0").unwrap(), serve(FakeBackend::new()));
    let hosts = format!("{},{}", first.local_addr().unwrap(), second.address);
    let output = thread::scope(|scope| {
        scope.spawn(|| first.accept().unwrap().0.read_exact(&mut [0]).unwrap());
        terminal(&[("BARGEE_HOST", &hosts), ("BARGEE_TOKEN", ADMIN_TOKEN)]).run("token rotate")
    });
    assert_eq!((output.exit, output.out.as_str()), (10, ""), "{output:?}");
}
