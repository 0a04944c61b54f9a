//! The faults that a test can inject into the fake engine, and the rules that select the affected
//! requests.

use std::time::Duration;

/// An endpoint of the Docker API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Route {
    /// `GET /_ping`
    Ping,
    /// `GET /version`
    Version,
    /// `GET /events`
    Events,
    /// `GET /containers/json`
    List,
    /// `POST /containers/create`
    Create,
    /// `GET /containers/{id}/json`
    Inspect,
    /// `GET /containers/{id}/logs`
    Logs,
    /// `POST /containers/{id}/start`
    Start,
    /// `POST /containers/{id}/kill`
    Kill,
    /// `DELETE /containers/{id}`
    Remove,
    /// `POST /containers/{id}/exec`
    CreateExec,
    /// `POST /exec/{id}/start`
    StartExec,
    /// `GET /exec/{id}/json`
    InspectExec,
    /// `POST /networks/create`
    CreateNetwork,
    /// `POST /networks/{name}/connect`
    ConnectNetwork,
    /// `GET /networks`
    ListNetworks,
    /// `DELETE /networks/{name}`
    RemoveNetwork,
    /// `POST /images/create`
    Pull,
    /// `GET /images/{name}/json`
    Image,
    /// `GET /images/json`
    Images,
    /// `DELETE /images/{name}`
    RemoveImage,
    /// `GET /volumes`
    Volumes,
    /// `DELETE /volumes/{name}`
    RemoveVolume,
    /// `GET /info`
    Info,
    /// Any other endpoint.
    Other,
}

/// A way in which the fake engine mishandles a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InjectedFault {
    /// The request is not executed. It hangs until the test changes the injected faults, and then
    /// the connection is closed.
    Hang,
    /// The request is executed only when the test changes the injected faults, even if the client
    /// is gone by then. The connection is closed without a response.
    Postponed,
    /// The request is executed, but only half of the response body is sent.
    TruncatedResponse,
    /// The request is not executed, and the response is not valid HTTP.
    Garbage,
    /// The request is executed, and the connection is closed without a response.
    LostResponse,
    /// The request is not executed, and fails with this HTTP status.
    Status(u16),
    /// The request is not executed, and gets status 200 with this body.
    Body(String),
    /// The request is not executed, and gets this status and body.
    Response(u16, String),
    /// The request is executed immediately, but the response is delayed by this long.
    DelayedResponse(Duration),
    /// A pull starts downloading and then only reports retries, until the client disconnects or the
    /// test changes the injected faults. The connection is then closed.
    StalledPull,
    /// Just before a create is executed, another container is created with the same name.
    NameConflict,
}

/// An injected fault and the requests that it applies to.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The affected endpoint, or `None` for all endpoints.
    pub route: Option<Route>,
    /// A substring of the affected container's name. An empty string matches every request.
    pub object: String,
    pub fault: InjectedFault,
    /// How many more requests are affected, or `None` for no limit.
    pub remaining: Option<usize>,
}

impl Rule {
    /// Returns true if the rule applies to a request on `route` for the object `name`. An exhausted
    /// rule applies to nothing.
    pub fn matches(&self, route: Route, name: &str) -> bool {
        self.remaining != Some(0)
            && self.route.is_none_or(|rule_route| rule_route == route)
            && name.contains(&self.object)
    }
}
