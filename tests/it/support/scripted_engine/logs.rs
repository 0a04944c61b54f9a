//! Serves container logs in Docker's multiplexed stream format.

use std::io;
use std::os::unix::net::UnixStream;

use bargee::util::rfc3339;

use super::defect::Defect;
use super::http::{self, Reply, Request};
use super::serve::{STREAM_POLL_INTERVAL, is_closed};
use super::{Shared, lock};

/// Sends a container's log. With `follow=1`, keeps streaming until the container exits or is
/// removed, or the client disconnects.
pub fn logs(
    stream: &mut UnixStream,
    object: &str,
    request: &Request,
    shared: &Shared,
) -> io::Result<()> {
    let query_param = |name: &str| request.query.get(name).map_or("", String::as_str);
    let mut state = lock(&shared.state);
    let Some(id) = state.find(object).map(|container| container.id) else {
        drop(state);
        let reply = Reply::error(404, &format!("No such container: {object}"));
        return io::Write::write_all(stream, &reply.bytes());
    };
    http::begin_chunks(stream)?;
    let length = state.details[&id].log.len();
    let mut next = query_param("tail").parse().map_or(0, |tail| length.saturating_sub(tail));
    while let Some(container) = state.find(&id) {
        let hidden = usize::from(state.defect == Some(Defect::TruncatedLog));
        let end = container.details.log.len().saturating_sub(hidden).max(next);
        for (number, (output, text)) in (next..).zip(&container.details.log[next..end]) {
            // Each container log line gets a fake timestamp one nanosecond after the previous line.
            let time =
                (query_param("timestamps") == "1").then(|| rfc3339::exact(number as u64 + 1) + " ");
            http::chunk(stream, &frame(*output, &(time.unwrap_or_default() + text)))?;
        }
        next = end;
        if query_param("follow") != "1" || container.pid == 0 || is_closed(stream) {
            break;
        }
        shared.changed.wait_for(&mut state, STREAM_POLL_INTERVAL);
    }
    http::end_chunks(stream)
}

/// Encodes one frame of Docker's multiplexed stream: the stream number, three zero bytes, the
/// length as 4 big-endian bytes, and the text.
pub fn frame(output: u8, text: &str) -> Vec<u8> {
    let length = u32::try_from(text.len()).unwrap();
    let mut frame = vec![output, 0, 0, 0];
    frame.extend(length.to_be_bytes());
    frame.extend(text.as_bytes());
    frame
}
