//! Implements `bargee ui`, which forwards a loopback port to the dashboard on the agent's socket.
//!
//! Any local process can connect to the port, and a connection to the socket has admin rights. This
//! command therefore has the agent drop those rights from each connection before it forwards the
//! first byte. It never parses what it forwards, so it cannot disagree with the agent about where a
//! request ends.

use std::io::{self, BufRead, BufReader, ErrorKind};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};

use crate::api::wire::LoginCode;
use crate::cli::client::Client;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::domain::time::Millis;
use crate::limits;
use crate::os::{random, tcp, thread};

const HELP: &str = "\
Listens on 127.0.0.1 and prints a URL that logs one browser in. Press Enter for another URL, for \
example after the agent has restarted. All browsers are logged out when this command exits.

Examples:
  bargee ui
  ssh -t -L 7374:127.0.0.1:7374 DEVICE bargee ui";

/// Serve the web dashboard on a local port
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Port to listen on, or 0 for any free port
    #[arg(long, default_value_t = 7374)]
    port: u16,
    /// Show only status: no actions, logs or manifests
    #[arg(long)]
    read_only: bool,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        if !cx.client.is_local() {
            let error = CliError::new(Exit::Usage, "'ui' cannot be used with a remote agent");
            return Err(error.with_hint("open the agent's address in a browser instead"));
        }
        let failed = |error| CliError::failed(format!("failed to serve the dashboard: {error}"));
        let listener = listen(self.port)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let proxy = format!("/v1/ui/{}", random::number().map_err(failed)?);
        let print_url = |cx: &mut Context| -> Result {
            let path = format!("{proxy}/codes?readOnly={}", self.read_only);
            let LoginCode { code } = cx.post(&path, b"")?;
            // `localhost` could resolve to `::1`, where another user can listen on the same port.
            cx.io.println(&format!("http://127.0.0.1:{port}/ui/#code={code}"))
        };
        print_url(cx)?;
        let lifetime = Millis(limits::LOGIN_CODE_MS).to_compact_string();
        cx.io.note(&format!("Open this URL within {lifetime}. It works once."));
        cx.io.note("From another computer, forward the port first:");
        cx.io.note(&format!("  ssh -N -L {port}:127.0.0.1:{port} {}", ssh_destination(cx)));
        cx.io.note("Press Enter for a new URL, or Ctrl-C to stop.");

        let (client, path) = (cx.client.clone(), format!("{proxy}/connect"));
        let acceptor = thread::spawn("ui-acceptor", move || accept(&listener, &client, &path));
        let acceptor = acceptor.map_err(failed)?;
        // With SIGTTIN blocked, reading the terminal in a background job fails instead of stopping
        // the process.
        let _ = SigSet::from(Signal::SIGTTIN).thread_block();
        while BufReader::new(&mut cx.io.stdin).skip_until(b'\n').is_ok_and(|count| count > 0) {
            if let Err(error) = print_url(cx) {
                cx.io.report(&error);
            }
        }
        acceptor.join().map_err(|_| CliError::silent(Exit::Failure))
    }
}

/// Fails if the port is taken. Falling back to another port would leave a prepared SSH tunnel
/// pointing at the other program.
fn listen(port: u16) -> Result<TcpListener> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    listener.map_err(|cause| {
        let error = CliError::failed(format!("failed to listen on 127.0.0.1:{port}: {cause}"));
        error.with_hint(match cause.kind() {
            ErrorKind::AddrInUse => "stop the other `bargee ui`, or choose a port with --port",
            _ => "choose another port with --port",
        })
    })
}

/// Returns `USER@HOST` for reaching this device, with the address of the current SSH connection if
/// there is one.
fn ssh_destination(cx: &Context) -> String {
    let address = cx.io.env_var("SSH_CONNECTION").and_then(|fields| fields.split(' ').nth(2));
    let host =
        address.map(str::to_owned).or_else(|| nix::unistd::gethostname().ok()?.into_string().ok());
    let user = cx.io.env_var("SUDO_USER").or(cx.io.env_var("USER"));
    format!("{}@{}", user.unwrap_or("USER"), host.as_deref().unwrap_or("DEVICE"))
}

/// Forwards the connections of `listener` to the agent until the process exits. A connection that
/// cannot be forwarded is closed, and the dashboard tries again.
fn accept(listener: &TcpListener, client: &Client, connect_path: &str) {
    // Each forwarded connection holds one reference.
    let connections = Arc::new(());
    for browser in listener.incoming() {
        let Ok(browser) = browser else {
            std::thread::park_timeout(Duration::from_millis(limits::ACCEPT_BACKOFF_MS));
            continue;
        };
        if Arc::strong_count(&connections) > limits::MAX_UI_CONNECTIONS {
            continue;
        }
        // Connect one at a time, so that a flood on the port uses at most one of the requests that
        // the agent allows on its socket.
        let Ok((_, agent)) = client.upgrade(connect_path, b"") else { continue };
        let counted = Arc::clone(&connections);
        let _ = thread::spawn("ui-responses", move || drop((forward(&browser, &agent), counted)));
    }
}

/// Copies bytes in both directions until the agent closes the connection, which the agent also does
/// if the browser closes its side or stays idle.
fn forward(mut browser: &TcpStream, mut agent: &UnixStream) -> io::Result<()> {
    tcp::set_options(browser)?;
    browser.set_write_timeout(Some(Duration::from_millis(limits::WRITE_TIMEOUT_MS)))?;
    std::thread::scope(|scope| {
        thread::spawn_scoped(scope, "ui-requests", move || {
            let _ = io::copy(&mut browser, &mut agent);
            let _ = agent.shutdown(Shutdown::Write);
        })?;
        let _ = io::copy(&mut agent, &mut browser);
        // The other thread may be blocked on either socket.
        let _ = agent.shutdown(Shutdown::Both);
        browser.shutdown(Shutdown::Both)
    })
}
