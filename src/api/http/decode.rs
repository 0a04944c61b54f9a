//! Reads size-limited request bodies and parses them into manifest files or an exec command.

use std::io::{self, ErrorKind, Read};

use crate::api::backend::ManifestFile;
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::wire;
use crate::domain::spec::ValidationError;
use crate::limits::{BODY_BYTES, MAX_EXEC_ARGS};
use crate::util::text::encoding_error;

/// The file name shown in errors when the request body itself is the manifest.
const RAW_BODY_FILE_NAME: &str = "request body";

/// Returns the error for a request body that exceeds `limit` bytes.
pub fn too_large(limit: usize) -> ApiError {
    ApiError::new(Code::TooLarge, format!("request body is larger than {limit} bytes"))
}

/// Reads an entire request body. Fails if the body is too large, too slow, malformed or truncated.
pub fn read(reader: &mut dyn Read) -> ApiResult<Vec<u8>> {
    read_at_most(reader, BODY_BYTES)
}

/// Like [`read`], for a body that may have at most `limit` bytes.
pub fn read_at_most(reader: &mut dyn Read, limit: usize) -> ApiResult<Vec<u8>> {
    let mut body = Vec::new();
    let to_api_error = |error: io::Error| match error.kind() {
        ErrorKind::TimedOut => {
            ApiError::new(Code::RequestTimeout, "timed out reading the request body")
        }
        ErrorKind::InvalidData => ApiError::invalid(format!("malformed request body: {error}")),
        _ => ApiError::invalid("request body is incomplete"),
    };
    reader.take(limit as u64 + 1).read_to_end(&mut body).map_err(to_api_error)?;
    if body.len() > limit { Err(too_large(limit)) } else { Ok(body) }
}

/// Extracts the manifest files from a request body. If the body `is_json`, an object with a
/// `files` key lists several files. Any other body is a single manifest.
///
/// # Errors
/// Fails if the `files` list is malformed or empty, or if a single manifest is not UTF-8.
pub fn parse_manifest_files(body: Vec<u8>, is_json: bool) -> ApiResult<Vec<ManifestFile>> {
    if is_json
        && let Ok(serde_json::Value::Object(object)) = serde_json::from_slice(&body)
        && object.contains_key("files")
    {
        return parse_file_list(&body);
    }
    let text = String::from_utf8(body).map_err(|error| invalid_utf8_error(&error))?;
    Ok(vec![ManifestFile { name: RAW_BODY_FILE_NAME.to_owned(), text }])
}

/// Parses the body of an exec request. Fails if the JSON is malformed or the command is empty or
/// invalid.
pub fn parse_exec_command(body: &[u8]) -> ApiResult<wire::ExecBody> {
    let invalid = |reason: &str| {
        ApiError::invalid(format!(r#"the body must be {{"command": ["PROGRAM", ...]}}: {reason}"#))
    };
    let body: wire::ExecBody =
        serde_json::from_slice(body).map_err(|error| invalid(&error.to_string()))?;
    match body.command.first().map(String::as_str) {
        None | Some("") => Err(invalid("no program specified")),
        _ if body.command.len() > MAX_EXEC_ARGS => Err(invalid(&format!(
            "at most {MAX_EXEC_ARGS} arguments are allowed in an exec command"
        ))),
        _ if body.command.iter().any(|argument| argument.contains('\0')) => {
            Err(invalid("an argument contains a NUL byte, which exec does not allow"))
        }
        Some(_) => check_exec_overrides(&body).map(|()| body).map_err(ApiError::invalid),
    }
}

fn check_exec_overrides(body: &wire::ExecBody) -> Result<(), &'static str> {
    let env = body.env.iter().flat_map(|(name, value)| [name, value]);
    if env.chain(&body.user).chain(&body.working_dir).any(|text| text.contains('\0')) {
        Err("the user, environment and working directory must not contain a NUL byte")
    } else if body.env.keys().any(|name| name.is_empty() || name.contains('=')) {
        Err("the name of an environment variable must not be empty or contain '='")
    } else if body.user.as_ref().is_some_and(|user| user.split(':').any(str::is_empty)) {
        Err("the user must be USER or USER:GROUP")
    } else if body.working_dir.as_ref().is_some_and(|dir| !dir.starts_with('/')) {
        Err("the working directory must be an absolute path")
    } else {
        Ok(())
    }
}

fn parse_file_list(body: &[u8]) -> ApiResult<Vec<ManifestFile>> {
    let body: wire::ApplyBody = serde_json::from_slice(body).map_err(|error| {
        let shape = r#"{"files": [{"name": "...", "text": "..."}]}"#;
        ApiError::invalid(format!("the body must be {shape}: {error}"))
    })?;
    if body.files.is_empty() {
        return Err(ApiError::invalid("request body contains no manifest files"));
    }
    let file = |file: wire::ApplyFile| ManifestFile { name: file.name, text: file.text };
    Ok(body.files.into_iter().map(file).collect())
}

fn invalid_utf8_error(error: &std::string::FromUtf8Error) -> ApiError {
    let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
    let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
    ApiError::invalid_manifests(&[ValidationError {
        file: RAW_BODY_FILE_NAME.to_owned(),
        line,
        field: String::new(),
        message: encoding_error(error.as_bytes()).to_owned(),
        conflict: None,
    }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_body_above_size_limit() {
        let status = |length| {
            let read = read(&mut io::repeat(b'x').take(length));
            read.map(|body| body.len()).map_err(|error| error.code.status())
        };
        assert_eq!(status(BODY_BYTES as u64), Ok(BODY_BYTES));
        assert_eq!(status(u64::MAX), Err(413));
    }

    #[test]
    fn parses_body_as_file_list_or_single_manifest() {
        let names = |body: &str, is_json| {
            parse_manifest_files(body.as_bytes().to_vec(), is_json)
                .map(|files| files.into_iter().map(|f| (f.name, f.text)).collect::<Vec<_>>())
                .map_err(|error| error.code.status())
        };
        let pair = |name: &str, text: &str| (name.to_owned(), text.to_owned());
        let two = r#"{"files":[{"name":"a","text":"1"},{"name":"b","text":"2"}]}"#;
        assert_eq!(names(two, true), Ok(vec![pair("a", "1"), pair("b", "2")]));
        assert_eq!(names(two, false), Ok(vec![pair(RAW_BODY_FILE_NAME, two)]));
        let manifest = r#"{"kind":"Workload"}"#;
        assert_eq!(names(manifest, true), Ok(vec![pair(RAW_BODY_FILE_NAME, manifest)]));
        assert_eq!(
            names("kind: Workload", true),
            Ok(vec![pair(RAW_BODY_FILE_NAME, "kind: Workload")])
        );
        assert_eq!(names(r#"{"files":[]}"#, true), Err(400));
        assert_eq!(names(r#"{"files":[{"name":"a"}]}"#, true), Err(400));
        assert_eq!(names(r#"{"files":[],"prune":true}"#, true), Err(400));
    }

    #[test]
    fn invalid_utf8_is_reported_with_line_number() {
        let error = parse_manifest_files(b"a: 1\nb: \xff\n".to_vec(), false).unwrap_err();
        assert_eq!(error.code.status(), 422);
        assert_eq!(error.message, "request body:2: is not UTF-8 text");
    }

    #[test]
    fn deeply_nested_json_does_not_overflow_the_stack() {
        for depth in [126, 1_000, BODY_BYTES / 2] {
            let body = format!("{{\"files\":{}{}}}", "[".repeat(depth), "]".repeat(depth));
            let parse_body = move || parse_manifest_files(body.into_bytes(), true).map(drop);
            let thread = crate::os::thread::spawn("deep", parse_body).unwrap();
            let _ = thread.join().expect("no overflow");
        }
    }
}
