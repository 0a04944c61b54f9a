//! Decides what the local API answers to a microservice, and how many connections a client gets.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::net::IpAddr;

use serde_json::Value;

use crate::domain::ids::Uid;
use crate::limits;

/// An operation of the local API. It always applies to the microservice that requests it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// Returns the microservice's configuration.
    GetConfig,
    /// Opens the WebSocket that signals a changed configuration.
    ControlSocket,
}

/// Why the local API refuses the request of a microservice.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// The request is not valid HTTP, or lacks what its route needs.
    #[error("invalid request: {0}")]
    Invalid(&'static str),
    /// The request has an ID that is not the caller's.
    #[error("a microservice can use only its own ID, which is in the variable SELFNAME")]
    ForeignId,
    /// The request is for ioFog's old message bus.
    #[error("the ioFog message bus is not supported; use NATS or the router instead")]
    MessageBus,
    /// The local API has no such route.
    #[error("not supported: bargee serves POST /v2/config/get and GET /v2/control/socket/id/ID")]
    UnknownRoute,
    /// The microservice's `config.json` cannot be read.
    #[error("failed to read the configuration from the agent's data directory")]
    Unreadable,
}

impl Refusal {
    /// Returns the HTTP status of the response.
    pub fn status(self) -> u16 {
        match self {
            // The Go SDK passes on the text of an error only if the status is 400.
            Self::Invalid(_) | Self::MessageBus => 400,
            Self::ForeignId => 403,
            Self::UnknownRoute => 404,
            Self::Unreadable => 503,
        }
    }
}

/// Routes and authorizes a request from the microservice `caller`.
pub fn route(caller: &Uid, method: &str, target: &str, body: &[u8]) -> Result<Route, Refusal> {
    let path = target.split('?').next().unwrap_or_default();
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let (route, id) = match (method, segments.as_slice()) {
        ("POST", ["v2", "config", "get"]) => {
            let invalid = Refusal::Invalid(r#"the body must be {"id": "ID"}"#);
            (Route::GetConfig, json["id"].as_str().ok_or(invalid)?)
        }
        ("GET", ["v2", "control", "socket", "id", id]) => (Route::ControlSocket, *id),
        (_, ["v2", "message" | "messages", ..]) => return Err(Refusal::MessageBus),
        _ => return Err(Refusal::UnknownRoute),
    };
    if id == caller.as_str() { Ok(route) } else { Err(Refusal::ForeignId) }
}

/// The party that a connection to the local API counts against.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Client {
    /// The source address of a connection whose container is not known yet.
    Unidentified(IpAddr),
    /// The source address of a connection that is from no running microservice, and waits in case
    /// it is from one that is starting.
    Waiting(IpAddr),
    /// The microservice whose container opened the connection.
    Microservice(Uid),
}

/// Counts the open connections of each client. Each kind of client has a separate total, so other
/// clients cannot use up the connections of microservices.
#[derive(Debug, Default)]
pub struct ConnectionCounts(BTreeMap<Client, usize>);

impl ConnectionCounts {
    /// Counts a new connection. Returns false, and counts nothing, if that would exceed a limit.
    pub fn try_add(&mut self, client: &Client) -> bool {
        let max_total = match client {
            Client::Microservice(_) => limits::LOCAL_API_CONNECTIONS,
            Client::Unidentified(_) | Client::Waiting(_) => {
                limits::LOCAL_API_UNIDENTIFIED_CONNECTIONS
            }
        };
        let alike = self.0.iter().filter(|&(other, _)| discriminant(other) == discriminant(client));
        let fits = alike.map(|(_, count)| count).sum::<usize>() < max_total
            && self.0.get(client).is_none_or(|own| *own < limits::LOCAL_API_CONNECTIONS_PER_CLIENT);
        if fits {
            *self.0.entry(client.clone()).or_default() += 1;
        }
        fits
    }

    /// Stops counting one connection of `client`.
    pub fn remove(&mut self, client: &Client) {
        if let Some(count @ 2..) = self.0.remove(client) {
            self.0.insert(client.clone(), count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn microservice_can_use_only_its_own_id_and_no_message_bus() {
        let route = |method, target, body: &str| {
            route(&Uid::new("me"), method, target, body.as_bytes()).map_err(Refusal::status)
        };
        assert_eq!(route("POST", "/v2/config/get", r#"{"id":"me"}"#), Ok(Route::GetConfig));
        assert_eq!(route("POST", "/v2/config/get", r#"{"id":"other"}"#), Err(403));
        assert_eq!(route("POST", "/v2/config/get", "[]"), Err(400));
        assert_eq!(route("GET", "/v2/control/socket/id/me?a", ""), Ok(Route::ControlSocket));
        assert_eq!(route("GET", "/v2/control/socket/id/other", ""), Err(403));
        assert_eq!(route("POST", "/v2/messages/next", r#"{"id":"me"}"#), Err(400));
        assert_eq!(route("GET", "/v2/message/socket/id/me", ""), Err(400));
        assert_eq!(route("GET", "/v2/edgeResources", ""), Err(404));
    }

    #[test]
    fn clients_cannot_use_up_the_connections_of_another_microservice() {
        let mut counts = ConnectionCounts::default();
        let mut fill = |client: Client| (0..1_000).filter(|_| counts.try_add(&client)).count();
        // Each new connection starts as unidentified, so waiting ones must leave room for it.
        for kind in [Client::Waiting, Client::Unidentified] {
            let clients = (0..=255_u8).map(|last| kind(IpAddr::from([10, 0, 0, last])));
            assert_eq!(
                clients.map(&mut fill).sum::<usize>(),
                limits::LOCAL_API_UNIDENTIFIED_CONNECTIONS
            );
        }
        let [first, second] = ["a", "b"].map(|uid| Client::Microservice(Uid::new(uid)));
        assert_eq!(
            [first.clone(), second].map(fill),
            [limits::LOCAL_API_CONNECTIONS_PER_CLIENT; 2]
        );
        counts.remove(&first);
        assert_eq!([counts.try_add(&first), counts.try_add(&first)], [true, false]);
    }
}
