//! Pulls images through containerd's CRI, and flushes pulled images to disk.

use std::fs::File;
use std::path::Path;

use super::client::Client;
use super::grpc::connection::TransportError;
use super::pull_progress::ProgressTracker;
use super::reference;
use super::transport::{Rpc, decode};
use super::wire::cri;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::registry::Secret;
use crate::domain::status::workload::PullProgress;
use crate::engine::cancel_set::Cancelable;
use crate::engine::{PullRequest, trust};
use crate::limits::PULL_PROGRESS_MS;
use crate::os::cancel::Cancel;
use crate::os::{clock, sync};

const PULL: &str = "/runtime.v1.ImageService/PullImage";

/// Pulls an image with containerd and returns true if the pull added or changed it. See
/// [`Engine::pull`](crate::engine::Engine::pull) for the errors.
pub(super) fn pull(
    client: &Client,
    PullRequest { image, auth: registry_auth, .. }: PullRequest<'_>,
    cancel: &Cancel,
    on_progress: &mut dyn FnMut(PullProgress),
) -> Result<bool, EngineError> {
    let rpc = Rpc::write("pull", image, PULL);
    if let Some(problem) = reference::validation_error(image) {
        return Err(rpc.error(EngineErrorKind::InvalidSpec, problem));
    }
    let before = client.image_status(image)?;
    let spec = Some(cri::ImageSpec { image: image.to_owned() });
    let auth = registry_auth
        .and_then(|registry_auth| registry_auth.credentials.as_ref())
        .map(|login| auth_config(image, login));
    let timeout = client.transport.timeouts.stall;
    let connection = client.transport.connect(&rpc)?;
    let shared_socket = connection.shared_socket();
    // The pull has its own connection, and closing that connection cancels the pull.
    if !cancel.begin(move || Cancelable::cancel(&*shared_socket)) {
        return Err(rpc.error(EngineErrorKind::Transient, "the pull was canceled"));
    }
    let mut stream =
        client.transport.stream(connection, &rpc, &cri::PullImageRequest { image: spec, auth })?;
    let mut progress = ProgressTracker::new(image);
    let response = loop {
        match stream.next(Some(clock::boot_ms() + PULL_PROGRESS_MS)) {
            Err(TransportError::Timeout) => {
                if progress.poll(client) {
                    on_progress(progress.totals());
                }
                let waited = clock::boot_ms().saturating_sub(progress.last_progress_ms());
                if u128::from(waited) > timeout.as_millis() {
                    return Err(client.transport.to_engine_error(
                        &rpc,
                        &TransportError::Timeout,
                        timeout,
                    ));
                }
            }
            Err(failure) => return Err(client.transport.to_engine_error(&rpc, &failure, timeout)),
            Ok(response) => break response,
        }
    };
    // Every pull error is transient, because the tag may be pushed, the registry may recover, or
    // the credentials may be fixed.
    let response = response.map_err(|status| {
        let error = rpc.status_error(EngineErrorKind::Transient, status);
        // If an insecure registry lacks the image, some containerd versions retry with TLS
        // verification and report only the certificate error.
        let is_insecure = registry_auth.is_some_and(|registry_auth| registry_auth.insecure);
        match is_insecure && error.message.contains("x509: ") {
            true => rpc.error(EngineErrorKind::Transient, "not found"),
            false => error,
        }
    })?;
    decode::<cri::PullImageResponse>(&rpc, response.unwrap_or_default())?;
    let Some(after) = client.image_status(image)? else {
        let message = "containerd finished the pull, but the image is missing";
        return Err(rpc.error(EngineErrorKind::Transient, message));
    };
    if before.is_some_and(|before| before.id == after.id) {
        return Ok(false);
    }
    on_progress(PullProgress { done_bytes: after.size, total_bytes: after.size });
    Ok(true)
}

/// Builds CRI credentials that are bound to the image's own registry, so that containerd does not
/// send them to a mirror that it tries first.
fn auth_config(image: &str, (username, password): &(String, Secret)) -> cri::AuthConfig {
    let host = trust::registry_address(host_of(image));
    let (username, password) = (username.clone(), password.reveal().to_owned());
    cri::AuthConfig { username, password, server_address: format!("https://{host}") }
}

/// Syncs the file system that holds containerd's images. Syncs all file systems if containerd does
/// not report its data directory, or the directory is not visible to this process.
pub(super) fn sync_images(client: &Client) -> Result<(), EngineError> {
    let root = client.settings().unwrap_or_default().containerd_root_dir;
    if !is_containerd_root(Path::new(&root)) {
        sync::sync_all();
        return Ok(());
    }
    sync::sync_file_system(Path::new(&root)).map_err(|error| {
        let message = format!("failed to flush the file system to disk: {error}");
        EngineError::new(EngineErrorKind::Transient, "sync", root, message)
    })
}

/// Returns true if `root` is readable and looks like containerd's data directory. containerd may
/// see different mounts, so the path that it reports can mean something else to this process.
fn is_containerd_root(root: &Path) -> bool {
    let content = root.join("io.containerd.content.v1.content");
    root.is_absolute() && content.is_dir() && File::open(root).is_ok()
}
