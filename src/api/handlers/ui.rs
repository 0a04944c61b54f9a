//! Serves the dashboard's files and pages, logs browsers in and out, and handles the requests of
//! `bargee ui`.

use std::io::Read;

use super::dashboard;
use crate::api::auth::Listener;
use crate::api::auth::dashboard::cookie_name;
use crate::api::backend::role::Role;
use crate::api::context::RequestContext;
use crate::api::dashboard::assets;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::cache::conditional_reply;
use crate::api::http::decode;
use crate::api::http::head::RequestHead;
use crate::api::http::response::{NOT_MODIFIED, Reply};
use crate::api::route::ui::{Asset, UiRoute};
use crate::api::wire;
use crate::limits;

const HTML: &str = "text/html; charset=utf-8";

const SECURITY_HEADERS: [(&str, &str); 4] = [
    (
        "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
         img-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'",
    ),
    // With `no-referrer`, a browser may send `Origin: null` even to the page's own origin.
    ("Referrer-Policy", "same-origin"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
];

/// The action with which the server completes a request for a [`UiRoute`].
pub enum Outcome {
    Reply(Reply),
    /// Treat all further requests on the connection as if they arrived on this listener.
    SwitchListener(Listener),
}

/// Handles a request for the dashboard or from `bargee ui`. Reads all of `body`, so that the
/// connection can be reused.
pub fn handle(context: &RequestContext, route: UiRoute, body: &mut dyn Read) -> ApiResult<Outcome> {
    let &RequestContext { state, head, principal, .. } = context;
    let body = decode::read_at_most(body, limits::LOGIN_BODY_BYTES)?;
    let mut reply = match route {
        UiRoute::Redirect => {
            let headers = vec![("Location", "/ui/".to_owned())];
            Reply { status: 302, content_type: HTML, body: Vec::new(), headers }
        }
        UiRoute::Asset(asset) => static_file(head, asset),
        UiRoute::Page(page) => {
            conditional_reply(head, HTML, &dashboard::page(state, principal.role, &page)?)
        }
        UiRoute::LogIn => log_in(context, &body)?,
        UiRoute::LogOut => {
            state.access.log_out(&principal);
            let mut reply = Reply::ok(&wire::MessageResponse::new("logged out".into()));
            reply.headers.push(("Set-Cookie", session_cookie(context, "") + "; Max-Age=0"));
            reply
        }
        UiRoute::CreateLoginCode(proxy, role) => {
            require_socket(context)?;
            Reply::ok(&wire::LoginCode { code: state.access.create_login_code(proxy, role)? })
        }
        UiRoute::Connect(proxy) => {
            require_socket(context)?;
            if !head.wants_upgrade {
                return Err(ApiError::invalid("send `Connection: Upgrade` and `Upgrade: tcp`"));
            }
            return Ok(Outcome::SwitchListener(Listener::UiProxy(proxy)));
        }
    };
    // Every poll of an unchanged page gets a 304, which these headers would double in size. A
    // browser keeps them from the response that it has cached.
    if reply.status != NOT_MODIFIED {
        reply.headers.extend(SECURITY_HEADERS.map(|(name, value)| (name, value.to_owned())));
    }
    Ok(Outcome::Reply(reply))
}

fn static_file(head: &RequestHead, asset: Asset) -> Reply {
    let (content_type, text) = match asset {
        Asset::Shell => (HTML, assets::SHELL),
        Asset::Script => ("text/javascript; charset=utf-8", assets::SCRIPT),
        Asset::Style => ("text/css; charset=utf-8", assets::STYLE),
        Asset::Icon => ("image/svg+xml", assets::ICON),
    };
    let mut reply = conditional_reply(head, content_type, text);
    // The browser may store the file, but must check whether the agent was upgraded.
    reply.headers.push(("Cache-Control", "no-cache".to_owned()));
    reply
}

fn log_in(context: &RequestContext, body: &[u8]) -> ApiResult<Reply> {
    // Requiring JSON keeps out HTML forms, which cannot send that content type.
    let login = serde_json::from_slice(body).ok().filter(|_| context.head.is_json);
    let login = login.ok_or_else(|| {
        ApiError::invalid(r#"the body must be {"token": "..."} or {"code": "..."}, sent as JSON"#)
    })?;
    let session = context.state.access.log_in(&login, context.principal.listener)?;
    let read_only = session.role < Role::Operator;
    let mut reply = Reply::ok(&wire::Session { csrf_token: session.csrf_token, read_only });
    reply.headers.push(("Set-Cookie", session_cookie(context, &session.cookie)));
    Ok(reply)
}

/// Returns the value of a `Set-Cookie` header. The cookie has no expiry date, because the device's
/// wall clock may be wrong.
fn session_cookie(context: &RequestContext, value: &str) -> String {
    let is_tls = context.state.has_tls && context.principal.listener == Listener::Tcp;
    let (name, secure) = (cookie_name(context.head), if is_tls { "; Secure" } else { "" });
    format!("{name}={value}; Path=/; HttpOnly; SameSite=Strict{secure}")
}

/// Fails for a client that has a token, which could otherwise create a session that survives the
/// token's rotation.
fn require_socket(context: &RequestContext) -> ApiResult<()> {
    if context.principal.listener == Listener::Unix && context.principal.token.is_none() {
        return Ok(());
    }
    Err(ApiError::conflict("this route is only for `bargee ui`, on the socket and without a token"))
}
