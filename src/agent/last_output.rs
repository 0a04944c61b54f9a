//! What is kept of the words of a container: those of a version that failed its update, and those
//! of a health check. Neither has the values that it takes from files.

use std::io::Read;

use super::Rooms;
use super::worker::guarded;
use crate::domain::declared::Spec;
use crate::domain::fault::Fault;
use crate::domain::health_check::{self, Verdict};
use crate::domain::last_output::last_lines;
use crate::domain::names::{ContainerId, Uid};
use crate::engine::{Engine, LogOptions};
use crate::limits::{FAILED_OUTPUT_BYTES, FAILED_OUTPUT_LINES, LOG_CHUNK_BYTES, SECRET_BYTES};

/// Of a line that is too long, the end is read, with a value of a file that may be in it.
const READ_BYTES: usize = SECRET_BYTES + FAILED_OUTPUT_BYTES;

/// The last lines in the log of a container of a workload that is declared as `spec`.
///
/// # Errors
/// Those of [`Engine::environment`] and [`Engine::logs`].
pub fn read(engine: &Engine, id: &ContainerId, spec: &Spec) -> Result<String, Fault> {
    let environment = engine.environment(id)?;
    let tail = Some(FAILED_OUTPUT_LINES as u64);
    let log = engine.logs(id, LogOptions { follow: false, tail })?;
    Ok(last_lines(&end_of(log), &environment.secrets(Some(spec))))
}

/// Takes them out of the `verdict` on a container of the workload `uid`; where the engine does not
/// tell them, all its output. One with output costs an inspect.
pub fn hide_secrets(rooms: &Rooms, uid: &Uid, id: &ContainerId, verdict: &mut Verdict) {
    let (code, output) = health_check::split_output(&verdict.words);
    if output.is_empty() {
        return;
    }
    let view = rooms.published.workload(uid);
    let declared = view.as_ref().map(|view| &view.declared.spec);
    verdict.words = match guarded("look for secrets", || rooms.engine.get()?.environment(id)) {
        Ok(found) => health_check::without_secrets(&verdict.words, &found.secrets(declared)),
        Err(_) => code.to_owned(),
    };
}

/// The end of what can be read.
fn end_of(mut log: impl Read) -> Vec<u8> {
    let (mut end, mut piece) = (Vec::new(), [0; LOG_CHUNK_BYTES]);
    while let Some(amount) = log.read(&mut piece).ok().filter(|amount| *amount > 0) {
        end.extend_from_slice(&piece[..amount]);
        end.drain(..end.len().saturating_sub(READ_BYTES));
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_long_log_is_read() {
        let log = [vec![b'a'; 10], vec![b'b'; READ_BYTES - 1], vec![b'c']].concat();
        assert_eq!(end_of(&log[..]), log[10..]);
        assert_eq!(end_of(&b""[..]), b"");
    }
}
