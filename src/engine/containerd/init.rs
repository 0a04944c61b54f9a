//! Implements `spec.init`, which the CRI has no field for. As Docker and Podman do, the agent
//! mounts an init program from the device into the container, and runs the command under it.

use std::mem;
use std::path::Path;

use super::convert::Image;
use super::wire::cri::{ContainerConfig, Mount};

/// The names of suitable init programs, most preferred first. They are statically linked, and so
/// run in any image. Plain `tini` usually is not.
const PROGRAMS: [&str; 3] = ["tini-static", "catatonit", "docker-init"];
const DIRECTORIES: [&str; 7] = [
    "/usr/local/bin",
    "/usr/bin",
    "/usr/sbin",
    "/bin",
    "/sbin",
    "/usr/libexec/podman",
    "/usr/libexec/docker",
];
/// The init program's path in the container. Any other directory could be hidden by a mount.
const CONTAINER_PATH: &str = "/.bargee-init";

/// Returns the path of an init program on the device, or an error message if there is none.
pub(super) fn find_program() -> Result<String, &'static str> {
    let mut paths = PROGRAMS.iter().flat_map(|name| DIRECTORIES.map(|dir| format!("{dir}/{name}")));
    paths.find(|path| Path::new(path).is_file()).ok_or(
        "init requires tini-static or catatonit on the device; install the package tini or \
         catatonit, and run 'bargee rebuild'",
    )
}

/// Changes `container` to run its command under the init program at the host path `program`.
pub(super) fn wrap(container: &mut ContainerConfig, image: &Image, program: String) {
    let mut entrypoint = mem::take(&mut container.command);
    // The CRI falls back to the image only if `command` is empty, which it no longer will be.
    if entrypoint.is_empty() {
        if container.args.is_empty() {
            container.args.clone_from(&image.command);
        }
        // `ENTRYPOINT [""]` clears the entrypoint of a base image.
        if image.entrypoint != [""] {
            entrypoint.clone_from(&image.entrypoint);
        }
    }
    container.command = [vec![CONTAINER_PATH.into(), "--".into()], entrypoint].concat();
    container.mounts.push(Mount {
        container_path: CONTAINER_PATH.into(),
        host_path: program,
        readonly: true,
        ..Mount::default()
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_the_command_that_the_cri_would_run() {
        let words = |text: &str| text.split_terminator(' ').map(str::to_owned).collect();
        for (image_entrypoint, command, args, expected) in [
            ("entry", "", "", "entry cmd"),
            ("entry", "", "b", "entry b"),
            ("entry", "a", "", "a"),
            ("entry", "a", "b", "a b"),
            ("", "", "", "cmd"),
            (" ", "", "", "cmd"),
        ] {
            let entrypoint = words(image_entrypoint);
            let image = Image { entrypoint, command: words("cmd"), ..Image::default() };
            let (command, args) = (words(command), words(args));
            let mut container = ContainerConfig { command, args, ..ContainerConfig::default() };
            wrap(&mut container, &image, "/bin/catatonit".into());
            let line = [container.command, container.args].concat().join(" ");
            assert_eq!(line, format!("/.bargee-init -- {expected}"));
        }
    }
}
