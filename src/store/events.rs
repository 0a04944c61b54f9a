//! Persists recent workload state transitions, so that users can see what happened before a
//! restart. Transitions are added to commits that happen anyway, and a failure to write them never
//! fails a commit.

use std::collections::VecDeque;
use std::sync::Arc;

use rusqlite::{Connection, params};
use serde::{Deserialize, Serialize};

use super::Store;
use super::checksum::Checksum;
use super::database::{get_meta, put_meta, text};
use crate::domain::ids::{BootId, ContainerId, Uid};
use crate::domain::message::Message;
use crate::domain::runtime::Health;
use crate::domain::status::{PullTraffic, State, Transition, TransitionReason};
use crate::domain::time::BootInstant;
use crate::limits::{TRANSITION_BLOCK, TRANSITIONS_KEPT, TRANSITIONS_SPARE};
use crate::store::rows::meta::Meta;

/// A workload's state transition with its sequence number.
pub type NumberedTransition = (u64, Arc<Transition>);

/// State transitions that have not been written to the database yet.
#[derive(Debug, Default)]
pub(super) struct EventBuffer {
    pending: VecDeque<NumberedTransition>,
    /// The highest sequence number assigned to a workload state transition so far.
    last: u64,
    /// The upper bound on the sequence numbers of workload state transitions, as stored in the
    /// database.
    high_water_mark: u64,
    /// True after a failure to write workload state transitions. The store then stops adding
    /// transitions to other database commits, so that they cannot make those commits fail.
    is_suspended: bool,
}

impl Store {
    /// Loads the stored workload state transitions, oldest first, and the sequence number after
    /// which numbering continues.
    ///
    /// The store reserves sequence numbers in blocks before using them, so no number that an API
    /// client has seen is reused. This call reserves the next block, which costs one disk sync.
    pub fn load_events(&mut self) -> (Vec<NumberedTransition>, u64) {
        let Some(connection) = &self.connection else { return (Vec::new(), 0) };
        let kept = read(connection).unwrap_or_default();
        let mark = get_meta(connection, Meta::LastEvent).ok().flatten();
        self.events.high_water_mark = mark.and_then(|mark| mark.parse().ok()).unwrap_or(0);
        self.events.last = kept.last().map_or(0, |(seq, _)| *seq).max(self.events.high_water_mark);
        self.flush_events(false);
        (kept, self.events.last)
    }

    /// Returns the sequence number of the latest workload state transition passed to the store.
    pub fn last_event(&self) -> u64 {
        self.events.last
    }

    /// Queues workload state transitions to be written with the next database commit.
    pub fn queue_events(&mut self, events: Vec<NumberedTransition>) {
        let EventBuffer { pending, last, .. } = &mut self.events;
        *last = events.last().map_or(*last, |(seq, _)| *seq);
        pending.extend(events);
        pending.drain(..pending.len().saturating_sub(TRANSITIONS_KEPT));
    }

    /// Returns true if a queued workload state transition justifies a disk sync of its own.
    /// Transitions that only record the state found at agent startup do not.
    pub fn has_events_to_flush(&self) -> bool {
        let mut pending = self.events.pending.iter();
        pending.any(|(_, transition)| transition.reason != TransitionReason::AgentStart)
    }

    /// Writes the queued workload state transitions to the database, ignoring failures. Pass
    /// `is_final` at shutdown to release the sequence numbers reserved in advance, so that the next
    /// agent process continues without a gap.
    pub fn flush_events(&mut self, is_final: bool) {
        let Some(connection) = &mut self.connection else { return };
        if !self.reserve.exists() {
            // The disk is nearly full, so drop the queued workload state transitions and leave the
            // space for the journal of in-flight operations. The highest reserved sequence number
            // is still updated, which needs no extra space.
            self.events.pending.clear();
        }
        let mark = if is_final { self.events.last } else { self.events.next_mark() };
        let written = connection.transaction().and_then(|transaction| {
            self.events.write(&transaction, mark)?;
            transaction.commit()
        });
        self.events.on_write_finished(written.ok().map(|()| mark));
    }
}

impl EventBuffer {
    /// Adds the queued workload state transitions to a database transaction that is already open
    /// for other changes. If they were written, returns the highest sequence number now reserved
    /// for transitions.
    pub(super) fn write_with_commit(
        &self,
        connection: &Connection,
    ) -> rusqlite::Result<Option<u64>> {
        if self.is_suspended || self.pending.is_empty() {
            return Ok(None);
        }
        let mark = self.next_mark();
        match self.write(connection, mark) {
            Ok(()) => Ok(Some(mark)),
            // Writing the workload state transitions failed and SQLite rolled back the whole
            // transaction, so the other writes in that transaction must be reported as failed too.
            Err(error) if connection.is_autocommit() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Records whether the queued workload state transitions were written to the database. `mark`
    /// is the highest reserved sequence number that was stored, or `None` if the write failed.
    /// After a failure, the store stops adding transitions to other commits until a separate write
    /// of them succeeds.
    pub(super) fn on_write_finished(&mut self, mark: Option<u64>) {
        self.is_suspended = mark.is_none();
        if let Some(mark) = mark {
            self.pending = VecDeque::new();
            self.high_water_mark = mark;
        }
    }

    fn next_mark(&self) -> u64 {
        let is_ahead = self.high_water_mark > self.last + TRANSITION_BLOCK / 2;
        if is_ahead { self.high_water_mark } else { self.last + TRANSITION_BLOCK }
    }

    fn write(&self, connection: &Connection, mark: u64) -> rusqlite::Result<()> {
        let mut insert = connection.prepare("INSERT OR REPLACE INTO events VALUES (?1, ?2, ?3)")?;
        for (seq, transition) in &self.pending {
            let body = serde_json::to_string(&Row::from_transition(transition)).unwrap_or_default();
            insert.execute(params![seq.cast_signed(), body, sum(*seq, &body)])?;
        }
        let trim = format!(
            "DELETE FROM events WHERE (SELECT count(*) FROM events) > {} AND seq <=
                 (SELECT seq FROM events ORDER BY seq DESC LIMIT 1 OFFSET {TRANSITIONS_KEPT})",
            TRANSITIONS_KEPT + TRANSITIONS_SPARE
        );
        connection.execute(&trim, [])?;
        if mark != self.high_water_mark {
            put_meta(connection, Meta::LastEvent, &mark.to_string())?;
        }
        Ok(())
    }
}

fn sum(seq: u64, body: &str) -> String {
    Checksum::of(&[&seq.to_be_bytes(), body.as_bytes()])
}

/// Reads the most recent workload state transitions, oldest first, skipping rows that are corrupt
/// or cannot be parsed.
fn read(connection: &Connection) -> rusqlite::Result<Vec<NumberedTransition>> {
    let sql =
        format!("SELECT seq, body, sum FROM events ORDER BY seq DESC LIMIT {TRANSITIONS_KEPT}");
    let mut statement = connection.prepare(&sql)?;
    let (mut rows, mut kept) = (statement.query([])?, Vec::new());
    while let Some(row) = rows.next()? {
        let (seq, body) = (row.get::<_, i64>(0)?.cast_unsigned(), text(row, 1)?);
        if text(row, 2)? == sum(seq, &body) {
            let transition = serde_json::from_str(&body).ok().and_then(Row::into_transition);
            kept.extend(transition.map(|transition| (seq, Arc::new(transition))));
        }
    }
    kept.reverse();
    Ok(kept)
}

/// The stored form of a state transition. Absent values are empty strings.
#[derive(Serialize, Deserialize)]
struct Row {
    at: u64,
    tick: u64,
    boot: String,
    cause: TransitionReason,
    uid: String,
    key: String,
    generation: u64,
    from: String,
    to: String,
    health: String,
    info: String,
    container: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<i32>,
    /// The bytes that a pull downloaded and saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    traffic: Option<(u64, u64)>,
}

impl Row {
    fn from_transition(transition: &Transition) -> Self {
        let PullTraffic { downloaded_bytes, saved_bytes } = transition.traffic;
        Self {
            at: transition.at_ms,
            tick: transition.at.0,
            boot: transition.boot.to_string(),
            cause: transition.reason,
            uid: transition.uid.to_string(),
            key: transition.key.clone(),
            generation: transition.generation,
            from: transition.from.map(State::text).unwrap_or_default(),
            to: transition.to.text(),
            health: transition.health.map(Health::as_str).unwrap_or_default().to_owned(),
            info: transition.message.full().to_owned(),
            container: transition.container.as_ref().map(ToString::to_string).unwrap_or_default(),
            code: transition.exit_code,
            traffic: Some((downloaded_bytes, saved_bytes)).filter(|bytes| *bytes != (0, 0)),
        }
    }

    fn into_transition(self) -> Option<Transition> {
        let state = |text: &str| State::ALL.into_iter().find(|state| state.text() == text);
        let (downloaded_bytes, saved_bytes) = self.traffic.unwrap_or_default();
        Some(Transition {
            at_ms: self.at,
            at: BootInstant(self.tick),
            boot: BootId::new(self.boot),
            reason: self.cause,
            uid: Uid::new(self.uid),
            key: self.key,
            generation: self.generation,
            from: state(&self.from),
            to: state(&self.to)?,
            health: Health::parse(&self.health),
            message: Message::from_stored(self.info),
            exit_code: self.code,
            container: Some(self.container).filter(|id| !id.is_empty()).map(ContainerId::new),
            traffic: PullTraffic { downloaded_bytes, saved_bytes },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_probe_output_is_sensitive_and_written_back_unchanged() {
        let stored = serde_json::json!({
            "at": 1, "tick": 2, "boot": "b", "cause": "declared", "uid": "u", "key": "a/b",
            "generation": 3, "from": "", "to": "Running(Ok)", "health": "unhealthy",
            "info": "unhealthy: exitCode=1 output=secret", "container": "c",
        });
        let transition = Row::deserialize(&stored).unwrap().into_transition().unwrap();
        assert_eq!(transition.reason, TransitionReason::SpecChanged);
        assert_eq!(transition.message.redacted(), "unhealthy: exitCode=1");
        assert_eq!(serde_json::to_value(Row::from_transition(&transition)).unwrap(), stored);

        let traffic = PullTraffic { downloaded_bytes: 1, saved_bytes: 2 };
        let written = Transition { traffic, exit_code: Some(3), ..transition };
        let row = serde_json::to_value(Row::from_transition(&written));
        let read = Row::deserialize(row.unwrap()).unwrap().into_transition().unwrap();
        assert_eq!(read, written);
    }
}
