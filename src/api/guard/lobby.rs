//! The one thread that strangers meet. It waits for all of them at once, so that one who sends
//! nothing, or a byte a second, costs a descriptor and no more. It also hears when the client of a
//! stream leaves.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;

use super::Admitted;
use super::head::{self, Head, Length};
use super::line::Line;
use crate::api::access::Side;
use crate::api::reply::{ApiError, Code, Reply};
use crate::api::route::Action;
use crate::api::{Held, body};
use crate::limits;
use crate::os::{clock, thread};

/// What an event is about, if not about a guest or a stream, which share the numbers from here on.
const BELL: u64 = 0;
const LOCAL: u64 = 1;
const NETWORK: u64 = 2;

/// A connection.
#[derive(Debug)]
pub struct Guest {
    /// The connection itself.
    pub line: Arc<Line>,
    /// Its address, or `socket`.
    pub peer: String,
    /// What it sent, and nobody has read yet.
    pub unread: Vec<u8>,
    side: Side,
}

/// What a guest is waited for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The head of a request.
    Head,
    /// Another request, if it has one.
    Idle,
    /// Its leaving; it has sent so many bytes since. Closed with these unread, the connection would
    /// be reset, and its last answer lost.
    Leaving(usize),
}

/// The lobby as other threads reach it.
pub struct Door {
    epoll: Epoll,
    bell: EventFd,
    /// Guests that come back; `None`: it is closed.
    back: Mutex<Option<Vec<(Guest, Phase)>>>,
}

impl Door {
    /// Nobody is there yet.
    pub fn new() -> io::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let bell = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        epoll.add(&bell, EpollEvent::new(EpollFlags::EPOLLIN, BELL))?;
        Ok(Self { epoll, bell, back: Mutex::new(Some(Vec::new())) })
    }

    /// Has the request `number` ended as soon as its client sends no more.
    pub fn watch(&self, number: u64, line: &Line) {
        let flags = EpollFlags::EPOLLRDHUP | EpollFlags::EPOLLONESHOT;
        // Else the next write finds it.
        let _ = self.epoll.add(line, EpollEvent::new(flags, number));
    }

    /// Takes a connection back whose request is answered.
    pub fn give_back(&self, guest: Guest, phase: Phase) {
        // Only streams are watched.
        let _ = self.epoll.delete(&*guest.line);
        if let Some(back) = &mut *self.back.lock() {
            back.push((guest, phase));
        }
        self.ring();
    }

    /// Ends the lobby, and the connections in it.
    pub fn close(&self) {
        self.back.lock().take();
        self.ring();
    }

    fn ring(&self) {
        // Fails only if it is ringing already.
        let _ = self.bell.write(1);
    }
}

struct Lobby {
    local: UnixListener,
    network: Option<TcpListener>,
    /// The oldest first, each with the end of its time.
    guests: BTreeMap<u64, (Guest, Phase, u64)>,
    last_number: u64,
    /// Given up for a moment when there is no other descriptor, so that somebody can be told that.
    spare: Option<File>,
    held: Held,
}

/// Starts the lobby. It ends when its door is closed.
pub(in crate::api) fn start(
    local: UnixListener,
    network: Option<TcpListener>,
    held: Held,
) -> io::Result<()> {
    let epoll = &held.shared.door.epoll;
    local.set_nonblocking(true)?;
    epoll.add(&local, EpollEvent::new(EpollFlags::EPOLLIN, LOCAL))?;
    if let Some(network) = &network {
        network.set_nonblocking(true)?;
        tune(network)?;
        epoll.add(network, EpollEvent::new(EpollFlags::EPOLLIN, NETWORK))?;
    }
    let (guests, spare) = (BTreeMap::new(), spare());
    let mut lobby = Lobby { local, network, guests, last_number: NETWORK, spare, held };
    thread::spawn("guard", move || while lobby.turn() {}).map(drop)
}

/// What connections inherit: keys are not held back, and a client is found whose link went without
/// a word.
fn tune(listener: &TcpListener) -> nix::Result<()> {
    setsockopt(listener, sockopt::TcpNoDelay, &true)?;
    setsockopt(listener, sockopt::KeepAlive, &true)?;
    setsockopt(listener, sockopt::TcpKeepIdle, &limits::KEEP_ALIVE_PROBE_S)?;
    setsockopt(listener, sockopt::TcpKeepInterval, &limits::KEEP_ALIVE_PROBE_S)?;
    setsockopt(listener, sockopt::TcpKeepCount, &3)
}

fn spare() -> Option<File> {
    File::open("/dev/null").ok()
}

impl Lobby {
    fn door(&self) -> &Door {
        &self.held.shared.door
    }

    /// Waits, and attends to what happened; whether to go on.
    fn turn(&mut self) -> bool {
        // Another thread may have taken its number.
        self.spare = self.spare.take().or_else(spare);
        let by_ms = self.guests.values().map(|(_, _, by_ms)| *by_ms).min();
        let wait = by_ms.map(|by_ms| by_ms.saturating_sub(clock::boot_ms()));
        let wait = wait.and_then(|ms| ms.try_into().ok()).unwrap_or(EpollTimeout::NONE);
        let mut events = [EpollEvent::empty(); 64];
        // Fails only by a signal.
        let count = self.door().epoll.wait(&mut events, wait).unwrap_or(0);
        for number in events[..count].iter().map(EpollEvent::data) {
            match number {
                BELL if !self.take_back() => return false,
                BELL => {}
                LOCAL => self.accept_some(Side::Local),
                NETWORK => self.accept_some(Side::Network),
                guest if self.guests.contains_key(&guest) => self.listen_to(guest),
                stream => self.held.shared.access.has_left(stream),
            }
        }
        let now_ms = clock::boot_ms();
        let late = self.guests.iter().filter(|(_, (_, _, by_ms))| *by_ms <= now_ms);
        for number in late.map(|(number, _)| *number).collect::<Vec<_>>() {
            let seconds = limits::HEAD_MS / 1_000;
            let text = format!("the head of the request did not come within {seconds} s");
            self.send_away(number, &ApiError::new(Code::RequestTimeout, text));
        }
        true
    }

    fn take_back(&mut self) -> bool {
        let _ = self.door().bell.read();
        let Some(back) = self.door().back.lock().as_mut().map(std::mem::take) else { return false };
        for (guest, phase) in back {
            self.let_in(guest, phase);
        }
        true
    }

    fn accept_some(&mut self, side: Side) {
        for _ in 0..limits::ACCEPTS {
            match self.accept(side) {
                Ok(guest) => self.let_in(guest, Phase::Head),
                Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                    Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM | Errno::ENOBUFS) => {
                        return self.lack_descriptors(side);
                    }
                    Some(Errno::EAGAIN) => return,
                    // It has left again.
                    _ => {}
                },
            }
        }
    }

    fn accept(&self, side: Side) -> io::Result<Guest> {
        let (socket, peer): (OwnedFd, _) = match (side, &self.network) {
            (Side::Network, Some(network)) => {
                network.accept().map(|(stream, peer)| (stream.into(), peer.to_string()))?
            }
            _ => (self.local.accept()?.0.into(), "socket".to_owned()),
        };
        Ok(Guest { line: Arc::new(Line::new(socket)), peer, unread: Vec::new(), side })
    }

    fn lack_descriptors(&mut self, side: Side) {
        log::warn!("API: the agent has no descriptor left; raise its limit of open files");
        self.spare = None;
        match self.accept(side) {
            Ok(guest) => {
                let text = "the agent has no descriptor left; raise its limit of open files";
                part(&guest, &ApiError::new(Code::Unavailable, text));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => std::thread::park_timeout(Duration::from_millis(limits::ACCEPT_REST_MS)),
        }
        self.spare = spare();
    }

    fn let_in(&mut self, guest: Guest, phase: Phase) {
        self.make_room(guest.side);
        if matches!(phase, Phase::Leaving(_)) {
            guest.line.finish();
        }
        self.last_number += 1;
        let (number, has_more) = (self.last_number, !guest.unread.is_empty());
        let event = EpollEvent::new(EpollFlags::EPOLLIN, number);
        if self.door().epoll.add(guest.line.as_fd(), event).is_err() {
            return;
        }
        let time = if phase == Phase::Idle { limits::KEEP_ALIVE_MS } else { limits::HEAD_MS };
        self.guests.insert(number, (guest, phase, clock::boot_ms() + time));
        match phase {
            // Most have sent their request by now, and need no seat.
            Phase::Head => self.listen_to(number),
            Phase::Idle if has_more => self.look_at(number),
            Phase::Idle | Phase::Leaving(_) => {}
        }
    }

    /// In a full house the newcomer is more likely to want something than who has sat longest.
    fn make_room(&mut self, side: Side) {
        let most = if side == Side::Local { limits::LOCAL_GUESTS } else { limits::NETWORK_GUESTS };
        let seated = || self.guests.iter().filter(move |(_, (guest, ..))| guest.side == side);
        if seated().count() < most {
            return;
        }
        let leaving = seated().find(|(_, (_, phase, _))| matches!(phase, Phase::Leaving(_)));
        if let Some((&number, _)) = leaving.or_else(|| seated().next()) {
            let text = format!("{most} connections wait, which is the most; try again");
            self.send_away(number, &ApiError::new(Code::Unavailable, text));
        }
    }

    /// Closes a connection; one that waits for an answer is told `why`.
    fn send_away(&mut self, number: u64, why: &ApiError) {
        if let Some((guest, Phase::Head)) = self.take_out(number) {
            part(&guest, why);
        }
    }

    fn take_out(&mut self, number: u64) -> Option<(Guest, Phase)> {
        let (guest, phase, _) = self.guests.remove(&number)?;
        let _ = self.door().epoll.delete(guest.line.as_fd());
        Some((guest, phase))
    }

    fn listen_to(&mut self, number: u64) {
        let Some((guest, phase, _)) = self.guests.get_mut(&number) else { return };
        let mut room = [0; limits::HEAD_BYTES];
        match (guest.line.take(&mut room), phase) {
            (Err(error), _) if error.kind() == ErrorKind::WouldBlock => {}
            (Ok(amount @ 1..), Phase::Leaving(sent)) if *sent < limits::BODY_DRAIN_BYTES => {
                *sent += amount;
            }
            (Ok(amount @ 1..), Phase::Head | Phase::Idle) => {
                guest.unread.extend_from_slice(&room[..amount]);
                self.look_at(number);
            }
            _ => drop(self.take_out(number)),
        }
    }

    /// Goes on with a guest if its head is whole, or cannot become one.
    fn look_at(&mut self, number: u64) {
        let Some((guest, phase, by_ms)) = self.guests.get_mut(&number) else { return };
        if *phase == Phase::Idle {
            (*phase, *by_ms) = (Phase::Head, clock::boot_ms() + limits::HEAD_MS);
        }
        let Some(parsed) = head::parse(&guest.unread).transpose() else { return };
        let Some((mut guest, _)) = self.take_out(number) else { return };
        let admitted = parsed.and_then(|(head, length)| {
            guest.unread.drain(..length);
            self.admit(number, head, guest.side)
        });
        match admitted {
            Ok(admitted) => self.serve(guest, admitted),
            Err(error) => {
                // Not louder: strangers are not to fill the log, or wear the flash.
                log::debug!("API: {} is refused: {}", guest.peer, error.code.as_str());
                let _ = guest.line.send_within(&Reply::from(&error).last_words(), 0);
                self.let_in(Guest { unread: Vec::new(), ..guest }, Phase::Leaving(0));
            }
        }
    }

    fn admit(&self, number: u64, head: Head, side: Side) -> Result<Admitted, ApiError> {
        let shared = &self.held.shared;
        let (caller, action) = shared.access.admit(&head, side)?;
        let is_large = matches!(head.length, Length::Fixed(n) if n > limits::BODY_BYTES as u64);
        if is_large && !action.as_ref().is_some_and(Action::takes_any_length) {
            return Err(body::too_large());
        }
        let places = shared.places.take(&caller, action.as_ref())?;
        Ok(Admitted { number, head, caller, action, places })
    }

    fn serve(&self, guest: Guest, admitted: Admitted) {
        let is_stream = admitted.action.as_ref().is_some_and(Action::is_stream);
        let name = if is_stream { "api-stream" } else { "api-request" };
        let (line, held) = (Arc::clone(&guest.line), self.held.clone());
        let serve = move || {
            super::serve(guest, admitted, &held.shared);
            drop(held);
        };
        if let Err(error) = thread::spawn(name, serve) {
            let text = format!("the agent gets no further thread: {error}; try again");
            let reply = Reply::from(&ApiError::new(Code::Unavailable, text));
            let _ = line.send_within(&reply.last_words(), 0);
        }
    }
}

/// Tells a guest `why` it is closed, as far as that can be done without waiting.
fn part(guest: &Guest, why: &ApiError) {
    let _ = guest.line.take(&mut [0; limits::HEAD_BYTES]);
    let _ = guest.line.send_within(&Reply::from(why).last_words(), 0);
}
