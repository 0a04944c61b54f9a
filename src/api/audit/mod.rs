//! The audit log: who asked for which change, when, and with what result.
//!
//! Every entry goes to a file in the data directory. A coordinator also writes those for cluster
//! routes to the cluster store. Each user's entries are bounded separately, so a flood pushes out
//! its sender's own. Denied requests are also limited in rate, because anyone can send them.

mod file;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

use super::auth::permissions::required_role;
use super::backend::role::Role;
use super::http::head::RequestHead;
use super::http::query;
use super::route::coordinator::{ClusterRoute, ClusterStream};
use super::route::ui::UiRoute;
use super::route::{Route, StreamingRoute, UnaryRoute};
use super::wire::AuditEntry;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::api_token;
use crate::domain::cluster::membership::TOKEN_PREFIX as JOIN_TOKEN_PREFIX;
use crate::domain::cluster::transaction::encode;
use crate::os::clock;
use crate::util::text::{tail, truncate};

/// How many denied requests of one user are recorded per [`DENIAL_PERIOD_MS`].
const DENIALS_PER_PERIOD: u32 = 20;
const DENIAL_PERIOD_MS: u64 = 3_600_000;
/// The bound on a URL that matches no route.
const MAX_UNKNOWN_PATH_BYTES: usize = 256;
/// The bound on a segment of a path or a value of a query. Fits the longest `application%2Fname`.
const MAX_PART_BYTES: usize = 144;
/// The bounds on the entries of all users together.
const DIRECTORY_BYTES: u64 = 4 << 20;
const CLUSTER_ENTRIES: usize = 5_000;
/// The length of a DNS label. Every token is longer.
const MAX_NAME_BYTES: usize = 63;
/// How many changed objects an entry lists.
const MAX_CHANGES: usize = 16;
/// The user of a request that has no known token.
const ANONYMOUS: &str = "anonymous";

/// A part of one user's audit log, which drops its oldest entries independently of the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Section {
    name: &'static str,
    /// The size at which the file on the device is rotated.
    file_bytes: u64,
    /// The number of entries in the cluster store.
    cluster_entries: usize,
}

const CHANGES: Section = Section { name: "changes", file_bytes: 128 << 10, cluster_entries: 1_000 };
/// The requests that read a container's output.
const READS: Section = Section { name: "reads", file_bytes: 32 << 10, cluster_entries: 200 };
/// The dry runs of deploys, which tell whether a secret has a guessed value.
const DRY_RUNS: Section = Section { name: "dry-runs", ..READS };
const DENIED: Section = Section { name: "denied", ..READS };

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
    /// Where the request is recorded if it is allowed.
    section: Option<Section>,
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
        let target = route.and_then(|_| normalize(&head.target)).unwrap_or_else(|| {
            // A query that no route accepts may be a secret.
            let path = mask_tokens(head.target.split('?').next().unwrap_or_default());
            truncate(&path, MAX_UNKNOWN_PATH_BYTES).to_owned()
        });
        let entry = AuditEntry {
            at: clock::wall_ms(),
            user: user.unwrap_or_else(|| ANONYMOUS.to_owned()),
            client: client.to_owned(),
            request: format!("{} {target}", truncate(&head.method, MAX_PART_BYTES)),
            ..AuditEntry::default()
        };
        let is_for_cluster = matches!(
            route,
            Some(Route::Unary(UnaryRoute::Coordinator(_)))
                | Some(Route::Streaming(StreamingRoute::CoordinatorStream(_)))
        );
        let section = route.and_then(|route| section_of(&head.method, route));
        Self { entry, section, is_for_cluster }
    }
}

/// Returns the URL of a valid route without needless escapes and separators. Each part is shortened
/// on its own, so that padding one cannot hide another.
fn normalize(target: &str) -> Option<String> {
    const RESERVED: &AsciiSet =
        &CONTROLS.add(b' ').add(b'%').add(b'/').add(b'?').add(b'&').add(b'+').add(b'#');
    let shorten = |part: &String| {
        let part = mask_tokens(&utf8_percent_encode(part, RESERVED).to_string());
        if part.len() <= MAX_PART_BYTES {
            return part;
        }
        // The end stays, because a number can be padded with leading zeros.
        format!("{}...{}", truncate(&part, MAX_PART_BYTES / 2), tail(&part, MAX_PART_BYTES / 2))
    };
    let (segments, query) = query::split(target).ok()?;
    let mut url = format!("/{}", segments.iter().map(shorten).collect::<Vec<_>>().join("/"));
    for (index, (name, value)) in query.into_remaining().iter().enumerate() {
        let (start, equals) =
            (if index == 0 { "?" } else { "&" }, if value.is_empty() { "" } else { "=" });
        url.extend([start, name.as_str(), equals, shorten(value).as_str()]);
    }
    Some(url)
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

/// Returns the section for a request that is allowed, or `None` if it is not recorded.
fn section_of(method: &str, route: &Route) -> Option<Section> {
    use StreamingRoute::{CombinedLogs, CoordinatorStream, Logs, Output};
    match route {
        Route::Unary(UnaryRoute::Apply(options))
        | Route::Unary(UnaryRoute::Coordinator(ClusterRoute::Apply { options, .. }))
            if options.dry_run =>
        {
            Some(DRY_RUNS)
        }
        Route::Streaming(Logs(_) | CombinedLogs(_) | Output { .. })
        | Route::Streaming(CoordinatorStream(
            ClusterStream::Logs(..) | ClusterStream::Output { .. },
        )) => Some(READS),
        Route::Ui(UiRoute::Connect(_)) => None,
        route => (method != "GET" && required_role(route) > Role::ReadOnly).then_some(CHANGES),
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
            DENIED
        } else {
            attempt.section?
        };
        entry.changes = changes(body, section == DRY_RUNS);
        Some(Record { attempt, section })
    }

    /// Writes a record. A failure is only logged, because the request has already taken effect, and
    /// a full disk must not keep an admin from repairing the device.
    pub fn write(&self, Record { attempt, section }: Record) {
        let Attempt { mut entry, is_for_cluster, .. } = attempt;
        let name = format!("{}.{}", section.name, entry.user.replace(':', "-"));
        let directory = self.directory.lock();
        let path = directory.join(format!("{name}.log"));
        let written = file::append(&path, section.file_bytes, &entry);
        if let Err(error) = written.and_then(|()| file::trim(&directory, DIRECTORY_BYTES, &path)) {
            log::warn!("failed to add to the audit log in {}: {error}", directory.display());
        }
        drop(directory);
        if let Some(coordinator) = self.coordinator.as_ref().filter(|_| is_for_cluster) {
            entry.coordinator = coordinator.status().address;
            let (kept, entry) = (section.cluster_entries, encode(&entry));
            if let Err(error) = coordinator.append_audit(&name, kept, CLUSTER_ENTRIES, entry) {
                log::warn!("cluster: an audit entry is only in this agent's log: {error}");
            }
        }
    }

    /// Returns the entries on this device, oldest first.
    pub fn read(&self) -> io::Result<Vec<AuditEntry>> {
        let mut entries = file::read(&self.directory.lock())?;
        entries.sort_by_key(|entry| entry.at);
        Ok(entries)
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

/// Returns the objects that a deploy has changed, or the settings that a request has given to
/// nodes, because their URLs name neither. For a dry run, returns the secrets that it has compared.
fn changes(body: &[u8], is_dry_run: bool) -> Vec<String> {
    let Ok(Value::Object(lists)) = serde_json::from_slice(body) else { return Vec::new() };
    let mut changes = Vec::new();
    for (kind, list) in &lists {
        changes.extend(list.as_array().into_iter().flatten().filter_map(|item| {
            if kind == "settings" {
                return Some(truncate(item.as_str()?, MAX_PART_BYTES).to_owned());
            }
            let change = match is_dry_run {
                true => (kind == "secrets").then_some("compared")?,
                false => item["change"].as_str().filter(|change| *change != "unchanged")?,
            };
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
    fn changes_dry_runs_and_reads_of_output_are_recorded() {
        for (line, section) in [
            ("POST /v1/ms/web/stop", Some(CHANGES)),
            ("POST /v1/ms/web/exec/sessions", Some(CHANGES)),
            ("POST /v1/cluster/backup", Some(CHANGES)),
            ("POST /v1/cluster/deploy/microservices:apply", Some(CHANGES)),
            ("POST /v1/cluster/deploy/microservices:apply?dryRun", Some(DRY_RUNS)),
            ("GET /v1/ms/web/logs", Some(READS)),
            ("GET /v1/cluster/ms/web/output", Some(READS)),
            ("GET /v1/ms/web", None),
            ("POST /ui/session", None),
            ("POST /v1/nothing", None),
        ] {
            assert_eq!(attempt(line, None).section, section, "{line}");
        }
    }

    #[test]
    fn dry_run_lists_the_secrets_that_it_compared_and_no_changes() {
        let body = br#"{"items": [{"key": "shop/web", "change": "replaced"}],
                        "secrets": [{"name": "shop/pw", "change": "unchanged"}]}"#;
        let log = AuditLog::new(Path::new("/unused"), None);
        let diff = attempt("POST /v1/cluster/deploy/microservices:apply?dryRun", None);
        let changes = log.record_of(diff, 200, body).unwrap().attempt.entry.changes;
        assert_eq!(changes, ["secrets/shop/pw compared"]);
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
    fn padding_hides_neither_the_action_nor_the_options() {
        let recorded = |line: String| attempt(&line, None).entry.request;
        let [longest, escaped] = ["a", "%61"].map(|letter| letter.repeat(MAX_NAME_BYTES));
        for (sent, name) in [("bargee1-shop", "bargee1-shop"), (&*escaped, &*longest)] {
            let padding = "&".repeat(2_000);
            assert_eq!(
                recorded(format!("DELETE /v1/cluster/ms/{sent}%2F{escaped}?{padding}%66orce")),
                format!("DELETE /v1/cluster/ms/{name}%2F{longest}?force")
            );
        }
        let zeros = "0".repeat(2_000);
        let undo = recorded(format!("POST /v1/cluster/ms/a/rollout:undo?to={zeros}7&allowRemoval"));
        assert!(undo.ends_with("07&allowRemoval") && undo.len() < 256, "{undo}");
    }

    #[test]
    fn flood_of_changes_pushes_out_only_its_senders_entries() {
        let directory = tempfile::tempdir().unwrap();
        let log = AuditLog::new(directory.path(), None);
        let line = format!("POST /v1/ms/{}/stop", "a".repeat(MAX_PART_BYTES));
        let stop = |user| log.write(log.record_of(attempt(&line, Some(user)), 200, b"").unwrap());
        stop("token:alice");
        (0..2_000).for_each(|_| stop("token:mallory"));
        let entries = log.read().unwrap();
        assert!(entries.len() < 2_000 && entries.iter().any(|it| it.user == "token:alice"));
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
