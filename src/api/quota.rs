//! Limits the number of concurrent API requests for each access level (anonymous, read-only,
//! operator, admin), so that less privileged clients cannot starve more privileged ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::auth::{Listener, Principal};
use super::backend::role::Role;
use super::error::{ApiError, ApiResult};
use super::route::coordinator::ClusterStream::ListAllInstances;
use super::route::{Route, StreamingRoute};
use crate::limits::{
    MAX_ADMIN_REQUESTS, MAX_ANONYMOUS_REQUESTS, MAX_COMBINED_LOGS, MAX_LOCAL_REQUESTS,
    MAX_LOGIN_REQUESTS, MAX_OPERATOR_STREAMS, MAX_READ_ONLY_REQUESTS, MAX_READ_ONLY_STREAMS,
    MAX_SESSION_STREAMS, MAX_STREAMS, MAX_WAITING_CLIENTS,
};

/// A limit on the number of concurrent requests of one kind.
#[derive(Debug)]
struct Quota {
    in_use: Arc<AtomicUsize>,
    limit: usize,
    /// The kind of API request that the concurrency quota counts, as named in the error message.
    description: &'static str,
    /// Advice for the API client when the quota of concurrent requests is exhausted.
    hint: &'static str,
}

/// A permit that counts one API request against a limit on concurrent requests, until the permit is
/// dropped.
#[derive(Debug)]
pub struct Permit(Arc<AtomicUsize>);

/// The permits that count one API request against the limits on concurrent requests. All threads of
/// the request share the permits, which are released when the last of those threads exits.
pub type Permits = Arc<[Permit]>;

impl Quota {
    fn acquire(&self) -> ApiResult<Permit> {
        let Self { in_use, limit, description, hint } = self;
        let increment = |count| (count < *limit).then_some(count + 1);
        in_use.fetch_update(Ordering::AcqRel, Ordering::Acquire, increment).map_err(|_| {
            ApiError::unavailable(format!("too many {description} (limit {limit}); {hint}"))
        })?;
        Ok(Permit(Arc::clone(in_use)))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The API's limits on concurrent requests, by kind of client and request. Each request needs a
/// thread, so these also limit the number of threads.
#[derive(Debug)]
pub struct Quotas {
    unix_admin: Quota,
    tcp_admin: Quota,
    operator: Quota,
    read_only: Quota,
    anonymous: Quota,
    /// Requests for the dashboard's files and login. Anonymous clients can send these slowly, so
    /// they must not use up the quota of public health checks, or that of `bargee ui`.
    logins: Quota,
    ui_proxy_logins: Quota,
    session_streams: Quota,
    streams: Quota,
    operator_streams: Quota,
    read_only_streams: Quota,
    outputs: Quota,
    combined_logs: Quota,
}

impl Default for Quotas {
    fn default() -> Self {
        let quota =
            |limit, description, hint| Quota { in_use: Arc::default(), limit, description, hint };
        let requests = |limit| quota(limit, "concurrent requests", "try again");
        let streams = |limit, description| quota(limit, description, "close one and try again");
        Self {
            unix_admin: requests(MAX_LOCAL_REQUESTS),
            tcp_admin: requests(MAX_ADMIN_REQUESTS),
            operator: requests(MAX_ADMIN_REQUESTS),
            read_only: requests(MAX_READ_ONLY_REQUESTS),
            anonymous: requests(MAX_ANONYMOUS_REQUESTS),
            logins: requests(MAX_LOGIN_REQUESTS),
            ui_proxy_logins: requests(MAX_LOGIN_REQUESTS),
            session_streams: streams(MAX_SESSION_STREAMS, "open log streams in dashboards"),
            streams: streams(MAX_STREAMS, "open log, event and exec streams"),
            operator_streams: streams(MAX_OPERATOR_STREAMS, "open streams for operator tokens"),
            read_only_streams: streams(MAX_READ_ONLY_STREAMS, "open streams for read-only tokens"),
            outputs: streams(MAX_WAITING_CLIENTS, "clients waiting for a workload to finish"),
            combined_logs: quota(
                MAX_COMBINED_LOGS,
                "workloads in combined logs",
                "name fewer workloads, or close another log stream",
            ),
        }
    }
}

impl Quotas {
    /// Reserves quota for reading the logs of `count` workloads in one request.
    pub fn acquire_logs(&self, count: usize) -> ApiResult<Vec<Permit>> {
        (0..count).map(|_| self.combined_logs.acquire()).collect()
    }

    /// Acquires the permits that `client` needs for `route`. Fails if a quota is exhausted.
    pub fn acquire(&self, client: &Principal, route: Option<&Route>) -> ApiResult<Permits> {
        // The list of instances ends by itself, so it counts as a request and not as a stream.
        let route = match route {
            Some(Route::Streaming(StreamingRoute::CoordinatorStream(ListAllInstances(..)))) => None,
            route => route,
        };
        let quotas: &[&Quota] = match (route, client.role) {
            (Some(Route::Streaming(StreamingRoute::Output { .. })), _) => &[&self.outputs],
            (Some(Route::Streaming(_)), _) if client.session.is_some() => {
                &[&self.session_streams, &self.streams]
            }
            (Some(Route::Ui(_)), Role::Anonymous) => match client.listener {
                Listener::UiProxy(_) => &[&self.ui_proxy_logins],
                _ => &[&self.logins],
            },
            (Some(Route::Streaming(_)), Role::Admin | Role::Proxy | Role::Controller) => {
                &[&self.streams]
            }
            (Some(Route::Streaming(_)), Role::Operator) => &[&self.operator_streams, &self.streams],
            (Some(Route::Streaming(_)), _) => &[&self.read_only_streams, &self.streams],
            (_, Role::Admin) if client.listener == Listener::Unix => &[&self.unix_admin],
            (_, Role::Admin) => &[&self.tcp_admin],
            (_, Role::Operator) => &[&self.operator],
            (_, Role::ReadOnly | Role::Proxy | Role::Controller) => &[&self.read_only],
            (_, Role::Anonymous) => &[&self.anonymous],
        };
        quotas.iter().map(|quota| quota.acquire()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::route::EventsQuery;

    #[test]
    fn read_only_clients_cannot_exhaust_admin_quotas() {
        let quotas = Quotas::default();
        let events = Route::Streaming(StreamingRoute::Events(EventsQuery::default()));
        let acquire_all = |role, listener, route| {
            let principal = Principal::new(listener, role);
            std::iter::from_fn(|| quotas.acquire(&principal, route).ok()).collect::<Vec<_>>()
        };
        let mut permits = vec![
            acquire_all(Role::Anonymous, Listener::Tcp, None),
            acquire_all(Role::ReadOnly, Listener::Tcp, None),
            acquire_all(Role::Admin, Listener::Tcp, None),
            acquire_all(Role::Admin, Listener::Unix, None),
            acquire_all(Role::ReadOnly, Listener::Tcp, Some(&events)),
            acquire_all(Role::Admin, Listener::Unix, Some(&events)),
        ];
        assert_eq!(permits.iter().map(Vec::len).collect::<Vec<_>>(), [4, 8, 16, 64, 4, 12]);
        let list = StreamingRoute::CoordinatorStream(ListAllInstances(Default::default(), None));
        let list = Route::Streaming(list);
        // Free the quota of ordinary read-only requests, but keep all streams open.
        permits[1].clear();
        assert_eq!(acquire_all(Role::ReadOnly, Listener::Tcp, Some(&list)).len(), 8);
        permits.clear();
        assert_eq!(acquire_all(Role::Admin, Listener::Unix, Some(&events)).len(), MAX_STREAMS);
    }
}
