//! Fields that are one of a few words.

use crate::domain::declared::{CrashLoopPolicy, Network, PullPolicy, Rerun, RestartPolicy};
use crate::domain::fields;
use crate::domain::observed::NETWORK_PREFIX;
use crate::limits::MANIFEST_NAME_BYTES;
use crate::yaml::field::Field;
use crate::yaml::{Diagnostics, quoted};

/// The words of `spec.pull`.
pub const PULL: &[(&str, PullPolicy)] = &[
    ("missing", PullPolicy::Missing),
    ("always", PullPolicy::Always),
    ("never", PullPolicy::Never),
];

/// The words of `spec.restart.policy`.
pub const RESTART_POLICY: &[(&str, RestartPolicy)] = &[
    ("always", RestartPolicy::Always),
    ("on-failure", RestartPolicy::OnFailure),
    ("never", RestartPolicy::Never),
];

/// The words of `spec.restart.stuck`.
pub const STUCK: &[(&str, CrashLoopPolicy)] =
    &[("retry", CrashLoopPolicy::Retry), ("hold", CrashLoopPolicy::GiveUp)];

/// The words of `spec.rerun`.
pub const RERUN: &[(&str, Rerun)] = &[("never", Rerun::Never), ("boot", Rerun::Boot)];

/// `spec.pid` and `spec.ipc`: whether the namespace is the host's.
pub fn host_namespace(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<bool> {
    let expected = "host, or \"\" for a private namespace";
    field.parse(expected, diagnostics, |text| match text {
        "" => Ok(false),
        "host" => Ok(true),
        _ => Err(format!("must be {expected}, found {}", quoted(text))),
    })
}

/// One word of `words`.
pub fn choice<T: Copy>(
    names: &[(&str, T)],
    field: &Field<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<T> {
    let expected = join_names(names);
    field.parse(&expected, diagnostics, |text| {
        find(names, text).ok_or_else(|| format!("must be {expected}, found {}", quoted(text)))
    })
}

/// The network: one of three words, or the name of one that somebody else made.
pub fn network(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Network> {
    let expected = "bridge, host, none or the name of a network";
    field.parse(expected, diagnostics, |text| match text {
        "bridge" => Ok(Network::Bridge),
        "host" => Ok(Network::Host),
        "none" => Ok(Network::None),
        // Engines mean one of their own kinds by it.
        "default" => Err(format!("must be {expected}, found \"default\"; use bridge instead")),
        _ if text.starts_with(NETWORK_PREFIX) => Err(format!(
            "{} is reserved for networks that bargee creates; use bridge",
            quoted(text)
        )),
        _ => {
            let first = text.starts_with(|c: char| c.is_ascii_alphanumeric());
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
            let is_valid =
                first && text.len() <= MANIFEST_NAME_BYTES && text.bytes().all(is_allowed);
            let invalid = || format!("must be {expected}, found {}", quoted(text));
            is_valid.then(|| Network::Named(text.to_owned())).ok_or_else(invalid)
        }
    })
}

/// The log driver. Which engine has it, the table of the fields knows.
pub fn log_driver(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<String> {
    let all: Vec<&str> = fields::log_drivers().collect();
    let expected = format!("a log driver, {} or \"\" for the engine's default", all.join(", "));
    field.parse(&expected, diagnostics, |text| {
        if text.is_empty() || all.contains(&text) {
            return Ok(text.to_owned());
        }
        Err(format!("must be {expected}, found {}", quoted(text)))
    })
}

/// The word for a value.
pub fn name_of<T: PartialEq>(names: &[(&'static str, T)], value: &T) -> &'static str {
    let found = names.iter().find(|(_, known)| known == value);
    found.expect("every value has a name in the table").0
}

/// A network as manifests have it.
pub fn network_name(network: &Network) -> &str {
    match network {
        Network::Bridge => "bridge",
        Network::Host => "host",
        Network::None => "none",
        Network::Named(name) => name,
    }
}

fn find<T: Copy>(names: &[(&str, T)], text: &str) -> Option<T> {
    names.iter().find(|(name, _)| *name == text).map(|(_, value)| *value)
}

/// `a, b or c`
fn join_names<T>(names: &[(&str, T)]) -> String {
    let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => names.join(""),
    }
}
