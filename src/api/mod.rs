//! The HTTP API, on the local socket and, if that is configured, on TCP.
//!
//! All that comes from outside meets the [`guard`], which reads it within bounds and has [`access`]
//! judge who is calling. Requests with a whole answer go on to tiny_http, behind which a fixed
//! number of threads answers from the published snapshot or by asking the agent. A [`stream`] stays
//! with the guard's thread, since tiny_http can neither tell that a client has left nor read while
//! it writes.

pub mod backend;

pub mod wire;

pub mod settings;

pub mod registry;

pub mod reply;

pub mod url;

pub mod route;

pub mod access;

pub mod select;

pub mod dependencies;

pub mod workload;

pub mod journal;

pub mod set;

pub mod node;

pub mod metrics;

pub mod debug;

pub mod body;

pub mod places;

pub mod stream;

pub mod events;

pub mod logs;

pub mod exec;

pub mod output;

pub mod stock;

pub mod handle;

mod inner;

pub mod guard;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender};

use self::access::Access;
use self::backend::Backend;
use self::exec::Sessions;
use self::guard::lobby::{self, Door};
use self::inner::Inner;
use self::places::AllPlaces;
use crate::limits;
use crate::os::{clock, thread};

/// Where and for whom the API is served.
#[derive(Debug)]
pub struct Setup {
    /// The local socket.
    pub local: UnixListener,
    /// The port, if there is one.
    pub network: Option<TcpListener>,
    /// A folder that nobody but the agent can enter, for the socket of tiny_http.
    pub private: PathBuf,
    /// Who may do what.
    pub access: Arc<Access>,
    /// Stacks and profiles are given out.
    pub debug: bool,
}

/// The API, being served.
pub struct Server {
    shared: Arc<Shared>,
    /// Disconnected once every thread of the guard has ended.
    guard_ended: Receiver<()>,
    /// The same of those behind it.
    inner_ended: Receiver<()>,
}

/// What all threads of the API share.
struct Shared {
    backend: Arc<dyn Backend>,
    access: Arc<Access>,
    debug: bool,
    door: Door,
    inner: Inner,
    places: AllPlaces,
    sessions: Sessions,
}

/// Held by a thread of the API as long as it runs. The fields are dropped in their order, so the
/// server has the last word on what they share once all threads are gone.
#[derive(Clone)]
struct Held {
    shared: Arc<Shared>,
    _alive: Sender<()>,
}

/// Serves the API.
///
/// # Errors
/// A thread could not be started, or the private socket not be made.
pub fn serve(setup: Setup, backend: Arc<dyn Backend>) -> io::Result<Server> {
    let Setup { local, network, private, access, debug } = setup;
    let (door, inner) = (Door::new()?, Inner::new(&private)?);
    let (places, sessions) = (AllPlaces::default(), Sessions::default());
    let shared = Arc::new(Shared { backend, access, debug, door, inner, places, sessions });
    let held = || {
        let (alive, ended) = crossbeam_channel::bounded(0);
        (Held { shared: Arc::clone(&shared), _alive: alive }, ended)
    };
    let ((guard, guard_ended), (inner, inner_ended)) = (held(), held());
    // Made first: if a thread cannot be started, those before it are stopped.
    let server = Server { shared, guard_ended, inner_ended };
    let started = (1..=limits::API_THREADS).try_for_each(move |number| {
        let held = inner.clone();
        thread::spawn(&format!("api-{number}"), move || inner::answer_all(&held)).map(drop)
    });
    match started.and_then(|()| lobby::start(local, network, guard)) {
        Ok(()) => Ok(server),
        Err(error) => {
            server.stop();
            Err(error)
        }
    }
}

impl Server {
    /// Stops serving: no request is taken any more, streams end. Returns once every thread has
    /// ended, or after a second without those that wait for the engine.
    pub fn stop(self) {
        let by_ms = clock::boot_ms() + limits::API_STOP_MS;
        // Nothing is ever sent: it ends by the last thread or by the deadline.
        let is_late = |ended: &Receiver<()>| {
            let left = Duration::from_millis(by_ms.saturating_sub(clock::boot_ms()));
            ended.recv_timeout(left).is_err_and(|error| error.is_timeout())
        };
        self.shared.door.close();
        self.shared.access.end_all();
        let guard_is_late = is_late(&self.guard_ended);
        self.shared.inner.stop();
        if is_late(&self.inner_ended) || guard_is_late {
            log::warn!("API: a request or stream did not end within a second; left behind");
        }
    }
}
