//! Floods the agent's API server with hostile clients. Its threads, memory and open files must stay
//! bounded, and the CLI must keep working. Response times are printed but not asserted.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::thread;
use std::time::Duration;

use bargee::limits;
use bargee::os::{clock, descriptors};
use nix::sys::socket::{setsockopt, sockopt};

use crate::agent::tokens_and_reload::{TcpAgent, start_tcp_agent};
use crate::support::device::Device;
use crate::support::{DEADLINE, open_fd_count, pause, proc_status_field, until};

/// Returns the agent's thread count, open file count and anonymous resident memory in KiB.
fn resource_usage(device: &Device) -> [u64; 3] {
    let pid = device.pid();
    [proc_status_field(pid, "Threads"), open_fd_count(pid), proc_status_field(pid, "RssAnon")]
}

/// Runs `attack` against an agent while repeatedly running `bargee ps`. Asserts that the command
/// keeps succeeding and that the agent's resource usage stays bounded.
fn assert_withstands(case: &str, attack: impl FnOnce(&TcpAgent) + Send) {
    descriptors::raise_limit(limits::OPEN_FILES);
    let agent = start_tcp_agent("");
    let device = &agent.device;
    let (before, mut peak_growth, mut slowest_ms) = (resource_usage(device), [0; 3], 0);
    thread::scope(|scope| {
        let attack = scope.spawn(|| attack(&agent));
        while !attack.is_finished() {
            let start_ms = clock::boot_ms();
            let mut listed = device.cli(&["ps"]);
            // A flood on the Unix socket can evict the CLI's connection before it has sent its
            // request, so retry once.
            if listed.err.contains("too many waiting connections") {
                listed = device.cli(&["ps"]);
            }
            assert_eq!(listed.code, 0, "{listed:?}");
            slowest_ms = slowest_ms.max(clock::boot_ms() - start_ms);
            let now = resource_usage(device);
            peak_growth =
                [0, 1, 2].map(|at| peak_growth[at].max(now[at].saturating_sub(before[at])));
            pause(Duration::from_millis(100));
        }
    });
    println!(
        "{case}: slowest ps took {slowest_ms} ms; growth in threads, files, KiB: {peak_growth:?}"
    );
    // Each API request uses one bargee thread, at most one tiny_http thread, and four file
    // descriptors.
    let requests = (limits::MAX_ADMIN_REQUESTS + 2) as u64;
    let idle_connections =
        (limits::MAX_IDLE_UNIX_CONNECTIONS + limits::MAX_IDLE_TCP_CONNECTIONS) as u64;
    let bounds = [3 * requests, idle_connections + 4 * requests, 16 << 10];
    assert!(peak_growth.iter().zip(bounds).all(|(most, bound)| *most <= bound), "{peak_growth:?}");
    until("the connections to be closed", || {
        (resource_usage(device)[1] <= before[1] + 4).then_some(())
    });
    assert_eq!(agent.get("/v1/ms", &agent.token("token")), 200);
}

/// Opens `count` connections to the agent's TCP port and as many to its Unix socket.
fn connections(agent: &TcpAgent, count: usize) -> Vec<UnixStream> {
    let tcp = || OwnedFd::from(TcpStream::connect(agent.address).unwrap()).into();
    (0..count).flat_map(|_| [tcp(), UnixStream::connect(agent.device.socket()).unwrap()]).collect()
}

/// Asserts that the agent rejects every connection with status 503 or 408.
fn assert_all_rejected(all: Vec<UnixStream>) {
    for mut stream in all {
        let mut head = [0; 12];
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.read_exact(&mut head).unwrap();
        assert!([b"HTTP/1.1 503", b"HTTP/1.1 408"].contains(&&head), "{head:?}");
    }
}

#[test]
#[ignore = "test.sh --full real-time"]
fn withstands_five_hundred_idle_connections() {
    assert_withstands("idle", |agent| assert_all_rejected(connections(agent, 500)));
}

#[test]
#[ignore = "test.sh --full real-time"]
fn withstands_five_hundred_clients_sending_one_byte_per_second() {
    assert_withstands("slow", |agent| {
        let mut all = connections(agent, 500);
        for byte in b"GET /v1/ms?state=".iter().cycle() {
            all.retain_mut(|stream| stream.write_all(&[*byte]).is_ok());
            if all.is_empty() {
                return;
            }
            pause(Duration::from_secs(1));
        }
    });
}

#[test]
#[ignore = "test.sh --full real-time"]
fn withstands_huge_headers_and_incomplete_bodies() {
    assert_withstands("huge", |agent| {
        let head = format!(
            "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n\
             Authorization: Bearer {}\r\n",
            agent.token("token")
        );
        let suffixes = [
            format!("A: {}", "a".repeat(1 << 20)),
            "Content-Length: 10000000000\r\n\r\n".to_owned(),
            "Content-Length: 1000000\r\n\r\nkind".to_owned(),
        ];
        let send = |suffix: &String| {
            let mut stream = TcpStream::connect(agent.address).unwrap();
            let _ = stream.write_all(format!("{head}{suffix}").as_bytes());
            stream
        };
        let all: Vec<_> = suffixes.iter().cycle().take(150).map(send).collect();
        // Wait until the agent has responded to or closed every connection.
        all.into_iter().for_each(|mut stream| drop(stream.read_to_end(&mut Vec::new())));
    });
}

#[test]
#[ignore = "test.sh --full real-time"]
fn withstands_ten_thousand_requests_followed_by_reset() {
    assert_withstands("reset", |agent| {
        let token = agent.token("token");
        let request =
            format!("GET /v1/ms HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\n\r\n");
        for _ in 0..10_000 {
            let mut stream = TcpStream::connect(agent.address).unwrap();
            setsockopt(&stream, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 })
                .unwrap();
            let _ = stream.write_all(request.as_bytes());
        }
        until("the queue to be empty", || (agent.get("/v1/ms", &token) == 200).then_some(()));
    });
}

#[test]
fn returns_503_when_out_of_descriptors_and_recovers() {
    let device = Device::running(&["web"]);
    // Keep the limit above the agent's open descriptors. It could not reopen a descriptor above the
    // limit, such as the spare one that it needs to send the 503.
    let limit = open_fd_count(device.pid()) + 16;
    let args = [format!("--pid={}", device.pid()), format!("--nofile={limit}:")];
    assert!(Command::new("prlimit").args(args).status().unwrap().success());

    let idle: Vec<_> = (0..limit).map(|_| UnixStream::connect(device.socket()).unwrap()).collect();
    let mut statuses = BTreeSet::new();
    // A request needs several file descriptors, so free them one at a time to make each allocation
    // fail in turn.
    for connection in idle {
        let (status, body) = device.get("/v1/ms").unwrap();
        assert!(status == 200 || body.contains("UNAVAILABLE"), "{status} {body}");
        statuses.insert(status);
        drop(connection);
    }
    assert_eq!(statuses, [200, 503].into());
}
