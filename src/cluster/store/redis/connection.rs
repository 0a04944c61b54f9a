//! A RESP3 connection to Redis. The `redis` crate encodes the commands and parses the replies. Its
//! own connection type is not used, because another thread cannot interrupt a blocked read on it.

use std::fmt::Display;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use redis::{Cmd, FromRedisValue, Parser, ToRedisArgs, Value as Reply, cmd};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::cluster::store::{
    ClusterStoreError, ConnectError, Credentials, StoreKind, StoreOptions, StoreResult, hints,
};
use crate::limits::CLUSTER_STORE_TIMEOUT_MS;
use crate::os::tls;

const TIMEOUT: Duration = Duration::from_millis(CLUSTER_STORE_TIMEOUT_MS);
const LIBRARY: &str = include_str!("functions.lua");
/// The start of the name of each function in [`LIBRARY`].
const FUNCTION_PREFIX: &str = "bargee_v2_";
/// The first Redis version that ignores ACLs when it loads its append-only file (Redis pull request
/// 14545). Valkey always reports itself as Redis 7.2.
const AOF_IGNORES_ACL_SINCE: [u32; 2] = [8, 6];
/// Each command with which [`LIBRARY`] writes, and example arguments that follow its key.
const WRITE_COMMANDS: [(&str, &[&str]); 6] = [
    ("HSET", &["a", "1"]),
    ("HDEL", &["a"]),
    ("ZADD", &["1", "a"]),
    ("ZREM", &["a"]),
    ("XADD", &["*", "a", "1"]),
    ("UNLINK", &[]),
];

/// The settings for opening a [`Connection`].
pub struct Server {
    /// The start of the name of each Redis key of the cluster.
    pub namespace: String,
    address: String,
    database: u32,
    credentials: Option<Credentials>,
    tls: Option<Arc<ClientConfig>>,
}

impl Server {
    pub fn new(options: &StoreOptions) -> Result<Self, ConnectError> {
        let StoreOptions { url, prefix, .. } = options;
        Ok(Self {
            namespace: format!("{prefix}@{}", url.database()),
            address: url.endpoints()[0].clone(),
            database: url.database(),
            credentials: options.credentials.clone(),
            tls: url.uses_tls().then(|| tls::client_config(&options.tls)).transpose()?,
        })
    }

    /// Connects, authenticates, selects the database, and rejects settings that lose data.
    pub fn connect(&self) -> StoreResult<Connection> {
        let mut connection = self.open().map_err(|error| {
            unreachable(format!("failed to connect to {}: {error}", self.address))
        })?;
        let mut hello = cmd("HELLO");
        hello.arg(3);
        if let Some(Credentials { user, password }) = &self.credentials {
            hello.arg("AUTH").arg(user).arg(password);
        }
        connection.query::<()>(&hello).map_err(|error| match error {
            ClusterStoreError::Unreachable(cause) => {
                let cause = hints::explain_connection(StoreKind::Redis, self.tls.is_some(), &cause);
                ClusterStoreError::Unreachable(format!("{}: {cause}", self.address))
            }
            other => other,
        })?;
        if self.database != 0 {
            connection.query::<()>(cmd("SELECT").arg(self.database))?;
        }
        let info: String =
            match connection.query(cmd("INFO").arg(&["server", "memory", "persistence"])) {
                // A hosted Redis may not allow INFO.
                Err(ClusterStoreError::Denied(_)) => return Ok(connection),
                info => info?,
            };
        let cause = if !info.contains("maxmemory_policy:noeviction") {
            "Redis may evict keys; set its maxmemory-policy to noeviction"
        } else if loads_aof_as_default_user(&info)
            && self.is_default_user_denied(&mut connection)?
        {
            "Redis would lose the cluster's data at its next restart, because it loads its \
             append-only file with the permissions of its default user; put 'user default off ~* \
             &* +@all' in its ACL file and run ACL LOAD"
        } else {
            return Ok(connection);
        };
        Err(ClusterStoreError::Rejected(cause.to_owned()))
    }

    /// Returns true if Redis reports that its default user may not write the cluster's keys.
    fn is_default_user_denied(&self, connection: &mut Connection) -> StoreResult<bool> {
        let key = format!("{}:values", self.namespace);
        for (command, args) in WRITE_COMMANDS {
            let dry_run = ["DRYRUN", "default", command, &key];
            match connection.query::<String>(cmd("ACL").arg(&dry_run).arg(args)) {
                Ok(verdict) if verdict != "OK" => return Ok(true),
                Err(error @ ClusterStoreError::Unreachable(_)) => return Err(error),
                // A hosted Redis may not offer the ACL command.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(false)
    }

    fn open(&self) -> io::Result<Connection> {
        let mut connected = Err(io::Error::other("the host has no address"));
        for address in self.address.to_socket_addrs()? {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
        }
        let socket = connected?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(socket.try_clone()?),
            Some(config) => {
                let host = self.address.rsplit_once(':').unwrap_or_default().0;
                let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
                let session =
                    ClientConnection::new(config.clone(), name.map_err(io::Error::other)?);
                Box::new(StreamOwned::new(session.map_err(io::Error::other)?, socket.try_clone()?))
            }
        };
        let (socket, namespace) = (Arc::new(socket), self.namespace.clone());
        let (credentials, parser) = (self.credentials.clone(), Parser::new());
        Ok(Connection { namespace, credentials, socket, stream, parser })
    }
}

/// Returns true if the output of `INFO` describes a server that, when it restarts, silently skips
/// the transactions in its append-only file that its default user may not run.
fn loads_aof_as_default_user(info: &str) -> bool {
    let version = info.lines().find_map(|line| line.strip_prefix("redis_version:"));
    let numbers = version.unwrap_or_default().split('.').map_while(|part| part.parse::<u32>().ok());
    info.contains("aof_enabled:1") && numbers.lt(AOF_IGNORES_ACL_SINCE)
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// A reader that retries after `EINTR`. The kernel does not restart reads on a socket with a
/// timeout.
struct Uninterrupted<'a>(&'a mut dyn Stream);

impl Read for Uninterrupted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

/// A connection to Redis. It must not be used again after [`ClusterStoreError::Unreachable`].
pub struct Connection {
    /// See [`Server::namespace`].
    pub namespace: String,
    credentials: Option<Credentials>,
    socket: Arc<TcpStream>,
    stream: Box<dyn Stream>,
    parser: Parser,
}

impl Connection {
    /// Sends a command and returns its reply.
    pub fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> StoreResult<T> {
        self.query_within(command, TIMEOUT)
    }

    /// Sends a command that blocks for at most `wait`, and waits for its reply.
    pub fn block_on(&mut self, command: &Cmd, wait: Duration) -> StoreResult<()> {
        self.query_within(command, wait + TIMEOUT)
    }

    /// Calls a function in `functions.lua`, and first loads that library if Redis does not have it.
    pub fn call<T: FromRedisValue>(
        &mut self,
        function: &str,
        args: impl ToRedisArgs,
    ) -> StoreResult<T> {
        let mut command = cmd("FCALL");
        command.arg(format!("{FUNCTION_PREFIX}{function}")).arg(0).arg(&self.namespace).arg(args);
        match self.query(&command) {
            Err(ClusterStoreError::Rejected(cause)) if cause.contains("Function not found") => {}
            result => return result,
        }
        self.query::<()>(cmd("FUNCTION").arg("LOAD").arg("REPLACE").arg(LIBRARY))?;
        self.query(&command)
    }

    /// Returns a function that makes current and later reads fail, from any thread.
    pub fn interrupter(&self) -> impl Fn() + Send + use<> {
        let socket = Arc::downgrade(&self.socket);
        move || {
            if let Some(socket) = socket.upgrade() {
                // Shutting down fails only if the connection is already closed.
                let _ = socket.shutdown(Shutdown::Both);
            }
        }
    }

    /// Returns false if Redis has closed this idle connection.
    pub fn is_open(&self) -> bool {
        let peeked = self.socket.set_nonblocking(true).and_then(|()| self.socket.peek(&mut [0]));
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && self.socket.set_nonblocking(false).is_ok()
    }

    fn query_within<T: FromRedisValue>(
        &mut self,
        command: &Cmd,
        timeout: Duration,
    ) -> StoreResult<T> {
        let sent = self.stream.write_all(&command.get_packed_command());
        sent.and_then(|()| self.stream.flush()).map_err(unreachable)?;
        self.socket.set_read_timeout(Some(timeout)).map_err(unreachable)?;
        match self.parser.parse_value(Uninterrupted(&mut *self.stream)) {
            Ok(Reply::ServerError(error)) => Err(classify(&error, self.credentials.as_ref())),
            Ok(reply) => decode(reply),
            Err(error) if error.is_timeout() => Err(unreachable("Redis did not reply in time")),
            Err(error) => Err(unreachable(error)),
        }
    }
}

/// Converts a Redis reply, or a part of one, to `T`.
pub fn decode<T: FromRedisValue>(reply: Reply) -> StoreResult<T> {
    T::from_redis_value(reply).map_err(|error| {
        unreachable(format!("failed to decode a Redis reply: {:.200}", error.to_string()))
    })
}

fn classify(error: &redis::ServerError, credentials: Option<&Credentials>) -> ClusterStoreError {
    let cause = format!("{} {}", error.code(), error.details().unwrap_or_default());
    match error.code() {
        "NOAUTH" | "WRONGPASS" | "NOPERM" => hints::denied(credentials, &cause),
        "LOADING" | "BUSY" | "MASTERDOWN" | "READONLY" => ClusterStoreError::Unreachable(cause),
        _ => ClusterStoreError::Rejected(cause),
    }
}

fn unreachable(cause: impl Display) -> ClusterStoreError {
    ClusterStoreError::Unreachable(tls::explain(&cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_versions_with_an_append_only_file_depend_on_the_default_user() {
        let is_affected = |version: &str, aof: u8| {
            loads_aof_as_default_user(&format!("redis_version:{version}\r\naof_enabled:{aof}\r\n"))
        };
        assert!(is_affected("7.0.15", 1) && is_affected("8.4.2", 1));
        assert!(!is_affected("7.0.15", 0) && !is_affected("8.6.0", 1) && !is_affected("8.10.1", 1));
    }
}
