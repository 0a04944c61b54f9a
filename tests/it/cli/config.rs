//! Tests of the `bargee config` command.

use bargee::cli::Setting;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;

#[test]
fn check_and_show() {
    let mut terminal = Terminal::without_agent();
    let setting =
        |key: &str| Setting { key: key.into(), value: "a".into(), source: "default".into() };
    terminal.config.settings =
        ["node", "api.socket", "workers", "log.level", "log.file"].map(setting).to_vec();
    terminal.config.warnings = vec!["BARGEE_NOPE is unknown".into()];
    assert_snapshot!(terminal.transcript(&[
        "config check",
        "config show",
        "config show -o yaml",
        "config check --config /x",
    ]));
}
