//! Attaches to the main process of a container through the Docker attach API, for `bargee run -it`.

use std::io::{self, Cursor, ErrorKind, Read};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use serde_json::{Value, json};

use super::exec::{DETACH_KEYS, ERRORS, input_writer, resize};
use super::transport::ApiRequest;
use super::{Docker, url};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::Transient;
use crate::domain::runtime::{Attach, EngineResult, Output};
use crate::engine::exec::Attachment;
use crate::limits::LOG_CHUNK_BYTES;
use crate::os::http::stdcopy::{self, Frames};

/// Adds the stdin and terminal settings of `bargee run -i` or `-t` to the body of
/// `POST /containers/create`.
pub(super) fn add_to_create_request(body: &mut Value, attach: Attach) {
    // Without `StdinOnce`, the container's stdin stays open after the end of the client's input.
    body["StdinOnce"] = attach.has_input.into();
    body["AttachStdin"] = attach.has_input.into();
    if let Some(size) = attach.terminal {
        body["HostConfig"]["ConsoleSize"] = json!([size.rows, size.columns]);
    }
}

impl Docker {
    /// See [`Engine::attach`](crate::engine::Engine::attach).
    pub(crate) fn attach(&self, id: &ContainerId, attach: Attach) -> EngineResult<Attachment> {
        let path = url::container(id.as_str());
        let target = format!(
            "{path}/attach?stream=1&stdin={}&stdout=1&stderr=1&detachKeys={}",
            u8::from(attach.has_input),
            url::escape(DETACH_KEYS)
        );
        let request = ApiRequest::post("attach to", id.as_str(), target);
        let (buffered, stream) = self.transport.upgrade(&request, ERRORS)?;
        if let Some(size) = attach.terminal.filter(|_| self.is_podman()) {
            // Podman ignores `ConsoleSize`, but has created the terminal by now. Errors are
            // ignored, because the size is set again after the start.
            let _ = resize(&self.transport, &path, size);
        }
        let connect = || -> io::Result<Attachment> {
            stream.set_read_timeout(None)?;
            let input = input_writer(Arc::clone(&self.transport), path, &stream)?;
            let handle = stream.try_clone()?;
            let output = Box::new(output(buffered, stream, attach.terminal.is_some()));
            Ok(Attachment {
                output,
                input,
                close: Box::new(move || drop(handle.shutdown(Shutdown::Both))),
            })
        };
        connect().map_err(|error| request.error(Transient, error.to_string()))
    }
}

/// Returns the chunks of a container's output. The engine sends raw bytes if the container has a
/// terminal, and otherwise stdout and stderr frames.
fn output(buffered: Vec<u8>, stream: UnixStream, is_raw: bool) -> impl Iterator<Item = Output> {
    let mut frames = Frames::new(Cursor::new(buffered).chain(stream));
    std::iter::from_fn(move || {
        let mut buffer = vec![0; LOG_CHUNK_BYTES];
        let (stream, count) = loop {
            let read = match is_raw {
                true => frames.source().read(&mut buffer).map(|count| Some((stdcopy::OUT, count))),
                false => frames.next(&mut buffer),
            };
            match read {
                Ok(Some(chunk @ (_, 1..))) => break chunk,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // Treat a read error as the end of the output: the engine also resets the
                // connection when a container exits without reading all of its input.
                _ => return None,
            }
        };
        buffer.truncate(count);
        Some(if stream == stdcopy::OUT { Output::Out(buffer) } else { Output::Err(buffer) })
    })
}
