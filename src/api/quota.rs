//! Limits the number of concurrent API requests for each role, so that less privileged clients
//! cannot starve more privileged ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::auth::{Listener, Principal};
use super::backend::role::Role;
use super::error::{ApiError, Code};
use super::route::Action;
use crate::limits;

/// A limit on the number of concurrent requests of one kind.
#[derive(Debug)]
struct Quota {
    in_use: Arc<AtomicUsize>,
    limit: usize,
    /// Text for the error when the quota is exhausted: a description of the requests, and advice
    /// for the client.
    error_text: (&'static str, &'static str),
}

/// One slot of a concurrency quota, released when dropped.
#[derive(Debug)]
pub struct Permit(Arc<AtomicUsize>);

impl Quota {
    fn new(limit: usize, error_text: (&'static str, &'static str)) -> Self {
        Self { in_use: Arc::default(), limit, error_text }
    }

    fn acquire(&self) -> Result<Permit, ApiError> {
        let count = |open| (open < self.limit).then_some(open + 1);
        match self.in_use.fetch_update(Ordering::AcqRel, Ordering::Acquire, count) {
            Ok(_) => Ok(Permit(Arc::clone(&self.in_use))),
            Err(open) => {
                let (description, remedy) = self.error_text;
                let text = format!("too many {description} (limit {open}); {remedy}");
                Err(ApiError::new(Code::Unavailable, text))
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The concurrency quotas of the API. Each permit accounts for one request thread.
#[derive(Debug)]
pub struct Quotas {
    unix_admin: Quota,
    tcp_admin: Quota,
    read_only: Quota,
    anonymous: Quota,
    streams: Quota,
    read_only_streams: Quota,
    output_streams: Quota,
}

impl Default for Quotas {
    fn default() -> Self {
        let requests = |limit| Quota::new(limit, ("concurrent requests", "try again"));
        let streams =
            |limit, description| Quota::new(limit, (description, "close one and try again"));
        Self {
            unix_admin: requests(limits::MAX_LOCAL_REQUESTS),
            tcp_admin: requests(limits::MAX_ADMIN_REQUESTS),
            read_only: requests(limits::MAX_READ_ONLY_REQUESTS),
            anonymous: requests(limits::MAX_ANONYMOUS_REQUESTS),
            streams: streams(limits::MAX_STREAMS, "open log, event and exec streams"),
            read_only_streams: streams(
                limits::MAX_READ_ONLY_STREAMS,
                "open streams for read-only tokens",
            ),
            output_streams: streams(
                limits::MAX_WAITING_CLIENTS,
                "clients waiting for a workload to finish",
            ),
        }
    }
}

impl Quotas {
    /// Acquires the permits that `principal` needs for `action`. Fails if a quota is exhausted.
    pub fn acquire(
        &self,
        principal: &Principal,
        action: Option<&Action>,
    ) -> Result<Vec<Permit>, ApiError> {
        let quotas: &[&Quota] = match (action, principal.role) {
            (Some(Action::Output(..)), _) => &[&self.output_streams],
            (Some(action), Role::Admin) if action.is_stream() => &[&self.streams],
            (Some(action), _) if action.is_stream() => &[&self.read_only_streams, &self.streams],
            (_, Role::Admin) if principal.listener == Listener::Unix => &[&self.unix_admin],
            (_, Role::Admin) => &[&self.tcp_admin],
            (_, Role::ReadOnly) => &[&self.read_only],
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
        let events = Action::Events(EventsQuery { since: 0, follow: true });
        let acquire_all = |role, listener, action| {
            let principal = Principal { role, listener, token: None };
            std::iter::from_fn(|| quotas.acquire(&principal, action).ok()).collect::<Vec<_>>()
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
        permits.clear();
        assert_eq!(
            acquire_all(Role::Admin, Listener::Unix, Some(&events)).len(),
            limits::MAX_STREAMS
        );
    }
}
