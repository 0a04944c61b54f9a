//! The files of Docker's log driver `json-file`. Docker 20.10, when it follows a log over a
//! rotation, may end too early, leave a file out or read one twice, and says nothing of it.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::Deserialize;

use super::wire;
use crate::engine::LogAsk;
use crate::engine::ends::Ends;
use crate::engine::log_files::{Ended, Follow, Log};
use crate::os::frames;

/// Follows all of the log of `container`; `None`: that is left to Docker, since the files are not
/// there to be read, as where it sees another file system, or are not kept as they were written.
pub(super) fn follow(
    container: &wire::Container,
    ask: LogAsk,
    ends: &Ends,
    ended: Ended,
) -> Option<Log> {
    let wire::LogConfig { driver, config } = &container.host_config.log_config;
    // The only file is emptied in its place.
    let is_kept = config.get("max-file").is_some_and(|files| files != "1")
        && config.get("compress").is_none_or(|is| is == "false");
    if driver != "json-file" || !is_kept || ask.options.tail.is_some() {
        return None;
    }
    let file = Path::new(&container.log_path);
    File::open(file).ok()?;
    let follow = Follow::new(file.parent()?, ends, ask.cancel, ended).ok()?;
    Some(Log::new(file.to_owned(), series, Some(follow), ask).in_form(frame))
}

/// `FILE`, `FILE.1` and so on. Docker moves them up one by one, so amid that one name is free, and
/// a file may be met twice.
fn series(newest: &Path) -> Vec<File> {
    let (mut files, mut numbers, mut free) = (Vec::new(), Vec::new(), 0);
    for age in 0.. {
        let mut name = newest.as_os_str().to_owned();
        if age > 0 {
            name.push(format!(".{age}"));
        }
        match File::open(name).and_then(|file| Ok((file.metadata()?.ino(), file))) {
            Ok((number, _)) if numbers.contains(&number) => free = 0,
            Ok((number, file)) => {
                numbers.push(number);
                files.push(file);
                free = 0;
            }
            Err(_) if free == 0 => free = 1,
            Err(_) => break,
        }
    }
    files
}

/// A line that is none of Docker's, as one that a power cut has torn, is left out.
fn frame(line: &[u8], is_timed: bool, to: &mut VecDeque<u8>) {
    #[derive(Deserialize)]
    struct Line<'a> {
        log: String,
        stream: &'a str,
        time: &'a str,
    }
    let Ok(Line { log, stream, time }) = serde_json::from_slice(line) else { return };
    let stream = if stream == "stderr" { frames::ERR } else { frames::OUT };
    let text = if is_timed { format!("{time} {log}") } else { log };
    to.extend(frames::frame(stream, text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn files_are_found_amid_a_rotation_and_each_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for name in ["log.1", "log.4", "log.7"] {
            File::create(path(name)).unwrap().write_all(name.as_bytes()).unwrap();
        }
        std::fs::hard_link(path("log.1"), path("log.2")).unwrap();
        let mut text = String::new();
        for mut file in series(&path("log")) {
            file.read_to_string(&mut text).unwrap();
        }
        assert_eq!(text, "log.1log.4");
    }

    #[test]
    fn a_line_is_a_frame_of_its_stream() {
        let mut to = VecDeque::new();
        frame(br#"{"log":"a\u003c\n","stream":"stderr","time":"x"}"#, false, &mut to);
        frame(br#"{"log":"torn"#, false, &mut to);
        frame(br#"{"log":"b","stream":"stdout","time":"x"}"#, true, &mut to);
        let both = [frames::frame(frames::ERR, b"a<\n"), frames::frame(frames::OUT, b"x b")];
        assert_eq!(to, both.concat());
    }
}
