//! Tests the manifests directory reader against a real directory and a fake clock.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::symlink;

use super::*;
use crate::domain::protocol::DirectoryListing;
use crate::os::directory_watch::Change;
use crate::os::mount::{reports_all_changes, source};
use crate::os::writable_mounts::WritableMounts;

const DEBOUNCE_MS: u64 = limits::MANIFEST_DEBOUNCE_MS;

fn test_parser() -> reader::ManifestParser {
    Box::new(|files| crate::manifest::parse(files, None))
}

struct Fixture {
    temp_dir: tempfile::TempDir,
    reader: Reader,
    watch: DirectoryWatch,
    _stop: PipeWriter,
    now: u64,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("m")).unwrap();
        let (watch, stop) = DirectoryWatch::new().unwrap();
        let reader = Reader::new(&directory.path().join("m"), test_parser());
        Self { temp_dir: directory, reader, watch, _stop: stop, now: 1_000_000 }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.temp_dir.path().join("m").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        File::create(self.path(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }

    fn scan(&mut self) -> ScanResult {
        self.reader.scan(&mut self.watch, self.now)
    }

    fn scan_after(&mut self, ms: u64) -> DirectoryListing {
        self.now += ms;
        match self.scan() {
            ScanResult::Present(listing) => listing,
            other => panic!("{other:?}"),
        }
    }

    /// Advances the clock by `ms`, scans the manifests directory, and describes each file as
    /// `name:state`. The state is `...` while changing, the workload names if valid, or `!` and a
    /// line number if invalid.
    fn describe_after(&mut self, ms: u64) -> String {
        let listing = self.scan_after(ms);
        let files = listing.files.iter().map(|(name, content)| match content {
            FileState::Changing => format!("{name}:..."),
            FileState::Valid(contents) => {
                let names = contents.workloads.iter().map(|workload| workload.key.name.to_string());
                format!("{name}:{}", names.collect::<Vec<_>>().join("+"))
            }
            FileState::Invalid(errors) => format!("{name}:!{}", errors[0].line),
        });
        files.collect::<Vec<_>>().join(" ")
    }
}

fn manifest(name: &str) -> String {
    format!(
        "---\napiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: {name}}}\n\
         spec: {{image: i}}\n"
    )
}

#[test]
fn reads_file_only_after_debounce_following_each_change() {
    let mut fixture = Fixture::new();
    fixture.write("a.yaml", &manifest("web"));
    assert_eq!(fixture.describe_after(0), "a.yaml:...");
    assert_eq!(fixture.reader.next_debounce_deadline(fixture.now), Some(fixture.now + DEBOUNCE_MS));
    assert_eq!(fixture.describe_after(DEBOUNCE_MS - 1), "a.yaml:...");
    assert_eq!(fixture.describe_after(1), "a.yaml:web");
    assert_eq!(fixture.reader.next_debounce_deadline(fixture.now), None);
    fixture.write("a.yaml", &(manifest("web") + &manifest("db")));
    assert_eq!(fixture.describe_after(60_000), "a.yaml:...");
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:web+db");
    fixture.write("a.yaml", "kind: Workload\n--- ]\n");
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:!1");
}

#[test]
fn invalid_file_is_parsed_again_only_on_request() {
    let (mut fixture, is_first_parse) = (Fixture::new(), std::cell::Cell::new(true));
    let parser: reader::ManifestParser = Box::new(move |files| {
        crate::manifest::parse(if is_first_parse.replace(false) { &[] } else { files }, None)
    });
    fixture.reader = Reader::new(&fixture.path(""), parser);
    fixture.write("a.yaml", &manifest("web"));
    fixture.scan();
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:!0");
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:!0");
    fixture.reader.retry_invalid_files();
    assert_eq!(fixture.describe_after(0), "a.yaml:web");
}

#[test]
fn file_with_a_control_plane_is_invalid() {
    let mut fixture = Fixture::new();
    let control_plane = "---\napiVersion: bargee/v1\nkind: ControlPlane\nmetadata: {name: pot}\n\
        spec: {controller: {image: i}, \
        auth: {mode: external, issuerUrl: u, client: {id: a, secret: b}}}\n";
    fixture.write("a.yaml", &(manifest("web") + control_plane));
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:!8");
}

#[test]
fn does_not_read_file_that_is_open_for_writing() {
    let mut fixture = Fixture::new();
    fixture.scan_after(0);
    fixture.write("a.yaml", &manifest("web"));
    fixture.reader.record_changes(&[Change::Written("a.yaml".to_owned())], fixture.now);
    assert_eq!(fixture.describe_after(0), "a.yaml:...");
    assert_eq!(fixture.describe_after(limits::MANIFEST_WRITING_MS - 1), "a.yaml:...");
    fixture.reader.record_changes(&[Change::Closed("a.yaml".to_owned())], fixture.now);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:web");
}

#[test]
fn debounce_starts_at_change_notification() {
    let mut fixture = Fixture::new();
    fixture.scan_after(0);
    fixture.write("a.yaml", &manifest("web"));
    fixture.reader.record_changes(&[Change::Closed("a.yaml".to_owned())], fixture.now);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:web", "a single scan should be enough");
}

#[test]
fn file_deletion_is_debounced() {
    let mut fixture = Fixture::new();
    fixture.write("a.yaml", &manifest("web"));
    fixture.scan_after(0);
    fixture.scan_after(DEBOUNCE_MS);
    fs::rename(fixture.path("a.yaml"), fixture.path("b.yaml")).unwrap();
    assert_eq!(fixture.describe_after(10), "a.yaml:... b.yaml:...");
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "b.yaml:web");
}

#[test]
fn b121_ignores_and_lists_files_that_are_not_manifests() {
    let mut fixture = Fixture::new();
    let others = [".a.yaml.swp", ".hidden.yaml", "a.yaml~", "#a.yaml#", "a.yaml.bak", "4913"];
    for name in others {
        fixture.write(name, &manifest("web"));
    }
    fs::create_dir(fixture.path("folder.yaml")).unwrap();
    fixture.write("b.yml", &manifest("b"));
    fixture.write(
        "c.json",
        r#"{"apiVersion": "bargee/v1", "kind": "Workload",
        "metadata": {"name": "c"}, "spec": {"image": "i"}}"#,
    );
    symlink(fixture.path("b.yml"), fixture.path("link.yaml")).unwrap();
    symlink("nowhere", fixture.path("loose.yaml")).unwrap();
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "b.yml:b c.json:c link.yaml:b loose.yaml:!0");
    let ignored = fixture.scan_after(0).ignored;
    let mut expected = [&others[..], &["folder.yaml"]].concat();
    expected.sort();
    assert_eq!(ignored, expected);
}

#[test]
fn rereads_files_when_directory_reappears() {
    let mut fixture = Fixture::new();
    fixture.write("a.yaml", &manifest("web"));
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:web");
    let (original, moved) = (fixture.path(""), fixture.temp_dir.path().join("away"));
    fs::rename(&original, &moved).unwrap();
    assert_eq!(fixture.scan(), ScanResult::Missing);
    File::create(original.parent().unwrap().join("m")).unwrap();
    assert!(matches!(fixture.scan(), ScanResult::Unreadable(_)));
    fs::remove_file(original.parent().unwrap().join("m")).unwrap();
    fs::rename(&moved, &original).unwrap();
    assert_eq!(fixture.describe_after(0), "a.yaml:...");
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:web");
}

#[test]
fn oversized_or_binary_file_is_invalid() {
    let mut fixture = Fixture::new();
    fixture.write("a.yaml", &"# nothing\n".repeat(200_000));
    File::create(fixture.path("b.yaml")).unwrap().write_all(b"a: 1\n\xff").unwrap();
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(DEBOUNCE_MS), "a.yaml:!0 b.yaml:!2");
}

#[test]
fn generates_distinct_uid_for_each_workload_in_valid_files() {
    let mut fixture = Fixture::new();
    fixture.write("a.yaml", &(manifest("web") + &manifest("db")));
    fixture.write("b.yaml", &manifest("x"));
    let new_uids = |result| scan_to_send(result, &mut None, random_uid).unwrap().unwrap().new_uids;
    assert_eq!(new_uids(fixture.scan()), []);
    fixture.now += DEBOUNCE_MS;
    let mut uids = new_uids(fixture.scan());
    uids.sort();
    uids.dedup();
    assert_eq!(uids.len(), 3);
}

#[test]
fn polls_less_often_when_notifications_are_reliable() {
    let mut fixture = Fixture::new();
    let source = mount_source(&fixture);
    let expected_interval = match reports_all_changes(&source) {
        true => limits::MANIFEST_WATCHED_POLL_INTERVAL_MS,
        false => limits::MANIFEST_POLL_INTERVAL_MS,
    };
    fixture.write("a.yaml", &manifest("web"));
    fixture.scan_after(DEBOUNCE_MS);
    assert_eq!(fixture.reader.poll_interval_ms(), expected_interval, "{source}");
    // A symlinked manifest may point to a location that is not watched, so the directory must be
    // polled frequently.
    symlink(fixture.path("a.yaml"), fixture.path("link.yaml")).unwrap();
    fixture.scan_after(DEBOUNCE_MS);
    assert_eq!(fixture.reader.poll_interval_ms(), limits::MANIFEST_POLL_INTERVAL_MS);
    // If the manifests path is not a directory, it must be polled frequently, because no reliable
    // notification arrives when it becomes one.
    fs::remove_dir_all(fixture.path("")).unwrap();
    File::create(fixture.temp_dir.path().join("m")).unwrap();
    fixture.scan();
    assert_eq!(fixture.reader.poll_interval_ms(), limits::MANIFEST_POLL_INTERVAL_MS);
}

fn mount_source(fixture: &Fixture) -> String {
    source(&File::open(fixture.temp_dir.path()).unwrap()).unwrap()
}

#[test]
fn watch_wakes_when_missing_directory_is_created() {
    let mut fixture = Fixture::new();
    let inner = fixture.temp_dir.path().join("a/b/m");
    fixture.reader = Reader::new(&inner, test_parser());
    for directory in ["a", "a/b", "a/b/m"] {
        assert_eq!(fixture.scan(), ScanResult::Missing);
        fs::create_dir(fixture.temp_dir.path().join(directory)).unwrap();
        let deadline_ms = clock::boot_ms() + 10_000;
        assert!(
            matches!(fixture.watch.wait(deadline_ms, false).unwrap(), WakeReason::Changed(_)),
            "{directory}"
        );
    }
    assert!(matches!(fixture.scan(), ScanResult::Present(_)));
}

#[test]
fn scan_is_sent_again_after_uid_generation_failed() {
    let mut fixture = Fixture::new();
    fixture.write("web.yaml", &manifest("web"));
    fixture.scan();
    let result = ScanResult::Present(fixture.scan_after(DEBOUNCE_MS));
    let mut last_sent = None;
    let mut send = |new_uid| scan_to_send(result.clone(), &mut last_sent, new_uid);
    assert!(send(|| Err(io::Error::other("too many open files"))).is_err());
    assert_eq!(send(random_uid).unwrap().unwrap().new_uids.len(), 1);
    assert!(send(random_uid).unwrap().is_none(), "an unchanged scan should not be sent twice");
}

const COMPOSE: &str = "services:\n  web:\n    image: i\n    env_file: conf/web.env\n";

impl Fixture {
    /// Creates a manifests directory whose Compose project `shop` has been loaded.
    fn with_project() -> Self {
        let mut fixture = Self::new();
        fs::create_dir_all(fixture.path("shop/conf")).unwrap();
        fixture.write("shop/compose.yaml", COMPOSE);
        fixture.write("shop/conf/web.env", "A=1");
        assert_eq!(fixture.settle(), "shop:web");
        fixture
    }

    /// Passes the pending change notifications to the reader, and returns true if there were any.
    fn notify(&mut self) -> bool {
        let WakeReason::Changed(changes) = self.watch.wait(0, false).unwrap() else { return false };
        self.reader.record_changes(&changes, self.now);
        true
    }

    /// Scans the manifests directory until nothing is changing, and describes its files.
    fn settle(&mut self) -> String {
        self.notify();
        for ms in [0, DEBOUNCE_MS, DEBOUNCE_MS] {
            self.scan_after(ms);
        }
        assert_eq!(self.reader.next_debounce_deadline(self.now), None);
        self.describe_after(0)
    }

    /// Returns the file name, line and field of the first error of the project `shop`.
    fn project_error(&mut self) -> (String, usize, String) {
        self.settle();
        let listing = self.scan_after(0);
        let FileState::Invalid(errors) = &listing.files["shop"] else { panic!("{listing:?}") };
        let file = errors[0].file.rsplit('/').next().unwrap().to_owned();
        (file, errors[0].line, errors[0].field.clone())
    }
}

#[test]
fn project_follows_its_override_file_dotenv_and_referenced_files() {
    let mut fixture = Fixture::with_project();
    for (file, text, expected) in [
        ("compose.override.yaml", "services: {web: {environment: [B=$B$PATH]}}", "A=1 B="),
        (".env", "B=2", "A=1 B=2"),
        ("conf/web.env", "A=3", "A=3 B=2"),
    ] {
        fixture.write(&format!("shop/{file}"), text);
        assert!(fixture.notify(), "{file}");
        assert_eq!(fixture.describe_after(0), "shop:...");
        let listing = fixture.scan_after(DEBOUNCE_MS);
        let FileState::Valid(contents) = &listing.files["shop"] else { panic!("{listing:?}") };
        let env =
            contents.workloads[0].spec.env.iter().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(env.collect::<Vec<_>>().join(" "), expected);
        assert_eq!(contents.workloads[0].key.to_string(), "shop/web");
    }
}

#[test]
fn other_files_in_a_project_cause_no_scan_and_no_reload() {
    let mut fixture = Fixture::with_project();
    fs::create_dir(fixture.path("shop/data")).unwrap();
    fixture.write("shop/data/db", "1");
    fixture.write("shop/app.log", "1");
    fs::remove_file(fixture.path("shop/app.log")).unwrap();
    assert!(!fixture.notify());
    assert_eq!(fixture.describe_after(0), "shop:web");
    let is_watched = fixture.reader.poll_interval_ms() == limits::MANIFEST_WATCHED_POLL_INTERVAL_MS;
    assert_eq!(is_watched, reports_all_changes(&mount_source(&fixture)));
}

#[test]
fn project_is_not_loaded_while_an_input_is_open_for_writing() {
    let mut fixture = Fixture::with_project();
    let file = File::create(fixture.path("shop/conf/web.env")).unwrap();
    fixture.notify();
    fixture.scan_after(0);
    assert_eq!(fixture.describe_after(10 * DEBOUNCE_MS), "shop:...");
    drop(file);
    assert_eq!(fixture.settle(), "shop:web");
}

#[test]
fn broken_project_is_invalid_until_it_is_repaired() {
    let mut fixture = Fixture::with_project();
    let at = |file: &str, line: usize, field: &str| (file.to_owned(), line, field.to_owned());
    fs::remove_dir_all(fixture.path("shop/conf")).unwrap();
    assert_eq!(fixture.project_error(), at("compose.yaml", 4, "services.web.env_file"));
    fixture.notify();
    fs::create_dir(fixture.path("shop/conf")).unwrap();
    assert!(fixture.notify());
    fixture.write("shop/conf/web.env", "");
    assert_eq!(fixture.settle(), "shop:web");
    // Only the manifest decoder checks the image reference.
    fixture.write("shop/compose.yaml", "services:\n  web:\n    image: not an image\n");
    assert_eq!(fixture.project_error(), at("compose.yaml", 3, "services.web.image"));
    fs::remove_dir_all(fixture.path("shop")).unwrap();
    symlink("/nonexistent/shop", fixture.path("shop")).unwrap();
    assert_eq!(fixture.project_error(), at("shop", 0, ""));
}

#[test]
fn project_is_invalid_if_it_mounts_one_of_its_inputs_writable() {
    let mut fixture = Fixture::with_project();
    fixture.write("shop/conf/base.yaml", "services: {base: {image: i}}");
    symlink(".", fixture.path("shop/alias")).unwrap();
    let mut write = |service: &str, top: &str| {
        let text = format!("services: {{web: {{image: i, {service}}}}}\n{top}");
        fixture.write("shop/compose.yaml", &text);
        fixture.settle();
        let FileState::Invalid(errors) = fixture.scan_after(0).files["shop"].clone() else {
            return String::new();
        };
        assert!(errors[0].message.contains("shop/web mounts writable"), "{errors:?}");
        errors[0].file.rsplit('/').next().unwrap().to_owned()
    };
    let bind = "volumes: {v: {driver_opts: {type: none, o: bind, device: .}}}";
    let extends = "volumes: [./conf:/c], extends: {file: conf/base.yaml, service: base}";
    for (service, top, rejected_file) in [
        ("volumes: [./data:/data, '.:/code:ro'], env_file: conf/web.env", "", ""),
        ("volumes: ['.:/code']", "", "compose.yaml"),
        ("volumes: [./alias:/code]", "", "compose.yaml"),
        ("volumes: ['v:/code']", bind, "compose.yaml"),
        ("volumes: [./.env:/e]", "", ".env"),
        ("volumes: [./compose.override.yaml:/o]", "", "compose.override.yaml"),
        ("volumes: [./conf:/c], env_file: conf/web.env", "", "web.env"),
        ("volumes: [./conf:/c]", "include: [conf/base.yaml]", "base.yaml"),
        (extends, "", "base.yaml"),
    ] {
        assert_eq!(write(service, top), rejected_file, "{service}");
    }
}

#[test]
fn files_that_an_existing_workload_can_write_stay_invalid_until_they_change_again() {
    let mut fixture = Fixture::with_project();
    let mut mounts = WritableMounts::default();
    mounts.add("shop/web", fixture.path("shop").to_str().into_iter());
    fixture.reader.set_writable_mounts(mounts);
    fixture.write("shop/compose.override.yaml", "services: {web: {pid: host}}");
    fixture.write("shop/conf/plain.yaml", &manifest("plain"));
    symlink("shop/conf/plain.yaml", fixture.path("a.yaml")).unwrap();
    assert_eq!(fixture.settle(), "a.yaml:!0 shop:!0");
    fixture.reader.set_writable_mounts(WritableMounts::default());
    assert_eq!(fixture.settle(), "a.yaml:!0 shop:!0");
    fs::remove_file(fixture.path("shop/compose.override.yaml")).unwrap();
    assert_eq!(fixture.settle(), "a.yaml:!0 shop:web");
}

#[test]
fn subdirectory_is_a_project_only_while_it_has_a_compose_file() {
    let mut fixture = Fixture::with_project();
    fs::rename(fixture.path("shop/compose.yaml"), fixture.path("compose.yaml")).unwrap();
    assert_eq!(fixture.describe_after(0), "compose.yaml:... shop:...");
    assert_eq!(fixture.settle(), "compose.yaml:!0");
    assert_eq!(fixture.scan_after(0).ignored, ["shop"]);
    fixture.write("shop/docker-compose.yml", COMPOSE);
    assert!(fixture.notify());
    assert_eq!(fixture.settle(), "compose.yaml:!0 shop:web");
}
