//! The worker threads that route and handle tiny_http's requests.

use tiny_http::{Header, Request, Response};

use super::request::require_available;
use super::tiny_http::header;
use crate::api::backend::role::Role;
use crate::api::dispatch;
use crate::api::error::{ApiError, ApiResult, catch_panic};
use crate::api::http::response::{self, Reply};
use crate::api::http::{decode, head};
use crate::api::route::Route;
use crate::api::route::parse::parse_route;
use crate::api::state::{ApiState, ThreadGuard};
use crate::os::log_context;

/// Handles requests from tiny_http until the server stops.
pub fn run_worker(guard: &ThreadGuard) {
    let state = &guard.state;
    while let Some(mut request) = state.http_server.next_request() {
        let Some(caller) = state.http_server.take_caller(&request) else { continue };
        log_context::set(&caller.peer, format!("request {}", caller.number));
        let result = handle(state, &mut request, caller.role);
        let Reply { status, content_type, body, mut headers } = result.unwrap_or_else(Reply::from);
        headers.extend([("Content-Type", content_type.into()), ("Server", "bargee".into())]);
        let mut response =
            Response::from_data(body).with_status_code(status).with_chunked_threshold(usize::MAX);
        for (name, value) in response::with_defaults(&headers) {
            response.add_header(Header::from_bytes(name, value).expect("headers should be ASCII"));
        }
        if let Err(error) = request.respond(response) {
            log::debug!("API: failed to send response: {error}");
        }
    }
}

fn handle(state: &ApiState, request: &mut Request, role: Role) -> ApiResult<Reply> {
    let body = read_body(request)?;
    let (method, url) = (request.method().as_str(), request.url());
    let is_json = head::is_json(header(request, "Content-Type"));
    catch_panic(method, url, || {
        let route = parse_route(method, url)?;
        require_available(state, &route)?;
        let Route::Unary(route) = route else { return Err(ApiError::bug(method, url)) };
        dispatch::unary(state, route, role, body, is_json)
    })
}

/// Reads the body to its end, which frees the tiny_http thread that waits for it.
fn read_body(request: &mut Request) -> ApiResult<Vec<u8>> {
    let body = decode::read(request.as_reader())?;
    // tiny_http reports no error if the request thread times out partway through the body.
    let is_complete = request.body_length() == Some(body.len());
    is_complete.then_some(body).ok_or_else(|| ApiError::invalid("request body is incomplete"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_body_is_rejected() {
        let length = Header::from_bytes("Content-Length", "2000").unwrap();
        let request = tiny_http::TestRequest::new().with_header(length).with_body("kind");
        let error = read_body(&mut request.into()).unwrap_err();
        assert_eq!(error.message, "request body is incomplete");
    }
}
