//! The HTTP proxy that an agent under test connects to as its ioFog Controller. It forwards
//! requests to a fake or real Controller, and injects faults.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use bargee::os::{clock, thread};
use crossbeam_channel::{Receiver, Sender, unbounded};
use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;
use tungstenite::WebSocket;
use tungstenite::handshake::derive_accept_key;
use tungstenite::protocol::Role;

use super::fake::{Request, Response};
use crate::support::DEADLINE;

/// Sends a request to a Controller.
pub type Upstream = Arc<dyn Fn(&Request) -> Response + Send + Sync>;

/// A connection from the agent, with or without TLS.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// The Controller's end of a WebSocket that the agent has opened.
pub type AgentSocket = WebSocket<Box<dyn Stream>>;

/// A way in which a Controller misbehaves.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Closes each connection without a response.
    Disconnect,
    /// Never responds.
    Stall,
    /// Responds to every request with this status and body.
    Respond(u16, &'static str),
    /// Responds to each read of the microservice list with this status and body.
    RespondToList(u16, &'static str),
    /// Closes the connection when the agent sends its status, without forwarding the request.
    DropStatusReports,
    /// Modifies the next response that lists microservices, to imitate the inconsistent list that a
    /// real Controller returns in the middle of an update.
    TearNextList(fn(&mut Value)),
}

#[derive(Default)]
struct State {
    fault: Option<Fault>,
    /// The number of requests that the current fault has affected.
    affected: usize,
    /// The method and path of each request so far.
    requests: Vec<String>,
}

pub struct Proxy {
    pub url: String,
    state: Arc<Mutex<State>>,
    websockets: Receiver<AgentSocket>,
}

impl Proxy {
    /// Listens on a loopback port until the test process exits.
    pub fn start(upstream: Upstream, tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        let (opened, websockets) = unbounded();
        let accept = move || {
            for socket in listener.incoming().flatten() {
                let (state, upstream, tls) = (shared.clone(), upstream.clone(), tls.clone());
                let opened = opened.clone();
                socket.set_read_timeout(Some(DEADLINE)).unwrap();
                let run = move || match tls.map(|config| ServerConnection::new(config).unwrap()) {
                    Some(tls) => serve(StreamOwned::new(tls, socket), &state, &upstream, &opened),
                    None => serve(socket, &state, &upstream, &opened),
                };
                thread::spawn("controller-request", run).unwrap();
            }
        };
        thread::spawn("controller-proxy", accept).unwrap();
        Self { url, state, websockets }
    }

    /// Waits for the next WebSocket that the Controller has accepted.
    pub fn accept_websocket(&self) -> AgentSocket {
        self.websockets.recv_timeout(DEADLINE).unwrap()
    }

    pub fn set_fault(&self, fault: Option<Fault>) {
        let mut state = self.state.lock();
        (state.fault, state.affected) = (fault, 0);
    }

    /// Returns the number of requests that the last fault has affected.
    pub fn affected(&self) -> usize {
        self.state.lock().affected
    }

    /// Returns how often the agent has sent `request`, such as `PUT /agent/status`.
    pub fn count(&self, request: &str) -> usize {
        self.state.lock().requests.iter().filter(|sent| *sent == request).count()
    }
}

/// Handles one request and closes the connection, or passes it to `opened` as a WebSocket.
fn serve(
    stream: impl Stream + 'static,
    state: &Mutex<State>,
    upstream: &Upstream,
    opened: &Sender<AgentSocket>,
) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let (request, websocket_key) = read_request(&mut stream)?;
    let is_list = request.path == "/agent/microservices";
    let fault = {
        let mut state = state.lock();
        state.requests.push(format!("{} {}", request.method, request.path));
        let fault = match state.fault {
            Some(Fault::RespondToList(..) | Fault::TearNextList(_)) if !is_list => None,
            Some(Fault::DropStatusReports) if request.path != "/agent/status" => None,
            Some(Fault::TearNextList(_)) => state.fault.take(),
            fault => fault,
        };
        state.affected += usize::from(fault.is_some());
        fault
    };
    let (status, body) = match fault {
        Some(Fault::Disconnect | Fault::DropStatusReports) => return None,
        Some(Fault::Stall) => return stream.read(&mut [0]).ok().map(drop),
        Some(Fault::Respond(status, body) | Fault::RespondToList(status, body)) => {
            (status, body.to_owned())
        }
        Some(Fault::TearNextList(_)) | None => {
            let (status, mut body) = upstream(&request);
            if let Some(Fault::TearNextList(tear)) = fault {
                tear(&mut body["microservices"]);
            }
            (status, if body.is_null() { String::new() } else { body.to_string() })
        }
    };
    if status == 101 {
        let key = derive_accept_key(websocket_key?.as_bytes());
        let response = format!(
            "HTTP/1.1 101 X\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Accept: {key}\r\n\r\n"
        );
        let mut stream: Box<dyn Stream> = Box::new(stream.into_inner());
        stream.write_all(response.as_bytes()).and_then(|()| stream.flush()).ok()?;
        return opened.send(WebSocket::from_raw_socket(stream, Role::Server, None)).ok();
    }
    let (now, length) = (clock::wall_ms(), body.len());
    let response = format!(
        "HTTP/1.1 {status} X\r\nX-Timestamp: {now}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    stream.get_mut().write_all(response.as_bytes()).ok()
}

/// Returns the next request and its `Sec-WebSocket-Key`.
fn read_request(stream: &mut impl BufRead) -> Option<(Request, Option<String>)> {
    let lines = stream.lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_owned())
    };
    let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).ok()?;
    let mut words = head.first()?.split(' ');
    let request = Request {
        method: words.next()?.to_owned(),
        path: words.next()?.strip_prefix("/api/v3")?.to_owned(),
        authorization: header("authorization"),
        body: serde_json::from_slice(&body).unwrap_or_default(),
    };
    Some((request, header("sec-websocket-key")))
}
