//! What stands between the world and tiny_http, which has no timeouts, takes any length for true,
//! and ends the process for some.
//!
//! One thread, the [`lobby`], accepts, reads [`head`]s and refuses. Only a whole head of somebody
//! who may gets a thread, which reads the body ([`incoming`]) and passes on a request that is built
//! anew ([`relay`]). Afterwards the connection goes back to the lobby.

pub mod head;

pub mod incoming;

pub mod line;

pub(super) mod lobby;

mod relay;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use self::head::Head;
use self::incoming::{Arriving, Incoming};
use self::lobby::{Guest, Phase};
use super::access::Caller;
use super::places::Place;
use super::reply::{ApiError, Reply};
use super::route::Action;
use super::stream::{self, Call};
use super::{Shared, body};
use crate::os::doing;

/// A request that was let in.
struct Admitted {
    /// Counts up while the agent runs.
    number: u64,
    head: Head,
    caller: Caller,
    action: Option<Action>,
    places: Vec<Place>,
}

/// Answers one request, and gives its connection back.
fn serve(mut guest: Guest, admitted: Admitted, shared: &Arc<Shared>) {
    let Admitted { number, head, caller, action, places } = admitted;
    doing::begin(&guest.peer, format!("request {number}"));
    let (line, places) = (Arc::clone(&guest.line), Arc::new(places));
    let visit = shared.access.visit(number, caller, &line);
    let answer = || {
        let arriving = Arriving::new(&line, &mut guest.unread, &head, action.as_ref());
        let mut incoming = Incoming::new(arriving, head.length);
        let Some(action) = action.filter(Action::is_stream) else {
            let body = body::read(&mut incoming)?;
            let who = format!("{} {number} {}", caller.rights.as_str(), guest.peer);
            return relay::relay(&shared.inner, (&head, &body), &who, &line);
        };
        let call = Call { shared, line: &line, head: &head, number, caller, places: &places };
        stream::answer(&call, action, incoming).map(|()| false)
    };
    let answered = catch_unwind(AssertUnwindSafe(answer));
    let answered = answered.unwrap_or_else(|_| Err(ApiError::bug(&head.method, &head.target)));
    let goes_on = answered.unwrap_or_else(|error| {
        // Who has left needs no answer.
        let _ = line.send(&Reply::from(&error).last_words());
        false
    });
    drop((visit, places));
    let phase = if goes_on && !line.over.is_cancelled() { Phase::Idle } else { Phase::Leaving(0) };
    shared.door.give_back(guest, phase);
}
