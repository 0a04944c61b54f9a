//! Reloads the configuration on SIGHUP. Either all settings that can change at run time are
//! applied, or none are.

use super::images::trust;
use super::own_files::OwnFiles;
use super::server::backend::AgentBackend;
use super::sources::directory::Watcher;
use crate::config::{ConfigLoader, Origin};

/// Reloads the configuration and the API tokens, and logs the result. `manifests` is `None` if the
/// agent runs no workloads.
pub fn run(load_config: &ConfigLoader, backend: &AgentBackend, manifests: Option<&mut Watcher>) {
    match apply(load_config, backend, manifests) {
        Ok(()) => log::info!("SIGHUP: the configuration and tokens were reloaded"),
        Err(reason) => {
            log::error!("SIGHUP: the configuration was rejected, keeping the current one: {reason}")
        }
    }
}

fn apply(
    load_config: &ConfigLoader,
    backend: &AgentBackend,
    manifests: Option<&mut Watcher>,
) -> Result<(), String> {
    let (new, warnings) = load_config().map_err(|errors| errors.join("; "))?;
    let before = backend.config.lock().clone();
    let mut next = before.clone();
    (next.log_level, next.manifests_dir) = (new.log_level.clone(), new.manifests_dir.clone());
    next.images = new.images.clone();
    // API token files are in the data directory by default, and a reload cannot move that
    // directory. If a token file's path changed only because `dataDir` changed, keep the old path.
    let is_reloadable =
        |origin| origin != &Origin::Default || new.data_dir.value == before.data_dir.value;
    if is_reloadable(&new.access.token_file.origin) {
        next.access.token_file = new.access.token_file.clone();
    }
    if is_reloadable(&new.access.read_token_file.origin) {
        next.access.read_token_file = new.access.read_token_file.clone();
    }
    // Do the fallible steps of the configuration reload first, so that a failure leaves all
    // settings unchanged.
    let has_moved = next.manifests_dir.value != before.manifests_dir.value;
    let new_watch = has_moved.then(|| Watcher::prepare(&next)).transpose();
    let new_watch = new_watch.map_err(|error| format!("failed to watch manifestsDir: {error}"))?;
    if next.access.listen.value.is_some() {
        backend.tokens.load(&next.access)?;
    }
    if let Some((manifests, new_watch)) = manifests.zip(new_watch) {
        manifests.switch_to(new_watch);
    }
    log::set_max_level(next.log_level.value);
    warnings.iter().for_each(|warning| log::warn!("{warning}"));
    let both = next.entries().into_iter().zip(new.entries());
    let mut needs_restart: Vec<_> = both.filter(|(a, b)| a.1 != b.1).map(|(a, _)| a.0).collect();
    // Compare the Sentry DSN and the webhook URL directly, because their displayed values hide the
    // secret parts and would not reveal a change to them.
    for (key, has_changed) in [
        ("sentryDsn", next.telemetry.sentry_dsn.value != new.telemetry.sentry_dsn.value),
        ("alerts.url", next.alerts.url.value != new.alerts.url.value),
    ] {
        if has_changed && !needs_restart.contains(&key) {
            needs_restart.push(key);
        }
    }
    if !needs_restart.is_empty() {
        let keys = needs_restart.join(", ");
        log::warn!("SIGHUP: restart the agent to apply these settings: {keys}");
    }
    *backend.context.own_files.lock() = OwnFiles::new(&next);
    backend.context.set_images_config(&next.images);
    let policy = trust::load_policy(&next);
    *backend.context.trust_policy.lock() = policy;
    *backend.config.lock() = next;
    Ok(())
}
