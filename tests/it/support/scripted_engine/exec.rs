//! The fake engine's exec API. Exec commands are emulated in the same way as a container's main
//! command.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::engine_state::{EngineState, HttpError};
use super::http::Reply;
use super::program::{RunResult, Termination};
use super::serve::{STREAM_POLL_INTERVAL, is_closed};
use super::{Shared, lock, logs, run};

/// An exec instance: an additional command in a running container.
#[derive(Debug)]
pub struct Exec {
    container: String,
    args: Vec<String>,
    is_running: bool,
    code: Option<i64>,
    pid: u32,
}

/// Paths that exist in every container but cannot be executed.
const NOT_EXECUTABLE: &[&str] = &["/etc", "/etc/hosts"];
const FIRST_PID: u32 = 6_000_000;

impl EngineState {
    /// Creates an exec instance without starting it, and returns its ID.
    ///
    /// # Errors
    /// 404: no such container. 409: the container is not running.
    pub fn create_exec(&mut self, object: &str, body: &Value) -> Result<String, HttpError> {
        let target = self.get(object)?;
        if target.pid == 0 {
            return Err((409, format!("Container {} is not running", target.id)));
        }
        let container = target.id;
        let args = serde_json::from_value(body["Cmd"].clone()).unwrap_or_default();
        let id = format!("{:064x}", self.execs.len() + 1);
        let command = Exec { container, args, is_running: false, code: None, pid: 0 };
        self.execs.insert(id.clone(), command);
        Ok(id)
    }

    /// Returns the body of `GET /exec/{id}/json`, or `None` if there is no such exec instance.
    pub fn inspect_exec(&self, id: &str) -> Option<Value> {
        let command = self.execs.get(id)?;
        Some(json!({
            "ID": id, "Running": command.is_running, "ExitCode": command.code,
            "ContainerID": command.container, "Pid": command.pid,
        }))
    }

    /// Runs an exec instance and returns its output. A command that keeps running gets no exit code
    /// yet.
    fn run_exec(&mut self, id: &str) -> Option<Vec<(u8, String)>> {
        let (container, args) = {
            let command = self.execs.get(id)?;
            (self.find(&command.container)?, command.args.clone())
        };
        let mut program = run::program(&container);
        program.args.clone_from(&args);
        let started = program.start(&mut self.volumes);
        let command = self.execs.get_mut(id)?;
        let Some(RunResult { written, end }) = started else {
            command.code = Some(126);
            let first = args.first().map_or("", String::as_str);
            let reason = if NOT_EXECUTABLE.contains(&first) {
                "permission denied"
            } else {
                "executable file not found in $PATH"
            };
            return Some(vec![(
                1,
                format!("OCI runtime exec failed: exec: \"{first}\": {reason}\r\n"),
            )]);
        };
        command.pid = FIRST_PID;
        command.is_running = end.is_none();
        command.code = end.map(|end| match end {
            Termination::Exit(code) => code,
            Termination::OutOfMemory => 137,
        });
        Some(written)
    }

    /// Returns true if the exec instance has exited. A command that keeps running exits with code
    /// 137 when its container stops.
    fn exec_has_exited(&mut self, id: &str) -> bool {
        let Some(command) = self.execs.get_mut(id) else { return true };
        let container_is_live =
            self.model.find(&command.container).is_some_and(|container| container.is_live());
        if command.is_running && !container_is_live {
            (command.is_running, command.code) = (false, Some(137));
        }
        !command.is_running
    }
}

/// Starts an exec instance and streams its output over the upgraded connection, until it exits or
/// the client disconnects.
pub fn start(stream: &mut UnixStream, id: &str, shared: &Shared) -> io::Result<()> {
    let mut state = lock(&shared.state);
    let Some(written) = state.run_exec(id) else {
        drop(state);
        return stream.write_all(&Reply::error(404, &format!("No such exec: {id}")).bytes());
    };
    stream.write_all(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")?;
    for (output, text) in written {
        stream.write_all(&logs::frame(output, &text))?;
    }
    while !state.exec_has_exited(id) && !is_closed(stream) {
        shared.changed.wait_for(&mut state, STREAM_POLL_INTERVAL);
    }
    Ok(())
}
