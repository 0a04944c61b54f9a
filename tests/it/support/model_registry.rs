//! A fake registry for models and knowledge bases, which speaks both the OCI distribution API and
//! the API of the Hugging Face Hub.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use ring::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

pub const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The content of the configuration blob of each test artifact.
pub const EMPTY_CONFIG: &[u8] = b"{}";
/// The fake Hugging Face Hub lists files of at least this size as Git LFS files.
pub const LFS_BYTES: usize = 1_000;

/// One layer of an OCI artifact.
#[derive(Clone)]
pub struct Layer {
    pub media_type: &'static str,
    pub title: Option<String>,
    pub content: Vec<u8>,
}

impl Layer {
    /// Returns a layer that holds one file, as `oras push` makes it.
    pub fn file(name: &str, content: impl Into<Vec<u8>>) -> Self {
        let media_type = "application/vnd.oci.image.layer.v1.tar";
        Self { media_type, title: Some(name.to_owned()), content: content.into() }
    }

    /// Returns a tar+gzip layer with these paths and contents. Each file has its setuid bit set.
    pub fn archive(files: &[(&str, &str)]) -> Self {
        let gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut builder = tar::Builder::new(gzip);
        for (path, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o4700);
            builder.append_data(&mut header, path, text.as_bytes()).unwrap();
        }
        let content = builder.into_inner().unwrap().finish().unwrap();
        Self { media_type: "application/vnd.oci.image.layer.v1.tar+gzip", title: None, content }
    }
}

/// Returns the OCI manifest of an artifact with `layers`.
pub fn artifact_manifest(layers: &[Layer]) -> Vec<u8> {
    let describe = |media_type: &str, content: &[u8]| {
        let (digest, size) = (sha256(content), content.len());
        json!({"mediaType": media_type, "digest": digest, "size": size})
    };
    let layers = layers.iter().map(|layer| {
        let mut descriptor = describe(layer.media_type, &layer.content);
        if let Some(title) = &layer.title {
            descriptor["annotations"] = json!({"org.opencontainers.image.title": title});
        }
        descriptor
    });
    let layers: Vec<Value> = layers.collect();
    let config = describe("application/vnd.oci.empty.v1+json", EMPTY_CONFIG);
    let manifest =
        json!({"schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": layers});
    manifest.to_string().into_bytes()
}

/// Returns the OCI digest of `content`, which starts with `sha256:`.
pub fn sha256(content: &[u8]) -> String {
    format!("sha256:{}", hash(&SHA256, content))
}

fn hash(algorithm: &'static Algorithm, content: &[u8]) -> String {
    digest(algorithm, content).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A GET request that the fake model registry received.
#[derive(Clone, Debug)]
pub struct Request {
    /// The path and the query.
    pub target: String,
    pub authorization: Option<String>,
    /// The offset of the first requested byte, if the request has a `Range` header.
    pub range_start: Option<usize>,
}

impl Request {
    /// Returns true for a request for an OCI layer or for a file of a Hugging Face repository.
    pub fn is_download(&self) -> bool {
        self.target.contains("/blobs/") || self.target.contains("/resolve/")
    }
}

/// A response of the fake model registry.
#[derive(Clone)]
pub struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: String::new(), body: body.into() }
    }

    pub fn redirect(location: &str) -> Self {
        Self::new(307, "").header("Location", location)
    }

    pub fn header(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

type Interceptor = Box<dyn Fn(&Request) -> Option<Response> + Send>;

#[derive(Default)]
struct State {
    /// The response for each request target.
    responses: BTreeMap<String, Response>,
    requests: Vec<Request>,
    interceptor: Option<Interceptor>,
    stall_after_bytes: Option<usize>,
}

/// A fake model registry that listens on a loopback port until the test process exits.
pub struct ModelRegistry {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl ModelRegistry {
    /// Starts a fake model registry that uses plain HTTP.
    pub fn start() -> Self {
        Self::start_with_tls(None)
    }

    pub fn start_with_tls(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let registry = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&registry.state);
        let accept = move || {
            while let Ok((socket, _)) = listener.accept() {
                let (state, tls) = (Arc::clone(&state), tls.clone());
                let run = move || match tls.map(|tls| ServerConnection::new(tls).unwrap()) {
                    Some(tls) => serve(StreamOwned::new(tls, &socket), &socket, &state),
                    None => serve(&socket, &socket, &state),
                };
                thread::Builder::new().spawn(run).unwrap();
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        registry
    }

    /// Returns `address:port`, for a `Registry` manifest's `url`.
    pub fn host(&self) -> String {
        self.address.to_string()
    }

    /// Sets the response to requests for `target`.
    pub fn set(&self, target: &str, response: Response) {
        self.state.lock().responses.insert(target.to_owned(), response);
    }

    /// Publishes an OCI artifact, and returns the digest of its OCI manifest.
    pub fn publish_artifact(&self, repo: &str, tag: &str, layers: &[Layer]) -> String {
        for Layer { content, .. } in layers {
            let target = format!("/v2/{repo}/blobs/{}", sha256(content));
            self.set(&target, Response::new(200, content.clone()));
        }
        let manifest = artifact_manifest(layers);
        let digest = sha256(&manifest);
        let response = Response::new(200, manifest).header("Docker-Content-Digest", &digest);
        for reference in [tag, &digest] {
            self.set(&format!("/v2/{repo}/manifests/{reference}"), response.clone());
        }
        digest
    }

    /// Publishes `files` as the `main` branch of a Hugging Face repository, and returns the commit.
    /// The name of a dataset starts with `datasets/`. The file list has one file per page.
    pub fn publish_repository(&self, repo: &str, files: &[(&str, &[u8])]) -> String {
        let sha1 = |content: &[u8]| hash(&SHA1_FOR_LEGACY_USE_ONLY, content);
        let commit = sha1(format!("{files:?}").as_bytes());
        let api =
            format!("/api/{}{repo}", if repo.starts_with("datasets/") { "" } else { "models/" });
        let revision = json!({"sha": commit}).to_string();
        self.set(&format!("{api}/revision/main"), Response::new(200, revision));
        let mut page = format!("{api}/tree/{commit}?recursive=true");
        for (index, (path, content)) in files.iter().enumerate() {
            let size = content.len();
            let oid = sha1(&[format!("blob {size}\0").as_bytes(), content].concat());
            let mut file = json!({"type": "file", "path": path, "size": size, "oid": oid});
            if size >= LFS_BYTES {
                file["oid"] = sha1(b"pointer").into();
                file["lfs"] = json!({"oid": hash(&SHA256, content), "size": size});
            }
            let directory = json!({"type": "directory", "path": "d", "size": 0, "oid": commit});
            let next = format!("{api}/tree/{commit}?cursor={index}");
            let response = Response::new(200, json!([directory, file]).to_string());
            self.set(&page, response.header("Link", &format!("<{next}>; rel=\"next\"")));
            page = next;
            let path = path.replace(' ', "%20").replace('#', "%23");
            self.set(&format!("/{repo}/resolve/{commit}/{path}"), Response::new(200, *content));
        }
        self.set(&page, Response::new(200, "[]"));
        commit
    }

    /// Lets `interceptor` answer requests. If it returns `None`, the usual response is sent.
    pub fn intercept(&self, interceptor: impl Fn(&Request) -> Option<Response> + Send + 'static) {
        self.state.lock().interceptor = Some(Box::new(interceptor));
    }

    /// Makes each download stall after `bytes` of its response body, until [`Self::resume`].
    pub fn stall_after(&self, bytes: usize) {
        self.state.lock().stall_after_bytes = Some(bytes);
    }

    pub fn resume(&self) {
        self.state.lock().stall_after_bytes = None;
    }

    pub fn requests(&self) -> Vec<Request> {
        self.state.lock().requests.clone()
    }

    /// Returns the offset at which each request for a file or a layer asked to start.
    pub fn download_offsets(&self) -> Vec<usize> {
        let downloads = self.requests().into_iter().filter(Request::is_download);
        downloads.map(|request| request.range_start.unwrap_or(0)).collect()
    }
}

impl State {
    fn respond(&mut self, request: &Request) -> Response {
        self.requests.push(request.clone());
        if let Some(response) = self.interceptor.as_ref().and_then(|respond| respond(request)) {
            return response;
        }
        match (self.responses.get(&request.target), request.range_start) {
            (None, _) => Response::new(404, ""),
            (Some(Response { body, .. }), Some(start)) => Response::new(206, &body[start..])
                .header("Content-Range", &format!("bytes {start}-{}/*", body.len() - 1)),
            (Some(response), None) => response.clone(),
        }
    }
}

/// Serves one request on `stream`, which is `socket` itself or a TLS session on it.
fn serve(stream: impl Read + Write, socket: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    // The client tries HTTPS first, so a plain HTTP server also receives TLS handshakes.
    if !reader.fill_buf()?.starts_with(b"G") {
        return Ok(());
    }
    let head = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head: Vec<String> = head.collect();
    let header = |name: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_owned())
    };
    let request = Request {
        target: head[0].split(' ').nth(1).unwrap().to_owned(),
        authorization: header("Authorization"),
        range_start: header("Range")
            .map(|range| range.trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap()),
    };
    let Response { status, headers, body } = state.lock().respond(&request);
    let stall_point = || state.lock().stall_after_bytes.filter(|_| request.is_download());
    let (first, rest) = body.split_at(stall_point().unwrap_or(usize::MAX).min(body.len()));
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n"
    );
    let stream = reader.get_mut();
    stream.write_all(&[head.as_bytes(), first].concat())?;
    socket.set_read_timeout(Some(Duration::from_millis(20)))?;
    while !rest.is_empty() && stall_point().is_some() {
        if !stream.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            return Ok(());
        }
    }
    stream.write_all(rest)
}

/// Returns two YAML manifests: a `Registry` named `models` for the server at `host`, and a `Model`
/// named `name` that is downloaded from the repository `acme/NAME` on that server.
pub fn model_manifests(host: &str, name: &str, revision: &str) -> String {
    format!(
        "---\napiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: models}}\n\
         spec: {{url: '{host}'}}\n\
         ---\napiVersion: bargee/v1\nkind: Model\nmetadata: {{name: {name}}}\n\
         spec: {{registry: models, repo: acme/{name}, revision: '{revision}'}}\n"
    )
}
