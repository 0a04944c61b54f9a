//! Rejects invalid requests in the same way as Docker.

use std::path::Path;
use std::str::FromStr;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::engine_state::HttpError;

/// Validates the body of a container create request.
///
/// # Errors
/// 400: the image reference is missing or invalid, or the host path of a bind mount does not exist.
pub fn validate_create(body: &Value) -> Result<(), HttpError> {
    let image = body["Image"].as_str().ok_or((400, "no image".to_owned()))?;
    if !is_reference(image) {
        return Err((400, "invalid reference format".to_owned()));
    }
    for mount in body["HostConfig"]["Mounts"].as_array().into_iter().flatten() {
        let source = mount["Source"].as_str().unwrap_or_default();
        if mount["Type"] == "bind" && !Path::new(source).exists() {
            let message =
                "invalid mount config for type \"bind\": bind source path does not exist:";
            return Err((400, format!("{message} {source}")));
        }
    }
    Ok(())
}

/// Validates a signal name.
///
/// # Errors
/// 400: `name` is neither a number nor a known signal, with or without the `SIG` prefix.
pub fn validate_signal(name: &str) -> Result<(), HttpError> {
    let full = format!("SIG{}", name.trim_start_matches("SIG"));
    let is_real_time = full.starts_with("SIGRTM");
    if name.parse::<u8>().is_ok() || is_real_time || Signal::from_str(&full).is_ok() {
        return Ok(());
    }
    Err((400, format!("Invalid signal: {name}")))
}

/// Returns true if `image` is a syntactically valid image reference.
pub fn is_reference(image: &str) -> bool {
    let name = image.split('@').next().unwrap_or_default();
    let name = match name.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name,
        _ => name,
    };
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-:".contains(c);
    name.split('/').all(|part| !part.is_empty() && part.chars().all(is_allowed))
}
