//! Feeds systemd's watchdog for as long as `/health/live` passes, so that systemd restarts an agent
//! whose monitor thread is stuck. The monitor thread never waits for the engine, the disk or a
//! remote system, so their failures do not cause a restart.

use std::io;
use std::sync::{Arc, OnceLock, Weak};

use crossbeam_channel::Sender;

use super::server::backend::AgentBackend;
use crate::api::backend::StatusReader;
use crate::os::service_manager::ServiceManager;
use crate::util::duration::format_ms;

/// Feeds the watchdog until it is dropped. Does nothing if the service manager has no watchdog.
pub struct Watchdog {
    backend: Arc<OnceLock<Weak<AgentBackend>>>,
    _stop: Option<Sender<()>>,
}

impl Watchdog {
    /// Starts feeding the watchdog, unconditionally until `watch` is called. After a re-exec, the
    /// watchdog is already armed while the agent starts, which may involve waiting for an engine.
    pub fn start(service_manager: &ServiceManager) -> io::Result<Self> {
        let backend: Arc<OnceLock<Weak<AgentBackend>>> = Arc::default();
        let watched = Arc::clone(&backend);
        let _stop = service_manager.feed_watchdog(move || {
            let Some(backend) = watched.get().and_then(Weak::upgrade) else { return true };
            let Some(stall) = backend.monitor_stall() else { return true };
            log::error!(
                "the monitor thread has been stuck for {}; systemd will restart the agent unless \
                 the thread recovers",
                format_ms(stall.0)
            );
            false
        })?;
        Ok(Self { backend, _stop })
    }

    /// From now on, feeds the watchdog only while the monitor thread of `backend` is responsive.
    pub fn watch(&self, backend: &Arc<AgentBackend>) {
        self.backend.get_or_init(|| Arc::downgrade(backend));
    }
}
