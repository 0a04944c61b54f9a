//! Generates the man pages and shell completion scripts of a release from the CLI's definition.
//!
//! `scripts/release.sh` runs it as `manpages DIR DATE`. `DIR` gets the layout of `/usr/share`, and
//! `DATE` is printed in the footer of each page.

use std::error::Error;
use std::fs::{self, File};
use std::path::Path;
use std::{env, io};

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

/// The paths at which Debian's shells look for completion scripts, relative to `/usr/share`.
const COMPLETIONS: [(Shell, &str, &str); 3] = [
    (Shell::Bash, "bash-completion/completions", "bargee"),
    (Shell::Zsh, "zsh/vendor-completions", "_bargee"),
    (Shell::Fish, "fish/vendor_completions.d", "bargee.fish"),
];

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [share, date] = args.as_slice() else { return Err("usage: manpages DIR DATE".into()) };
    let share = Path::new(share);

    for (shell, dir, name) in COMPLETIONS {
        fs::create_dir_all(share.join(dir))?;
        let mut script = File::create(share.join(dir).join(name))?;
        clap_complete::generate(shell, &mut bargee::cli::definition(), "bargee", &mut script);
    }

    let mut cli = bargee::cli::definition().disable_help_subcommand(true);
    // Building gives each subcommand the global options and a name such as `bargee-image-pull`.
    cli.build();
    let man_dir = share.join("man/man1");
    fs::create_dir_all(&man_dir)?;
    Ok(write_pages(&cli, &man_dir, date)?)
}

/// Writes one man page for `command` and one for each of its visible subcommands.
fn write_pages(command: &Command, dir: &Path, date: &str) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, dir, date)?;
    }
    // clap_mangen would put the details and examples under the heading "EXTRA".
    let summary = command.get_long_about().or(command.get_about());
    let parts = [summary, command.get_after_help()];
    let description: Vec<String> = parts.into_iter().flatten().map(ToString::to_string).collect();
    let page = command.clone().long_about(description.join("\n\n")).after_help(None::<&str>);
    Man::new(page)
        .date(date)
        .source(concat!("bargee ", env!("CARGO_PKG_VERSION")))
        .manual("bargee Manual")
        .generate_to(dir)?;
    Ok(())
}
