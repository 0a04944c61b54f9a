//! Implements `bargee image delta`, which talks to a registry and needs no agent or engine.

use std::sync::Arc;

use crate::api::wire::List;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::text;
use crate::delta::{self, LayerReport, Outcome};
use crate::domain::ids::DnsLabel;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::Registry;
use crate::domain::spec::image_ref::{host_of, repository_of, validation_error, version_of};
use crate::os::cancel::Cancel;
use crate::os::tls;
use crate::registry::logins::Logins;
use crate::registry::{self, ErrorKind, Repository};

const HELP: &str = "\
Run this after pushing the image. A device that has one of the older images then downloads only \
what changed. The image itself is not modified. Uses the credentials of 'docker login'.

Examples:
  bargee image delta registry.example/shop/api:1.5 --from :1.4 --from :1.3";

/// Publish deltas from older images to a new one, without an agent
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// The new image
    image: String,
    /// An older image in the same repository, such as :1.4 or @sha256:HEX (repeatable)
    #[arg(long, value_name = "IMAGE", required = true)]
    from: Vec<String>,
    /// Allow plain HTTP, and do not verify the registry's certificate
    #[arg(long)]
    insecure: bool,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let name = repository_of(&self.image);
        let expand = |from: &String| match from.starts_with([':', '@']) {
            true => format!("{name}{from}"),
            false => from.clone(),
        };
        let older: Vec<String> = self.from.iter().map(expand).collect();
        for image in [&self.image].into_iter().chain(&older) {
            if let Some(message) = validation_error(image) {
                return Err(CliError::new(Exit::Usage, message));
            }
            if repository_of(image) != name {
                return Err(CliError::new(Exit::Usage, format!("{image} is not in {name}"))
                    .with_hint("write a tag of the same repository as `--from :TAG`"));
            }
        }
        let older: Vec<&str> = older.iter().map(|image| version_of(image)).collect();

        let host = host_of(&self.image);
        let registry = Registry {
            login: Logins::of_user().find(host).map_err(CliError::failed)?,
            insecure: self.insecure,
            ..Registry::new(DnsLabel::lowest(), host)
        };
        let cancel = Cancel::default();
        let mut repository = Repository::open(&registry, &self.image, Arc::default(), &cancel)
            .map_err(|error| self.failed(&error))?;
        let mut note = |line: &str| cx.io.note(line);
        let items = delta::publish(&mut repository, version_of(&self.image), &older, &mut note)
            .map_err(|error| self.failed(&error))?;
        if cx.format.is_structured() || items.is_empty() {
            return cx.print_data_or(&List { items }, "the older images already have every layer");
        }
        let header = ["PLATFORM", "FROM", "LAYER", "SIZE", "DELTA", "RESULT"];
        cx.print_table(header, items.into_iter().map(row).collect())
    }

    fn failed(&self, error: &registry::Error) -> CliError {
        let message = format!("failed to publish deltas for {}: {error}", self.image);
        match error.kind {
            ErrorKind::Pull(PullErrorReason::NotFound) => CliError::new(Exit::NotFound, message),
            ErrorKind::Pull(PullErrorReason::Auth) => CliError::failed(message).with_hint(format!(
                "run `docker login {}` with an account that may push",
                host_of(&self.image)
            )),
            ErrorKind::Pull(PullErrorReason::DiskFull) => CliError::failed(message)
                .with_hint("set TMPDIR to a directory with room for the uncompressed images"),
            _ if tls::is_unknown_ca(&error.message) => CliError::failed(message)
                .with_hint("set SSL_CERT_FILE to a file with the registry's CA certificate"),
            _ => CliError::failed(message),
        }
    }
}

fn row(report: LayerReport) -> [String; 6] {
    let result = match report.result {
        Outcome::Published => "published",
        Outcome::Exists => "already published",
        Outcome::TooLarge => "skipped: saves too little",
        Outcome::Unrelated => "skipped: no similar layer",
    };
    [
        report.platform,
        report.from,
        format!("{:.12}", report.layer.hex()),
        text::bytes(report.layer_bytes),
        report.delta_bytes.map(text::bytes).unwrap_or_default(),
        result.to_owned(),
    ]
}
