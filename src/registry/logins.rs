//! Finds registry credentials the way the Docker CLI does: from a credential helper, or in the file
//! that `docker login` or `podman login` has written.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Output;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::{Login, Password, Secret};
use crate::limits::{AUTH_FILE_BYTES, CREDENTIAL_HELPER_TIMEOUT_MS, SECRET_BYTES};
use crate::os::{command, open, path_guard};
use crate::util::text::truncate;

/// The name under which Docker stores the credentials for Docker Hub.
const DOCKER_HUB_SERVER: &str = "https://index.docker.io/v1/";
/// The output with which a helper fails if it has no credentials for a host, as
/// docker-credential-helpers defines it.
const HELPER_NOT_FOUND: &str = "credentials not found in native keychain";

/// The places to look for credentials. They are read again for each lookup, because tokens expire.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    /// A file in the format of Docker's `config.json`.
    pub file: Option<PathBuf>,
    /// The helper for each host: the NAME of `docker-credential-NAME`, or an absolute path.
    pub helpers: BTreeMap<String, String>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct AuthFile {
    auths: BTreeMap<String, AuthEntry>,
    cred_helpers: BTreeMap<String, String>,
    creds_store: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct AuthEntry {
    /// `USER:PASSWORD` in base64.
    auth: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperOutput {
    username: String,
    secret: String,
}

impl Logins {
    /// Returns the logins of the user who runs a command: the first file that exists of
    /// `$REGISTRY_AUTH_FILE`, Docker's and Podman's.
    pub fn of_user() -> Self {
        let below = |variable, path| Some(PathBuf::from(env::var_os(variable)?).join(path));
        let files = [
            env::var_os("REGISTRY_AUTH_FILE").map(PathBuf::from),
            below("DOCKER_CONFIG", "config.json").or_else(|| below("HOME", ".docker/config.json")),
            below("XDG_RUNTIME_DIR", "containers/auth.json"),
        ];
        Self { file: files.into_iter().flatten().find(|file| file.exists()), ..Self::default() }
    }

    /// Returns the credentials for the registry `host`, as it appears in image references.
    ///
    /// # Errors
    /// A message without secrets if the file or the helper is unusable.
    pub fn find(&self, host: &str) -> Result<Option<Login>, String> {
        if let Some(helper) = for_host(&self.helpers, host) {
            return ask_helper(helper, host);
        }
        let Some(path) = &self.file else { return Ok(None) };
        let file = AuthFile::read(path)?;
        let helper = for_host(&file.cred_helpers, host).unwrap_or(&file.creds_store);
        if !helper.is_empty() {
            return ask_helper(helper, host);
        }
        let entry = for_host(&file.auths, host).filter(|entry| !entry.auth.is_empty());
        let Some(entry) = entry else { return Ok(None) };
        let pair = STANDARD.decode(&entry.auth).ok().and_then(|pair| String::from_utf8(pair).ok());
        let (username, password) = (pair.as_deref().and_then(|pair| pair.split_once(':')))
            .ok_or_else(|| {
                format!("the entry for {host} in {} is not USER:PASSWORD in base64", path.display())
            })?;
        Ok(Some(login(username, password)))
    }

    /// Returns a message if the file is unreadable, and one for each helper that is not installed.
    pub fn check(&self) -> Vec<String> {
        let search_path = env::var_os("PATH").unwrap_or_default();
        let programs = self.helpers.values().map(|helper| program_of(helper));
        let missing = programs
            .filter(|program| !env::split_paths(&search_path).any(|it| it.join(program).is_file()))
            .map(|program| format!("the credential helper {program} is not installed"));
        self.file.iter().filter_map(|path| AuthFile::read(path).err()).chain(missing).collect()
    }
}

impl AuthFile {
    fn read(path: &Path) -> Result<Self, String> {
        let failed = |cause: String| format!("failed to read {}: {cause}", path.display());
        let text =
            path_guard::run(path, |path| open::read_text(open::file(path)?, AUTH_FILE_BYTES));
        // The JSON parser's message is left out, because it may quote a password.
        serde_json::from_str(&text.map_err(|error| failed(error.to_string()))?)
            .map_err(|error| failed(format!("invalid JSON in line {}", error.line())))
    }
}

/// Returns the entry for `host` in a map whose keys are hosts or URLs.
fn for_host<'a, T>(entries: &'a BTreeMap<String, T>, host: &str) -> Option<&'a T> {
    let is_for_host = |key: &str| {
        // Without a scheme, a key with a path is Podman's login for only some repositories.
        let url = key.strip_prefix("https://").or_else(|| key.strip_prefix("http://"));
        let name = url.and_then(|url| url.split('/').next()).unwrap_or(key);
        name == host || (host == DOCKER_HUB && name == "index.docker.io")
    };
    entries.iter().find(|(key, _)| is_for_host(key)).map(|(_, value)| value)
}

fn program_of(helper: &str) -> String {
    if helper.starts_with('/') { helper.to_owned() } else { format!("docker-credential-{helper}") }
}

fn ask_helper(helper: &str, host: &str) -> Result<Option<Login>, String> {
    let program = program_of(helper);
    let server = if host == DOCKER_HUB { DOCKER_HUB_SERVER } else { host };
    let Output { status, stdout, stderr } =
        command::output(&program, &["get"], server, SECRET_BYTES, CREDENTIAL_HELPER_TIMEOUT_MS)?;
    if !status.success() {
        if stdout.trim_ascii() == HELPER_NOT_FOUND.as_bytes() {
            return Ok(None);
        }
        let text = String::from_utf8_lossy(if stderr.is_empty() { &stdout } else { &stderr });
        return Err(format!("{program} ended with {status}: {:?}", truncate(text.trim(), 200)));
    }
    let found: HelperOutput = serde_json::from_slice(&stdout)
        .map_err(|_| format!("{program} did not print JSON with Username and Secret"))?;
    Ok((!found.secret.is_empty()).then(|| login(&found.username, &found.secret)))
}

fn login(username: &str, password: &str) -> Login {
    Login { username: username.to_owned(), password: Password::Text(Secret::new(password)) }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn find(file_text: &str, host: &str) -> Result<Option<Login>, String> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(file_text.as_bytes()).unwrap();
        Logins { file: Some(file.path().to_owned()), ..Logins::default() }.find(host)
    }

    #[test]
    fn login_is_used_only_for_its_own_host() {
        let auth = STANDARD.encode("me:a:b");
        for (key, host, applies) in [
            ("reg.example:5000", "reg.example:5000", true),
            ("https://reg.example/v2/", "reg.example", true),
            (DOCKER_HUB_SERVER, DOCKER_HUB, true),
            ("reg.example:5000", "reg.example", false),
            ("reg.example", "reg.example.evil", false),
            ("reg.example/team", "reg.example", false),
        ] {
            let found = find(&format!(r#"{{"auths": {{"{key}": {{"auth": "{auth}"}}}}}}"#), host);
            assert_eq!(found, Ok(applies.then(|| login("me", "a:b"))), "{key}");
        }
    }

    #[test]
    fn invalid_file_is_an_error_that_quotes_no_password() {
        for text in [r#"{"auths": "hunter2"}"#, r#"{"auths": {"a.b": {"auth": "hunter2"}}}"#] {
            assert!(!find(text, "a.b").unwrap_err().contains("hunter2"));
        }
    }
}
