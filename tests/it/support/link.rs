//! A device's network link with delay, loss and a limited rate, which `scripts/testbed/link.py`
//! emulates.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

/// A network namespace that accepts no inbound connection, and its link to the host. Inside it,
/// 127.0.0.1 is the host's address at the far end of the link.
pub struct Link {
    process: Child,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

/// The device's end of a [`Link`].
#[derive(Deserialize, Debug)]
pub struct LinkState {
    /// The device's IP address.
    pub address: String,
    /// The IPv4 bytes that the device has sent and received.
    pub bytes: u64,
    pub packets: u64,
}

impl Link {
    /// Starts a link without delay, loss or a rate limit.
    pub fn start() -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/testbed/link.py");
        let mut process =
            Command::new(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let pipes = (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()));
        let link = Self { process, pipes: Mutex::new(pipes) };
        // The namespace exists once the script answers.
        link.state();
        link
    }

    /// Changes the settings in `changes`, which the script's documentation lists.
    pub fn set(&self, changes: Value) -> LinkState {
        let (input, output) = &mut *self.pipes.lock();
        writeln!(input, "{changes}").unwrap();
        let mut line = String::new();
        output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).expect("link.py needs root and /dev/net/tun")
    }

    pub fn state(&self) -> LinkState {
        self.set(json!({}))
    }

    /// Returns the ID of a process in the device's network namespace.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}
