//! A local image registry with one image, for testing pulls without network access.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use sha2::{Digest, Sha256};

use super::engine::script;

/// Minimum size of the only layer of the test registry's image.
pub const LAYER_BYTES: usize = 3 << 20;

/// How often the registry checks whether the client is still connected while a layer download is
/// stalled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long the throttled registry takes to send the second half of a layer.
pub const THROTTLED_DURATION: Duration = Duration::from_secs(80);

/// How many bytes of a layer the registry sends per connection when it is set to drop connections.
pub const BYTES_BEFORE_DISCONNECT: usize = 5 << 20;

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 0x16;

/// A registry that serves one repository, at first with the tag `1`, until the test process exits.
/// Its images contain `/busybox`.
#[derive(Debug)]
pub struct Registry {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: SocketAddr,
    repository: String,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    content: Content,
    mode: Mode,
    /// The credentials that the test registry requires, as `user:password`, if any.
    credentials: Option<String>,
    requests: usize,
    aborted_downloads: usize,
    /// The number of layer downloads that the test registry is serving.
    active_downloads: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    Normal,
    /// The test registry sends half of an image layer and then stalls.
    Stall,
    /// The test registry sends half of an image layer and then a few bytes per second. An engine
    /// whose pull was canceled disconnects when the next byte arrives.
    Trickle,
    /// The test registry takes 80 s to send the second half of an image layer, like a poor mobile
    /// connection.
    Throttle,
    /// The test registry closes the connection after sending 5 MB of an image layer.
    DropConnections,
    /// The test registry closes connections without responding.
    Refuse,
    /// The test registry answers clients that have logged in with status 429.
    RateLimit,
}

/// The media type and body that the registry serves at each URL path.
type Content = BTreeMap<String, (&'static str, Vec<u8>)>;

impl Registry {
    /// Starts a registry for `shop/web` on a free loopback port, where engines allow plain HTTP.
    pub fn start() -> Self {
        Self::start_with_repository(|_| "shop/web".to_owned())
    }

    /// Starts a registry whose repository name no other test uses. containerd records the source of
    /// a layer without the registry's port, so concurrent pulls of `shop/web` from two test
    /// registries would count toward each other's progress.
    pub fn start_with_unique_repository() -> Self {
        Self::start_with_repository(|port| format!("shop/web-{port}"))
    }

    fn start_with_repository(name_for_port: fn(u16) -> String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let repository = name_for_port(address.port());
        let content = content(&repository, "1", LAYER_BYTES, &format!("first of {address}"));
        let state = State {
            content,
            mode: Mode::Normal,
            credentials: None,
            requests: 0,
            aborted_downloads: 0,
            active_downloads: 0,
        };
        let shared =
            Shared { address, repository, state: Mutex::new(state), changed: Condvar::new() };
        let shared = Arc::new(shared);
        let registry = Self { address, shared: Arc::clone(&shared) };
        let accept = move || {
            while let Ok((stream, _)) = listener.accept() {
                let shared = Arc::clone(&shared);
                thread::Builder::new().spawn(move || serve(stream, &shared)).unwrap();
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        registry
    }

    /// Returns the reference of the registry's image with this tag.
    pub fn image(&self, tag: &str) -> String {
        format!("{}/{}:{tag}", self.address, self.shared.repository)
    }

    /// Returns the `address:port` that image references use for this registry.
    pub fn host(&self) -> String {
        self.address.to_string()
    }

    /// Returns a `Registry` manifest named `name` for this registry, with the username `me`.
    pub fn manifest(&self, name: &str, password: &str) -> String {
        format!(
            "apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: {name}}}\nspec:\n  \
             url: '{}'\n  username: me\n  password: {password}\n",
            self.host(),
        )
    }

    /// Publishes a new image in the test registry under `tag`.
    pub fn publish(&self, tag: &str) {
        self.publish_large(tag, LAYER_BYTES);
    }

    /// Publishes a new image in the test registry under `tag`, with a layer of at least `bytes`
    /// bytes.
    pub fn publish_large(&self, tag: &str, bytes: usize) {
        let marker = format!("{tag}, later, of {}", self.address);
        let content = content(&self.shared.repository, tag, bytes, &marker);
        self.shared.state.lock().unwrap().content.extend(content);
    }

    /// Makes the test registry require the credentials `user:password`. Like most registries, it
    /// refers unauthenticated clients to a token endpoint.
    pub fn require_login(&self, login: &str) {
        self.shared.state.lock().unwrap().credentials = Some(login.to_owned());
    }

    /// Deletes the layers of all images in the test registry but keeps their manifests.
    pub fn delete_layers(&self) {
        let mut state = self.shared.state.lock().unwrap();
        state.content.retain(|_, (_, bytes)| bytes.len() < LAYER_BYTES);
    }

    /// Waits until an engine is downloading an image layer. Pull progress does not show that,
    /// because containerd also reports progress for the manifest and the image configuration.
    pub fn wait_for_download(&self) {
        super::until("the download of a layer", || {
            (self.shared.state.lock().unwrap().active_downloads > 0).then_some(())
        });
    }

    /// Returns the number of requests that the registry has received.
    pub fn requests(&self) -> usize {
        self.shared.state.lock().unwrap().requests
    }

    /// Returns the number of layer downloads that ended before the layer was complete.
    pub fn aborted_downloads(&self) -> usize {
        self.shared.state.lock().unwrap().aborted_downloads
    }

    /// Makes layer downloads from the test registry stall halfway.
    pub fn stall(&self) {
        self.set_mode(Mode::Stall);
    }

    /// Makes the test registry send only a few bytes per second after the first half of each image
    /// layer.
    pub fn trickle(&self) {
        self.set_mode(Mode::Trickle);
    }

    /// Makes the test registry take [`THROTTLED_DURATION`] to send the second half of each image
    /// layer.
    pub fn throttle(&self) {
        self.set_mode(Mode::Throttle);
    }

    /// Makes the test registry close each connection after [`BYTES_BEFORE_DISCONNECT`] bytes of an
    /// image layer.
    pub fn drop_connections(&self) {
        self.set_mode(Mode::DropConnections);
    }

    /// Makes the test registry close all connections without responding.
    pub fn refuse(&self) {
        self.set_mode(Mode::Refuse);
    }

    /// Makes the test registry answer all requests for its repository with status 429.
    pub fn rate_limit(&self) {
        self.set_mode(Mode::RateLimit);
    }

    /// Makes the test registry serve normally again, and resumes stalled downloads.
    pub fn resume(&self) {
        self.set_mode(Mode::Normal);
    }

    fn set_mode(&self, mode: Mode) {
        self.shared.state.lock().unwrap().mode = mode;
        self.shared.changed.notify_all();
    }
}

impl Shared {
    /// Looks up the test registry's response to a request. Returns `None` if the connection should
    /// be closed instead.
    fn find(&self, request: &Request) -> Option<Lookup> {
        let mut state = self.state.lock().unwrap();
        state.requests += 1;
        if state.mode == Mode::Refuse {
            return None;
        }
        if let Some(login) = &state.credentials {
            let token = digest(login.as_bytes());
            if request.path == "/token" {
                let is_authorized =
                    request.authorization == Some(format!("Basic {}", STANDARD.encode(login)));
                let response = format!(r#"{{"token":"{token}","access_token":"{token}"}}"#);
                return Some(match request.method.as_str() {
                    // Only some registries support requesting a token with POST, and the test
                    // registry does not.
                    "POST" => Lookup::NotFound,
                    _ if is_authorized => Lookup::Found("application/json", response.into_bytes()),
                    _ => Lookup::Unauthorized,
                });
            }
            if request.authorization != Some(format!("Bearer {token}")) {
                return Some(Lookup::Unauthorized);
            }
        }
        if state.mode == Mode::RateLimit && request.path != "/v2/" {
            return Some(Lookup::RateLimited);
        }
        let content = state.content.get(&request.path).cloned();
        Some(content.map_or(Lookup::NotFound, |(kind, body)| Lookup::Found(kind, body)))
    }

    fn drops_connections(&self) -> bool {
        self.state.lock().unwrap().mode == Mode::DropConnections
    }

    /// Blocks while the test registry stalls a layer download, and returns how much of the layer to
    /// send next. Returns `None` if the client has disconnected.
    fn wait_while_stalled(&self, client: &TcpStream) -> Option<NextChunk> {
        let mut state = self.state.lock().unwrap();
        loop {
            if is_closed(client) {
                return None;
            }
            let mode = state.mode;
            if !matches!(mode, Mode::Stall | Mode::Trickle | Mode::Throttle) {
                return Some(NextChunk::Remainder);
            }
            state = self.changed.wait_timeout(state, POLL_INTERVAL).unwrap().0;
            match mode {
                Mode::Trickle => return Some(NextChunk::OneByte),
                Mode::Throttle => return Some(NextChunk::Throttled),
                _ => {}
            }
        }
    }
}

/// The result of looking up a request's path in the registry.
enum Lookup {
    Found(&'static str, Vec<u8>),
    NotFound,
    RateLimited,
    /// The registry client's credentials are missing or wrong.
    Unauthorized,
}

/// An HTTP request to the registry.
struct Request {
    method: String,
    path: String,
    /// The value of the registry request's `Authorization` header.
    authorization: Option<String>,
    /// The offset of the first requested byte, if the registry request has a `Range` header.
    range_start: Option<usize>,
}

/// How much of an image layer the test registry sends after a pause in its download.
#[derive(PartialEq, Eq)]
enum NextChunk {
    Remainder,
    OneByte,
    /// A chunk sized so that sending half an image layer takes [`THROTTLED_DURATION`].
    Throttled,
}

/// Returns the test image's static busybox binary, padded to `bytes` and followed by `marker`. The
/// marker makes the layer unique, because an engine does not download a layer that it already has.
fn unique_busybox(bytes: usize, marker: &str) -> Vec<u8> {
    let path = Command::new(script()).arg("busybox").output().unwrap().stdout;
    let mut program = std::fs::read(String::from_utf8(path).unwrap().trim()).unwrap();
    program.resize(program.len().max(bytes), 0);
    program.extend_from_slice(marker.as_bytes());
    program
}

/// Returns an archive of one image in the format of `docker save`.
pub fn archive(image: &str) -> Vec<u8> {
    archive_compressed(image, <[u8]>::to_vec)
}

/// Returns an archive of one image in the format of `docker save`, with its layer compressed by
/// `compress`.
pub fn archive_compressed(image: &str, compress: impl Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    let layer = tar("busybox", &unique_busybox(0, image));
    pack(image, compress(&layer), config(&layer).into_bytes())
}

/// Returns an archive of one image that declares a `VOLUME` at `/data` and at `/empty`. The image
/// contains `/busybox` and `/data/seed`.
pub fn archive_with_volumes(image: &str) -> Vec<u8> {
    let mut layer = tar("busybox", &unique_busybox(0, image));
    layer.truncate(layer.len() - 1_024);
    layer.extend(tar("data/seed", b"seed\n"));
    let config = config(&layer).replace(r#""Cmd""#, r#""Volumes":{"/data/":{},"/empty":{}},"Cmd""#);
    pack(image, layer, config.into_bytes())
}

/// Returns an archive of one image that contains `/busybox`. `settings` are JSON members of the
/// image's configuration, such as `"Cmd":["true"]`.
pub fn archive_with_settings(image: &str, settings: &str) -> Vec<u8> {
    let layer = tar("busybox", &unique_busybox(0, image));
    let config = config(&layer).replace(r#""Cmd":["/busybox"]"#, settings);
    pack(image, layer, config.into_bytes())
}

/// Returns an archive of one image whose command is the shell script `main`. The image contains
/// `/busybox`, `/bin/sh`, `/bin/ls`, and the `scripts` in `/bin`, given as `(name, text)`.
pub fn archive_with_scripts(image: &str, main: &str, scripts: &[(&str, &str)]) -> Vec<u8> {
    let busybox = unique_busybox(0, image);
    let mut layer = Vec::new();
    let mut add = |path: &str, content: &[u8]| {
        layer.truncate(layer.len().saturating_sub(1_024));
        layer.extend(tar(path, content));
    };
    for path in ["busybox", "bin/sh", "bin/ls"] {
        add(path, &busybox);
    }
    for (name, text) in scripts.iter().chain(&[("main", main)]) {
        add(&format!("bin/{name}"), text.as_bytes());
    }
    let config = config(&layer).replace(r#"["/busybox"]"#, r#"["/bin/main"],"Env":["PATH=/bin"]"#);
    pack(image, layer, config.into_bytes())
}

fn pack(image: &str, layer: Vec<u8>, config: Vec<u8>) -> Vec<u8> {
    let names = format!(r#""RepoTags":["{image}"],"Layers":["layer/layer.tar"]"#);
    let manifest = format!(r#"[{{"Config":"config.json",{names}}}]"#).into_bytes();
    let files = [("layer/layer.tar", layer), ("config.json", config), ("manifest.json", manifest)];
    let mut archive = Vec::new();
    for (name, content) in files {
        archive.extend(tar(name, &content));
        // Strip the tar end-of-archive marker after each file; a single one is appended at the end.
        archive.truncate(archive.len() - 1_024);
    }
    archive.extend([0; 1_024]);
    archive
}

fn config(layer: &[u8]) -> String {
    format!(
        r#"{{"architecture":"{}","os":"linux","config":{{"Cmd":["/busybox"]}},
        "rootfs":{{"type":"layers","diff_ids":["{}"]}}}}"#,
        if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        digest(layer),
    )
}

fn content(repository: &str, tag: &str, bytes: usize, marker: &str) -> Content {
    const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
    const LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";
    let layer = tar("busybox", &unique_busybox(bytes, marker));
    let config = config(&layer);
    let describe = |kind: &str, bytes: &[u8]| {
        let digest = digest(bytes);
        format!(r#"{{"mediaType":"{kind}","size":{},"digest":"{digest}"}}"#, bytes.len())
    };
    let manifest = format!(
        r#"{{"schemaVersion":2,"mediaType":"{MANIFEST}","config":{},"layers":[{}]}}"#,
        describe("application/vnd.docker.container.image.v1+json", config.as_bytes()),
        describe(LAYER, &layer),
    );
    let blob = |bytes: &[u8]| format!("/v2/{repository}/blobs/{}", digest(bytes));
    let by_digest = format!("/v2/{repository}/manifests/{}", digest(manifest.as_bytes()));
    let by_tag = format!("/v2/{repository}/manifests/{tag}");
    BTreeMap::from([
        ("/v2/".to_owned(), ("application/json", b"{}".to_vec())),
        (by_tag, (MANIFEST, manifest.clone().into_bytes())),
        (by_digest, (MANIFEST, manifest.into_bytes())),
        (blob(config.as_bytes()), ("application/octet-stream", config.into_bytes())),
        (blob(&layer), ("application/octet-stream", layer)),
    ])
}

fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold("sha256:".to_owned(), |hex, byte| format!("{hex}{byte:02x}"))
}

/// Returns a tar archive that contains one file.
fn tar(name: &str, content: &[u8]) -> Vec<u8> {
    let mut header = [0; 512];
    let mut put = |at: usize, text: &str| {
        header[at..at + text.len()].copy_from_slice(text.as_bytes());
    };
    put(0, name);
    put(100, "0000755\0");
    put(108, "0000000\0");
    put(116, "0000000\0");
    put(124, &format!("{:011o}\0", content.len()));
    put(136, "00000000000\0");
    put(148, "        ");
    put(156, "0");
    put(257, "ustar\x0000");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    let mut archive = header.to_vec();
    archive.extend_from_slice(content);
    // Pad to a multiple of the 512-byte block size, and append the two empty blocks that end a tar
    // archive.
    archive.resize(archive.len().next_multiple_of(512) + 1_024, 0);
    archive
}

fn serve(mut stream: TcpStream, shared: &Shared) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    // containerd 1.7 tries TLS first, and falls back to plain HTTP only if it gets an HTTP
    // response. Real registries answer a TLS handshake with status 400.
    if reader.fill_buf().is_ok_and(|start| start.first() == Some(&TLS_HANDSHAKE)) {
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n");
        return;
    }
    while let Some(request) = read_request(&mut reader) {
        let Some(found) = shared.find(&request) else { return };
        let error = |code: &str| format!(r#"{{"errors":[{{"code":"{code}"}}]}}"#).into_bytes();
        let json = "application/json";
        let (mut status, kind, body, mut extra_headers) = match found {
            Lookup::Found(kind, body) => ("200 OK", kind, body, String::new()),
            Lookup::NotFound => ("404 Not Found", json, error("MANIFEST_UNKNOWN"), String::new()),
            Lookup::RateLimited => ("429 ", json, error("TOOMANYREQUESTS"), String::new()),
            Lookup::Unauthorized => {
                let challenge = format!(
                    "WWW-Authenticate: Bearer realm=\"http://{}/token\",service=\"shop\",\
                     scope=\"repository:{}:pull\"\r\n",
                    shared.address, shared.repository
                );
                // Omit the reason phrase from the HTTP status line, as registries that use HTTP/2
                // do.
                ("401 ", json, error("UNAUTHORIZED"), challenge)
            }
        };
        let from = request.range_start.filter(|from| status == "200 OK" && *from < body.len());
        if let Some(from) = from {
            status = "206 Partial Content";
            extra_headers =
                format!("Content-Range: bytes {from}-{}/{}\r\n", body.len() - 1, body.len());
        }
        let part = &body[from.unwrap_or(0)..];
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n\
             Accept-Ranges: bytes\r\n{extra_headers}Docker-Content-Digest: {}\r\n\r\n",
            part.len(),
            digest(&body),
        );
        let part = if request.method == "HEAD" { &[][..] } else { part };
        let sent = stream.write_all(head.as_bytes()).and_then(|()| send(&stream, part, shared));
        if sent.is_err() {
            return;
        }
    }
}

/// Sends a response body from the test registry. Only image layers are large enough to be stalled
/// or interrupted, and a layer that is not sent in full counts as an aborted download.
fn send(mut stream: &TcpStream, body: &[u8], shared: &Shared) -> io::Result<()> {
    if body.len() <= 1 << 20 {
        return stream.write_all(body);
    }
    shared.state.lock().unwrap().active_downloads += 1;
    let sent = send_layer(stream, body, shared);
    let mut state = shared.state.lock().unwrap();
    state.active_downloads -= 1;
    state.aborted_downloads += usize::from(sent.is_err());
    sent
}

fn send_layer(mut stream: &TcpStream, body: &[u8], shared: &Shared) -> io::Result<()> {
    if shared.drops_connections() && body.len() > BYTES_BEFORE_DISCONNECT {
        stream.write_all(&body[..BYTES_BEFORE_DISCONNECT])?;
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    let (half, mut rest) = body.split_at(body.len() / 2);
    stream.write_all(half)?;
    loop {
        match shared.wait_while_stalled(stream) {
            None => return Err(io::ErrorKind::BrokenPipe.into()),
            Some(NextChunk::Remainder) => return stream.write_all(rest),
            Some(wait) => {
                let one_part = half.len()
                    / (THROTTLED_DURATION.as_millis() / POLL_INTERVAL.as_millis()) as usize;
                let bytes = if wait == NextChunk::OneByte { 1 } else { one_part };
                let (part, after) = rest.split_at(bytes.min(rest.len()));
                stream.write_all(part)?;
                rest = after;
            }
        }
        if rest.is_empty() {
            return Ok(());
        }
    }
}

fn is_closed(stream: &TcpStream) -> bool {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    recv(stream.as_raw_fd(), &mut [0], flags) != Err(Errno::EAGAIN)
}

/// Reads the next HTTP request to the test registry. Returns `None` if the connection is closed.
fn read_request(reader: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut head = Vec::new();
    while head.last().is_none_or(|line| line != "\r\n") {
        let mut line = String::new();
        if !matches!(reader.read_line(&mut line), Ok(1..)) {
            return None;
        }
        head.push(line);
    }
    let header = |name: &str| {
        let values = head.iter().filter_map(|line| line.split_once(": "));
        let mut named = values.filter(|(key, _)| key.eq_ignore_ascii_case(name));
        named.next().map(|(_, value)| value.trim().to_owned())
    };
    let range = header("Range");
    let from = range.as_deref().and_then(|range| range.strip_prefix("bytes="));
    let from = from.and_then(|range| range.split('-').next()?.parse().ok());
    let mut parts = head[0].split(' ').map(str::to_owned);
    let (method, path) = (parts.next()?, parts.next()?);
    let path = path.split_once('?').map_or(&*path, |(path, _)| path).to_owned();
    let length = header("Content-Length").and_then(|length| length.parse().ok()).unwrap_or(0);
    reader.read_exact(&mut vec![0; length]).ok()?;
    Some(Request { method, path, authorization: header("Authorization"), range_start: from })
}
