//! The main phase of a session, in which it holds the node's lease.

use std::collections::VecDeque;

use super::assignments::AssignmentSender;
use super::context::{Context, End, decode};
use super::reports::{ReportWriter, Written};
use super::waiting::challenge_ttl;
use crate::cluster::coordinator::NodeSignals;
use crate::cluster::protocol::{Hello, LeaseTerms, Message, Outbox, summarize};
use crate::cluster::store::{ClusterStoreError, Lease};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::Challenge;
use crate::domain::cluster::transaction::{Entry, encode};
use crate::domain::report::Heartbeat;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

const LEASE_LOST: End = End::Closed("the lease or the member record has changed");

/// A node that holds its lease through this connection.
pub(super) struct Active {
    /// The node's member record, on which every write is conditional.
    member: Entry,
    lease: Lease,
    /// The decoded value of `lease`.
    heartbeat: Heartbeat,
    terms: LeaseTerms,
    /// The earliest time of the next renewal, which bounds the rate of heartbeats.
    renew_at: BootInstant,
    /// When to try again to replace the lease's value or TTL, after the store rejected that.
    rewrite_at: BootInstant,
    verify_at: BootInstant,
    /// The signals as of the last tick.
    seen: NodeSignals,
    /// The challenge about which the node was last probed, and whether it has just answered.
    probe: Option<(Entry, bool)>,
    /// The node's inventories and updates that are not acknowledged yet.
    inbox: VecDeque<Message>,
    outbox: Outbox,
    reports: ReportWriter,
    assignments: AssignmentSender,
}

impl Active {
    /// Replaces the heartbeat `current` if the store holds `conditions`, and welcomes the node.
    pub fn acquire(
        cx: &mut Context,
        hello: &Hello,
        signals: &NodeSignals,
        member: Entry,
        conditions: &[Entry],
        current: &Entry,
    ) -> Result<Self, End> {
        let terms = cx.terms(signals);
        let heartbeat = Heartbeat {
            boot_id: hello.identity.boot_id.clone(),
            data_dir_inode: hello.identity.data_dir_inode,
            token: cx.token(),
            ttl: terms.ttl,
            coordinator: cx.coordinator.registered_address().to_owned(),
            address: cx.peer.address.clone(),
            clock_offset_ms: cx.clock_offset_ms,
        };
        let lease = cx.store().acquire_if(conditions, current, encode(&heartbeat), terms.ttl)?;
        let lease = lease.ok_or(LEASE_LOST)?;
        // Earlier connections can no longer write, so this listing stays true.
        let (reports, mut outbox) = (ReportWriter::list(cx)?, Outbox::default());
        let hashes = reports.hashes();
        let has_reports = summarize(&hashes) == hello.reports;
        if !has_reports {
            outbox.queue_inventory(&hashes);
        }
        cx.expect_heartbeats(terms);
        cx.send(&Message::Welcome { terms, has_reports, lease: Some(heartbeat.token.clone()) });
        let now = cx.now();
        Ok(Self {
            member,
            lease,
            heartbeat,
            terms,
            renew_at: now,
            rewrite_at: now,
            verify_at: now + cx.timing().resync,
            seen: signals.clone(),
            probe: None,
            inbox: VecDeque::new(),
            outbox,
            reports,
            assignments: AssignmentSender::new(hello.assignments),
        })
    }

    /// Takes a message from the node. The next [`Self::tick`] acts on it.
    pub fn receive(&mut self, message: Message) -> Result<(), End> {
        match message {
            Message::Ack { count } => self.outbox.acknowledge(count),
            Message::ProbeAck => self.probe.iter_mut().for_each(|probe| probe.1 = true),
            Message::Inventory { .. } | Message::Update(_) => {
                if self.inbox.len() >= limits::CLUSTER_WINDOW_MESSAGES {
                    return Err(End::protocol("too many messages are unacknowledged"));
                }
                self.inbox.push_back(message);
            }
            _ => return Err(End::protocol("a message is unexpected")),
        }
        Ok(())
    }

    /// Does the work that is due, and returns when more is.
    pub fn tick(&mut self, cx: &mut Context, signals: NodeSignals) -> Result<BootInstant, End> {
        if signals.member != self.seen.member && signals.member != self.member {
            self.check_member(cx)?;
        }
        let is_own = signals.holder.as_ref() == Some(&self.heartbeat.token);
        if signals.holder != self.seen.holder && !is_own {
            self.check_lease(cx)?;
        }
        self.seen = signals;
        let rewrite_at = self.rewrite_lease(cx)?;
        let renew_at = self.renew(cx)?;
        self.answer_challenge(cx)?;
        let write_at = self.process_inbox(cx)?;
        self.flush(cx);
        // The leader may assume that a node without a report has never seen its assignments.
        let send_at = match self.reports.has_node_report() {
            true => self.assignments.tick(cx, &self.seen.head, &self.member, &mut self.outbox)?,
            false => None,
        };
        self.flush(cx);
        if cx.now() >= self.verify_at {
            self.check_member(cx)?;
            self.reports.verify(cx, self.seen.instances)?;
            self.verify_at = cx.now() + cx.timing().resync;
        }
        let deadlines = [rewrite_at, renew_at, write_at, send_at];
        Ok(deadlines.into_iter().flatten().fold(self.verify_at, Ord::min))
    }

    fn fence(&self) -> Entry {
        Entry { key: self.lease.key.clone(), value: Some(self.lease.value.clone()) }
    }

    fn check_member(&mut self, cx: &Context) -> Result<(), End> {
        if cx.get(Key::Member)? != self.member {
            self.member = cx.admit()?.ok_or(LEASE_LOST)?;
        }
        Ok(())
    }

    fn check_lease(&mut self, cx: &Context) -> Result<(), End> {
        if cx.get(Key::Heartbeat)? == self.fence() { Ok(()) } else { Err(self.explain_loss(cx)) }
    }

    /// Returns why the session ends after a write or renewal has failed its conditions, so that a
    /// removed node learns the reason.
    fn explain_loss(&mut self, cx: &Context) -> End {
        self.check_member(cx).err().unwrap_or(LEASE_LOST)
    }

    /// Answers the node's heartbeat once the store has renewed the lease. Returns when to try again
    /// if the heartbeat has come too early.
    fn renew(&mut self, cx: &mut Context) -> Result<Option<BootInstant>, End> {
        if !cx.has_heartbeat {
            return Ok(None);
        } else if cx.now() < self.renew_at {
            return Ok(Some(self.renew_at));
        }
        self.renew_at = cx.now() + Millis(self.terms.interval.0 / 4).min(Millis::seconds(1));
        if !cx.store().keep_alive(&self.lease)? {
            return Err(self.explain_loss(cx));
        }
        // etcd also renews a lease whose key was deleted or taken over.
        self.check_lease(cx)?;
        cx.has_heartbeat = false;
        cx.send(&Message::HeartbeatAck);
        Ok(None)
    }

    /// Replaces the lease without a gap if its terms or the node's clock have changed. Returns when
    /// to try again if that must wait.
    fn rewrite_lease(&mut self, cx: &mut Context) -> Result<Option<BootInstant>, End> {
        let terms = cx.terms(&self.seen);
        if terms == self.terms && cx.clock_offset_ms == self.heartbeat.clock_offset_ms {
            return Ok(None);
        } else if cx.now() < self.rewrite_at {
            return Ok(Some(self.rewrite_at));
        }
        let clock_offset_ms = cx.clock_offset_ms;
        let heartbeat = Heartbeat { ttl: terms.ttl, clock_offset_ms, ..self.heartbeat.clone() };
        if heartbeat != self.heartbeat {
            cx.charge_lease()?;
            let (member, value) = (std::slice::from_ref(&self.member), encode(&heartbeat));
            self.lease = match cx.store().acquire_if(member, &self.fence(), value, terms.ttl) {
                Ok(Some(lease)) => lease,
                Ok(None) => return Err(self.explain_loss(cx)),
                // The store is full, so the node could not get a new lease either.
                Err(ClusterStoreError::Rejected(_)) => {
                    self.rewrite_at = cx.now() + cx.timing().resync;
                    return Ok(Some(self.rewrite_at));
                }
                Err(error) => return Err(error.into()),
            };
            self.heartbeat = heartbeat;
        }
        if std::mem::replace(&mut self.terms, terms) != terms {
            cx.expect_heartbeats(terms);
            cx.send(&Message::Terms(terms));
        }
        Ok(None)
    }

    /// Probes the node if another machine challenges its lease, and stores the answer.
    fn answer_challenge(&mut self, cx: &mut Context) -> Result<(), End> {
        let fence = self.fence();
        if let Some((entry, is_answered)) = &mut self.probe
            && std::mem::take(is_answered)
            && let Some(challenge) = decode::<Challenge>(entry)
        {
            let value = encode(&Challenge { answered: true, probe: None, ..challenge });
            cx.store().acquire_if(&[fence], entry, value, challenge_ttl(cx.timing()))?;
        }
        let entry = &self.seen.challenge;
        let is_open = decode::<Challenge>(entry)
            .is_some_and(|it| it.holder == self.heartbeat.token && it.probe.is_some());
        if is_open && self.probe.as_ref().is_none_or(|(probed, _)| probed != entry) {
            self.probe = Some((entry.clone(), false));
            cx.send(&Message::Probe);
        }
        Ok(())
    }

    /// Handles and acknowledges the node's inventories and updates. Returns when to go on if a
    /// write must wait, which in turn makes the node wait.
    fn process_inbox(&mut self, cx: &mut Context) -> Result<Option<BootInstant>, End> {
        let (mut count, mut resume_at) = (0, None);
        while let Some(message) = self.inbox.pop_front() {
            match message {
                Message::Inventory { hashes, is_last } => {
                    self.assignments.on_inventory(hashes, is_last, &mut self.outbox)?;
                }
                Message::Update(update) => {
                    let fences = vec![self.fence(), self.member.clone()];
                    match self.reports.write(cx, &update, fences, self.seen.instances)? {
                        Written::Done => {}
                        Written::Conflict => return Err(self.explain_loss(cx)),
                        Written::NotBefore(at) => {
                            self.inbox.push_front(Message::Update(update));
                            resume_at = Some(at);
                            break;
                        }
                    }
                }
                _ => {}
            }
            count += 1;
        }
        self.inbox.shrink_to_fit();
        if count > 0 {
            cx.send(&Message::Ack { count });
        }
        Ok(resume_at)
    }

    fn flush(&mut self, cx: &mut Context) {
        cx.messages.extend(std::iter::from_fn(|| self.outbox.next_message()));
    }
}
