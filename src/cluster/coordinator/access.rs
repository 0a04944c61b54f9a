//! Keeps the API's copy of the cluster's named tokens up to date, and stores the audit log.

use super::error::{ClusterError, NotServing};
use super::handle::Coordinator;
use super::shared::{State, TokenListener};
use crate::domain::cluster::api_token::ApiToken;
use crate::domain::cluster::keys::{AUDIT_PREFIX, Key};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::limits;

impl Coordinator {
    /// Calls `notify` with the cluster's named tokens, now and whenever they may have changed. An
    /// error means that they are unknown. The coordinator is locked during each call, so `notify`
    /// must neither block nor use this handle.
    pub fn watch_api_tokens(
        &self,
        notify: impl Fn(Result<Vec<ApiToken>, NotServing>) + Send + 'static,
    ) {
        let state: &mut State = &mut self.shared.lock();
        state.token_listener = Some(TokenListener { notify: Box::new(notify), error: None });
        state.publish_api_tokens();
    }

    /// Adds `entry` to a section of the cluster's audit log. Deletes the oldest entries of that
    /// section beyond the newest `kept`, or else those of the whole log beyond `kept_in_all`.
    pub fn append_audit(
        &self,
        section: &str,
        kept: usize,
        kept_in_all: usize,
        entry: Value,
    ) -> Result<(), ClusterError> {
        let _in_flight = self.begin_request()?;
        let prefix = format!("{AUDIT_PREFIX}{section}/");
        let (mut writes, last) = self.read(|view| {
            let mut all: Vec<_> = view.entries(AUDIT_PREFIX).map(|(key, _)| key.as_str()).collect();
            // The number in a key has a fixed width.
            all.sort_by_cached_key(|&key| key.rsplit('/').nth(1));
            let own: Vec<_> = all.iter().copied().filter(|key| key.starts_with(&prefix)).collect();
            let (keys, kept) = if own.len() >= kept { (&own, kept) } else { (&all, kept_in_all) };
            let excess =
                (keys.len() + 1).saturating_sub(kept).min(limits::CLUSTER_MEMBERSHIP_BATCH);
            let old =
                keys.iter().take(excess).map(|key| Entry { key: key.to_string(), value: None });
            (old.collect::<Vec<_>>(), all.last().and_then(|key| Key::parse(key)))
        })?;
        // A clock that is behind must not make the new entry the first to be deleted.
        let next = if let Some(Key::Audit(_, last, _)) = last { last.saturating_add(1) } else { 0 };
        let number = next.max(self.now().wall_ms);
        let key = Key::Audit(section.to_owned(), number, self.shared.platform.token());
        writes.push(Entry { key: key.to_string(), value: Some(entry) });
        // Without conditions, only a final backup or a restore makes the commit fail.
        let is_written = self.shared.store.commit(&Transaction { expected: Vec::new(), writes })?;
        if is_written { Ok(()) } else { Err(NotServing::Behind("the store is halted").into()) }
    }

    /// Reads the entries of all sections of the cluster's audit log from the store.
    pub fn audit_entries(&self) -> Result<Vec<Value>, ClusterError> {
        let _in_flight = self.begin_request()?;
        let entries = self.shared.store.list(AUDIT_PREFIX)?;
        Ok(entries.into_iter().filter_map(|entry| entry.value).collect())
    }
}
