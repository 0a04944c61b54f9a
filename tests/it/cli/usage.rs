//! Tests of the CLI's help, usage errors, shell completion and global options.

use std::os::unix::net::UnixListener;
use std::path::Path;

use bargee::cli::{AgentFlags, Exit, Outcome};
use bargee::config::Flags;
use insta::assert_snapshot;

use crate::cli::terminal::{ClosedPipe, Terminal};
use crate::support::close_listener;

/// Appends the help of `command` and of all subcommands in its `definition`.
fn collect_help(command: &str, definition: &clap::Command, all: &mut Vec<String>) {
    let help = Terminal::without_agent().transcript(&[format!("{command} --help").trim()]);
    // Keep the global options only in the top-level help, because they are the same for every
    // subcommand.
    let global_options = help.split("\n\n").find(|block| block.starts_with("Global options:"));
    all.push(match global_options {
        Some(block) if !command.is_empty() => {
            help.replace(&format!("\n\n{}", block.trim_end()), "")
        }
        _ => help.clone(),
    });
    for subcommand in definition.get_subcommands().filter(|it| !it.is_hide_set()) {
        collect_help(&format!("{command} {}", subcommand.get_name()), subcommand, all);
    }
}

#[test]
fn help_of_every_command() {
    let mut all = Vec::new();
    collect_help("", &bargee::cli::definition(), &mut all);
    assert_snapshot!(all.join("\n"));
}

#[test]
fn help_subcommand_short_flag_and_aliases_are_equivalent() {
    let terminal = Terminal::without_agent();
    for (command, canonical) in [
        ("help", "--help"),
        ("help deploy", "deploy --help"),
        ("deploy -h", "deploy --help"),
        ("apply --help", "deploy --help"),
        ("update --help", "set --help"),
        ("--version", "version"),
        ("-V", "version"),
    ] {
        assert_eq!(terminal.run(command), terminal.run(canonical), "{command}");
    }
}

#[test]
fn help_wraps_to_the_terminal() {
    let help = Terminal { stdout_width: Some(60), ..Terminal::without_agent() }.run("deploy -h");
    assert!(help.out.lines().all(|line| line.len() <= 60), "{}", help.out);
}

#[test]
fn usage_errors() {
    assert_snapshot!(Terminal::without_agent().transcript(&[
        "pss",
        "deploy",
        "deploy -f x --wait=soon",
        "ps -o dot",
        "logs web -o json",
        "logs --previous --application shop",
    ]));
}

#[test]
fn invalid_command_lines_exit_with_code_2() {
    let cases = [
        ("", "Usage: bargee"),
        ("--loud ps", "unexpected argument '--loud'"),
        ("up --cluster", "requires '-d' or '--wait'"),
        ("up -d --scale web", "expected SERVICE=N"),
        ("cluster join TOKEN", "exists: 'bargee join'"),
        ("ms", "Usage: bargee ms"),
        ("ms dance", "unrecognized subcommand 'dance'"),
        ("ps -o xml", "possible values: table, json, yaml"),
        ("-o tree ps", "use one of: table, json, yaml"),
        ("graph -o table", "use one of: tree, dot, json, yaml"),
        ("rm", "<NAME>"),
        ("stop web --signal HUP", "unexpected argument '--signal'"),
        ("stop web --force", "unexpected argument '--force'"),
        ("start web --cascade", "unexpected argument '--cascade'"),
        ("deploy web.yaml", "unexpected argument 'web.yaml'"),
        ("deploy -f - -f -", "can only be used once"),
        ("deploy -f - -p shop", "only applies to Compose files"),
        ("validate -f - --engine lxc", "expected docker, podman or containerd"),
        ("convert -o json", "does not support '--output'"),
        ("deploy -f x --wait 5s", "unexpected argument '5s'"),
        ("deploy -f x --wait=0s", "expected a duration"),
        ("deploy -f x --wait --dry-run", "cannot be used with"),
        ("logs --cluster a b", "requires exactly one NAME"),
        ("logs a --tail some", "expected a number or 'all'"),
        ("logs a --since noon", "or a timestamp"),
        ("exec web", "<COMMAND>"),
        ("exec --loud web ls", "unexpected argument '--loud'"),
        ("exec -o json web ls", "does not support '--output'"),
        ("exec --list web ls", "cannot be used with"),
        ("exec --list -t web", "cannot be used with"),
        ("exec --list --end 1 web", "cannot be used with"),
        ("run", "<IMAGE>"),
        ("run --env A busybox", "expected NAME=VALUE"),
        ("run --timeout soon busybox", "expected a duration"),
        ("set web", "required arguments"),
        ("set web db --pids 1", "unexpected argument 'db'"),
        ("set web --pids", "a value is required"),
        ("quiesce --for 25h", "the maximum pause is 24h"),
        ("adopt", "required arguments"),
        ("adopt web --all", "cannot be used with"),
        ("journal", "Usage: bargee journal"),
        ("journal show x", "invalid value 'x'"),
        ("journal drop --yes", "<SEQ>"),
        ("image pull a b", "unexpected argument 'b'"),
        ("image rm", "<NAME>"),
        ("volume prune", "unrecognized subcommand 'prune'"),
        ("debug threads --seconds 1", "unexpected argument '--seconds'"),
        ("debug profile --seconds 1 --from f", "cannot be used with"),
        ("debug profile --symbols f -o json", "cannot be used with"),
        ("ps --node n1", "--cluster"),
        ("deploy -f x --selector a=b", "--cluster"),
        ("deploy -f x --cluster --selector oslo", "expected KEY=VALUE"),
        ("deploy -f x --cluster --node n1 --selector a=b", "cannot be used with"),
        ("deploy -f x --cluster --overcommit", "cannot be used with"),
        ("stop --cluster --node a/b web", "may only contain"),
        ("set --cluster web", "required arguments"),
        ("set --cluster --node n1 web --pids 1", "unexpected argument '--node'"),
        ("kill --cluster web", "unexpected argument '--cluster'"),
        ("image ls --cluster", "unexpected argument '--cluster'"),
        ("node label n1 site", "expected KEY=VALUE or KEY-"),
        ("node update n1", "required arguments"),
        ("node update n1 --pool a --no-pool", "cannot be used with"),
        ("cluster export -o json", "does not support '--output'"),
        ("config check -o json", "does not support '--output'"),
        ("completion", "<SHELL>"),
        ("agent --host a:1", "'--host' does not apply to this command"),
        ("--host a:1 ps --socket /s", "'--host' cannot be used with '--socket'"),
        ("ps --host a:1,b", "each address in --host must be http://"),
        ("ps --ca-file f", "'--ca-file' requires '--host'"),
        ("agent now", "unexpected argument 'now'"),
    ];
    for (command, message) in cases {
        let output = Terminal::without_agent().run(command);
        assert_eq!((output.exit, output.out.as_str()), (2, ""), "{command}");
        assert!(output.err.contains(message), "{command}: {}", output.err);
    }
}

#[test]
fn completion_script_covers_subcommands_and_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let output = Terminal::without_agent().run(&format!("completion {shell}"));
        assert_eq!((output.exit, output.err.as_str()), (0, ""), "{shell}");
        assert!(output.out.contains("quiesce") && output.out.contains("overcommit"), "{shell}");
    }
}

#[test]
fn agent_flags_are_returned_to_main() {
    let command = "agent --config /c --node n --engine docker --engine-url unix:///e --data-dir /d \
                   --manifests-dir /m --socket /s --workers 1 --workers 2 --log-level debug \
                   --log-file /l --log-max-size 64Ki --log-reconcile-every 9";
    let some = |text: &str| Some(text.to_owned());
    let overrides = Flags {
        node: some("n"),
        engine: some("docker"),
        engine_url: some("unix:///e"),
        data_dir: some("/d"),
        manifests_dir: some("/m"),
        api_socket: some("/s"),
        workers: some("2"),
        log_level: some("debug"),
        log_file: some("/l"),
        log_max_size: some("64Ki"),
        reconcile_every: some("9"),
    };
    let flags = AgentFlags { config: Some("/c".into()), overrides };
    let outcome = Terminal::without_agent().run_into(command, &mut ClosedPipe, &mut ClosedPipe);
    assert_eq!(outcome, Outcome::Agent(Box::new(flags)));
}

#[test]
fn missing_socket_exits_with_code_10() {
    let commands = ["ps", "ps --socket /nonexistent/other.sock --config /wrong"];
    assert_snapshot!(Terminal::without_agent().transcript(&commands));
}

#[test]
fn stale_socket_exits_with_code_10() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("a.sock");
    close_listener(UnixListener::bind(&socket).unwrap());
    let output = Terminal::at(&socket).run("stop web");
    assert_eq!(output.exit, 10);
    assert!(output.err.contains("a.sock: connection refused"), "{}", output.err);
}

#[test]
fn socket_flag_overrides_environment_which_overrides_config() {
    let mut terminal = Terminal::at(Path::new("/nonexistent/config.sock"));
    assert!(terminal.run("ps").err.contains("/config.sock"));
    let warning = "warning: /wrong: no such file; trying /run/bargee/bargee.sock";
    assert!(terminal.run("ps --config /wrong").err.starts_with(warning));
    terminal.env = vec![("BARGEE_API_SOCKET".into(), "/nonexistent/env.sock".into())];
    assert!(terminal.run("ps").err.contains("/env.sock"));
    assert!(terminal.run("--socket /nonexistent/flag.sock ms ps").err.contains("/flag.sock"));
}

#[test]
fn closed_stdout_is_not_an_error() {
    for command in ["--help", "completion bash"] {
        let mut stderr = Vec::new();
        let outcome = Terminal::without_agent().run_into(command, &mut ClosedPipe, &mut stderr);
        assert_eq!((outcome, stderr), (Outcome::Exit(Exit::Success), vec![]), "{command}");
    }
}
