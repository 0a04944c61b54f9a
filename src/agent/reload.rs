//! SIGHUP: the config is read again. What can change while the agent runs does, or nothing does.

use parking_lot::Mutex;

use super::manifests::Watcher;
use super::tokens::Tokens;
use crate::config::{Origin, Settled};

/// Settles the config anew: with warnings, or all that is wrong with it.
pub type Settle<'a> = &'a dyn Fn() -> Result<(Settled, Vec<String>), Vec<String>>;

/// What a reload changes.
pub struct Reload<'a> {
    /// How the config is read.
    pub settle: Settle<'a>,
    /// The one that holds.
    pub config: &'a Mutex<Settled>,
    /// The tokens.
    pub tokens: &'a Tokens,
    /// What watches the manifests directory.
    pub manifests: &'a mut Watcher,
}

impl Reload<'_> {
    /// Reloads, and says in the log what came of it.
    pub fn run(&mut self) {
        match (self.settle)().map_err(|errors| errors.join("; ")).and_then(|new| self.take(new)) {
            Ok(()) => log::info!("SIGHUP: the config and the tokens were read again"),
            Err(why) => log::error!("SIGHUP: the config is refused, and nothing changes: {why}"),
        }
    }

    fn take(&mut self, (new, warnings): (Settled, Vec<String>)) -> Result<(), String> {
        let before = self.config.lock().clone();
        let mut next = before.clone();
        (next.log_level, next.manifests_dir) = (new.log_level.clone(), new.manifests_dir.clone());
        // By default they are in the data directory, which stays.
        let follows =
            |origin| origin != &Origin::Default || new.data_dir.value == before.data_dir.value;
        if follows(&new.access.token_file.origin) {
            next.access.token_file = new.access.token_file.clone();
        }
        if follows(&new.access.read_token_file.origin) {
            next.access.read_token_file = new.access.read_token_file.clone();
        }
        // What may fail comes first, and changes nothing if it does.
        let has_moved = next.manifests_dir.value != before.manifests_dir.value;
        let moved = has_moved.then(|| Watcher::prepare(&next)).transpose();
        let moved = moved.map_err(|error| format!("manifestsDir cannot be watched: {error}"))?;
        if next.access.listen.value.is_some() {
            self.tokens.load(&next.access)?;
        }
        moved.into_iter().for_each(|moved| self.manifests.turn_to(moved));
        log::set_max_level(next.log_level.value);
        warnings.iter().for_each(|warning| log::warn!("{warning}"));
        let both = next.entries().into_iter().zip(new.entries());
        let mut waiting: Vec<_> = both.filter(|(a, b)| a.1 != b.1).map(|(a, _)| a.0).collect();
        // Its key is not shown.
        if next.watching.sentry_dsn.value != new.watching.sentry_dsn.value
            && !waiting.contains(&"sentryDsn")
        {
            waiting.push("sentryDsn");
        }
        if !waiting.is_empty() {
            log::warn!("SIGHUP: this needs a restart of the agent: {}", waiting.join(", "));
        }
        *self.config.lock() = next;
        Ok(())
    }
}
