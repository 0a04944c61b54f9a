//! The first phase of a session: gets the node its lease, once the node is approved and no other
//! machine holds that lease.
//!
//! A lease under another boot ID belongs either to a clone or to this device before a reboot. The
//! newcomer challenges it, and the holder's session sends its node a probe. An agent process also
//! challenges a lease under its own boot ID that it has never received: either the welcome was
//! lost, or a running virtual machine was copied.

use super::active::Active;
use super::context::{Context, End, decode};
use crate::cluster::coordinator::NodeSignals;
use crate::cluster::protocol::{Hello, Message, WaitReason};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{Challenge, Refusal, RefusalReason};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::{Entry, Transaction, encode};
use crate::domain::ids::Token;
use crate::domain::report::Heartbeat;
use crate::domain::time::{BootInstant, Millis};

/// A node that has sent its hello and has no lease.
pub(super) struct Waiting {
    hello: Hello,
    /// The signals as of the last attempt to get the lease.
    seen: Option<NodeSignals>,
    retry_at: BootInstant,
    /// The reason and the interval that the node was last told.
    told: Option<(WaitReason, Millis)>,
    /// The token of the heartbeat that this session has challenged, and since when.
    challenged: Option<(Token, BootInstant)>,
    /// The token of the heartbeat because of which the node was probed, and whether it answered.
    probed: Option<(Token, bool)>,
}

/// The result of an attempt to get the lease.
enum Attempt {
    Acquired(Box<Active>),
    /// The node must wait for this reason, and the next attempt is due at this time.
    Wait(WaitReason, BootInstant),
}

/// Returns how long a challenge lasts. It outlasts the pause of the refused machine.
pub(super) fn challenge_ttl(timing: &ClusterTiming) -> Millis {
    Millis(2 * timing.refused_retry.0)
}

impl Waiting {
    pub fn new(hello: Hello) -> Self {
        Self {
            hello,
            seen: None,
            retry_at: BootInstant(0),
            told: None,
            challenged: None,
            probed: None,
        }
    }

    pub fn deadline(&self) -> BootInstant {
        self.retry_at
    }

    pub fn on_probe_answered(&mut self) {
        if let Some((_, is_answered @ false)) = &mut self.probed {
            (*is_answered, self.retry_at) = (true, BootInstant(0));
        }
    }

    /// Tries to get the lease if that is due. Returns the next phase if it succeeds.
    pub fn tick(&mut self, cx: &mut Context, signals: &NodeSignals) -> Result<Option<Active>, End> {
        if self.seen.as_ref() != Some(signals) || cx.now() >= self.retry_at {
            let (reason, retry_at) = match self.attempt(cx, signals)? {
                Attempt::Acquired(active) => return Ok(Some(*active)),
                Attempt::Wait(reason, retry_at) => (reason, retry_at),
            };
            (self.seen, self.retry_at) = (Some(signals.clone()), retry_at);
            let terms = cx.terms(signals);
            if self.told.replace((reason, terms.interval)) != Some((reason, terms.interval)) {
                cx.expect_heartbeats(terms);
                cx.send(&Message::Waiting { reason, interval: terms.interval });
            }
        }
        if std::mem::take(&mut cx.has_heartbeat) {
            cx.send(&Message::HeartbeatAck);
        }
        Ok(None)
    }

    fn attempt(&mut self, cx: &mut Context, signals: &NodeSignals) -> Result<Attempt, End> {
        // The quota belongs to the name, so a key that is refused must not be charged to it.
        let member = cx.admit()?;
        if self.seen.is_none() {
            cx.charge_lease()?;
        }
        let Some(member) = member else {
            return Ok(Attempt::Wait(WaitReason::Approval, cx.now() + cx.timing().resync));
        };
        let (current, identity) = (cx.get(Key::Heartbeat)?, &self.hello.identity);
        let has_same_identity = |holder: &Heartbeat| {
            holder.boot_id == identity.boot_id && holder.data_dir_inode == identity.data_dir_inode
        };
        // An undecodable heartbeat is replaced, because no agent wrote it and it may never expire.
        let holder = decode::<Heartbeat>(&current).filter(|holder| {
            let is_unknown = self.hello.last_lease.as_ref().is_some_and(|it| *it != holder.token);
            is_unknown || !has_same_identity(holder)
        });
        let mut conditions = vec![member.clone()];
        if let Some(holder) = holder {
            let is_reboot = holder.boot_id != identity.boot_id
                && identity.earlier_boots.contains(&holder.boot_id);
            let (may_be_own, wait) = (has_same_identity(&holder), cx.timing().challenge_wait);
            if may_be_own && !self.probe(cx, &holder.token) {
                return Ok(Attempt::Wait(WaitReason::Reboot, cx.now() + wait));
            }
            let (challenge, since) = self.challenge(cx, &member, &holder)?;
            let now = cx.now();
            if !is_reboot && !may_be_own {
                return Ok(Attempt::Wait(WaitReason::NameInUse, now + wait));
            } else if now < since + wait {
                return Ok(Attempt::Wait(WaitReason::Reboot, since + wait));
            }
            conditions.push(challenge);
        }
        let active = Active::acquire(cx, &self.hello, signals, member, &conditions, &current)?;
        if let Some((holder, _)) = &self.challenged {
            withdraw_challenge(cx, holder)?;
        }
        Ok(Attempt::Acquired(Box::new(active)))
    }

    /// Returns true once the node has shown that it still uses this connection. A late hello on an
    /// abandoned one would otherwise challenge the node's own newer lease, and look like a clone.
    fn probe(&mut self, cx: &mut Context, holder: &Token) -> bool {
        if self.probed.as_ref().is_none_or(|(token, _)| token != holder) {
            self.probed = Some((holder.clone(), false));
            cx.send(&Message::Probe);
        }
        matches!(self.probed, Some((_, true)))
    }

    /// Makes sure that the store has an open challenge to `holder`, and returns it with the time
    /// at which it began. Fails if the holder has answered.
    fn challenge(
        &mut self,
        cx: &Context,
        member: &Entry,
        holder: &Heartbeat,
    ) -> Result<(Entry, BootInstant), End> {
        let mut entry = cx.get(Key::Challenge)?;
        let stored = decode::<Challenge>(&entry).filter(|it| it.holder == holder.token);
        let mut since = self.challenged.take().filter(|it| it.0 == holder.token).map(|it| it.1);
        if since.is_some() && stored.as_ref().is_some_and(|it| it.probe.is_none()) {
            let message = "another machine with this identity is connected".to_owned();
            return Err(End::Refused(Refusal { reason: RefusalReason::Duplicate, message }));
        }
        if stored.as_ref().is_none_or(|it| it.probe.is_none()) {
            let value = encode(&Challenge {
                holder: holder.token.clone(),
                holder_address: holder.address.clone(),
                newcomer_address: cx.peer.address.clone(),
                answered: stored.is_some_and(|it| it.answered),
                probe: Some(cx.token()),
            });
            cx.charge_lease()?;
            let (conditions, ttl) = (std::slice::from_ref(member), challenge_ttl(cx.timing()));
            let lease = cx.store().acquire_if(conditions, &entry, value, ttl)?;
            entry.value = Some(lease.ok_or(End::Closed("the challenge has changed"))?.value);
            since = None;
        }
        let since = since.unwrap_or_else(|| cx.now());
        self.challenged = Some((holder.token.clone(), since));
        Ok((entry, since))
    }
}

/// Deletes the challenge to a `holder` that has lost the lease.
fn withdraw_challenge(cx: &Context, holder: &Token) -> Result<(), End> {
    let entry = cx.get(Key::Challenge)?;
    if decode::<Challenge>(&entry).is_some_and(|challenge| challenge.holder == *holder) {
        cx.store()
            .commit(&Transaction { writes: vec![entry.deletion()], expected: vec![entry] })?;
    }
    Ok(())
}
