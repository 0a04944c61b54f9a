//! Checks the credentials, tokens, certificates and group that the configuration names, for
//! `bargee config check` and before the agent restarts itself.

use std::sync::Arc;

use super::credentials::registry_auth;
use super::images::trust;
use super::server::{listeners, tokens};
use super::{AgentError, alerts, cluster};
use crate::config::{Config, ConfigLoader};

/// Reads the files that the agent reads when it starts, and changes nothing. Returns warnings, or
/// an error for each problem that would prevent the agent from starting.
pub fn check_config_files(config: &Config) -> Result<Vec<String>, Vec<String>> {
    let mut results = vec![cluster::check_files(config)];
    results.push(alerts::check_files(config).map_err(AgentError::Config));
    results.push(listeners::socket_group(&config.access).map(drop));
    if config.access.listen.value.is_some() {
        results.push(tokens::check_files(&config.access).map_err(AgentError::Config));
        results.push(listeners::load_certificate(&config.access).map(drop));
    }
    let errors: Vec<_> =
        results.into_iter().filter_map(Result::err).map(|e| e.to_string()).collect();
    if !errors.is_empty() {
        return Err(errors);
    }
    Ok(cluster::credentials_warning(config)
        .into_iter()
        .chain(trust::read_policy(config).1)
        .chain(registry_auth::logins(&config.images).check())
        .collect())
}

/// Returns a loader that also fails if [`check_config_files`] does.
pub fn with_file_check(load_config: &ConfigLoader) -> ConfigLoader {
    let load_config = Arc::clone(load_config);
    Arc::new(move || {
        let (config, warnings) = load_config()?;
        check_config_files(&config)?;
        Ok((config, warnings))
    })
}
