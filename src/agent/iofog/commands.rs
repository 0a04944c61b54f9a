//! Carries out the ioFog Controller's prune and reboot requests. Each runs on a thread of its own,
//! so that status reports continue in the meantime.

use super::ControllerLink;
use crate::agent::inventory::prune_images;
use crate::domain::protocol::Request;
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::spec::ItemKind;
use crate::limits::REBOOT_COMMAND_TIMEOUT_MS;
use crate::os::{command, thread};

/// Removes unused images, models and knowledge bases, as the `prune` commands do. Never removes
/// volumes.
pub fn prune(link: &ControllerLink) {
    let context = link.context.clone();
    log::info!("pruning images, models and knowledge bases at the ioFog Controller's request");
    spawn("iofog-prune", move || {
        let mut errors = match prune_images(&context, false) {
            Ok(pruned) => pruned.failed,
            Err(error) => vec![error.to_string()],
        };
        for kind in ItemKind::ALL {
            let request = Request::Catalog(CatalogRequest::Prune { kind, dry_run: false });
            errors.extend(context.send_request(request).err().map(|error| error.to_string()));
        }
        for error in errors {
            log::warn!("failed to prune at the ioFog Controller's request: {error}");
        }
    });
}

/// Runs `controller.rebootCommand`, if it is set.
pub fn reboot(link: &ControllerLink) {
    let Some((program, arguments)) = link.reboot_command.split_first() else {
        log::warn!(
            "ignoring the ioFog Controller's request to reboot; \
             set controller.rebootCommand to allow it"
        );
        return;
    };
    log::warn!("rebooting at the ioFog Controller's request");
    let (program, arguments) = (program.clone(), arguments.to_vec());
    spawn("iofog-reboot", move || {
        if let Err(error) = command::run(&program, &arguments, REBOOT_COMMAND_TIMEOUT_MS) {
            log::error!("failed to reboot: {error}");
        }
    });
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) {
    if let Err(error) = thread::spawn(name, run) {
        log::error!("failed to start the {name} thread: {error}");
    }
}
