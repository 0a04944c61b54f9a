//! Emulates image pulls and their progress messages.

use serde_json::{Value, json};

use super::engine_state::EngineState;
use super::http::Reply;
use super::validation;

/// The size of the only layer of every image in the fake engine.
pub const LAYER_BYTES: u64 = 4 << 20;
/// The number of pull progress messages for downloading an image layer, and again for extracting
/// it.
const PROGRESS_STEPS: u64 = 4;

/// Pulls an image and returns its progress messages. An image that is already present is reported
/// as up to date.
pub fn pull(state: &mut EngineState, name: &str, tag: &str) -> Reply {
    let image = format!("{name}:{tag}");
    if !validation::is_reference(&image) {
        return Reply::error(400, "invalid reference format");
    }
    if image.starts_with("127.0.0.1:1/") {
        return Reply::error(500, "dial tcp 127.0.0.1:1: connect: connection refused");
    }
    if !state.registry.contains(&image) {
        return Reply::error(500, "manifest unknown");
    }
    let is_new = state.model.images.insert(image.as_str().into());
    let mut lines = vec![json!({"status": format!("Pulling from {name}"), "id": tag})];
    let summary = if is_new {
        lines.extend(layer_progress());
        "Downloaded newer image for"
    } else {
        "Image is up to date for"
    };
    lines.push(json!({"status": format!("Status: {summary} {image}")}));
    let body = lines.iter().map(|line| format!("{line}\n")).collect();
    Reply { status: 200, body }
}

fn layer_progress() -> Vec<Value> {
    let line = |status: &str| json!({"status": status, "progressDetail": {}, "id": "a1"});
    let progress = |status: &str, piece: u64| {
        let detail = json!({"current": piece * LAYER_BYTES / PROGRESS_STEPS, "total": LAYER_BYTES});
        json!({"status": status, "progressDetail": detail, "progress": "[=> ]", "id": "a1"})
    };
    let mut lines = vec![line("Pulling fs layer")];
    lines.extend((1..=PROGRESS_STEPS).map(|piece| progress("Downloading", piece)));
    lines.extend([line("Verifying Checksum"), line("Download complete")]);
    lines.extend((1..=PROGRESS_STEPS).map(|piece| progress("Extracting", piece)));
    lines.push(line("Pull complete"));
    lines
}
