//! Tests the gRPC connection against a scripted server that sends both valid and malformed
//! responses.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use h2::server::{self, SendResponse};
use http::Response;

use super::super::status::Code;
use super::*;
use crate::engine::cancel_set::Cancelable;

/// A timeout in milliseconds that no call in these tests should reach.
const LONG_TIMEOUT_MS: u64 = 20_000;

/// How the scripted gRPC server responds to a call.
#[derive(Clone, Debug)]
enum Reply {
    /// The test server sends these body chunks, followed by trailers with this gRPC status.
    Body(Vec<Vec<u8>>, &'static str),
    /// The test server sends a gRPC response body without trailers.
    NoTrailers(Vec<u8>),
    /// The test server sends this gRPC status in the response headers, with no body.
    StatusInHeaders(&'static str),
    /// The test server sends this HTTP status code, with no gRPC status.
    Http(u16),
    /// The test server never responds to the gRPC call.
    Never,
}

struct Server {
    socket: std::path::PathBuf,
    _dir: tempfile::TempDir,
    /// The HTTP/2 reset reason of each call that the client canceled.
    resets: Receiver<Reason>,
}

/// Starts a gRPC server that responds to the calls on each connection with `replies` in order, and
/// then keeps repeating the last one.
fn server(replies: &[Reply]) -> Server {
    let replies = replies.to_vec();
    raw_server(move |stream, resets| {
        serve(stream, &replies, resets);
    })
}

fn raw_server(mut serve: impl FnMut(UnixStream, &Sender<Reason>) + Send + 'static) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("s");
    let listener = UnixListener::bind(&socket).unwrap();
    let (sender, resets) = channel();
    let accept = move || {
        while let Ok((stream, _)) = listener.accept() {
            serve(stream, &sender);
        }
    };
    thread::Builder::new().spawn(accept).unwrap();
    Server { socket, _dir: dir, resets }
}

/// Blocks until `poll` is ready. Returns `None` if waiting on the socket fails.
fn block_on<T>(
    shared_socket: &SharedSocket,
    wake_flag: &Arc<WakeFlag>,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Option<T> {
    loop {
        let (polled, was_woken) = wake_flag.poll_once(&mut poll);
        match polled {
            Poll::Ready(value) => return Some(value),
            Poll::Pending if was_woken => {}
            Poll::Pending => {
                wait_for_socket(shared_socket, Some(clock::boot_ms() + LONG_TIMEOUT_MS)).ok()?
            }
        }
    }
}

fn serve(stream: UnixStream, replies: &[Reply], resets: &Sender<Reason>) -> Option<()> {
    let shared_socket = Arc::new(SharedSocket::new(stream).unwrap());
    let wake_flag = Arc::<WakeFlag>::default();
    let mut handshake = Box::pin(server::handshake(Socket(Arc::clone(&shared_socket))));
    let mut http =
        block_on(&shared_socket, &wake_flag, |context| handshake.as_mut().poll(context))?.ok()?;
    let mut replies = replies.iter().cloned();
    let mut last = replies.next().unwrap();
    let mut pending: Vec<SendResponse<Bytes>> = Vec::new();
    loop {
        let accepted = block_on(&shared_socket, &wake_flag, |context| {
            pending.retain_mut(|item| match item.poll_reset(context) {
                Poll::Ready(Ok(reason)) => resets.send(reason).is_err(),
                _ => true,
            });
            http.poll_accept(context)
        })?;
        let (_, respond) = accepted?.ok()?;
        send_reply(&last, respond, &mut pending);
        last = replies.next().unwrap_or(last);
    }
}

fn trailers(status: &str) -> HeaderMap {
    HeaderMap::from_iter([
        ("grpc-status".parse().unwrap(), status.parse().unwrap()),
        ("grpc-message".parse().unwrap(), "so it is".parse().unwrap()),
    ])
}

fn send_reply(
    reply: &Reply,
    mut respond: SendResponse<Bytes>,
    pending: &mut Vec<SendResponse<Bytes>>,
) {
    let head = Response::new(());
    match reply {
        Reply::Body(chunks, status) => {
            let mut body = respond.send_response(head, false).unwrap();
            for chunk in chunks {
                body.send_data(Bytes::from(chunk.clone()), false).unwrap();
            }
            body.send_trailers(trailers(status)).unwrap();
        }
        Reply::NoTrailers(chunk) => {
            let mut body = respond.send_response(head, false).unwrap();
            body.send_data(Bytes::from(chunk.clone()), true).unwrap();
        }
        Reply::StatusInHeaders(status) => {
            let mut head = head;
            *head.headers_mut() = trailers(status);
            respond.send_response(head, true).unwrap();
        }
        Reply::Http(status) => {
            let mut head = head;
            *head.status_mut() = StatusCode::from_u16(*status).unwrap();
            respond.send_response(head, true).unwrap();
        }
        Reply::Never => pending.push(respond),
    }
}

fn framed(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&[0], &length[..], content].concat()
}

fn ok_reply(content: &[u8]) -> Reply {
    Reply::Body(vec![framed(content)], "0")
}

fn open(server: &Server, cancel_set: &CancelSet) -> Connection {
    Connection::open(&server.socket, Duration::from_secs(20), cancel_set).unwrap()
}

fn request_head() -> Request<()> {
    Request::post("http://engine/service/method").body(()).unwrap()
}

fn call(connection: &mut Connection, timeout: u64) -> Result<CallResult, TransportError> {
    connection.call(request_head(), &"question".to_owned(), clock::boot_ms() + timeout)
}

/// Makes one gRPC call to a test server that responds with `reply`, and returns the result.
fn call_once(reply: Reply) -> Result<CallResult, TransportError> {
    call(&mut open(&server(&[reply]), &CancelSet::default()), LONG_TIMEOUT_MS)
}

#[test]
fn returns_message_or_error_status() {
    assert_eq!(call_once(ok_reply(b"yes")).unwrap().unwrap(), "yes");
    let chunks = framed(b"in pieces").chunks(2).map(<[u8]>::to_vec).collect();
    assert_eq!(call_once(Reply::Body(chunks, "0")).unwrap().unwrap(), "in pieces");
    for reply in [Reply::StatusInHeaders("5"), Reply::Body(vec![framed(b"half")], "5")] {
        let status = call_once(reply).unwrap().unwrap_err();
        assert_eq!((status.code, status.message.as_str()), (Code::NotFound, "so it is"));
    }
}

#[test]
fn malformed_response_is_a_protocol_error() {
    let half = framed(b"half")[..7].to_vec();
    for (reply, expected) in [
        (Reply::Body(vec![], "0"), "no message"),
        (Reply::StatusInHeaders("0"), "no message"),
        (Reply::Body(vec![framed(b"1"), framed(b"2")], "0"), "more than one"),
        (Reply::Body(vec![half.clone()], "0"), "truncated"),
        (Reply::Body(vec![framed(b"1"), half], "0"), "truncated"),
        (Reply::Body(vec![b"\x01zipped".to_vec()], "0"), "compressed"),
        (Reply::Body(vec![vec![0, 0xff, 0xff, 0xff, 0xff]], "0"), "at most"),
        (Reply::Body(vec![framed(b"1")], "x"), "no status"),
        (Reply::NoTrailers(framed(b"1")), "no status"),
        (Reply::Http(404), "404"),
    ] {
        let failure = call_once(reply.clone()).unwrap_err();
        let TransportError::Protocol(reason) = failure else { panic!("{reply:?}: {failure:?}") };
        assert!(reason.contains(expected), "{reply:?}: {reason}");
    }
}

#[test]
fn timed_out_call_is_canceled_and_connection_stays_usable() {
    let server = server(&[Reply::Never, Reply::Never, ok_reply(b"yes")]);
    let mut connection = open(&server, &CancelSet::default());
    for _ in 0..2 {
        assert!(matches!(call(&mut connection, 50), Err(TransportError::Timeout)));
        assert_eq!(server.resets.recv().unwrap(), Reason::CANCEL);
    }
    assert!(connection.is_usable());
    assert_eq!(call(&mut connection, LONG_TIMEOUT_MS).unwrap().unwrap(), "yes");
}

#[test]
fn connection_is_reused_for_large_and_small_responses() {
    let large = vec![7; 3 << 20];
    let server = server(&[ok_reply(&large), ok_reply(b"small"), ok_reply(&large)]);
    let mut connection = open(&server, &CancelSet::default());
    for length in [large.len(), 5, large.len()] {
        assert_eq!(call(&mut connection, LONG_TIMEOUT_MS).unwrap().unwrap().len(), length);
    }
}

#[test]
fn stream_stays_open_after_read_timeout() {
    let server = server(&[Reply::Never]);
    let connection = open(&server, &CancelSet::default());
    let message = "question".to_owned();
    let mut stream =
        connection.stream(request_head(), &message, clock::boot_ms() + LONG_TIMEOUT_MS).unwrap();
    for _ in 0..3 {
        assert!(matches!(stream.next(Some(0)), Err(TransportError::Timeout)));
    }
    drop(stream);
    // Dropping the gRPC stream closes the connection, so the server sees no HTTP/2 reset of the
    // call.
    assert!(server.resets.try_recv().is_err());
}

#[test]
fn stream_delivers_messages_in_order_then_ends() {
    let chunks = vec![[framed(b"1"), framed(b"2")].concat(), framed(b"3")];
    let server = server(&[Reply::Body(chunks, "0")]);
    let connection = open(&server, &CancelSet::default());
    let mut stream = connection
        .stream(request_head(), &String::new(), clock::boot_ms() + LONG_TIMEOUT_MS)
        .unwrap();
    let mut next = || stream.next(Some(clock::boot_ms() + LONG_TIMEOUT_MS)).unwrap().unwrap();
    for expected in ["1", "2", "3"] {
        assert_eq!(next().unwrap(), expected);
    }
    assert_eq!(next(), None);
}

#[test]
fn shutdown_from_another_thread_unblocks_call() {
    let server = server(&[Reply::Never]);
    let cancel_set = Arc::new(CancelSet::default());
    let mut connection = open(&server, &cancel_set);
    let shared_socket = connection.shared_socket();
    let waiting = thread::scope(|scope| {
        let waiting = scope.spawn(|| call(&mut connection, LONG_TIMEOUT_MS));
        cancel_set.shutdown();
        waiting.join().unwrap()
    });
    assert!(matches!(waiting, Err(TransportError::ConnectionLost(_))), "{waiting:?}");
    assert!(!connection.is_usable());
    shared_socket.cancel();
    let reopened = Connection::open(&server.socket, Duration::from_secs(20), &cancel_set);
    assert!(matches!(reopened, Err(TransportError::Closed)));
}

#[test]
fn peer_that_closes_or_is_not_http2_loses_connection() {
    let payloads: [&[u8]; 5] =
        [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\0", &[0xff; 200], &[0; 64]];
    for payload in payloads {
        let peer = raw_server(move |mut stream, _| {
            // Read the client's HTTP/2 connection preface.
            let _ = stream.read(&mut [0; 1024]);
            let _ = stream.write_all(payload);
        });
        let mut connection = open(&peer, &CancelSet::default());
        let response = call(&mut connection, LONG_TIMEOUT_MS);
        assert!(
            matches!(response, Err(TransportError::ConnectionLost(_))),
            "{payload:?}: {response:?}"
        );
        assert!(!connection.is_usable());
    }
}

#[test]
fn missing_or_stale_socket_returns_os_error() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("s");
    let open = || Connection::open(&socket, Duration::from_secs(1), &CancelSet::default());
    let kind = |result: Result<Connection, TransportError>| match result {
        Err(TransportError::Connect(error)) => error.kind(),
        other => panic!("{other:?}"),
    };
    assert_eq!(kind(open()), std::io::ErrorKind::NotFound);
    drop(UnixListener::bind(&socket).unwrap());
    assert_eq!(kind(open()), std::io::ErrorKind::ConnectionRefused);
}
