//! Runs `docker` or `podman` on this machine to build, export and push images.

use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

use crate::cli::error::{CliError, Exit, Result};
use crate::cli::io::Io;
use crate::compose::Build;
use crate::domain::spec::image_ref::normalize;
use crate::os::random;

/// The program that builds images.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Builder {
    /// Docker without the Buildx plugin.
    Docker,
    Buildx,
    Podman,
}

impl Builder {
    /// Returns the program in `BARGEE_BUILDER`, or else the first that can reach its engine.
    pub(super) fn find(io: &Io) -> Result<Self> {
        let docker = || {
            let has_buildx = io.env_var("DOCKER_BUILDKIT") != Some("0")
                && Self::Docker.query(&["buildx", "version"]).is_some();
            if has_buildx { Self::Buildx } else { Self::Docker }
        };
        // Podman can be installed under the name `docker`.
        let is_docker =
            || Self::Docker.query(&["--version"]).is_some_and(|it| it.contains("Docker"));
        match io.env_var("BARGEE_BUILDER") {
            Some("docker") => Ok(docker()),
            Some("podman") => Ok(Self::Podman),
            Some(_) => Err(CliError::new(Exit::Usage, "BARGEE_BUILDER must be docker or podman")),
            None if is_docker() && Self::Docker.query(&["version"]).is_some() => Ok(docker()),
            None if Self::Podman.query(&["version"]).is_some() => Ok(Self::Podman),
            None => Err(CliError::failed(
                "failed to build images: neither `docker version` nor `podman version` succeeds \
                 on this machine",
            )
            .with_hint("run the command with --host on a machine that has Docker or Podman")),
        }
    }

    /// Builds an image into the builder's own image store.
    pub(super) fn build(self, build: &Build, platforms: &[String], options: &[String]) -> Result {
        let mut output = tag_options(build);
        output.extend((self == Self::Buildx).then(|| "--load".to_owned()));
        self.run_build(build, platforms, &[options, &output[..]].concat())?;
        let image = normalize(&build.image);
        self.verify(
            build,
            platforms,
            &["image", "inspect", "--format={{json .Architecture}}", &image],
        )
    }

    /// Fails unless the JSON output of `inspect` names the architecture of each platform. For an
    /// image `FROM scratch`, the cache of Podman 4.3 can supply a build for another one.
    fn verify(self, build: &Build, platforms: &[String], inspect: &[&str]) -> Result {
        let Some(json) = self.query(inspect) else { return Ok(()) };
        let mut architectures = platforms.iter().filter_map(|platform| platform.split('/').nth(1));
        let Some(missing) = architectures.find(|it| !json.contains(&format!("\"{it}\""))) else {
            return Ok(());
        };
        let (service, program) = (&build.service, self.program());
        let message = format!("failed to build {service}: {program} made no image for {missing}");
        Err(CliError::failed(message)
            .with_hint("check that the base image has this architecture, or set build.no_cache"))
    }

    /// Builds an image, and pushes it under each of its names.
    pub(super) fn build_and_push(
        self,
        build: &Build,
        platforms: &[String],
        options: &[String],
    ) -> Result {
        let push = |arguments: &[&str]| {
            run(self.command().args(arguments), &format!("push {}", build.image))
        };
        match (self, platforms) {
            (_, [_]) => {
                self.build(build, platforms, options)?;
                names(build).try_for_each(|name| push(&["push", &name]))
            }
            (Self::Buildx, _) => {
                let output = [tag_options(build), vec!["--push".to_owned()]].concat();
                self.run_build(build, platforms, &[options, &output[..]].concat())
            }
            (Self::Podman, _) => {
                // Podman adds to an existing list, which would then have old images too.
                let list = format!("localhost/bargee-build:{}", std::process::id());
                let options = [options, &[format!("--manifest={list}")]].concat();
                let pushed = self.run_build(build, platforms, &options).and_then(|()| {
                    self.verify(build, platforms, &["manifest", "inspect", &list])?;
                    names(build).try_for_each(|name| {
                        push(&["manifest", "push", "--all", &list, &format!("docker://{name}")])
                    })
                });
                self.query(&["manifest", "rm", &list]);
                pushed
            }
            (Self::Docker, _) => Err(CliError::failed(format!(
                "failed to build {}: Docker needs Buildx for several platforms",
                build.service
            ))
            .with_hint("install Buildx, or list one platform in build.platforms")),
        }
    }

    fn run_build(self, build: &Build, platforms: &[String], options: &[String]) -> Result {
        let mut command = self.command();
        command.arg("build").arg(format!("--platform={}", platforms.join(",")));
        // Podman's default format has no HEALTHCHECK. Docker's default attestation has a timestamp,
        // so an unchanged image would get a new ID.
        command.args((self == Self::Podman).then_some("--format=docker"));
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1").envs(build.secrets.iter().cloned());
        command.args(&build.options).args(options).arg("--").arg(&build.context);
        if let Some(text) = &build.dockerfile {
            let file = temporary_file().and_then(|mut file| {
                file.write_all(text.as_bytes())?;
                file.rewind().map(|()| file)
            });
            let failed = |error| CliError::failed(format!("failed to write a Dockerfile: {error}"));
            command.stdin(file.map_err(failed)?);
        }
        run(&mut command, &format!("build {}", build.service))
    }

    /// Returns the hexadecimal digits of the ID of a built image.
    pub(super) fn image_id(self, image: &str) -> Option<String> {
        let id = self.query(&["image", "inspect", "--format={{.Id}}", &normalize(image)])?;
        Some(id.trim().trim_start_matches("sha256:").to_owned())
    }

    /// Returns a temporary file with a built image in the format of `docker save`.
    pub(super) fn save(self, image: &str) -> io::Result<File> {
        let mut file = temporary_file()?;
        let mut command = self.command();
        let mut child = command.args(["save", &normalize(image)]).stdout(Stdio::piped()).spawn()?;
        let copied = child.stdout.take().map(|mut archive| io::copy(&mut archive, &mut file));
        let status = child.wait()?;
        copied.transpose()?;
        if !status.success() {
            return Err(io::Error::other(format!("`{} save` ended with {status}", self.program())));
        }
        file.rewind().map(|()| file)
    }

    fn program(self) -> &'static str {
        if self == Self::Podman { "podman" } else { "docker" }
    }

    fn command(self) -> Command {
        let mut command = Command::new(self.program());
        command.stdin(Stdio::null());
        command
    }

    /// Returns the output of a short command, or `None` if it fails.
    fn query(self, arguments: &[&str]) -> Option<String> {
        let output = self.command().args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns the names of an image in their full form, because Podman would put a short name under
/// `localhost/`.
fn names(build: &Build) -> impl Iterator<Item = String> {
    [&build.image].into_iter().chain(&build.tags).map(|name| normalize(name))
}

fn tag_options(build: &Build) -> Vec<String> {
    names(build).map(|name| format!("--tag={name}")).collect()
}

/// Runs `command` with all its output on stderr. `action` completes "failed to".
fn run(command: &mut Command, action: &str) -> Result {
    let program = command.get_program().display().to_string();
    let cause = match command.stdout(io::stderr()).status() {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => format!("{program} ended with {status}"),
        Err(error) => format!("cannot run {program}: {error}"),
    };
    Err(CliError::failed(format!("failed to {action}: {cause}")))
}

/// Creates a file in `TMPDIR` that has no name, so that an interrupted command leaves nothing.
pub(super) fn temporary_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("bargee-{}", random::number()?));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path).map(|()| file)
}
