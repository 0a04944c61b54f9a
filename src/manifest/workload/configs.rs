//! Parses and renders `spec.configs`, the files that a manifest defines inline.

use serde_json::{Value, json};

use super::devices::{MAX_ID, list_with_unique_targets, octal_mode};
use super::volumes;
use crate::domain::spec::{ConfigContent, InlineConfig};
use crate::limits::{CONFIGS_BYTES, MAX_CONFIGS};
use crate::manifest::quantity::number;
use crate::manifest::{schema, secret};
use crate::yaml::field::Field;

/// The default permissions of an inline config file, as in Docker Compose.
const DEFAULT_MODE: u32 = 0o444;

/// Parses `spec.configs`. No two files may have the same path in the container.
pub fn configs(field: &Field) -> Option<Vec<InlineConfig>> {
    let expected = "a list of files such as [{target: /etc/app.conf, content: text}]";
    let configs = list_with_unique_targets(field, expected, config, |config| &config.target)?;
    if configs.len() > MAX_CONFIGS {
        return field.reject(format_args!("has more than {MAX_CONFIGS} entries"));
    }
    let size = |config: &InlineConfig| match &config.content {
        ConfigContent::Text(text) => text.len(),
        ConfigContent::Secret(_) => 0,
    };
    if configs.iter().map(size).sum::<usize>() > CONFIGS_BYTES {
        let limit = CONFIGS_BYTES >> 10;
        return field
            .reject(format_args!("has more than {limit} KiB of content; mount a host file"));
    }
    Some(configs)
}

fn config(field: &Field) -> Option<InlineConfig> {
    let members = field.members(&schema::CONFIG)?;
    let target = members.required("target", volumes::target);
    let content = if secret::is_reference(&members) {
        secret::reference(&members, Some("content")).map(ConfigContent::Secret)
    } else {
        let text = members.required("content", |field| field.text("a string").map(str::to_owned));
        text.map(ConfigContent::Text)
    };
    let mode = members.or("mode", DEFAULT_MODE, |field| {
        field
            .parse_opt("an octal number such as 0444, at most 0777", |text| octal_mode(text, 0o777))
    });
    let [uid, gid] = ["uid", "gid"].map(|key| members.or(key, 0, number(0..=MAX_ID)));
    members.if_valid(InlineConfig { target: target?, content: content?, mode, uid, gid })
}

/// Renders an entry of `spec.configs`, with its defaults filled in.
pub fn render(InlineConfig { target, content, mode, uid, gid }: &InlineConfig) -> Value {
    let mut json = match content {
        ConfigContent::Text(text) => json!({"content": text}),
        ConfigContent::Secret(reference) => secret::render_reference(reference),
    };
    json["target"] = json!(target);
    json["mode"] = json!(format!("{mode:04o}"));
    json["uid"] = json!(uid);
    json["gid"] = json!(gid);
    json
}
