//! The state that every client command works with: API client, output format and I/O.

use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::client::{ApiError, Client, Request, is_recovering};
use super::error::{ErrorCollector, Result};
use super::io::Io;
use super::output::{self, Format};
use super::text;
use crate::api::http::query::encode;
use crate::api::wire::{List, MessageResponse, Status};
use crate::domain::time::Millis;
use crate::limits;

/// The width of the labels that [`Context::print_data_or_fields`] prints.
pub(crate) const FIELD_LABEL_WIDTH: usize = 14;

/// The API client, output format and I/O passed to each CLI command. Requests made through this
/// context are retried while a starting agent replays its journal of unfinished operations;
/// requests made directly on `client` are not.
pub(crate) struct Context<'a, 'io> {
    pub(crate) client: Client,
    pub(crate) format: Format,
    pub(crate) io: &'a mut Io<'io>,
    /// The time of the first request that the agent rejected during its current startup recovery.
    recovering_since_ms: Option<u64>,
    recovery_reported: bool,
}

impl<'a, 'io> Context<'a, 'io> {
    pub(crate) fn new(client: Client, format: Format, io: &'a mut Io<'io>) -> Self {
        Self { client, format, io, recovering_since_ms: None, recovery_reported: false }
    }

    pub(crate) fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ApiError> {
        self.with_retry(|client| client.call(Request::Get(path)))
    }

    pub(crate) fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &[u8],
    ) -> Result<T, ApiError> {
        self.with_retry(|client| client.call(Request::Post(path, body)))
    }

    pub(crate) fn delete<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ApiError> {
        self.with_retry(|client| client.call(Request::Delete(path)))
    }

    pub(crate) fn stream(&mut self, request: Request) -> Result<impl Read + use<>, ApiError> {
        self.with_retry(|client| client.stream(request))
    }

    /// Sends an API request, and retries it while the agent is recovering at startup. This is safe
    /// because a rejected request has no effect. Consecutive requests during one recovery share one
    /// timeout.
    pub(crate) fn with_retry<T>(
        &mut self,
        send: impl Fn(&Client) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let timeout = Millis(limits::CLI_RECOVERING_MS);
        loop {
            let result = send(&self.client);
            let message = match &result {
                Err(ApiError::Rejected(_, detail)) if is_recovering(detail) => &detail.message,
                _ => {
                    self.recovering_since_ms = None;
                    return result;
                }
            };
            let now_ms = self.io.clock.now_ms();
            if now_ms - *self.recovering_since_ms.get_or_insert(now_ms) >= timeout.0 {
                return result;
            }
            if !self.recovery_reported {
                self.recovery_reported = true;
                self.io.note(&format!("{message}; waiting up to {timeout}"));
            }
            self.io.clock.sleep_ms(limits::CLI_RECOVERING_POLL_MS);
        }
    }

    /// Sends `DELETE <collection>/<name>` to the API for each name and prints the results.
    /// Continues after errors.
    pub(crate) fn delete_each(
        &mut self,
        collection: &str,
        names: &[String],
        not_found_hint: &str,
    ) -> Result {
        self.send_each(names, not_found_hint, |cx, name| {
            cx.delete(&format!("{collection}/{}", encode(name)))
        })
    }

    /// Makes one request for each name and prints the results. Continues after errors.
    pub(crate) fn send_each<N>(
        &mut self,
        names: &[N],
        not_found_hint: &str,
        send: impl Fn(&mut Self, &N) -> Result<MessageResponse, ApiError>,
    ) -> Result {
        let mut responses = Vec::new();
        let mut errors = ErrorCollector::new(self.io.stderr_style());
        for name in names {
            match send(self, name) {
                Ok(done) if self.format.is_structured() => responses.push(done),
                Ok(done) => self.print_message(&done)?,
                Err(error) => {
                    errors.report(&error.with_not_found_hint(not_found_hint), self.io.stderr)
                }
            }
        }
        if self.format.is_structured() {
            self.print_data(&List { items: responses })?;
        }
        errors.finish()
    }

    /// Prints the objects that `fetch` finds for each name. The output is a list, unless there is
    /// only one name and it matches one object. Continues after errors.
    pub(crate) fn inspect_each<N, T: Serialize>(
        &mut self,
        names: &[N],
        fetch: impl Fn(&mut Self, &N) -> Result<Vec<T>>,
    ) -> Result {
        let mut objects = Vec::new();
        let mut errors = ErrorCollector::new(self.io.stderr_style());
        for name in names {
            match fetch(self, name) {
                Ok(found) => objects.extend(found),
                Err(error) => errors.report(&error, self.io.stderr),
            }
        }
        match objects.as_slice() {
            [] => {}
            [object] if names.len() == 1 => self.print_data(object)?,
            _ => self.print_data(&objects)?,
        }
        errors.finish()
    }

    /// Fetches the CPU and memory check at `path`. With `fix`, posts to `{path}:fix` instead, which
    /// also repairs the differences.
    pub(crate) fn check_or_fix<T: DeserializeOwned>(
        &mut self,
        path: &str,
        fix: bool,
    ) -> Result<T, ApiError> {
        if fix { self.post(&format!("{path}:fix"), b"") } else { self.get(path) }
    }

    pub(crate) fn status(&mut self) -> Result<Status, ApiError> {
        self.get("/v1/system/status")
    }

    /// Formats the time since `unix_ms`, such as `7m`.
    pub(crate) fn age(&self, unix_ms: u64) -> String {
        text::duration(self.io.clock.wall_ms().saturating_sub(unix_ms))
    }

    /// Prints `data` as JSON if `-o json` was given, and as YAML otherwise.
    pub(crate) fn print_data(&mut self, data: &impl Serialize) -> Result {
        output::print_data(self.io, self.format, data)
    }

    /// Prints `data` for `-o json` and `-o yaml`, and `summary` otherwise.
    pub(crate) fn print_data_or(&mut self, data: &impl Serialize, summary: &str) -> Result {
        if self.format.is_structured() { self.print_data(data) } else { self.io.println(summary) }
    }

    /// Prints a line of a command's result, unless `-o json` or `-o yaml` was given.
    pub(crate) fn print_unless_structured(&mut self, line: &str) -> Result {
        if self.format.is_structured() { Ok(()) } else { self.io.println(line) }
    }

    /// Prints `data` for `-o json` and `-o yaml`, and one labeled value per line otherwise.
    pub(crate) fn print_data_or_fields(
        &mut self,
        data: &impl Serialize,
        fields: Vec<(&str, String)>,
    ) -> Result {
        if self.format.is_structured() {
            return self.print_data(data);
        }
        fields.iter().try_for_each(|(label, value)| {
            self.io.println(&format!("{label:<FIELD_LABEL_WIDTH$}{value}"))
        })
    }

    /// Sends an empty POST request to the agent's API and prints the message in the response.
    pub(crate) fn post_and_print(&mut self, path: &str) -> Result {
        let done: MessageResponse = self.post(path, b"")?;
        self.print_message(&done)
    }

    /// Prints the message in a response to stdout, and its warnings to stderr.
    pub(crate) fn print_message(&mut self, done: &MessageResponse) -> Result {
        self.print_data_or(done, &done.message)?;
        done.warnings.iter().for_each(|warning| self.io.warn(warning));
        Ok(())
    }

    /// Sends a DELETE request to the agent's API and prints the message in the response.
    pub(crate) fn delete_and_print(&mut self, path: &str, not_found_hint: &str) -> Result {
        let done: MessageResponse =
            self.delete(path).map_err(|error| error.with_not_found_hint(not_found_hint))?;
        self.print_message(&done)
    }

    pub(crate) fn print_table<const N: usize>(
        &mut self,
        header: [&str; N],
        rows: Vec<[String; N]>,
    ) -> Result {
        output::print_table(self.io, header, rows)
    }
}
