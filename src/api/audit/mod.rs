//! The audit log: who asked for which change, when, and with what result.
//!
//! Every entry goes to a file in the data directory. A coordinator also writes those for cluster
//! routes to the cluster store. Denied requests are limited in rate and kept apart, so that a flood
//! can neither evict the other entries nor wear out the flash.

mod file;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde_json::Value;

use super::auth::permissions::required_role;
use super::backend::role::Role;
use super::http::head::RequestHead;
use super::route::coordinator::ClusterRoute;
use super::route::ui::UiRoute;
use super::route::{Route, StreamingRoute, UnaryRoute};
use super::wire::AuditEntry;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::api_token;
use crate::domain::cluster::membership::TOKEN_PREFIX as JOIN_TOKEN_PREFIX;
use crate::domain::cluster::transaction::encode;
use crate::os::clock;
use crate::util::text::truncate;

/// How many denied requests of one user are recorded per [`DENIAL_PERIOD_MS`].
const DENIALS_PER_PERIOD: u32 = 20;
const DENIAL_PERIOD_MS: u64 = 3_600_000;
/// Fits the longest workload name and its action, even if every byte is percent-encoded.
const MAX_REQUEST_BYTES: usize = 512;
/// The length of a DNS label. Every token is longer.
const MAX_NAME_BYTES: usize = 63;
/// How many changed objects an entry lists.
const MAX_CHANGES: usize = 16;
/// The user of a request that has no known token.
const ANONYMOUS: &str = "anonymous";

/// A part of the audit log, which drops its oldest entries independently of the others.
#[derive(Clone, Copy)]
struct Section {
    name: &'static str,
    /// The size at which the file on the device is rotated.
    file_bytes: u64,
    /// The number of entries in the cluster store.
    cluster_entries: usize,
}

const REQUESTS: Section =
    Section { name: "requests", file_bytes: 256 << 10, cluster_entries: 2_000 };
const DENIED: Section = Section { name: "denied", file_bytes: 32 << 10, cluster_entries: 200 };
const UNKNOWN: Section = Section { name: "anonymous", file_bytes: 32 << 10, cluster_entries: 200 };

/// The agent's audit log.
pub struct AuditLog {
    /// Locked while a file is read or written.
    directory: Mutex<PathBuf>,
    coordinator: Option<Coordinator>,
    denials: Mutex<BTreeMap<String, DenialBudget>>,
}

/// Counts one user's denied requests.
#[derive(Default)]
struct DenialBudget {
    /// When the current period ends, on the boot clock.
    until_ms: u64,
    recorded: u32,
    skipped: u64,
}

impl DenialBudget {
    /// Returns `None` if a denial at `now_ms` exceeds the budget, and otherwise the number of those
    /// that were skipped before it.
    fn spend(&mut self, now_ms: u64) -> Option<u64> {
        if now_ms >= self.until_ms {
            (self.until_ms, self.recorded) = (now_ms + DENIAL_PERIOD_MS, 0);
        }
        if self.recorded == DENIALS_PER_PERIOD {
            self.skipped += 1;
            return None;
        }
        self.recorded += 1;
        Some(std::mem::take(&mut self.skipped))
    }
}

/// A request whose result is not known yet.
pub struct Attempt {
    entry: AuditEntry,
    is_change: bool,
    is_for_cluster: bool,
}

impl Attempt {
    /// Describes a request from the address `client`. `user` is `None` for an unknown client.
    pub fn new(
        head: &RequestHead,
        route: Option<&Route>,
        client: &str,
        user: Option<String>,
    ) -> Self {
        // A query that no route accepts may be a secret.
        let query = head.target.find('?').filter(|_| route.is_none());
        let target = &head.target[..query.unwrap_or(head.target.len())];
        let request = format!("{} {}", head.method, mask_tokens(target));
        let entry = AuditEntry {
            at: clock::wall_ms(),
            user: user.unwrap_or_else(|| ANONYMOUS.to_owned()),
            client: client.to_owned(),
            request: truncate(&request, MAX_REQUEST_BYTES).to_owned(),
            ..AuditEntry::default()
        };
        let is_for_cluster = matches!(
            route,
            Some(Route::Unary(UnaryRoute::Coordinator(_)))
                | Some(Route::Streaming(StreamingRoute::CoordinatorStream(_)))
        );
        Self {
            entry,
            is_change: head.method != "GET" && route.is_some_and(is_change),
            is_for_cluster,
        }
    }
}

/// Hides each token that was given in place of its name. A name that only begins like a token
/// stays, or it would hide what was done to its workload.
fn mask_tokens(target: &str) -> String {
    const DELIMITERS: [char; 5] = ['/', '?', '&', '=', '%'];
    let mask = |part: &str| {
        let text = part.trim_end_matches(DELIMITERS);
        let start = [api_token::PREFIX, JOIN_TOKEN_PREFIX].iter().find_map(|it| text.find(it));
        match start.filter(|start| text.len() - start > MAX_NAME_BYTES) {
            Some(start) => format!("{}***{}", &text[..start], &part[text.len()..]),
            None => part.to_owned(),
        }
    };
    target.split_inclusive(DELIMITERS).map(mask).collect()
}

/// Returns true if a `POST` or `DELETE` of `route` is recorded even if it is allowed.
fn is_change(route: &Route) -> bool {
    match route {
        Route::Unary(UnaryRoute::Apply(options))
        | Route::Unary(UnaryRoute::Coordinator(ClusterRoute::Apply { options, .. })) => {
            !options.dry_run
        }
        Route::Ui(UiRoute::Connect(_)) => false,
        route => required_role(route) > Role::ReadOnly,
    }
}

/// An entry that is due to be written.
pub struct Record {
    attempt: Attempt,
    section: Section,
}

impl AuditLog {
    pub fn new(data_dir: &Path, coordinator: Option<Coordinator>) -> Self {
        let directory = Mutex::new(data_dir.join("audit"));
        Self { directory, coordinator, denials: Mutex::default() }
    }

    /// Returns the record of an attempt that got a response with this `status` and `body`, or
    /// `None` if it is not recorded. Never blocks.
    pub fn record_of(&self, mut attempt: Attempt, status: u16, body: &[u8]) -> Option<Record> {
        let entry = &mut attempt.entry;
        entry.status = status;
        let section = if matches!(status, 401 | 403) {
            let mut denials = self.denials.lock();
            entry.skipped =
                denials.entry(entry.user.clone()).or_default().spend(clock::boot_ms())?;
            if entry.user == ANONYMOUS { UNKNOWN } else { DENIED }
        } else if attempt.is_change {
            entry.changes = changes(body);
            REQUESTS
        } else {
            return None;
        };
        Some(Record { attempt, section })
    }

    /// Writes a record. A failure is only logged, because the request has already taken effect, and
    /// a full disk must not keep an admin from repairing the device.
    pub fn write(&self, Record { attempt, section }: Record) {
        let Attempt { mut entry, is_for_cluster, .. } = attempt;
        let directory = self.directory.lock();
        if let Err(error) = file::append(&section.path(&directory), section.file_bytes, &entry) {
            log::warn!("failed to add to the audit log in {}: {error}", directory.display());
        }
        drop(directory);
        if let Some(coordinator) = self.coordinator.as_ref().filter(|_| is_for_cluster) {
            entry.coordinator = coordinator.status().address;
            let Section { name, cluster_entries, .. } = section;
            if let Err(error) = coordinator.append_audit(name, cluster_entries, encode(&entry)) {
                log::warn!("cluster: an audit entry is only in this agent's log: {error}");
            }
        }
    }

    /// Returns the entries on this device, oldest first.
    pub fn read(&self) -> io::Result<Vec<AuditEntry>> {
        let (directory, mut entries) = (self.directory.lock(), Vec::new());
        for section in [REQUESTS, DENIED, UNKNOWN] {
            entries.extend(file::read(&section.path(&directory))?);
        }
        entries.sort_by_key(|entry| entry.at);
        Ok(entries)
    }
}

impl Section {
    fn path(self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.log", self.name))
    }
}

/// Records one admitted request, just before its response begins.
pub struct Recorder<'a> {
    log: &'a AuditLog,
    attempt: Mutex<Option<Attempt>>,
}

impl<'a> Recorder<'a> {
    pub fn new(log: &'a AuditLog, attempt: Attempt) -> Self {
        Self { log, attempt: Mutex::new(Some(attempt)) }
    }

    /// Records the response. Only the first call has an effect.
    pub fn finish(&self, status: u16, body: &[u8]) {
        let attempt = self.attempt.lock().take();
        if let Some(record) = attempt.and_then(|it| self.log.record_of(it, status, body)) {
            self.log.write(record);
        }
    }

    /// Like [`Self::finish`], for a serialized response.
    pub fn finish_raw(&self, response: &[u8]) {
        let mut headers = [httparse::EMPTY_HEADER; 32];
        let mut head = httparse::Response::new(&mut headers);
        let body = match head.parse(response) {
            Ok(httparse::Status::Complete(length)) => &response[length..],
            _ => &[],
        };
        self.finish(head.code.unwrap_or_default(), body);
    }
}

/// Returns the objects that the response to a deploy lists as changed, because its URL names none.
fn changes(body: &[u8]) -> Vec<String> {
    let Ok(Value::Object(lists)) = serde_json::from_slice(body) else { return Vec::new() };
    let mut changes = Vec::new();
    for (kind, list) in &lists {
        changes.extend(list.as_array().into_iter().flatten().filter_map(|item| {
            let change = item["change"].as_str().filter(|change| *change != "unchanged")?;
            let name = item["key"].as_str().or(item["name"].as_str())?;
            Some(if kind == "items" {
                format!("{name} {change}")
            } else {
                format!("{kind}/{name} {change}")
            })
        }));
    }
    if changes.len() > MAX_CHANGES {
        let more = changes.split_off(MAX_CHANGES).len();
        changes.push(format!("{more} more"));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::http::head;
    use crate::api::route::parse::parse_route;

    fn attempt(line: &str, user: Option<&str>) -> Attempt {
        let text = format!("{line} HTTP/1.1\r\nHost: x\r\n\r\n");
        let (head, _) = head::parse(text.as_bytes()).unwrap().unwrap();
        let route = parse_route(&head.method, &head.target).ok();
        Attempt::new(&head, route.as_ref(), "socket", user.map(str::to_owned))
    }

    #[test]
    fn changes_backups_and_exec_are_recorded_but_reads_and_dry_runs_are_not() {
        for (line, is_recorded) in [
            ("POST /v1/ms/web/stop", true),
            ("POST /v1/ms/web/exec/sessions", true),
            ("POST /v1/cluster/backup", true),
            ("POST /v1/cluster/deploy/microservices:apply", true),
            ("POST /v1/cluster/deploy/microservices:apply?dryRun", false),
            ("GET /v1/ms/web/logs", false),
            ("POST /ui/session", false),
            ("POST /v1/nothing", false),
        ] {
            assert_eq!(attempt(line, None).is_change, is_recorded, "{line}");
        }
    }

    #[test]
    fn misplaced_tokens_are_left_out() {
        for start in [
            "GET /v1/ms?token=",
            "DELETE /v1/cluster/tokens/bargee1-",
            "DELETE /v1/cluster/api-tokens/bargeeapi1-",
        ] {
            let line = format!("{start}{}", "secret".repeat(10));
            assert!(!attempt(&line, None).entry.request.contains("secret"), "{line}");
        }
    }

    #[test]
    fn workload_name_cannot_hide_the_action() {
        let longest = "%61".repeat(MAX_NAME_BYTES);
        for name in ["bargee1-shop%2Fweb", &format!("{longest}%2F{longest}")] {
            let line = format!("POST /v1/cluster/ms/{name}/exec/sessions");
            assert_eq!(attempt(&line, None).entry.request, line);
        }
    }

    #[test]
    fn anonymous_flood_does_not_hide_the_denials_of_others() {
        let log = AuditLog::new(Path::new("/unused"), None);
        let deny = |user| log.record_of(attempt("GET /v1/ms", user), 401, b"");
        assert_eq!((0..1_000).filter_map(|_| deny(None)).count(), DENIALS_PER_PERIOD as usize);
        assert_eq!(deny(Some("token:alice")).unwrap().section.name, DENIED.name);
        let mut denials = log.denials.lock();
        let next_period = clock::boot_ms() + DENIAL_PERIOD_MS;
        assert_eq!(denials.get_mut(ANONYMOUS).unwrap().spend(next_period), Some(980));
    }
}
