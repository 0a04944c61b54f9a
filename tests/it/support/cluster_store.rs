//! Runs private etcd and Redis servers on loopback ports.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;

use bargee::cluster::store::{
    ClusterStore, Credentials, StoreKind, StoreOptions, StoreUrl, connect,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::certificates::Certificates;
use super::{DEADLINE, free_port, until};

/// A real cluster store. Dropping it kills its processes and deletes its data.
pub struct StoreServer {
    kind: StoreKind,
    members: Vec<Member>,
    certificates: Option<Certificates>,
    /// The credentials of the store's administrator account, once authentication is enabled.
    credentials: Option<Credentials>,
    directory: TempDir,
}

struct Member {
    port: u16,
    peer_port: u16,
    process: Option<Child>,
}

/// A copy of a [`StoreServer`]'s data and users.
pub struct Backup {
    directory: TempDir,
    credentials: Option<Credentials>,
}

impl StoreServer {
    /// Starts one server without TLS or authentication.
    pub fn start(kind: StoreKind) -> Self {
        Self::start_with(kind, 1, None)
    }

    /// Starts one server that requires TLS and a client certificate.
    pub fn start_tls(kind: StoreKind) -> Self {
        Self::start_with(kind, 1, Some(Certificates::new()))
    }

    /// Starts three etcd members. Clients use member 0 until it fails.
    pub fn start_etcd_cluster() -> Self {
        Self::start_with(StoreKind::Etcd, 3, None)
    }

    fn start_with(kind: StoreKind, count: usize, certificates: Option<Certificates>) -> Self {
        let member = |_| Member { port: free_port(), peer_port: free_port(), process: None };
        let (members, directory) = ((0..count).map(member).collect(), tempfile::tempdir().unwrap());
        let mut server = Self { kind, members, certificates, credentials: None, directory };
        server.restart();
        server
    }

    /// Returns the store's URL, as used in the `cluster.store` setting.
    pub fn url(&self) -> String {
        self.url_of(&self.members)
    }

    fn url_of(&self, members: &[Member]) -> String {
        let tls = if self.certificates.is_some() { "s" } else { "" };
        let endpoints: Vec<_> = members.iter().map(Member::endpoint).collect();
        format!("{}{tls}://{}", self.kind, endpoints.join(","))
    }

    /// Returns the options for connecting as the store's administrator, with the default key
    /// prefix.
    pub fn options(&self) -> StoreOptions {
        StoreOptions {
            url: StoreUrl::parse(&self.url()).unwrap(),
            prefix: "/bargee".to_owned(),
            credentials: self.credentials.clone(),
            tls: self.certificates.as_ref().map(Certificates::client_options).unwrap_or_default(),
        }
    }

    /// Returns a new store client that connects as the store's administrator.
    pub fn client(&self) -> Arc<dyn ClusterStore> {
        connect(&self.options()).unwrap()
    }

    /// Kills all etcd or Redis server processes, and keeps their data.
    pub fn stop(&mut self) {
        (0..self.members.len()).for_each(|index| self.kill_member(index));
    }

    pub fn kill_member(&mut self, index: usize) {
        if let Some(mut process) = self.members[index].process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Kills any running server processes, starts all of them with their existing data, and waits
    /// until each of them responds.
    pub fn restart(&mut self) {
        self.stop();
        fs::create_dir_all(self.data()).unwrap();
        let log_path = self.directory.path().join("log");
        let log = File::create(&log_path).unwrap();
        for index in 0..self.members.len() {
            let mut command = match self.kind {
                StoreKind::Etcd => self.etcd_command(index),
                StoreKind::Redis => self.redis_command(),
            };
            command.stdout(log.try_clone().unwrap()).stderr(log.try_clone().unwrap());
            let process = command.spawn().expect("install etcd-server and redis-server");
            self.members[index].process = Some(process);
        }
        let client_of = |member| {
            let url = StoreUrl::parse(&self.url_of(member)).unwrap();
            connect(&StoreOptions { url, ..self.options() }).unwrap()
        };
        let clients: Vec<_> = self.members.chunks(1).map(client_of).collect();
        until(format!("{} to start", self.kind), || {
            for process in self.members.iter_mut().filter_map(|member| member.process.as_mut()) {
                let has_exited = process.try_wait().unwrap().is_some();
                assert!(!has_exited, "{}", fs::read_to_string(&log_path).unwrap());
            }
            clients.iter().all(|client| client.get("meta").is_ok()).then_some(())
        });
    }

    /// Restarts the store without its data and users. That also disables authentication.
    pub fn wipe(&mut self) {
        self.stop();
        fs::remove_dir_all(self.data()).unwrap();
        self.credentials = None;
        self.restart();
    }

    /// Copies the store's data directory while its processes are paused with SIGSTOP. Client
    /// connections stay open.
    pub fn backup(&mut self) -> Backup {
        let directory = tempfile::tempdir().unwrap();
        self.signal(Signal::SIGSTOP);
        copy(&self.data(), directory.path());
        self.signal(Signal::SIGCONT);
        Backup { directory, credentials: self.credentials.clone() }
    }

    /// Restarts the store with the data of `backup`.
    pub fn restore(&mut self, backup: &Backup) {
        self.stop();
        fs::remove_dir_all(self.data()).unwrap();
        copy(backup.directory.path(), &self.data());
        self.credentials = backup.credentials.clone();
        self.restart();
    }

    /// Makes the store require a password, and returns the administrator's credentials.
    pub fn enable_auth(&mut self) -> Credentials {
        let credentials = Credentials { user: "root".to_owned(), password: "secret".to_owned() };
        if self.kind == StoreKind::Etcd {
            self.run("user add root:secret");
            self.run("auth enable");
            self.credentials = Some(credentials.clone());
        } else {
            self.run("ACL SETUSER root on >secret ~* &* +@all");
            self.credentials = Some(credentials.clone());
            // Redis loads its append-only file with the permissions of the default user.
            self.run("ACL SETUSER default reset off ~* &* +@all");
            self.run("ACL SAVE");
        }
        credentials
    }

    /// Discards the store's history of changes, except for the latest one.
    pub fn compact(&self) {
        if self.kind == StoreKind::Redis {
            for log in self.run("keys *:log").split_whitespace() {
                self.run(&format!("xtrim {log} maxlen 1"));
            }
            return;
        }
        let response: serde_json::Value = serde_json::from_str(&self.run("get x -w json")).unwrap();
        self.run(&format!("compact --physical {}", response["header"]["revision"]));
    }

    /// Runs `etcdctl` or `redis-cli` as the administrator, and returns its output. `arguments` are
    /// separated by spaces.
    pub fn run(&self, arguments: &str) -> String {
        let mut command = self.cli(self.credentials.as_ref());
        if self.kind == StoreKind::Etcd {
            // The defaults of 2 s and 5 s are too short for a loaded machine.
            let timeout = |name| format!("--{name}-timeout={}s", DEADLINE.as_secs());
            command.args(["dial", "command"].map(timeout));
        }
        let output = command.args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns an `etcdctl` or `redis-cli` command that connects to the store.
    pub fn cli(&self, credentials: Option<&Credentials>) -> Command {
        let mut command;
        if self.kind == StoreKind::Etcd {
            command = Command::new("etcdctl");
            let urls: Vec<_> = self.members.iter().map(|it| self.client_url(it)).collect();
            command.arg(format!("--endpoints={}", urls.join(",")));
            command.args(credentials.map(|it| format!("--user={}:{}", it.user, it.password)));
        } else {
            command = Command::new("redis-cli");
            command.args(["-e", "--no-auth-warning", "-p", &self.members[0].port.to_string()]);
            command.args(self.certificates.is_some().then_some("--tls"));
            if let Some(Credentials { user, password }) = credentials {
                command.args(["--user", user, "--pass", password]);
            }
        }
        if let Some(Certificates { ca, client_cert, client_key, .. }) = &self.certificates {
            command.arg("--cacert").arg(ca).arg("--cert").arg(client_cert);
            command.arg("--key").arg(client_key);
        }
        command
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn signal(&self, signal: Signal) {
        for process in self.members.iter().filter_map(|member| member.process.as_ref()) {
            kill(Pid::from_raw(process.id() as i32), signal).unwrap();
        }
    }

    fn client_url(&self, member: &Member) -> String {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", member.endpoint())
    }

    fn etcd_command(&self, index: usize) -> Command {
        let peer_url = |member: &Member| format!("http://127.0.0.1:{}", member.peer_port);
        let peers = self.members.iter().map(|it| format!("m{}={}", it.port, peer_url(it)));
        let member = &self.members[index];
        let (client, peer) = (self.client_url(member), peer_url(member));
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(self.data().join(index.to_string()));
        command.args(["--name", &format!("m{}", member.port)]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &peers.collect::<Vec<_>>().join(",")]);
        // The shortest TTL that etcd grants is 1.5 election timeouts. A multi-member cluster needs
        // a longer election timeout, or a short stall of the machine starts an election.
        let election_timeout_ms = if self.members.len() > 1 { 2_000 } else { 500 };
        command.arg(format!("--election-timeout={election_timeout_ms}"));
        command.args(["--heartbeat-interval=50", "--bcrypt-cost=4"]);
        // Disable fsync, which can outlast the agent's store timeout on a busy disk. etcd 3.4.16
        // and later still write to the page cache, so killing etcd loses no data.
        command.arg("--unsafe-no-fsync");
        if let Some(Certificates { ca, server_cert, server_key, .. }) = &self.certificates {
            command.arg("--client-cert-auth").arg("--trusted-ca-file").arg(ca);
            command.arg("--cert-file").arg(server_cert).arg("--key-file").arg(server_key);
        }
        command
    }

    fn redis_command(&self) -> Command {
        let (port, users) = (self.members[0].port.to_string(), self.data().join("users.acl"));
        File::options().create(true).append(true).open(&users).unwrap();
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes"]);
        command.args(["--appendfsync", "no", "--auto-aof-rewrite-percentage", "0"]);
        command.arg("--dir").arg(self.data()).arg("--aclfile").arg(users);
        if let Some(Certificates { ca, server_cert, server_key, .. }) = &self.certificates {
            command.args(["--port", "0", "--tls-port", &port]).arg("--tls-ca-cert-file").arg(ca);
            command.arg("--tls-cert-file").arg(server_cert).arg("--tls-key-file").arg(server_key);
        } else {
            command.args(["--port", &port]);
        }
        command
    }
}

impl Member {
    fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl Drop for StoreServer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Copies a directory. etcd's preallocated log files become sparse.
fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").args(["-aT", "--sparse=always"]).args([from, to]).status();
    assert!(status.unwrap().success());
}
