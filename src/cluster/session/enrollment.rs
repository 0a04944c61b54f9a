//! Keeps a connected node's certificate, CAs and addresses up to date.

use super::context::Context;
use crate::cluster::protocol::Message;
use crate::domain::cluster::membership::EnrollmentVersion;
use crate::domain::time::BootInstant;

/// The versions of a node's enrollment.
#[derive(Default)]
pub(super) struct Enrollments {
    /// The version that the node has, or has been sent.
    latest: EnrollmentVersion,
    is_unacknowledged: bool,
    /// A version that the node has stored, but that the cluster store may not know yet.
    unrecorded: Option<EnrollmentVersion>,
    record_at: BootInstant,
}

impl Enrollments {
    pub fn on_hello(&mut self, version: EnrollmentVersion) {
        (self.latest, self.unrecorded) = (version.clone(), Some(version));
    }

    /// Handles the node's acknowledgment. Any other claim is ignored, because it causes a write.
    pub fn on_stored(&mut self, version: &EnrollmentVersion) {
        if *version == self.latest && std::mem::take(&mut self.is_unacknowledged) {
            self.unrecorded = Some(version.clone());
        }
    }

    /// Records the version that the node has, and sends it a newer one if there is any. A failed
    /// write is repeated with a later heartbeat.
    pub fn tick(&mut self, cx: &mut Context) {
        if let Some(version) = self.unrecorded.as_ref().filter(|_| cx.now() >= self.record_at) {
            match cx.coordinator.record_enrollment(&cx.peer, version) {
                Ok(()) => self.unrecorded = None,
                Err(_) => self.record_at = cx.now() + cx.timing().max_retry,
            }
        }
        if let Some(enrollment) = cx.coordinator.enrollment_for(&cx.peer, &self.latest) {
            (self.latest, self.is_unacknowledged) = (enrollment.version.clone(), true);
            cx.send(&Message::Enroll(enrollment));
        }
    }
}
