//! A TCP relay that a test can cut, and that can act as an HTTP proxy.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

pub struct Relay {
    pub address: String,
    /// The accepted connections, or `None` while the relay is cut.
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Relay {
    /// Passes each connection on to `target`.
    pub fn to(target: &str) -> Self {
        Self::start(target, |_| true)
    }

    /// Starts an HTTP proxy that accepts only `CONNECT public_address`, and connects to `target`.
    pub fn http_proxy(public_address: &str, target: &str) -> Self {
        let expected = format!("CONNECT {public_address} HTTP/1.1");
        Self::start(target, move |mut client| {
            let lines = BufReader::new(client).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            head.first() == Some(&expected) && client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").is_ok()
        })
    }

    fn start(target: &str, admit: impl Fn(&TcpStream) -> bool + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, target) = (listener.local_addr().unwrap().to_string(), target.to_owned());
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let open = Arc::clone(&connections);
        let accept = move || {
            for client in listener.incoming().flatten().filter(admit) {
                let mut open = open.lock();
                let (Some(open), Ok(server)) = (&mut *open, TcpStream::connect(&target)) else {
                    continue;
                };
                copy(client.try_clone().unwrap(), server.try_clone().unwrap());
                copy(server, client.try_clone().unwrap());
                open.push(client);
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        Self { address, connections }
    }

    /// Closes all connections, and refuses new ones until [`Self::heal`].
    pub fn cut(&self) {
        for connection in self.connections.lock().take().unwrap() {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    pub fn heal(&self) {
        *self.connections.lock() = Some(Vec::new());
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream) {
    let copy = move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::Builder::new().spawn(copy).unwrap();
}
