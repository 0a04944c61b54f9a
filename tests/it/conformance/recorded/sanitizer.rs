//! Replaces the machine-specific and run-specific values in recorded Docker responses: IDs, names,
//! paths, addresses and ports.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::recorded::RecordedResponse;

/// Replaces machine-specific values in recorded Docker responses with fixed ones. A given
/// container, image or network ID always maps to the same placeholder.
#[derive(Debug, Default)]
pub struct Sanitizer {
    ids: BTreeMap<String, String>,
    replacements: Vec<(String, String)>,
}

/// The fields that are kept in the recorded `version`, `info` and `image` responses. All others are
/// removed.
const KEPT_FIELDS: &[(&str, &[&str])] = &[
    ("version", &["ApiVersion", "Arch", "MinAPIVersion", "Os", "Version"]),
    (
        "info",
        &[
            "CgroupDriver",
            "CgroupVersion",
            "DockerRootDir",
            "Driver",
            "DriverStatus",
            "ID",
            "OSType",
            "ServerVersion",
        ],
    ),
    ("image", &["Architecture", "Config", "Id", "Os", "RepoTags", "RootFS", "Size"]),
];

impl Sanitizer {
    /// Creates a sanitizer, which replaces machine-specific values in recorded responses, for the
    /// Docker daemon whose files are in the directory `engine`.
    pub fn new(engine: &Path) -> Self {
        let volatile = fs::read_link(engine.join("exec")).unwrap();
        let to_string = |path: &Path| path.to_str().unwrap().to_owned();
        let replacements = vec![
            (to_string(&engine.join("docker")), "/var/lib/docker".to_owned()),
            (to_string(engine), "/srv/engine".to_owned()),
            (to_string(&volatile), "/var/run/docker".to_owned()),
        ];
        Self { ids: BTreeMap::new(), replacements }
    }

    /// Returns a copy of a recorded response without machine-specific values.
    pub fn sanitize(&mut self, name: &str, response: &RecordedResponse) -> RecordedResponse {
        let mut response = response.clone();
        if let Some((_, kept)) =
            KEPT_FIELDS.iter().find(|(response_name, _)| *response_name == name)
        {
            let body = response.body.as_object_mut().unwrap();
            body.retain(|field, _| kept.contains(&field.as_str()));
        }
        response.request = self.sanitize_text(&response.request);
        self.walk("", &mut response.body);
        response.lines.iter_mut().for_each(|line| self.walk("", line));
        response
    }

    fn walk(&mut self, field: &str, value: &mut Value) {
        match value {
            Value::Array(all) => all.iter_mut().for_each(|item| self.walk(field, item)),
            Value::Object(all) => {
                all.remove("GraphDriver");
                all.entry("Warnings").and_modify(|warnings| *warnings = Value::Array(Vec::new()));
                all.iter_mut().for_each(|(name, item)| self.walk(name, item));
            }
            Value::String(text) => {
                *text = match field {
                    // On the host network, a container's hostname is the machine's. Otherwise it is
                    // the 12-digit short ID, which is replaced like any other ID.
                    "Hostname" if text.len() != 12 && !text.is_empty() => "device".to_owned(),
                    "HostPort" if !text.is_empty() => "49153".to_owned(),
                    "MacAddress" if !text.is_empty() => "02:42:0a:ef:00:02".to_owned(),
                    "ID" if text.contains(':') => "MADE:UP00:FOR0:NO00:ENGI:NE00".to_owned(),
                    _ => self.sanitize_text(text),
                }
            }
            Value::Number(_) if field == "Pid" && *value != 0 => *value = 4_711.into(),
            Value::Number(_) if field == "PublicPort" => *value = 49_153.into(),
            _ => {}
        }
    }

    fn sanitize_text(&mut self, text: &str) -> String {
        let mut text = text.to_owned();
        for (found, replacement) in &self.replacements {
            text = text.replace(found, replacement);
        }
        self.replace_ids(&normalize_ports(&normalize_subnets(&text)))
    }

    /// Replaces every 12-digit or 64-digit hex ID in `text` with a placeholder.
    fn replace_ids(&mut self, text: &str) -> String {
        let mut result = String::new();
        let mut rest = text;
        while !rest.is_empty() {
            let is_word = |c: char| c.is_ascii_alphanumeric();
            let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            let is_hex = word.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
            result += &if is_hex && matches!(word.len(), 12 | 64) {
                self.placeholder_id(word)
            } else {
                word.to_owned()
            };
            let other = after.find(is_word).unwrap_or(after.len());
            result += &after[..other];
            rest = &after[other..];
        }
        result
    }

    /// Returns a placeholder of the same length as the Docker ID `id`. A short ID maps to the
    /// prefix of its full ID's placeholder.
    fn placeholder_id(&mut self, id: &str) -> String {
        let number = self.ids.len() + 1;
        let known = self.ids.entry(id[..12].to_owned());
        known.or_insert_with(|| format!("{number:04x}").repeat(16))[..id.len()].to_owned()
    }
}

/// Rewrites each `10.x.` address prefix to `10.239.`, because test engines that run side by side
/// use different subnets.
fn normalize_subnets(text: &str) -> String {
    let Some((before, after)) = text.split_once("10.") else { return text.to_owned() };
    let digits = after.bytes().take_while(u8::is_ascii_digit).count();
    if !before.ends_with(|c: char| c.is_ascii_digit() || c == '.')
        && after[digits..].starts_with('.')
    {
        return format!("{before}10.239{}", normalize_subnets(&after[digits..]));
    }
    format!("{before}10.{}", normalize_subnets(after))
}

/// Rewrites each port on 127.0.0.1 to a fixed number, because free ports differ between runs.
/// Single-digit ports are kept, since the tests use port 1 as a deliberately closed port.
fn normalize_ports(text: &str) -> String {
    const HOST: &str = "127.0.0.1:";
    let Some((before, after)) = text.split_once(HOST) else { return text.to_owned() };
    let digits = after.bytes().take_while(u8::is_ascii_digit).count();
    let port = if digits > 1 { "49154" } else { &after[..digits] };
    format!("{before}{HOST}{port}{}", normalize_ports(&after[digits..]))
}

#[test]
fn replaces_machine_specific_values() {
    let replacements = vec![("/data/e1".to_owned(), "/srv/engine".to_owned())];
    let mut sanitizer = Sanitizer { ids: BTreeMap::new(), replacements };
    let id = "ab12".repeat(16);
    let text = format!("/data/e1/{id}: {} at 10.77.3.2, 127.0.0.1:41234, 20.10.24", &id[..12]);
    let placeholder = "0001".repeat(16);
    let expected = format!(
        "/srv/engine/{placeholder}: {} at 10.239.3.2, 127.0.0.1:49154, 20.10.24",
        &placeholder[..12]
    );
    assert_eq!(sanitizer.sanitize_text(&text), expected);
    assert_eq!(
        sanitizer.sanitize_text("127.0.0.1:1/nobody in 10.5 s, deadbeef"),
        "127.0.0.1:1/nobody in 10.5 s, deadbeef"
    );
}
