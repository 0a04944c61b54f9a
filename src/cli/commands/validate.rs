//! Implements `bargee validate` and `bargee convert`, which check manifests and Compose files
//! without an agent or a container engine.

use crate::cli::error::Result;
use crate::cli::input::InputArgs;
use crate::cli::io::Io;
use crate::cli::output::{self, Format};
use crate::cli::scope::Scope;
use crate::cli::text::count;
use crate::domain::ids::EngineKind;

const VALIDATE_HELP: &str = "\
Conflicts with what a device already runs, such as a host port that is in use, are only found by \
'bargee deploy --dry-run'.";

const CONVERT_HELP: &str = "\
The output contains the values of variables and env files, and absolute paths. Native manifests \
among the files are printed unchanged.

Examples:
  bargee convert > shop.yaml
  bargee convert -f compose.yaml -f compose.prod.yaml --profile debug";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Check manifests or Compose files, without an agent
    #[command(after_help = VALIDATE_HELP)]
    Validate {
        #[command(flatten)]
        input: InputArgs,
        /// Also reject fields that this engine does not support: docker, podman or containerd
        #[arg(long, value_parser = parse_engine, conflicts_with = "cluster")]
        engine: Option<EngineKind>,
        /// Apply the rules of 'deploy --cluster'
        #[arg(long)]
        cluster: bool,
    },
    /// Print the native manifests that Compose files translate to, without an agent
    #[command(after_help = CONVERT_HELP)]
    Convert {
        #[command(flatten)]
        input: InputArgs,
    },
}

fn parse_engine(text: &str) -> Result<EngineKind, &'static str> {
    EngineKind::parse(text).ok_or("expected docker, podman or containerd")
}

impl Command {
    pub(crate) fn run(self, format: Format, io: &mut Io) -> Result {
        match self {
            Self::Validate { input, engine, cluster } => {
                let scope = Scope::without_node(cluster);
                let contents = input.read(io, &scope)?.validate(io, &scope, engine)?;
                if format.is_structured() {
                    return output::print_data(io, format, &contents);
                }
                let workloads = count(contents.workloads.len(), "workload", "workloads");
                let others = match contents.other_objects {
                    0 => String::new(),
                    others => format!(" and {}", count(others, "other object", "other objects")),
                };
                io.println(&format!("valid: {workloads}{others}"))
            }
            Self::Convert { input } => {
                let manifests = input.read(io, &Scope::default())?;
                manifests.validate_translation(io)?;
                let end_line =
                    |text: &str| format!("{}\n", text.strip_suffix('\n').unwrap_or(text));
                io.print(&manifests.texts().map(end_line).collect::<Vec<_>>().join("---\n"))
            }
        }
    }
}
