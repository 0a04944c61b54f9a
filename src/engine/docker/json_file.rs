//! Follows a container's log by reading the files of Docker's `json-file` log driver directly. When
//! Docker 20.10 follows a log across a rotation, it can silently stop early, skip a file or read
//! one twice.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::Deserialize;

use super::wire;
use crate::engine::LogRequest;
use crate::engine::cancel_set::CancelSet;
use crate::engine::logs::files::{ExitCheck, Follower, Log};
use crate::os::http::stdcopy;

/// Follows a container's whole log by reading Docker's `json-file` log files.
///
/// Returns `None` if Docker's logs API must be used instead: only the last lines were requested,
/// the agent cannot read the files (for example from another mount namespace), or log rotation does
/// not keep the files unchanged.
pub(super) fn follow(
    container: &wire::Container,
    request: LogRequest,
    cancel_set: &CancelSet,
    has_exited: ExitCheck,
) -> Option<Log> {
    let wire::LogConfig { driver, config } = &container.host_config.log_config;
    // With `max-file` set to 1, Docker truncates the only log file in place.
    let keeps_rotated_files = config.get("max-file").is_some_and(|files| files != "1")
        && config.get("compress").is_none_or(|value| value == "false");
    if driver != "json-file" || !keeps_rotated_files || request.options.tail.is_some() {
        return None;
    }
    let file = Path::new(&container.log_path);
    File::open(file).ok()?;
    let follow = Follower::new(file.parent()?, cancel_set, request.cancel, has_exited).ok()?;
    Some(Log::new(file.to_owned(), open_files, Some(follow), request).with_encoder(encode_line))
}

/// Opens the log files `FILE`, `FILE.1` and so on, newest first. Docker renames them one at a time
/// during a rotation, so this tolerates one missing name and skips a file that it has already
/// opened.
fn open_files(newest: &Path) -> Vec<File> {
    let (mut files, mut inodes, mut missing) = (Vec::new(), Vec::new(), 0);
    for age in 0.. {
        let mut name = newest.as_os_str().to_owned();
        if age > 0 {
            name.push(format!(".{age}"));
        }
        match File::open(name).and_then(|file| Ok((file.metadata()?.ino(), file))) {
            Ok((inode, _)) if inodes.contains(&inode) => missing = 0,
            Ok((inode, file)) => {
                inodes.push(inode);
                files.push(file);
                missing = 0;
            }
            Err(_) if missing == 0 => missing = 1,
            Err(_) => break,
        }
    }
    files
}

/// Converts one line of a `json-file` log to a frame of Docker's multiplexed stdout and stderr
/// stream. A malformed line, such as one cut off by a power failure, is skipped.
fn encode_line(line: &[u8], with_timestamps: bool, out: &mut VecDeque<u8>) {
    #[derive(Deserialize)]
    struct Line<'a> {
        log: String,
        stream: &'a str,
        time: &'a str,
    }
    let Ok(Line { log, stream, time }) = serde_json::from_slice(line) else { return };
    let stream = if stream == "stderr" { stdcopy::ERR } else { stdcopy::OUT };
    let text = if with_timestamps { format!("{time} {log}") } else { log };
    out.extend(stdcopy::frame(stream, text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn opens_each_file_once_during_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["log.1", "log.4", "log.7"] {
            File::create(path(name)).unwrap().write_all(name.as_bytes()).unwrap();
        }
        std::fs::hard_link(path("log.1"), path("log.2")).unwrap();
        let mut text = String::new();
        for mut file in open_files(&path("log")) {
            file.read_to_string(&mut text).unwrap();
        }
        assert_eq!(text, "log.1log.4");
    }

    #[test]
    fn encodes_lines_as_frames_and_skips_malformed_ones() {
        let mut out = VecDeque::new();
        encode_line(br#"{"log":"a\u003c\n","stream":"stderr","time":"x"}"#, false, &mut out);
        encode_line(br#"{"log":"torn"#, false, &mut out);
        encode_line(br#"{"log":"b","stream":"stdout","time":"x"}"#, true, &mut out);
        let both = [stdcopy::frame(stdcopy::ERR, b"a<\n"), stdcopy::frame(stdcopy::OUT, b"x b")];
        assert_eq!(out, both.concat());
    }
}
