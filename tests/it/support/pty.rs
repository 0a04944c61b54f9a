//! Runs a command in a pseudo-terminal, as an interactive user would.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Command};
use std::sync::Arc;
use std::thread;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::termios::{LocalFlags, tcgetattr};
use parking_lot::Mutex;

use super::until;

/// A pseudo-terminal and the command that runs in it.
pub struct Pty {
    keys: File,
    terminal: OwnedFd,
    screen: Arc<Mutex<String>>,
    process: Child,
}

impl Pty {
    /// Runs `command` in a new terminal of 100 columns and 30 rows.
    pub fn run(command: &Command) -> Self {
        let size = nix::pty::Winsize { ws_row: 30, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };
        let pty = nix::pty::openpty(&size, None).unwrap();
        for end in [&pty.master, &pty.slave] {
            fcntl(end, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).unwrap();
        }
        let (slave_fd, mut wrapper) = (|| pty.slave.try_clone().unwrap(), Command::new("setsid"));
        wrapper.arg("--ctty").arg(command.get_program()).args(command.get_args());
        wrapper
            .env_clear()
            .envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let pid = wrapper.stdin(slave_fd()).stdout(slave_fd()).stderr(slave_fd()).spawn().unwrap();
        let (keys, screen) = (File::from(pty.master), Arc::<Mutex<String>>::default());
        let (mut output, shared_screen, mut buffer) =
            (keys.try_clone().unwrap(), screen.clone(), [0; 4_096]);
        let read_output = move || {
            while let Ok(amount @ 1..) = output.read(&mut buffer) {
                shared_screen.lock().push_str(&String::from_utf8_lossy(&buffer[..amount]));
            }
        };
        thread::Builder::new().spawn(read_output).unwrap();
        Self { keys, terminal: pty.slave, screen, process: pid }
    }

    /// Types `keys` into the terminal.
    pub fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits until the terminal's output contains `text`, and returns all output so far.
    pub fn until(&self, text: &str) -> String {
        let poll = || Some(self.screen.lock().clone()).filter(|screen| screen.contains(text));
        until(format_args!("{text:?} on the screen"), poll)
    }

    /// Changes the size of the terminal.
    pub fn resize(&self, columns: u16, rows: u16) {
        let args = format!("cols {columns} rows {rows}");
        let mut stty = Command::new("stty");
        stty.args(args.split(' ')).stdin(self.terminal.try_clone().unwrap());
        assert!(stty.status().unwrap().success());
    }

    /// Returns true if the terminal echoes typed characters, as it normally does for a shell.
    pub fn echoes(&self) -> bool {
        tcgetattr(&self.terminal).unwrap().local_flags.contains(LocalFlags::ECHO)
    }

    /// Returns the process ID of the command that runs in the pseudo-terminal.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Waits for the command in the pseudo-terminal to exit, and returns its exit code.
    pub fn wait_for_exit_code(&mut self) -> i32 {
        until("the command to exit", || self.process.try_wait().unwrap()).code().unwrap()
    }
}

impl Drop for Pty {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("---- screen ----\n{}", self.screen.lock());
        }
        let _ = (self.process.kill(), self.process.wait());
    }
}
