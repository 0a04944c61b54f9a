//! Keeps the API's copy of the cluster's named tokens up to date.

use super::error::NotServing;
use super::handle::Coordinator;
use super::shared::{State, TokenListener};
use crate::domain::cluster::api_token::ApiToken;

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
}
