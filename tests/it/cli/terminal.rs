//! Runs CLI commands in-process with a fake clock and captures their output.

use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::path::Path;

use bargee::cli::{self, Clock, Io, LoadedConfig, Outcome};

use crate::support::fake_backend::{NOW, TestServer};

#[derive(PartialEq, Eq, Debug)]
pub struct CommandOutput {
    pub exit: u8,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    pub fn new(exit: u8, out: &str, err: &str) -> Self {
        Self { exit, out: out.to_owned(), err: err.to_owned() }
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap()
    }
}

/// A fake clock that advances only when the CLI command under test sleeps.
pub struct FakeClock<'a> {
    now_ms: Cell<u64>,
    on_sleep: RefCell<Box<dyn FnMut(u64) + 'a>>,
}

impl Clock for FakeClock<'_> {
    fn now_ms(&self) -> u64 {
        self.now_ms.get()
    }

    fn wall_ms(&self) -> u64 {
        NOW.wall_ms
    }

    fn sleep_ms(&self, ms: u64) {
        self.now_ms.set(self.now_ms.get() + ms);
        self.on_sleep.borrow_mut()(self.now_ms.get());
    }
}

/// The simulated environment in which a test runs a CLI command: stdin, terminal properties,
/// environment variables, clock and configuration.
pub struct Terminal<'a> {
    pub stdin: &'a str,
    pub stdin_is_terminal: bool,
    pub stdout_width: Option<u16>,
    pub stderr_is_terminal: bool,
    pub env: Vec<(String, String)>,
    pub clock: FakeClock<'a>,
    pub config: LoadedConfig,
}

impl<'a> Terminal<'a> {
    pub fn of(server: &TestServer) -> Self {
        Self::at(&server.socket)
    }

    pub fn without_agent() -> Self {
        Self::at(Path::new("/nonexistent/bargee.sock"))
    }

    /// Returns a CLI test environment whose configuration sets the agent's API socket to `socket`.
    pub fn at(socket: &Path) -> Self {
        Self {
            stdin: "",
            stdin_is_terminal: false,
            stdout_width: None,
            stderr_is_terminal: false,
            env: Vec::new(),
            clock: FakeClock { now_ms: Cell::new(0), on_sleep: RefCell::new(Box::new(|_| {})) },
            config: LoadedConfig { socket: socket.to_owned(), ..LoadedConfig::default() },
        }
    }

    /// Calls `hook` with the new time after each sleep, so that a test can change the agent's state
    /// between polls.
    pub fn on_sleep(self, hook: impl FnMut(u64) + 'a) -> Self {
        *self.clock.on_sleep.borrow_mut() = Box::new(hook);
        self
    }

    /// Runs a `bargee` command line, split at whitespace, and returns its output and exit code.
    pub fn run(&self, command: &str) -> CommandOutput {
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        let outcome = self.run_into(command, &mut stdout, &mut stderr);
        let Outcome::Exit(exit) = outcome else { panic!("unexpected {outcome:?}") };
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandOutput { exit: exit.code(), out: text(stdout), err: text(stderr) }
    }

    /// Runs `bargee` commands and formats their output and exit codes for an `insta` snapshot test.
    pub fn transcript(&self, commands: &[&str]) -> String {
        let entry = |command: &&str| {
            let CommandOutput { exit, out, err } = self.run(command);
            let err = if err.is_empty() { err } else { format!("[stderr]\n{err}") };
            let exit = if exit == 0 { String::new() } else { format!("[exit {exit}]\n") };
            format!("{}\n{out}{err}{exit}", format!("$ bargee {command}").trim_end())
        };
        commands.iter().map(entry).collect::<Vec<_>>().join("\n")
    }

    pub fn run_into(
        &self,
        command: &str,
        stdout: &mut dyn Write,
        stderr: &mut dyn Write,
    ) -> Outcome {
        let load_config = |file: Option<&Path>| match file {
            Some(file) => Err(vec![format!("{}: no such file", file.display())]),
            None => Ok(self.config.clone()),
        };
        let mut io = Io {
            stdin: &mut self.stdin.as_bytes(),
            stdout,
            stderr,
            stdin_is_terminal: self.stdin_is_terminal,
            stdout_width: self.stdout_width,
            stderr_is_terminal: self.stderr_is_terminal,
            env: self.env.clone(),
            clock: &self.clock,
            load_config: &load_config,
            check_config: &load_config,
        };
        cli::run(command.split_whitespace().map(Into::into).collect(), &mut io)
    }
}

/// A pipe whose reader has exited.
pub struct ClosedPipe;

impl Write for ClosedPipe {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
