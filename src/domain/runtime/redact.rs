//! Finds the secret values in a container's environment, so that they can be redacted from its
//! output, and redacts volume driver options from the engine's errors.
//!
//! The values come from the engine, because the secret files and the manifest may have changed
//! since the container was created.

use std::collections::BTreeMap;
use std::fmt;

use crate::domain::ids::Source;
use crate::domain::runtime::redact;
use crate::domain::spec::Spec;
use crate::limits;
use crate::util::text::tail;

/// The environment variables with which the agent tells an ioFog microservice its identity. Their
/// values are not secret.
pub const IDENTITY_VARIABLES: [&str; 7] = [
    "SELFNAME",
    "EDGELET_MICROSERVICE_UID",
    "EDGELET_MICROSERVICE_NAME",
    "EDGELET_APPLICATION_NAME",
    "EDGELET_NODE_UID",
    "EDGELET_SCOPE",
    "EDGELET_ROLE",
];

/// Value of the `bargee.secrets` container label that marks every environment variable as secret,
/// used when the list of variable names is too long for a label.
const ALL: &str = "*";

/// The environment variables that a container was created with, and which of them are secret.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Environment {
    /// All of the container's environment variables as `NAME=value`, including those set by the
    /// image.
    pub variables: Vec<String>,
    /// The value of the container's [`SECRETS`](super::container::label::SECRETS) label, which
    /// lists the environment variables that hold secrets. `None` if the label is missing.
    pub secret_names: Option<String>,
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").field("secret_names", &self.secret_names).finish()
    }
}

/// The minimum length at which an environment value is treated as secret, for workload sources that
/// do not mark their secrets (such as the ioFog Controller). Redacting shorter values, such as `1`
/// or `true`, would make a container's output unreadable.
const MIN_UNMARKED_SECRET_BYTES: usize = 6;

/// Returns the value of the container label that lists the secret environment variables of `spec`,
/// or `None` if there are none. These are the variables from files and secrets, and for a
/// `source` that does not mark secrets also every variable whose value has at least
/// `MIN_UNMARKED_SECRET_BYTES` bytes, except for a microservice's identity.
pub fn secret_names(spec: &Spec, source: Source) -> Option<String> {
    let unmarked = spec.env.iter().filter_map(|(name, value)| {
        let may_be_secret = source.masks_env() && !IDENTITY_VARIABLES.contains(&name.as_str());
        (may_be_secret && value.len() >= MIN_UNMARKED_SECRET_BYTES).then_some(name)
    });
    let names =
        spec.env_files.keys().chain(spec.env_secrets.keys()).chain(unmarked).map(String::as_str);
    label_value(names)
}

/// Adds the names of secret `envFile` variables to `label`, the list of variables to redact that
/// [`secret_names`] returned. An env file mixes secrets with other settings, so only values of at
/// least `MIN_UNMARKED_SECRET_BYTES` bytes count as secret.
pub fn with_dotenv_names(
    label: Option<&str>,
    variables: &BTreeMap<String, String>,
) -> Option<String> {
    if label == Some(ALL) {
        return Some(ALL.to_owned());
    }
    let secrets = variables.iter().filter(|(_, value)| value.len() >= MIN_UNMARKED_SECRET_BYTES);
    label_value(label.into_iter().chain(secrets.map(|(name, _)| name.as_str())))
}

fn label_value<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names = names.collect::<Vec<_>>().join(",");
    match names.len() {
        0 => None,
        1..=limits::SECRET_NAMES_BYTES => Some(names),
        _ => Some(ALL.to_owned()),
    }
}

impl Environment {
    /// Returns the values of the environment variables that were read from secret files. `declared`
    /// supplies the variable names for a container that an older agent created without the secrets
    /// label.
    pub fn secrets(&self, declared: Option<&Spec>) -> Vec<&str> {
        let is_secret = |name: &str| match &self.secret_names {
            // Search the comma-separated list of secret variable names instead of splitting it,
            // because a name may contain a comma.
            Some(names) => names == ALL || format!(",{names},").contains(&format!(",{name},")),
            None => declared.is_some_and(|spec| spec.env_files.contains_key(name)),
        };
        let variables = self.variables.iter().filter_map(|variable| variable.split_once('='));
        variables.filter(|(name, _)| is_secret(name)).map(|(_, value)| value).collect()
    }
}

/// Adds the contents of secret `files` to `secrets`. Of a file with several lines, only those of at
/// least `MIN_UNMARKED_SECRET_BYTES` bytes count, because the others are syntax such as `{`.
pub fn with_secret_files<'a>(mut secrets: Vec<&'a str>, files: &'a [String]) -> Vec<&'a str> {
    for file in files {
        let mut lines = secret_fragments(&[file.as_str()]);
        if lines.len() > 1 {
            lines.retain(|line| line.len() >= MIN_UNMARKED_SECRET_BYTES);
        }
        secrets.extend(lines);
    }
    secrets
}

/// Splits `secrets` into the fragments to redact from output, longest first because one may contain
/// another. Fragments are needed because output may start in the middle of a multi-line secret, be
/// trimmed, or have its tabs replaced by spaces.
pub fn secret_fragments<'a>(secrets: &[&'a str]) -> Vec<&'a str> {
    let parts = secrets.iter().flat_map(|secret| secret.split(char::is_control)).map(str::trim);
    let mut parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    parts
}

/// Returns the last lines of `output`, bounded in lines and bytes, with all `secrets` redacted.
pub fn last_lines(output: &[u8], secrets: &[&str]) -> String {
    // A container with a terminal ends its lines with CRLF.
    let mut text = String::from_utf8_lossy(output).replace("\r\n", "\n");
    for secret in redact::secret_fragments(secrets) {
        text = text.replace(secret, "***");
    }
    let text = text.trim_end();
    let lines = text.rmatch_indices('\n').nth(limits::FAILED_OUTPUT_LINES - 1);
    let text = &text[lines.map_or(0, |(at, _)| at + 1)..];
    tail(text, limits::FAILED_OUTPUT_BYTES).to_owned()
}

/// Redacts the options of the volume drivers and the log driver of `spec` from an engine's error
/// message. Docker quotes them, including any password, when it fails to set up the driver.
pub fn redact_driver_options(message: &str, spec: Option<&Spec>) -> String {
    let mounts = spec.iter().flat_map(|spec| &spec.mounts);
    let log_options = spec.iter().flat_map(|spec| spec.log.options.values());
    let mut secrets: Vec<&str> = log_options.map(String::as_str).collect();
    for value in mounts.flat_map(|mount| mount.options.driver_options.values()) {
        // The engine may drop or rewrite items of a comma-separated list of mount options.
        secrets.push(value.as_str());
        secrets.extend(value.split(','));
    }
    let mut fragments = secret_fragments(&secrets);
    fragments.retain(|fragment| fragment.len() >= MIN_UNMARKED_SECRET_BYTES);
    let mut text = message.to_owned();
    for fragment in fragments {
        text = text.replace(fragment, "***");
    }
    // An existing volume keeps the options that it was created with, which `spec` may not have.
    for key in ["password=", "pass=", "secret="] {
        let mut parts = text.split(key);
        let mut redacted = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(',').or_else(|| part.rfind(": ")).unwrap_or(part.len());
            redacted.extend([key, "***", &part[end..]]);
        }
        text = redacted;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::{EnvFile, Mount, MountSource};

    fn with_files(names: impl IntoIterator<Item = String>) -> Spec {
        let file = || EnvFile { path: "/pw".to_owned(), secret_digest: None };
        let env_files = names.into_iter().map(|name| (name, file())).collect();
        Spec { env_files, ..Spec::new("image") }
    }

    fn environment_for(spec: &Spec) -> Environment {
        let variables = ["A=plain", "PW=x=y", "PW2=z", "junk"].map(str::to_owned).to_vec();
        Environment { variables, secret_names: secret_names(spec, Source::Local) }
    }

    #[test]
    fn container_label_determines_which_values_are_secret() {
        let (old, new) = (with_files(["PW".into(), "X".into()]), with_files(["PW2".into()]));
        assert_eq!(environment_for(&old).secrets(Some(&new)), ["x=y"]);
        assert!(!format!("{:?}", environment_for(&old)).contains("x=y"));
        let without_label = environment_for(&with_files([]));
        assert_eq!(without_label.secrets(Some(&new)), ["z"]);
        assert!(without_label.secrets(None).is_empty());
    }

    #[test]
    fn longer_values_of_a_managed_workload_are_secret() {
        let env = [("DEBUG", "true"), ("EDGELET_ROLE", "router"), ("PW", "hunter2")];
        let env = env.map(|(k, v)| (k.to_owned(), v.to_owned()));
        let spec = Spec { env: env.into_iter().collect(), ..Spec::new("image") };
        assert_eq!(secret_names(&spec, Source::Managed).as_deref(), Some("PW"));
        assert_eq!(secret_names(&spec, Source::Local), None);
    }

    #[test]
    fn longer_values_from_env_file_are_secret() {
        let variables = [("DEBUG", "true"), ("KEY", "hunter2")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        for (label, extended) in [(None, "KEY"), (Some("PW"), "PW,KEY"), (Some(ALL), ALL)] {
            assert_eq!(with_dotenv_names(label, &variables).as_deref(), Some(extended));
        }
    }

    #[test]
    fn all_values_are_secret_when_names_do_not_fit_in_label() {
        let many = with_files((0..limits::SECRET_NAMES_BYTES).map(|n| format!("N{n}")));
        assert_eq!(environment_for(&many).secrets(None), ["plain", "x=y", "z"]);
    }

    #[test]
    fn driver_options_are_redacted_from_a_mount_error() {
        let mut mount = Mount::new(MountSource::Volume("data".into()), "/data");
        let options = [("type", "cifs"), ("o", "ro,username=u,password=hunter2")];
        mount.options.driver_options = options.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let spec = Spec { mounts: vec![mount], ..Spec::new("image") };
        let error = |data: &str| format!("failed to mount cifs, data: {data}: no such device");
        let message = error("username=u,password=hunter2");
        assert_eq!(redact_driver_options(&message, Some(&spec)), error("***,***"));
        assert_eq!(redact_driver_options(&message, None), error("username=u,password=***"));
        let mut spec = Spec::new("image");
        spec.log.options.insert("splunk-url".to_owned(), "https://u:hunter2@logs".to_owned());
        assert_eq!(redact_driver_options("bad https://u:hunter2@logs", Some(&spec)), "bad ***");
    }

    fn kept(output: &str, secrets: &[&str]) -> String {
        last_lines(output.as_bytes(), secrets)
    }

    #[test]
    fn output_is_limited_in_lines_and_bytes() {
        assert_eq!(kept("", &[]), "");
        assert_eq!(kept("one\n\ntwo\n\n", &[]), "one\n\ntwo");
        let all: Vec<String> = (1..=30).map(|line| line.to_string()).collect();
        assert_eq!(kept(&all.join("\n"), &[]), all[10..].join("\n"));
        assert_eq!(kept(&all[..20].join("\n"), &[]), all[..20].join("\n"));
        let long = format!("begin{}end", "ä".repeat(limits::FAILED_OUTPUT_BYTES));
        let end = kept(&long, &[]);
        assert!(end.len() <= limits::FAILED_OUTPUT_BYTES, "{}", end.len());
        assert!(end.len() > limits::FAILED_OUTPUT_BYTES - 4 && end.ends_with("ääend"), "{end}");
        assert_eq!(last_lines(b"\xffend", &[]), "\u{fffd}end");
    }

    #[test]
    fn secret_files_are_redacted_except_for_their_syntax() {
        let files = ["pin\n".to_owned(), "{\n  hunter2\n}\n".to_owned()];
        assert_eq!(kept("{pin, hunter2}", &with_secret_files(Vec::new(), &files)), "{***, ***}");
    }

    #[test]
    fn secrets_are_redacted() {
        let output = "login hunter2 as hunter\nKEY\nabc\ndef\nEND\n";
        let kept = kept(output, &["hunter", "hunter2", "abc\n\ndef\n", ""]);
        assert_eq!(kept, "login *** as ***\nKEY\n***\n***\nEND");
    }
}
