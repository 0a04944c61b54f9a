//! Tests `bargee deploy --wait` against an agent process that restarts.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixListener;
use std::process::Stdio;

use crate::support::agent::write_file;
use crate::support::device::{Device, service};
use crate::support::{close_listener, until};

#[test]
fn deploy_wait_continues_after_agent_restart() {
    let mut device = Device::started();
    write_file(&device.path("web.yaml"), service("web").as_bytes());
    let mut command = device.command();
    command.args(["deploy", "--wait", "-f"]).arg(device.path("web.yaml"));
    let mut client = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(client.stderr.take().unwrap()).lines();
    progress.next().unwrap().unwrap();
    device.kill9();

    // Keep the agent down until one of the client's polls has failed.
    fs::remove_file(device.socket()).unwrap();
    let listener = UnixListener::bind(device.socket()).unwrap();
    listener.set_nonblocking(true).unwrap();
    until("a poll", || {
        (listener.accept().is_ok() || client.try_wait().unwrap().is_some()).then_some(())
    });
    close_listener(listener);
    device.start();
    assert!(client.wait().unwrap().success(), "{:?}", progress.collect::<Vec<_>>());
}
