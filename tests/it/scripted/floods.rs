//! The guard under attack: threads, memory and open files stay within their bounds, and the command
//! line is served all along. How long that took is printed, not judged.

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

use crate::scripted::operating::{Listening, listening};
use crate::support::device::Device;
use crate::support::{DEADLINE, descriptors_of, pause, status_of, until};

/// Threads, open files, and KiB of memory.
fn used(device: &Device) -> [u64; 3] {
    let pid = device.pid();
    [status_of(pid, "Threads"), descriptors_of(pid), status_of(pid, "RssAnon")]
}

/// Runs `attack` while `bargee ps` is run again and again.
fn withstands(what: &str, attack: impl FnOnce(&Listening) + Send) {
    descriptors::raise_limit(limits::OPEN_FILES);
    let agent = listening("");
    let device = &agent.device;
    let (before, mut most, mut slowest_ms) = (used(device), [0; 3], 0);
    thread::scope(|scope| {
        let attack = scope.spawn(|| attack(&agent));
        while !attack.is_finished() {
            let begin = clock::boot_ms();
            let mut listed = device.cli(&["ps"]);
            // A flood on the socket itself may push it out before it has had the time to ask.
            if listed.err.contains("connections wait") {
                listed = device.cli(&["ps"]);
            }
            assert_eq!(listed.code, 0, "{listed:?}");
            slowest_ms = slowest_ms.max(clock::boot_ms() - begin);
            let now = used(device);
            most = [0, 1, 2].map(|at| most[at].max(now[at].saturating_sub(before[at])));
            pause(Duration::from_millis(100));
        }
    });
    println!("{what}: slowest ps {slowest_ms} ms; more threads, files, KiB: {most:?}");
    // Each request has a thread of ours, at worst one of tiny_http's, and four descriptors.
    let requests = (limits::FULL_REQUESTS + 2) as u64;
    let guests = (limits::LOCAL_GUESTS + limits::NETWORK_GUESTS) as u64;
    let bounds = [3 * requests, guests + 4 * requests, 16 << 10];
    assert!(most.iter().zip(bounds).all(|(most, bound)| *most <= bound), "{most:?}");
    until("all to be let go", || (used(device)[1] <= before[1] + 4).then_some(()));
    assert_eq!(agent.get("/v1/ms", &agent.token("token")), 200);
}

/// So many connections on each side.
fn connections(agent: &Listening, count: usize) -> Vec<UnixStream> {
    let tcp = || OwnedFd::from(TcpStream::connect(agent.address).unwrap()).into();
    (0..count).flat_map(|_| [tcp(), UnixStream::connect(agent.device.socket()).unwrap()]).collect()
}

/// Each is told why, and closed.
fn expect_sent_away(all: Vec<UnixStream>) {
    for mut one in all {
        let mut head = [0; 12];
        one.set_read_timeout(Some(DEADLINE)).unwrap();
        one.read_exact(&mut head).unwrap();
        assert!([b"HTTP/1.1 503", b"HTTP/1.1 408"].contains(&&head), "{head:?}");
    }
}

#[test]
#[ignore = "test.sh --full real-time"]
fn five_hundred_that_say_nothing() {
    withstands("idle", |agent| expect_sent_away(connections(agent, 500)));
}

#[test]
#[ignore = "test.sh --full real-time"]
fn five_hundred_that_send_a_byte_a_second() {
    withstands("slow", |agent| {
        let mut all = connections(agent, 500);
        for byte in b"GET /v1/ms?state=".iter().cycle() {
            all.retain_mut(|one| one.write_all(&[*byte]).is_ok());
            if all.is_empty() {
                return;
            }
            pause(Duration::from_secs(1));
        }
    });
}

#[test]
#[ignore = "test.sh --full real-time"]
fn huge_heads_and_bodies_that_never_come() {
    withstands("huge", |agent| {
        let head = format!(
            "POST /v1/deploy/microservices:apply HTTP/1.1\r\nHost: x\r\n\
             Authorization: Bearer {}\r\n",
            agent.token("token")
        );
        let ends = [
            format!("A: {}", "a".repeat(1 << 20)),
            "Content-Length: 10000000000\r\n\r\n".to_owned(),
            "Content-Length: 1000000\r\n\r\nkind".to_owned(),
        ];
        let send = |end: &String| {
            let mut one = TcpStream::connect(agent.address).unwrap();
            let _ = one.write_all(format!("{head}{end}").as_bytes());
            one
        };
        let all: Vec<_> = ends.iter().cycle().take(150).map(send).collect();
        // Until each is told, or cut off.
        all.into_iter().for_each(|mut one| drop(one.read_to_end(&mut Vec::new())));
    });
}

#[test]
#[ignore = "test.sh --full real-time"]
fn ten_thousand_that_ask_and_reset() {
    withstands("reset", |agent| {
        let token = agent.token("token");
        let request =
            format!("GET /v1/ms HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\n\r\n");
        for _ in 0..10_000 {
            let mut one = TcpStream::connect(agent.address).unwrap();
            setsockopt(&one, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 }).unwrap();
            let _ = one.write_all(request.as_bytes());
        }
        until("the queue to be empty", || (agent.get("/v1/ms", &token) == 200).then_some(()));
    });
}

#[test]
fn without_descriptors_it_says_so_and_comes_back() {
    let device = Device::running(&["web"]);
    let limit = |most: u64| {
        let words = [format!("--pid={}", device.pid()), format!("--nofile={most}:")];
        assert!(Command::new("prlimit").args(words).status().unwrap().success());
    };
    let mut refusals = 0;
    // A request needs several, and each may be the one that is missing.
    for spare in 0..8 {
        limit(descriptors_of(device.pid()) + spare - 2);
        for _ in 0..3 {
            let (status, body) = device.get("/v1/ms").unwrap();
            assert!(
                status == 200 || status == 503 && body.contains("UNAVAILABLE"),
                "{status} {body}"
            );
            refusals += usize::from(status == 503);
        }
        limit(1_024);
        until("an answer", || (device.cli(&["ps"]).code == 0).then_some(()));
    }
    assert!(refusals > 0);
}
