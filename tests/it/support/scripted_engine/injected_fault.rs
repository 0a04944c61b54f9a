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
    /// `GET /networks/{name}`
    InspectNetwork,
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
    /// `GET /volumes` and `GET /volumes/{name}`
    Volumes,
    /// `DELETE /volumes/{name}`
    RemoveVolume,
    /// `GET /info`
    Info,
    /// Any Docker API endpoint that the fake engine does not implement.
    Other,
}

/// A way in which the fake engine mishandles a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InjectedFault {
    /// The fake engine does not execute the request. The request hangs until the test changes the
    /// injected faults, and then the connection is closed.
    Hang,
    /// The fake engine executes the request only when the test changes the injected faults, even if
    /// the client is gone by then. The connection is closed without a response.
    Postponed,
    /// The fake engine executes the request, but sends only half of the response body.
    TruncatedResponse,
    /// The fake engine does not execute the request, and responds with data that is not valid HTTP.
    Garbage,
    /// The fake engine executes the request, and closes the connection without a response.
    LostResponse,
    /// The fake engine does not execute the request, and responds with this HTTP error status.
    Status(u16),
    /// The fake engine does not execute the request, and responds with status 200 and this body.
    Body(String),
    /// The fake engine does not execute the request, and responds with this status and body.
    Response(u16, String),
    /// The fake engine executes the request immediately, but delays the response by this long.
    DelayedResponse(Duration),
    /// A pull starts downloading and then only reports retries, until the client disconnects or the
    /// test changes the injected faults. The connection is then closed.
    StalledPull,
    /// Just before the fake engine executes a container create request, another container takes the
    /// same name.
    NameConflict,
}

/// An injected fault and the requests that it applies to.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The Docker API endpoint that the injected fault affects, or `None` for all endpoints.
    pub route: Option<Route>,
    /// A substring of the name of the container that the injected fault affects. An empty string
    /// matches every request.
    pub object: String,
    pub fault: InjectedFault,
    /// How many more requests the injected fault affects, or `None` for no limit.
    pub remaining: Option<usize>,
}

impl Rule {
    /// Returns true if this fault injection rule applies to a request on `route` for the object
    /// `name`. A rule whose request count is used up applies to nothing.
    pub fn matches(&self, route: Route, name: &str) -> bool {
        self.remaining != Some(0)
            && self.route.is_none_or(|rule_route| rule_route == route)
            && name.contains(&self.object)
    }
}
