//! Tests of the `bargee config` command.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use bargee::agent::check_config_files;
use bargee::cli::Setting;
use bargee::config::{self, Flags};
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::agent::write_file;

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

#[test]
fn check_reads_the_credentials_file() {
    let directory = tempfile::tempdir().unwrap();
    let (file, credentials) = (directory.path().join("c.yaml"), directory.path().join("secret"));
    let path = credentials.display();
    let cluster = format!("{{roles: coordinator, store: 'etcd://a:1', credentialsFile: '{path}'}}");
    write_file(&file, format!("node: a\ncluster: {cluster}").as_bytes());
    let (config, _) = config::load(Some(&file), std::iter::empty(), &Flags::default()).unwrap();
    let count_problems = |text: &str, mode| {
        write_file(&credentials, text.as_bytes());
        fs::set_permissions(&credentials, Permissions::from_mode(mode)).unwrap();
        check_config_files(&config).map(|warnings| warnings.len()).map_err(|errors| errors.len())
    };
    assert!(check_config_files(&config).is_err(), "the file is missing");
    assert_eq!(count_problems("no password", 0o600), Err(1));
    assert_eq!(count_problems("a:b", 0o644), Ok(1));
    assert_eq!(count_problems("a:b", 0o600), Ok(0));
}
