//! Pulling an image, and making it durable.

use std::fs::File;
use std::path::Path;

use super::calls::Calls;
use super::grpc::connection::Failure;
use super::progress::Progress;
use super::reference;
use super::transport::{Ask, decode};
use super::wire::cri;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::registry::{Secret, host_of};
use crate::domain::view::PullProgress;
use crate::engine::Wanted;
use crate::engine::ends::End;
use crate::engine::trust;
use crate::limits::PULL_PROGRESS_MS;
use crate::os::cancel::Cancel;
use crate::os::{clock, sync};

const PULL: &str = "/runtime.v1.ImageService/PullImage";

/// Pulls `image`. Whether it brought anything.
///
/// # Errors
/// As for [`Engine::pull`](crate::engine::Engine::pull).
pub(super) fn pull(
    calls: &Calls,
    Wanted { image, access, .. }: Wanted<'_>,
    cancel: &Cancel,
    tell: &mut dyn FnMut(PullProgress),
) -> Result<bool, Fault> {
    let ask = Ask::write("pull", image, PULL);
    if let Some(problem) = reference::problem(image) {
        return Err(ask.fault(FaultKind::Refused, problem));
    }
    let before = calls.image(image)?;
    let spec = Some(cri::ImageSpec { image: image.to_owned() });
    let auth = access.and_then(|access| access.login.as_ref()).map(|login| login_at(image, login));
    let patience = calls.transport.timeouts.stall;
    let connection = calls.transport.own(&ask)?;
    let link = connection.link();
    // The end of its only connection is what ends the pull.
    if !cancel.begin(move || End::end(&*link)) {
        return Err(ask.fault(FaultKind::Trouble, "not wanted any more"));
    }
    let mut stream =
        calls.transport.stream(connection, &ask, &cri::PullImageRequest { image: spec, auth })?;
    let mut progress = Progress::of(image);
    let answer = loop {
        match stream.next(Some(clock::boot_ms() + PULL_PROGRESS_MS)) {
            Err(Failure::Late) => {
                if progress.moves(calls) {
                    tell(progress.sums());
                }
                let waited = clock::boot_ms().saturating_sub(progress.moved_at());
                if u128::from(waited) > patience.as_millis() {
                    return Err(calls.transport.fault(&ask, &Failure::Late, patience));
                }
            }
            Err(failure) => return Err(calls.transport.fault(&ask, &failure, patience)),
            Ok(answer) => break answer,
        }
    };
    // A tag may be pushed, a registry come back, a login be repaired.
    let answer = answer.map_err(|status| {
        let fault = ask.refused(FaultKind::Trouble, status);
        // Where an insecure registry does not have it, some versions ask it once more as one that
        // is secure, and tell nothing else.
        let is_insecure = access.is_some_and(|access| access.insecure);
        match is_insecure && fault.message.contains("x509: ") {
            true => ask.fault(FaultKind::Trouble, "not found"),
            false => fault,
        }
    })?;
    decode::<cri::PullImageResponse>(&ask, answer.unwrap_or_default())?;
    let Some(after) = calls.image(image)? else {
        let message = "containerd ended the pull, but the image is not there";
        return Err(ask.fault(FaultKind::Trouble, message));
    };
    if before.is_some_and(|before| before.id == after.id) {
        return Ok(false);
    }
    tell(PullProgress { done_bytes: after.size, total_bytes: after.size });
    Ok(true)
}

/// For its own registry only, wherever containerd is told to look first.
fn login_at(image: &str, (username, password): &(String, Secret)) -> cri::AuthConfig {
    let host = trust::server(host_of(image));
    let (username, password) = (username.clone(), password.reveal().to_owned());
    cri::AuthConfig { username, password, server_address: format!("https://{host}") }
}

/// Syncs the file system on which containerd keeps images; where it keeps them in a place that this
/// process does not see, or does not say where, every file system.
///
/// # Errors
/// As for [`Engine::sync_images`](crate::engine::Engine::sync_images).
pub(super) fn sync_images(calls: &Calls) -> Result<(), Fault> {
    let root = calls.settings().unwrap_or_default().containerd_root_dir;
    if !is_data_of_containerd(Path::new(&root)) {
        sync::sync_all();
        return Ok(());
    }
    sync::sync_file_system(Path::new(&root)).map_err(|error| {
        let message = format!("its file system cannot be written to the disk: {error}");
        Fault::new(FaultKind::Trouble, "sync", root, message)
    })
}

/// containerd may have another view of the file systems.
fn is_data_of_containerd(root: &Path) -> bool {
    let content = root.join("io.containerd.content.v1.content");
    root.is_absolute() && content.is_dir() && File::open(root).is_ok()
}
