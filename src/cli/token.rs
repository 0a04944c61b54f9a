//! `bargee token`: the tokens for TCP.

use super::args::Command;
use super::client::Client;
use super::console::{Console, Format};
use super::failure::Failure;
use super::words::{Stop, Words, misuse};
use crate::api::wire::Token;

/// Reads the words behind `token`.
///
/// # Errors
/// They make no command.
pub fn parse(words: &mut Words) -> Result<Command, Stop> {
    match words.value()?.as_deref() {
        Some("rotate") => Ok(Command::RotateToken { read_only: words.switch("--read-only")? }),
        Some(other) => misuse(format!("'token {other}' is no command")),
        None => misuse("'token' needs 'rotate'"),
    }
}

/// Has a new token made, and shows it.
///
/// # Errors
/// The agent's, and those of the output.
pub fn rotate(
    client: &Client,
    read_only: bool,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let path = format!("/v1/system/token:rotate?readOnly={read_only}");
    let new: Token = client.post(&path, b"", console)?;
    if format != Format::Table {
        return console.data(format, &new);
    }
    Ok(writeln!(console.out, "{}", new.token)?)
}
