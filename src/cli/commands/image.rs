//! Implements `bargee image`, which lists, pulls, loads, removes and prunes images, and publishes
//! deltas.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;

use super::image_delta;
use crate::api::http::query::encode;
use crate::api::wire::{Accepted, Image, List, PrunedImages, Task};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, ErrorCollector, Exit, Result};
use crate::cli::output::progress::{ProgressReader, TransferProgress};
use crate::cli::text;
use crate::cli::wait::task::wait_for_pull;
use crate::limits;
use crate::util::feature::Feature;

const SHORT_ID_DIGITS: usize = 12;

const PULL_HELP: &str = "\
The agent pulls with the registry's credentials, and continues if this command exits or is \
disconnected. An error starts with its reason; 'bargee registry ls --help' lists the reasons.";

const LOAD_HELP: &str = "\
Examples:
  docker save app:1.2 | ssh DEVICE bargee image load -";

const RM_HELP: &str = "\
Removes each image with all its tags. Fails if a container uses the image, or if a workload needs \
it for its current generation or for a rollback.";

const PRUNE_HELP: &str = "\
Keeps images that are needed for a rollback, were pulled by another tool, were loaded from an \
archive, or have several tags.";

/// Manage images
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List all images and their users, largest first
    #[command(after_help = "Shared layers count toward the size of every image that has them.")]
    Ls,
    /// Pull an image
    #[command(after_help = PULL_HELP)]
    Pull {
        /// Image reference, such as nginx:1.27
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        image: String,
        /// Return without waiting for the pull to finish
        #[arg(long)]
        no_wait: bool,
        /// Cancel a pull that was started with this command
        #[arg(long)]
        cancel: bool,
    },
    /// Load images from a 'docker save' archive
    #[command(after_help = LOAD_HELP)]
    Load {
        /// Archive to read, or '-' for stdin
        file: PathBuf,
        /// Let these images run without a signature; only on the device itself
        #[arg(long)]
        trust: bool,
    },
    /// Remove images
    #[command(after_help = RM_HELP)]
    Rm {
        /// Image name or ID prefix, as shown by 'bargee image ls'
        #[arg(value_name = "NAME", required = true)]
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
    },
    /// Remove unused images that bargee pulled, and old builds
    #[command(after_help = PRUNE_HELP)]
    Prune {
        /// Only show what would be removed
        #[arg(long)]
        dry_run: bool,
    },
    Delta(image_delta::Args),
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
        match self {
            Self::Ls => list(cx),
            Self::Pull { image, cancel: true, .. } => {
                let hint = "only pulls started with `bargee image pull` can be canceled";
                cx.delete_and_print(&pull_path(&image), hint)
            }
            Self::Pull { image, no_wait: true, .. } => {
                let accepted: Accepted = cx.post(&pull_path(&image), b"")?;
                let summary = format!("{image}: pull accepted (task {})", accepted.task);
                cx.print_data_or(&accepted, &summary)
            }
            Self::Pull { image, .. } => {
                let task = pull(cx, &image)?;
                cx.print_data_or(&task, &task.message)
            }
            Self::Load { file, trust } => load(cx, &file, trust),
            Self::Rm { names } => {
                cx.delete_each("/v1/images", &names, "run `bargee image ls` to list images")
            }
            Self::Prune { dry_run } => prune(cx, dry_run),
            Self::Delta(args) => {
                Feature::Delta.require()?;
                args.run(cx)
            }
        }
    }
}

/// Pulls `image` and waits for the result.
pub(super) fn pull(cx: &mut Context, image: &str) -> Result<Task> {
    let accepted: Accepted = cx.post(&pull_path(image), b"")?;
    wait_for_pull(cx, image, accepted.task, &format!("image pull {image}"))
}

pub(super) fn pull_path(image: &str) -> String {
    format!("/v1/images:pull?image={}", encode(image))
}

fn list(cx: &mut Context) -> Result {
    let mut images: List<Image> = cx.get("/v1/images")?;
    images.items.sort_by_key(|image| Reverse(image.size));
    if cx.format.is_structured() {
        return cx.print_data(&images);
    }
    let rows = images.items.iter().map(|image| {
        let built = match image.created_at {
            0 => String::new(),
            created_at => format!("{} ago", cx.age(created_at)),
        };
        [names(image), short_id(image), text::bytes(image.size), built, image.used_by.join(", ")]
    });
    cx.print_table(["IMAGE", "ID", "SIZE", "BUILT", "USED BY"], rows.collect())
}

fn load(cx: &mut Context, file: &Path, trust: bool) -> Result {
    let is_stdin = file.as_os_str() == "-";
    if is_stdin && cx.io.stdin_is_terminal {
        return Err(CliError::new(Exit::Usage, "cannot read an archive from a terminal")
            .with_hint("pipe an archive to stdin, or run `bargee image load FILE`"));
    }
    let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
    let read_error =
        |error: &io::Error| CliError::failed(format!("failed to read {name}: {error}"));
    let progress = TransferProgress::new(cx.io);
    let source: &mut dyn Read = if is_stdin {
        cx.io.stdin
    } else {
        &mut File::open(file).map_err(|error| read_error(&error))?
    };
    let mut archive = ProgressReader::new(source, 0, progress, cx.io.stderr);
    let path = if trust { "/v1/images:load?trust=true" } else { "/v1/images:load" };
    let result = cx.client.upload(path, &mut archive, read_error);
    drop(archive);
    let loaded: List<Image> = result.map_err(|error| match error {
        // If loading images fails with a 503, omit the default hint that blames the engine. An
        // invalid image archive is just as likely to be the cause.
        ApiError::Rejected(503, detail) => CliError::failed(detail.message),
        error => error.into(),
    })?;
    if cx.format.is_structured() || loaded.items.is_empty() {
        return cx.print_data_or(&loaded, "loaded the archive");
    }
    for image in &loaded.items {
        cx.io.println(&format!("loaded {} ({})", names(image), short_id(image)))?;
    }
    Ok(())
}

fn prune(cx: &mut Context, dry_run: bool) -> Result {
    cx.client.set_timeout_ms(limits::CLI_IMAGE_TIMEOUT_MS);
    let pruned: PrunedImages = cx.post(&format!("/v1/images:prune?dryRun={dry_run}"), b"")?;
    let mut errors = ErrorCollector::new(cx.io.stderr_style());
    for message in &pruned.failed {
        errors.report(&CliError::failed(message), cx.io.stderr);
    }
    if cx.format.is_structured() {
        cx.print_data(&pruned)?;
    } else if pruned.items.is_empty() && pruned.failed.is_empty() {
        cx.io.note("no unused images to remove");
    } else {
        let result = if dry_run { "would be removed" } else { "was removed" };
        for image in &pruned.items {
            let id = if image.tags.is_empty() { String::new() } else { short_id(image) };
            let details = text::join_nonempty(&[&id, &text::bytes(image.size)], ", ");
            cx.io.println(&format!("{} {result} ({details})", names(image)))?;
        }
    }
    errors.finish()
}

fn names(image: &Image) -> String {
    if image.tags.is_empty() { short_id(image) } else { image.tags.join(", ") }
}

fn short_id(image: &Image) -> String {
    let digits = image.id.split_once(':').map_or(image.id.as_str(), |(_, digits)| digits);
    digits.chars().take(SHORT_ID_DIGITS).collect()
}
