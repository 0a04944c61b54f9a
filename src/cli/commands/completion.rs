//! Implements `bargee completion`, which prints a shell completion script.

use clap_complete::Shell;

use crate::cli::error::Result;
use crate::cli::io::Io;

const HELP: &str = "\
Examples:
  source <(bargee completion bash)
  bargee completion zsh > \"${fpath[1]}/_bargee\"
  bargee completion fish > ~/.config/fish/completions/bargee.fish";

/// Print a shell completion script
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Shell to generate the script for
    shell: Shell,
}

impl Args {
    pub(crate) fn run(self, mut cli: clap::Command, io: &mut Io) -> Result {
        // `clap_complete::generate` panics on write errors such as a closed pipe, so write the
        // completion script to a buffer first.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut cli, "bargee", &mut script);
        io.print(&String::from_utf8_lossy(&script))
    }
}
