//! Defines the messages that other threads send to the monitor thread, which runs the reconciler.

use crossbeam_channel::Sender;

use crate::domain::protocol::{Event, Request, Response};

/// A message in the monitor thread's inbox.
///
/// The payloads are boxed, because the inbox allocates all of its slots up front.
#[derive(Debug)]
pub enum Message {
    /// An event for the reconciler.
    Event(Box<Event>),
    /// An API request, with the channel for its response. The response comes with the store's
    /// revision (its count of desired-state changes) after the request.
    Request(Box<Request>, Sender<(Response, u64)>),
    /// Tells the monitor thread to finish in-flight operations, write unsaved state, and exit.
    Stop,
}
