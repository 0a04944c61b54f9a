//! Pulls images through containerd's CRI.

use super::Containerd;
use super::client::{Rpc, decode};
use super::grpc::connection::TransportError;
use super::pull_progress::{ProgressTracker, stored_blobs};
use super::wire::{containerd, cri};
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, Transient};
use crate::domain::runtime::EngineResult;
use crate::domain::spec::Secret;
use crate::domain::spec::image_ref::{self, host_of};
use crate::domain::status::PullProgress;
use crate::engine::cancel_set::Cancelable;
use crate::engine::{PullRequest, trust};
use crate::limits::PULL_PROGRESS_MS;
use crate::os::cancel::Cancel;
use crate::os::clock;

const PULL: &str = "/runtime.v1.ImageService/PullImage";

impl Containerd {
    /// Pulls an image with containerd and returns true if the pull added or changed it. See
    /// [`Engine::pull`](crate::engine::Engine::pull) for the errors.
    pub(crate) fn pull(
        &self,
        PullRequest { image, auth, .. }: PullRequest<'_>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> EngineResult<bool> {
        let rpc = Rpc::write("pull", image, PULL);
        // containerd returns the same gRPC code for an invalid reference as for an unreachable
        // registry, and only the latter is worth retrying.
        if let Some(problem) = image_ref::validation_error(image) {
            return Err(rpc.error(InvalidSpec, problem));
        }
        let before = self.client.image_status(image)?;
        let blobs_before = stored_blobs(&self.client);
        let credentials = auth.and_then(|auth| auth.credentials.as_ref());
        let request = cri::PullImageRequest {
            image: Some(cri::ImageSpec { image: image.to_owned() }),
            auth: credentials.map(|login| auth_config(image, login)),
        };
        let timeout = self.client.timeouts.stall;
        let connection = self.client.connect(&rpc)?;
        let shared_socket = connection.shared_socket();
        // The image pull has its own connection to containerd, and closing that connection cancels
        // the pull.
        if !cancel.begin(move || shared_socket.cancel()) {
            return Err(rpc.error(Transient, "the pull was canceled"));
        }
        let mut stream = self.client.stream(connection, &rpc, &request)?;
        let mut progress = ProgressTracker::new(image);
        let response = loop {
            match stream.next(Some(clock::boot_ms() + PULL_PROGRESS_MS)) {
                Err(failure @ TransportError::Timeout) => {
                    if progress.poll(&self.client) {
                        on_progress(progress.totals());
                    }
                    let waited = clock::boot_ms().saturating_sub(progress.last_progress_ms);
                    if u128::from(waited) > timeout.as_millis() {
                        return Err(self.client.to_engine_error(&rpc, &failure, timeout));
                    }
                }
                Err(failure) => return Err(self.client.to_engine_error(&rpc, &failure, timeout)),
                Ok(response) => break response,
            }
        };
        // Every pull error is transient, because the tag may be pushed, the registry may recover,
        // or the credentials may be fixed.
        let response = response.map_err(|status| {
            let error = rpc.status_error(Transient, status);
            // If an insecure registry lacks the image, some containerd versions retry with TLS
            // verification and report only the certificate error. A real certificate error is not
            // possible, because the first attempt skips verification.
            let is_insecure = auth.is_some_and(|auth| auth.insecure);
            let is_not_found = is_insecure && error.message.contains("x509: ");
            if is_not_found { rpc.error(Transient, "not found") } else { error }
        })?;
        let unconfirmed = || rpc.error(Transient, "the pull ended without a final status");
        decode::<()>(&rpc, response.ok_or_else(unconfirmed)?)?;
        let Some(after) = self.client.image_status(image)? else {
            let message = "containerd finished the pull, but the image is missing";
            return Err(rpc.error(Transient, message));
        };
        if before.is_some_and(|before| before.id == after.id) {
            return Ok(false);
        }
        let bytes = blobs_before.and_then(|before| progress.final_bytes(&self.client, &before));
        let bytes = bytes.unwrap_or(after.size);
        on_progress(PullProgress { done_bytes: bytes, total_bytes: bytes });
        Ok(true)
    }

    /// Deletes the containerd leases of interrupted image pulls, and waits until containerd has
    /// garbage collected their layers. Such a lease would otherwise keep the layers for a day. A
    /// pull's lease is recognized by its expiration label.
    pub(crate) fn delete_pull_leases(&self) -> EngineResult<()> {
        let rpc = Rpc::read("list leases", "", "/containerd.services.leases.v1.Leases/List");
        let containerd::ListLeasesResponse { leases } = self.client.request(&rpc, &())?;
        for lease in leases.iter().filter(|l| l.labels.contains_key("containerd.io/gc.expire")) {
            let method = "/containerd.services.leases.v1.Leases/Delete";
            let request = containerd::Lease { id: lease.id.clone(), sync: true };
            self.client.request::<()>(&Rpc::write("delete lease", &lease.id, method), &request)?;
        }
        Ok(())
    }

    /// Returns containerd's data directory, if it is reported and has the expected layout.
    pub(crate) fn image_root(&self) -> Option<String> {
        Some(self.client.settings().ok()?.visible_root()?.display().to_string())
    }
}

/// Builds CRI credentials that are bound to the image's own registry, so that containerd does not
/// send them to a mirror that it tries first.
fn auth_config(image: &str, (username, password): &(String, Secret)) -> cri::AuthConfig {
    let host = trust::registry_address(host_of(image));
    let (username, password) = (username.clone(), password.reveal().to_owned());
    cri::AuthConfig { username, password, server_address: format!("https://{host}") }
}
