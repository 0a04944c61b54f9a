//! Decides which of the ioFog Controller's logs and exec sessions the node serves.

use std::collections::BTreeSet;
use std::mem;

use serde_json::Value;

use super::protocol::SyncEffect;
use super::response::parse_uuid;
use crate::domain::ids::Uid;
use crate::limits;
use crate::util::rfc3339;

/// A session that a user of the ioFog Controller has asked for. Its IDs are safe in a URL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Session {
    /// A shell in the container of this microservice.
    Exec(Uid),
    /// A stream of log lines.
    Logs(LogSession),
}

/// A request for a log.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LogSession {
    /// The Controller's ID for the session.
    pub id: Uid,
    /// The log to send.
    pub source: LogSource,
    /// The number of existing lines to send, or `None` for all.
    pub tail: Option<u64>,
    /// Whether to keep sending new lines.
    pub follow: bool,
    /// The time of the earliest line to send, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// The time of the latest line to send, in Unix milliseconds.
    pub until_ms: Option<u64>,
}

/// The writer of a log, with its ID in the ioFog Controller.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogSource {
    /// A microservice.
    Microservice(Uid),
    /// The agent itself.
    Agent(Uid),
}

impl LogSession {
    fn parse(entry: &Value) -> Option<Self> {
        let id = |key: &str| parse_uuid(entry[key].as_str()?);
        let options = &entry["tailConfig"];
        let time_ms = |key: &str| Some(rfc3339::unix_ns(options[key].as_str()?)? / 1_000_000);
        let microservice = id("microserviceUuid").map(LogSource::Microservice);
        Some(Self {
            id: id("sessionId")?,
            source: microservice.or_else(|| id("iofogUuid").map(LogSource::Agent))?,
            tail: options["lines"].as_u64(),
            follow: options["follow"] != false,
            since_ms: time_ms("since"),
            until_ms: time_ms("until"),
        })
    }
}

/// The sessions that were opened and have not ended.
#[derive(Debug, Default)]
pub struct Sessions {
    open: BTreeSet<Session>,
    /// True if a request was skipped, for lack of room or because its session was open. The latter
    /// may be a new request for a shell in the same microservice, which has no ID of its own.
    has_skipped: bool,
}

impl Sessions {
    /// Opens and closes exec sessions according to the entries of the microservice list.
    pub fn on_microservices(&mut self, entries: &[Value], effects: &mut Vec<SyncEffect>) {
        let enabled = entries.iter().filter(|entry| entry["execEnabled"] == true);
        let uids = enabled.filter_map(|entry| parse_uuid(entry["uuid"].as_str()?));
        let listed: Vec<_> = uids.map(Session::Exec).collect();
        self.close_if(|open| matches!(open, Session::Exec(_)) && !listed.contains(open), effects);
        self.open(listed, effects);
    }

    /// Opens and closes logs sessions according to the entries of their list.
    pub fn on_log_sessions(&mut self, entries: &[Value], effects: &mut Vec<SyncEffect>) {
        let parse = |entry: &Value| LogSession::parse(entry).map(Session::Logs);
        let listed: Vec<_> = entries.iter().filter_map(parse).collect();
        self.close_if(|open| matches!(open, Session::Logs(_)) && !listed.contains(open), effects);
        // A session that has been served stays in the list, as `ACTIVE`, until its user leaves.
        let pending = entries.iter().filter(|entry| entry["status"] == "PENDING");
        self.open(pending.filter_map(parse).collect(), effects);
    }

    /// Forgets a session. Returns true if the lists must be read again for a skipped request.
    pub fn on_ended(&mut self, session: &Session) -> bool {
        self.open.remove(session);
        mem::take(&mut self.has_skipped)
    }

    fn close_if(&self, is_unlisted: impl Fn(&Session) -> bool, effects: &mut Vec<SyncEffect>) {
        let unlisted = self.open.iter().filter(|open| is_unlisted(open));
        effects.extend(unlisted.cloned().map(SyncEffect::CloseSession));
    }

    fn open(&mut self, requests: Vec<Session>, effects: &mut Vec<SyncEffect>) {
        for session in requests {
            if self.open.len() < limits::IOFOG_MAX_SESSIONS && self.open.insert(session.clone()) {
                effects.push(SyncEffect::OpenSession(session));
            } else {
                self.has_skipped = true;
            }
        }
    }
}
