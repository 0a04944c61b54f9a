//! Tests of API tokens and their files, the API socket's group, configuration reload on SIGHUP, and
//! the exec start timeout.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use crate::support::agent::write_file;
use crate::support::device::{Device, service, workload};
use crate::support::scripted_engine::{InjectedFault, Route};
use crate::support::{DEADLINE, until};

const LISTEN: &str = "api: {listen: '127.0.0.1:0'}\n";

/// A test agent whose API also listens on a TCP port.
pub struct TcpAgent {
    pub device: Device,
    pub address: SocketAddr,
}

/// Starts an agent that listens on TCP, with `extra_config` appended to its configuration file.
pub fn start_tcp_agent(extra_config: &str) -> TcpAgent {
    let mut device = Device::new();
    device.configure(&format!("{LISTEN}{extra_config}"));
    device.start();
    let logged_address =
        || device.log().split_once("on TCP address ")?.1.lines().next()?.parse().ok();
    let address = until("the agent to log its TCP address", logged_address);
    TcpAgent { device, address }
}

impl TcpAgent {
    /// Reads an API token from the given file in the agent's data directory.
    pub fn token(&self, file: &str) -> String {
        fs::read_to_string(self.device.data(file)).unwrap().trim().to_owned()
    }

    /// Sends a GET request over TCP with the given bearer token and returns the HTTP status.
    pub fn get(&self, path: &str, token: &str) -> u16 {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let head =
            format!("GET {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        line.split(' ').nth(1).unwrap().parse().unwrap()
    }
}

#[test]
fn tokens_are_created_persisted_rotated_and_never_leaked() {
    let mut agent = start_tcp_agent("log: {level: trace}");
    let (full, read) = (agent.token("token"), agent.token("read-token"));
    for file in ["token", "read-token"] {
        assert_eq!(fs::metadata(agent.device.data(file)).unwrap().mode() & 0o777, 0o600);
    }
    let statuses =
        |token: &str| ["/metrics", "/v1/system/config"].map(|path| agent.get(path, token));
    assert_eq!(
        [statuses(&full), statuses(&read), statuses("other")],
        [[200, 200], [200, 403], [401, 401]]
    );

    let new = agent.device.cli(&["token", "rotate"]).out.trim().to_owned();
    assert_eq!((new.len(), &new), (64, &agent.token("token")));
    assert_eq!(
        [statuses(&full), statuses(&new), statuses(&read)],
        [[401, 401], [200, 200], [200, 403]]
    );

    // Like API tokens, environment values read from files must never appear in API responses or in
    // the log.
    let (password, file) = ("correct-horse".to_owned(), agent.device.path("password"));
    write_file(&file, password.as_bytes());
    agent.device.deploy(&workload("web", "serve", &format!("env: {{PW: {{file: {file:?}}}}}")));
    agent.device.until_running(&["web"]);
    let paths = ["/v1/ms", "/v1/events", "/v1/system/config", "/v1/system/status", "/metrics"];
    let mut all_output = paths.map(|path| agent.device.get(path).unwrap().1).concat();
    agent.device.sigterm();
    all_output.push_str(&agent.device.log());
    assert!(
        [&full, &read, &new, &password].iter().all(|secret| !all_output.contains(*secret)),
        "{all_output}"
    );

    agent.device.start();
    assert_eq!(agent.token("token"), new);
    agent.device.sigterm();
    fs::set_permissions(agent.device.data("token"), fs::Permissions::from_mode(0o644)).unwrap();
    let output = agent.device.fail_to_start();
    assert!(
        output.err.contains(
            "token: the token file has mode 644, so other users can access it; run chmod 600"
        ),
        "{output:?}"
    );
}

#[test]
fn socket_gets_configured_group_and_no_token_exists_without_tcp() {
    let mut device = Device::new();
    device.configure("api: {group: nobody-has-it}");
    for output in [device.cli(&["config", "check"]), device.fail_to_start()] {
        assert!(output.err.contains("group nobody-has-it does not exist"), "{output:?}");
    }
    // Only root can assign a file to an arbitrary group, so other users test with their own group.
    let group =
        if nix::unistd::geteuid().is_root() { 4_242 } else { nix::unistd::getegid().as_raw() };
    device.configure(&format!("api: {{group: {group}}}"));
    device.start();
    let socket = fs::metadata(device.socket()).unwrap();
    assert_eq!((socket.gid(), socket.mode() & 0o777), (group, 0o660));
    assert_eq!(device.cli(&["token", "rotate"]).code, 5);
    assert!(!device.data("token").exists());
}

#[test]
fn reload_applies_valid_config_and_ignores_invalid_config() {
    let agent = start_tcp_agent("");
    let device = &agent.device;
    let (old, custom) = (agent.token("read-token"), "a-token-of-my-own-making");
    let directory = |name: &str| {
        fs::create_dir(device.path(name)).unwrap();
        write_file(&device.path(name).join("a.yaml"), service(name).as_bytes());
        format!("{LISTEN}manifestsDir: {}\n", device.path(name).display())
    };
    let config = || device.get("/v1/system/config").unwrap().1;
    let (first, before) = (directory("first"), config());

    write_file(&device.data("read-token"), format!("# mine\n{custom}\n").as_bytes());
    device.configure(&format!("{first}log: {{level: loud}}"));
    assert!(device.reload().contains("keeping the current one"));
    write_file(&device.data("token"), b"short\n");
    device.configure(&format!("{first}log: {{level: debug}}"));
    assert!(device.reload().contains("token: line 1: a token must have at least 16 characters"));
    assert_eq!(
        (config(), agent.get("/v1/ms", &old), agent.get("/v1/ms", custom)),
        (before, 200, 401)
    );
    assert!(device.workloads().is_empty() && device.log_lines(": UNAUTHENTICATED").is_empty());

    fs::remove_file(device.data("token")).unwrap();
    device.configure(&format!("{first}log: {{level: debug}}\nworkers: 9"));
    assert!(device.reload().contains("were reloaded"));
    assert_eq!((agent.get("/v1/ms", &old), agent.get("/v1/ms", custom)), (401, 200));
    until("a line at the new level", || device.log().contains(": UNAUTHENTICATED").then_some(()));
    assert!(device.log().contains("restart the agent to apply these settings: workers\n"));
    assert!(config().contains(r#""workers":"4","log.level":"debug""#), "{}", config());
    let names = || device.workloads().into_iter().map(|workload| workload.name).collect::<Vec<_>>();
    until("the first directory", || (names() == ["first"]).then_some(()));

    device.configure(&directory("second"));
    device.reload();
    until("the second directory", || (names() == ["second"]).then_some(()));
}

#[test]
fn exec_that_does_not_start_in_time_returns_504() {
    let device = Device::running(&["web"]);
    // Creating and inspecting the exec each finish within their own timeout, but together they
    // exceed the timeout for starting an exec.
    let slow = InjectedFault::DelayedResponse(std::time::Duration::from_secs(10));
    device.engine.replace_faults(&[(Route::CreateExec, slow.clone()), (Route::InspectExec, slow)]);
    let (status, body) = device.post("/v1/ms/web/exec/sessions", br#"{"command":["true"]}"#);
    assert!(status == 504 && body.contains("EXEC_START_TIMEOUT"), "{status} {body}");
}

#[test]
fn data_dir_path_may_exceed_socket_path_limit() {
    let mut device = Device::new();
    device.set_env("BARGEE_DATA_DIR", device.path(&"long".repeat(40)).display().to_string());
    device.start();
    device.sigterm();
}
