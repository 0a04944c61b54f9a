//! `bargee image pull`, `load` and `prune`: how images come onto the device and go from it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use super::client::{CallError, Client};
use super::console::{Console, Format, Time};
use super::failure::{Exit, Failure};
use super::quiesce::held;
use super::reach::progress;
use super::stock::{names, short};
use super::table;
use crate::api::http::query::encode;
use crate::api::wire::{Accepted, Done, Image, List, Pruned, Task};
use crate::limits;

/// Pulls an image, and waits until it is there. The pull is the agent's: it goes on when this ends,
/// as with a connection that breaks.
///
/// # Errors
/// Why it failed, with its class in front; and the agent's.
pub fn pull(
    client: &Client,
    (image, wait): (&str, bool),
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let path = format!("/v1/images:pull?image={}", encode(image));
    let accepted: Accepted = client.post(&path, b"", console)?;
    if !wait {
        if format != Format::Table {
            return console.data(format, &accepted);
        }
        writeln!(console.out, "{}: pull accepted (task {})", table::clean(image), accepted.task)?;
        return Ok(console.out.flush()?);
    }
    let task = settled(client, (image, accepted.task), console)?;
    if task.state != "done" {
        let class = if task.pull_error.is_empty() { "failed" } else { &task.pull_error };
        return Err(Failure::failed(format!("{class}: {}", task.message)));
    }
    if format != Format::Table {
        return console.data(format, &task);
    }
    writeln!(console.out, "{}", table::clean(&task.message))?;
    Ok(console.out.flush()?)
}

/// Waits for the end of a pull, and tells now and then how far it is.
fn settled(
    client: &Client,
    (image, number): (&str, u64),
    console: &mut Console,
) -> Result<Task, Failure> {
    // Another agent begins to count anew.
    let is_ours = |task: &Task| task.verb == "pull" && task.key == image;
    let (mut pause_ms, mut told) = (limits::TASK_POLL_FIRST_MS, String::new());
    let mut tell_at = console.time.now_ms() + limits::PULL_TELL_MS;
    loop {
        let task = match client.get(&format!("/v1/tasks/{number}"), console) {
            Ok(task) if is_ours(&task) => task,
            Ok(_) | Err(CallError::Refused(404, _)) => return Err(forgotten(image)),
            Err(error) => return Err(error.into()),
        };
        if !matches!(task.state.as_str(), "pending" | "running") {
            return Ok(task);
        }
        if task.held {
            return Err(held(&format!("{}: pull", task.key), &task.message));
        }
        if console.time.now_ms() >= tell_at {
            tell_at = console.time.now_ms() + limits::PULL_TELL_MS;
            let how = match task.pull_progress {
                Some(pull) => progress(pull),
                None => "waits for its turn".to_owned(),
            };
            if how != told {
                console.note(&format!("{}: {how}", task.key));
                told = how;
            }
        }
        console.time.pause(Duration::from_millis(pause_ms));
        pause_ms = (pause_ms * 2).min(limits::TASK_POLL_MS);
    }
}

fn forgotten(image: &str) -> Failure {
    let text = format!("{image}: the agent was restarted, which ended the pull");
    Failure::failed(text).with_hint(format!("`bargee image pull {image}` begins it again"))
}

/// Ends the pulls of an image that people asked for.
///
/// # Errors
/// There is none, and the agent's.
pub fn cancel_pull(
    client: &Client,
    image: &str,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let done = client.delete::<Done>(&format!("/v1/images:pull?image={}", encode(image)), console);
    let done = done.map_err(|error| Failure::from(error).with_hint(""))?;
    if format != Format::Table {
        return console.data(format, &done);
    }
    writeln!(console.out, "{}", table::clean(&done.message))?;
    Ok(console.out.flush()?)
}

/// Hands an archive to the agent as it is read.
///
/// # Errors
/// It cannot be read, and the agent's.
pub fn load(
    client: &Client,
    file: &Path,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let is_input = file.as_os_str() == "-";
    if is_input && console.input_terminal {
        let text = "standard input is a terminal, and no archive";
        return Err(Failure::new(Exit::Usage, text).with_hint("`bargee image load FILE` reads one"));
    }
    let unread = |error: &io::Error| {
        let name = if is_input { "standard input".into() } else { file.display().to_string() };
        Failure::failed(format!("{name} cannot be read: {error}"))
    };
    let mut opened = match is_input {
        true => None,
        false => Some(File::open(file).map_err(|error| unread(&error))?),
    };
    let source: &mut dyn Read = match &mut opened {
        Some(file) => file,
        None => &mut *console.input,
    };
    let tell_at = console.time.now_ms() + limits::PULL_TELL_MS;
    let mut told = Told { source, err: &mut *console.err, time: console.time, done: 0, tell_at };
    let loaded = client.upload("/v1/images:load", &mut told, unread);
    let loaded: List<Image> = loaded.map_err(|error| match error {
        // It is as often about the archive as about the engine, and says so itself.
        CallError::Refused(503, detail) => Failure::failed(detail.message),
        error => error.into(),
    })?;
    if format != Format::Table {
        return console.data(format, &loaded);
    }
    for image in &loaded.items {
        writeln!(console.out, "{} was loaded ({})", table::clean(&names(image)), short(&image.id))?;
    }
    if loaded.items.is_empty() {
        writeln!(console.out, "the archive was loaded")?;
    }
    Ok(console.out.flush()?)
}

/// Tells now and then how much was read.
struct Told<'a> {
    source: &'a mut dyn Read,
    err: &'a mut dyn io::Write,
    time: &'a dyn Time,
    done: u64,
    tell_at: u64,
}

impl Read for Told<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(room)?;
        self.done += length as u64;
        if self.time.now_ms() >= self.tell_at {
            self.tell_at = self.time.now_ms() + limits::PULL_TELL_MS;
            // Whoever does not listen misses nothing that counts.
            let _ = writeln!(self.err, "{} handed on", table::bytes(self.done));
        }
        Ok(length)
    }
}

/// Removes images that the agent pulled and that nobody needs, or says which.
///
/// # Errors
/// Some could not be removed, and the agent's.
pub fn prune(
    client: &Client,
    dry_run: bool,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let path = format!("/v1/images:prune?dryRun={dry_run}");
    let pruned: Pruned = client.post(&path, b"", console)?;
    for why in &pruned.failed {
        Failure::failed(why).tell(console.err)?;
    }
    if format == Format::Table {
        let word = if dry_run { "would be removed" } else { "was removed" };
        for image in &pruned.items {
            let (names, id) = (table::clean(&names(image)), short(&image.id));
            writeln!(console.out, "{names} {word} ({id}, {})", table::bytes(image.size))?;
        }
        console.out.flush()?;
        if pruned.items.is_empty() && pruned.failed.is_empty() {
            console.note("no image that bargee pulled is unused");
        }
    } else {
        console.data(format, &pruned)?;
    }
    if pruned.failed.is_empty() { Ok(()) } else { Err(Failure::told(Exit::Failed)) }
}
