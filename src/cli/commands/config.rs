//! Implements `bargee config`, which checks or shows the agent's configuration. Loads the
//! configuration locally, as the agent would.

use serde::{Serialize, Serializer, ser::SerializeMap};

use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::GlobalArgs;
use crate::cli::io::{Io, Setting};
use crate::cli::{output, text};

/// Check or show the agent's configuration
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Validate the config file and the BARGEE_* environment variables
    Check,
    /// Show the effective value and the source of every setting
    Show,
}

impl Command {
    pub(crate) fn run(self, global: &GlobalArgs, io: &mut Io) -> Result {
        let config = match self {
            Self::Check => (io.check_config)(global.config.as_deref()),
            Self::Show => global.load_config(io),
        };
        let config = config.map_err(|errors| {
            for error in errors {
                io.report(&CliError::failed(error));
            }
            CliError::silent(Exit::Failure)
        })?;
        for warning in &config.warnings {
            io.warn(warning);
        }
        match self {
            Self::Check => match config.warnings.len() {
                0 => io.println("ok"),
                count => io.println(&format!("ok, {}", text::count(count, "warning", "warnings"))),
            },
            Self::Show if global.format().is_structured() => {
                let entries = config.settings.iter().map(|entry| (&*entry.key, &*entry.value));
                output::print_data(io, global.format(), &Nested(entries.collect()))
            }
            Self::Show => {
                let row = |Setting { key, value, source }| [key, value, source];
                let rows = config.settings.into_iter().map(row).collect();
                output::print_table(io, ["KEY", "VALUE", "FROM"], rows)
            }
        }
    }
}

/// Serializes settings with dotted keys, such as `log.level`, as nested maps, so that the output is
/// a valid config file. The keys of a section must be adjacent.
struct Nested<'a>(Vec<(&'a str, &'a str)>);

impl Serialize for Nested<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for group in self.0.chunk_by(|(a, _), (b, _)| a.split('.').next() == b.split('.').next()) {
            let (key, value) = group[0];
            match key.split_once('.') {
                Some((section, _)) => {
                    let children = group
                        .iter()
                        .filter_map(|(key, value)| Some((key.split_once('.')?.1, *value)));
                    map.serialize_entry(section, &Nested(children.collect()))?;
                }
                None => map.serialize_entry(key, value)?,
            }
        }
        map.end()
    }
}
