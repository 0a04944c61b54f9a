//! Commands that run in a container beside its own. They do what programs do.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::http::Reply;
use super::program::{End, Run};
use super::serve::{STREAM_LOOK, is_closed};
use super::world::{Refusal, World};
use super::{Shared, lock, logs, run};

/// A command of a container.
#[derive(Debug)]
pub struct Command {
    container: String,
    words: Vec<String>,
    is_running: bool,
    code: Option<i64>,
    pid: u32,
}

/// What is there and is no program.
const FOLDERS: &[&str] = &["/etc"];
const FIRST_PID: u32 = 6_000_000;

impl World {
    /// Makes a command, which does not run yet.
    ///
    /// # Errors
    /// 404: there is no such container. 409: it does not run.
    pub fn make_command(&mut self, object: &str, body: &Value) -> Result<String, Refusal> {
        let made = self.get(object)?;
        if made.pid == 0 {
            return Err((409, format!("Container {} is not running", made.id)));
        }
        let container = made.id;
        let words = serde_json::from_value(body["Cmd"].clone()).unwrap_or_default();
        let id = format!("{:064x}", self.commands.len() + 1);
        let command = Command { container, words, is_running: false, code: None, pid: 0 };
        self.commands.insert(id.clone(), command);
        Ok(id)
    }

    /// How a command is; `None`: there is no such.
    pub fn command_shown(&self, id: &str) -> Option<Value> {
        let command = self.commands.get(id)?;
        Some(json!({
            "ID": id, "Running": command.is_running, "ExitCode": command.code,
            "ContainerID": command.container, "Pid": command.pid,
        }))
    }

    /// Runs a command: what it writes. One that stays has no exit code yet.
    fn run_command(&mut self, id: &str) -> Option<Vec<(u8, String)>> {
        let (container, words) = {
            let command = self.commands.get(id)?;
            (self.find(&command.container)?, command.words.clone())
        };
        let mut program = run::program(&container);
        program.words.clone_from(&words);
        let begun = program.start(&mut self.volumes);
        let command = self.commands.get_mut(id)?;
        let Some(Run { written, end }) = begun else {
            command.code = Some(126);
            let first = words.first().map_or("", String::as_str);
            let is_there = FOLDERS.contains(&first);
            let why =
                if is_there { "permission denied" } else { "executable file not found in $PATH" };
            return Some(vec![(
                1,
                format!("OCI runtime exec failed: exec: \"{first}\": {why}\r\n"),
            )]);
        };
        command.pid = FIRST_PID;
        command.is_running = end.is_none();
        command.code = end.map(|end| match end {
            End::Exit(code) => code,
            End::OutOfMemory => 137,
        });
        Some(written)
    }

    /// A command that stays ends with its container.
    fn has_ended(&mut self, id: &str) -> bool {
        let Some(command) = self.commands.get_mut(id) else { return true };
        let lives = self.model.find(&command.container).is_some_and(|made| made.is_live());
        if command.is_running && !lives {
            (command.is_running, command.code) = (false, Some(137));
        }
        !command.is_running
    }
}

/// Gives the connection to the output of a command, until it ends or the client leaves.
pub fn start(stream: &mut UnixStream, id: &str, shared: &Shared) -> io::Result<()> {
    let mut world = lock(&shared.world);
    let Some(written) = world.run_command(id) else {
        drop(world);
        return stream.write_all(&Reply::error(404, &format!("No such exec: {id}")).bytes());
    };
    stream.write_all(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")?;
    for (output, text) in written {
        stream.write_all(&logs::frame(output, &text))?;
    }
    while !world.has_ended(id) && !is_closed(stream) {
        shared.changed.wait_for(&mut world, STREAM_LOOK);
    }
    Ok(())
}
