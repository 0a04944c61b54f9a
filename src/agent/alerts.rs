//! The thread that evaluates the alerts and posts them to the webhook. It only reads published
//! state, so a stalled receiver delays no other thread.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, bounded, never, select};

use super::status_cache::StatusCache;
use super::{AgentContext, now};
use crate::cluster::coordinator::Coordinator;
use crate::config::Config;
use crate::domain::alerts::{Alerts, Delivery, payload};
use crate::limits;
use crate::os::thread;
use crate::telemetry::webhook::{Webhook, WebhookError};
use crate::util::feature::Feature;

struct Notifier {
    alerts: Alerts,
    webhook: Webhook,
    node: String,
    status_cache: Arc<StatusCache>,
    coordinator: Option<Coordinator>,
}

/// Starts the alerts thread if a webhook is configured. The thread exits when the returned sender
/// is dropped. It is not joined, because it may be waiting for the receiver.
pub fn start(
    config: &Config,
    context: &AgentContext,
    coordinator: Option<Coordinator>,
) -> io::Result<Option<Sender<()>>> {
    let Some(webhook) = config.alerts.webhook() else { return Ok(None) };
    let notifier = Notifier {
        alerts: Alerts::new(context.timing, &context.status_cache.workloads()),
        webhook,
        node: config.node.value.clone(),
        status_cache: context.status_cache.clone(),
        coordinator,
    };
    let (stop, stopped) = bounded(0);
    thread::spawn("alerts", move || notifier.run(&stopped))?;
    Ok(Some(stop))
}

/// Fails if the webhook's URL, token or CA file cannot be used.
pub fn check_files(config: &Config) -> Result<(), String> {
    config.alerts.webhook().map_or(Ok(()), |webhook| webhook.check_files())
}

impl Notifier {
    fn run(mut self, stopped: &Receiver<()>) {
        let node_changed = self.status_cache.subscribe();
        let cluster_changed = self.coordinator.as_ref().map_or_else(never, Coordinator::subscribe);
        loop {
            self.observe();
            self.deliver();
            let pause = stopped.recv_timeout(Duration::from_millis(limits::ALERT_EVALUATION_MS));
            if pause.is_err_and(|error| error.is_disconnected()) {
                return;
            }
            let deadline = self.alerts.next_deadline();
            let timer = deadline.map_or_else(never, |at| after(at.since(now().instant).into()));
            select! {
                recv(stopped) -> _ => return,
                recv(node_changed) -> _ => {}
                recv(cluster_changed) -> _ => {}
                recv(timer) -> _ => {}
            }
        }
    }

    fn observe(&mut self) {
        let (now, cache) = (now().instant, &self.status_cache);
        self.alerts.observe_node(now, &cache.status(), &cache.workloads());
        if !Feature::Cluster.is_enabled() {
            return;
        }
        match self.coordinator.as_ref().filter(|coordinator| coordinator.status().is_leader) {
            // A leader that cannot read the cluster store leaves its alerts as they are.
            Some(leader) => drop(leader.read(|view| self.alerts.observe_cluster(now, view))),
            None => self.alerts.forget_cluster(),
        }
    }

    /// Sends the next request if one is due, and publishes the state of the queue.
    fn deliver(&mut self) {
        let queue = self.alerts.advance(now().instant);
        let batch = queue.due(now().instant);
        if !batch.is_empty() {
            let body = payload::render(now(), &self.node, &batch, queue.unreported_drops());
            let delivery = match self.webhook.post(&body) {
                Ok(()) => Delivery::Accepted,
                Err(WebhookError::Temporary(error)) => {
                    log::warn!("{error}; retrying");
                    Delivery::Failed(error)
                }
                Err(WebhookError::Rejected(error)) => {
                    log::warn!("{error}; not retrying");
                    Delivery::Rejected(error)
                }
            };
            queue.finish(now().instant, batch.len(), delivery);
        }
        self.status_cache.update_counters(|counters| counters.alerts = Some(queue.status()));
    }
}
