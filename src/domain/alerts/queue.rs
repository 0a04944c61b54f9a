//! Holds notifications in order until the webhook accepts them, and decides when to send them.

use std::collections::{BTreeSet, VecDeque};

use super::alert::Notification;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Timing;
use crate::limits;

/// The notifications that wait for delivery, oldest first.
#[derive(Debug)]
pub struct Queue {
    timing: Timing,
    notifications: VecDeque<Notification>,
    /// When the next request is due. Meaningless while the queue is empty.
    send_at: BootInstant,
    retry_delay: Millis,
    status: DeliveryStatus,
    /// The value of `status.dropped` at the last request that the webhook accepted.
    reported_drops: u64,
}

/// The result of one webhook request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Delivery {
    /// The receiver accepted the request.
    Accepted,
    /// The request failed with this error, and may succeed later.
    Failed(String),
    /// The receiver refused the request with this error, and would refuse it again.
    Rejected(String),
}

/// How the delivery of notifications has gone since the agent started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeliveryStatus {
    /// Number of notifications that wait for delivery.
    pub queued: usize,
    /// Number of notifications that the webhook accepted.
    pub sent: u64,
    /// Number of notifications that were lost to a full queue or a rejected request.
    pub dropped: u64,
    /// Why the latest webhook request failed, or `None` if it succeeded or there was none.
    pub error: Option<String>,
}

impl Queue {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            timing,
            notifications: VecDeque::new(),
            send_at: BootInstant::default(),
            retry_delay: timing.retry,
            status: DeliveryStatus::default(),
            reported_drops: 0,
        }
    }

    /// Appends a notification. A full queue drops its oldest one, because the newest describe the
    /// current state.
    pub(super) fn push(&mut self, now: BootInstant, notification: Notification) {
        if self.notifications.is_empty() {
            self.send_at = now + self.timing.alert_group;
        } else if self.notifications.len() == limits::ALERT_QUEUE {
            self.notifications.pop_front();
            self.status.dropped += 1;
        }
        self.notifications.push_back(notification);
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        (!self.notifications.is_empty()).then_some(self.send_at)
    }

    /// Returns the notifications for the next request, or none if no request is due. Receivers
    /// expect each alert at most once per request, so the batch ends before the first repeat.
    pub fn due(&self, now: BootInstant) -> Vec<Notification> {
        let mut alerts = BTreeSet::new();
        let batch = self.notifications.iter().take_while(|it| alerts.insert(&it.alert));
        if self.send_at <= now { batch.cloned().collect() } else { Vec::new() }
    }

    /// Records the result of the request for the `count` notifications that [`Self::due`] returned.
    pub fn finish(&mut self, now: BootInstant, count: usize, delivery: Delivery) {
        match delivery {
            Delivery::Failed(error) => {
                self.status.error = Some(error);
                self.send_at = now + self.retry_delay;
                self.retry_delay =
                    Millis((2 * self.retry_delay.0).min(limits::WEBHOOK_MAX_RETRY_MS));
                return;
            }
            Delivery::Rejected(error) => {
                self.status.error = Some(error);
                self.status.dropped += count as u64;
            }
            Delivery::Accepted => {
                self.status.error = None;
                self.status.sent += count as u64;
                self.reported_drops = self.status.dropped;
            }
        }
        self.notifications.drain(..count);
        self.retry_delay = self.timing.retry;
    }

    /// Returns the number of dropped notifications that the receiver has not been told about.
    pub fn unreported_drops(&self) -> u64 {
        self.status.dropped - self.reported_drops
    }

    /// Returns the counters and the latest error, for the agent's status and metrics.
    pub fn status(&self) -> DeliveryStatus {
        DeliveryStatus { queued: self.notifications.len(), ..self.status.clone() }
    }
}
