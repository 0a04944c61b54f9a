//! The layout of `bargee --help`, which lists the commands in groups. clap itself can only list
//! them under one heading.

use clap::Command;

/// The heading of each group and the names of its commands, in the order in which they are shown.
pub(super) const GROUPS: [(&str, &str); 10] = [
    ("Common commands", "up down ps logs exec describe status ui doctor"),
    (
        "Deploy and update",
        "deploy delete diff build pull rebuild set history rollback validate convert",
    ),
    ("Control workloads", "start stop restart kill rm run"),
    ("Observe workloads", "events stats inspect graph"),
    ("Images and data", "image registry volume secret model knowledge"),
    ("Remote access", "login context token audit"),
    ("Clusters", "cluster join node pool rollout"),
    ("ioFog", "provision deprovision controlplane"),
    (
        "Run and maintain the agent",
        "agent config alerts quiesce resume confirm adopt journal debug",
    ),
    ("Other commands", "version completion"),
];

/// Makes the help of `cli` list its commands in groups, and wraps all help to `width` columns.
pub(super) fn with_groups(cli: Command, width: usize) -> Command {
    let render = |(heading, names): (&str, &str)| {
        let commands = names.split(' ').filter_map(|name| cli.find_subcommand(name).cloned());
        let mut group = Command::new("group")
            .subcommands(commands.zip(0..).map(|(command, order)| command.display_order(order)))
            .disable_help_subcommand(true)
            .term_width(width)
            .help_template(format!("{heading}:\n{{subcommands}}"));
        group.render_help().to_string()
    };
    let groups = GROUPS.map(render).join("\n");
    cli.term_width(width).help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}\nGlobal options:\n{{options}}\
         {{after-help}}"
    ))
}
