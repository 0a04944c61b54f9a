//! Maps API and connection errors to messages, hints and exit codes.

use std::error::Error as _;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use crate::api::wire::{ErrorDetail, NameMatch, RecoveryProgress, RejectedMicroservice};
use crate::cli::error::{CliError, Exit};
use crate::os::http::remote::RemoteUrl;
use crate::os::tls;
use crate::os::user_dirs::RUNTIME_DIRS;

const CA_HINT: &str = "pass the CA of the agent's certificate with --ca-file; with \
     api.clusterTls, use a named token that was created since the last `cluster rotate-ca`";
const REMOTE_HINT: &str = "check that the agent is running with api.listen set, and that the URL \
     uses https:// if the agent has api.certFile or api.clusterTls, and http:// otherwise";

/// Where the CLI reaches the agent.
#[derive(Clone)]
pub(super) enum Address {
    Socket(PathBuf),
    Remote(RemoteUrl),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "{}", path.display()),
            Self::Remote(url) => write!(f, "{url}"),
        }
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ApiError {
    /// The agent responded with this HTTP error status.
    Rejected(u16, ErrorDetail),
    /// The connection to the agent failed, or its response was invalid.
    NoResponse(CliError),
}

impl ApiError {
    /// Converts an API error to a CLI error. For a 404, `hint` replaces the default hint, which
    /// suggests listing workloads.
    pub(crate) fn with_not_found_hint(self, hint: &str) -> CliError {
        CliError::from(self).with_not_found_hint(hint)
    }

    pub(super) fn invalid_response(address: &Address, cause: &str) -> Self {
        let kind = if matches!(address, Address::Socket(_)) { "socket" } else { "address" };
        let hint = format!("check that the {kind} belongs to a bargee agent of the same version");
        let error = CliError::failed(format!("invalid response from {address}: {cause}"));
        Self::NoResponse(error.with_hint(hint))
    }

    /// Returns the error for when no `--host` address accepted a connection. `failures` has one
    /// message for each address.
    pub(super) fn no_remote_reachable(failures: &[String]) -> Self {
        let message = failures.join("; ");
        let hint = if tls::is_unknown_ca(&message) { CA_HINT } else { REMOTE_HINT };
        Self::NoResponse(CliError::new(Exit::Unreachable, message).with_hint(hint))
    }

    pub(super) fn connection(address: &Address, error: &ureq::Error) -> Self {
        let connect = format!("failed to connect to the agent at {address}");
        let unreachable = |message: String| CliError::new(Exit::Unreachable, message);
        let is_user = matches!(address, Address::Socket(path) if path.starts_with(RUNTIME_DIRS));
        let systemctl = if is_user { "systemctl --user" } else { "systemctl" };
        let start = format!("start the agent with `{systemctl} start bargee` or `bargee agent`");
        Self::NoResponse(match io_error_kind(error) {
            _ if matches!(address, Address::Remote(_)) => {
                unreachable(format!("no response from the agent at {address}: {error}"))
                    .with_hint(REMOTE_HINT)
            }
            Some(ErrorKind::NotFound) => unreachable(format!("{connect}: no such socket"))
                .with_hint(format!("{start}, or pass --socket")),
            Some(ErrorKind::ConnectionRefused) => {
                unreachable(format!("{connect}: connection refused")).with_hint(start)
            }
            Some(ErrorKind::PermissionDenied) => {
                CliError::new(Exit::PermissionDenied, format!("{connect}: permission denied"))
                    .with_hint("run as root, or as a member of the group that owns the socket")
            }
            Some(ErrorKind::TimedOut) => {
                unreachable(format!("timed out waiting for the agent at {address}"))
                    .with_hint("the agent may be blocked on disk I/O")
            }
            _ => unreachable(format!("lost the connection to the agent at {address}: {error}"))
                .with_hint(format!("if it has exited, {start}")),
        })
    }
}

impl From<ApiError> for CliError {
    fn from(error: ApiError) -> Self {
        let (status, detail) = match error {
            ApiError::NoResponse(error) => return error,
            ApiError::Rejected(status, detail) => (status, detail),
        };
        let exit = match status {
            401 | 403 => Exit::PermissionDenied,
            404 => Exit::NotFound,
            409 => Exit::Conflict,
            _ => Exit::Failure,
        };
        let is_ambiguous = detail.read::<Vec<NameMatch>>().is_some();
        let hint = match status {
            401 => Some("run `bargee login` with a valid token, or pass --token-file"),
            404 if detail.read::<RejectedMicroservice>().is_some() => {
                Some("run `bargee status` to list all rejected microservices")
            }
            404 => Some("run `bargee ps` to list all workloads"),
            409 if is_ambiguous => Some("use APPLICATION/NAME or the UID"),
            429 => Some("the agent is busy; try again in a moment"),
            503 if is_recovering(&detail) => Some("run `bargee journal ls` to see what is left"),
            503 => Some("run `bargee status` for details"),
            _ => None,
        };
        Self { exit, message: detail.message, hint: hint.map(str::to_owned) }
    }
}

/// Returns the error for a streamed response that was cut off.
pub(crate) fn stream_error(stream: &str, error: &io::Error) -> CliError {
    CliError::failed(format!("failed to read {stream}: {error}"))
        .with_hint("run `bargee status` to check the agent and the container engine")
}

/// Returns true if the agent rejected a request because it is still replaying its journal of
/// unfinished container operations after a restart.
pub(crate) fn is_recovering(detail: &ErrorDetail) -> bool {
    detail.read::<RecoveryProgress>().is_some()
}

fn io_error_kind(error: &ureq::Error) -> Option<ErrorKind> {
    match error {
        ureq::Error::Io(error) => Some(error.kind()),
        ureq::Error::Timeout(_) => Some(ErrorKind::TimedOut),
        _ => error.source()?.downcast_ref::<io::Error>().map(io::Error::kind),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_ca_points_to_the_ca_file_option() {
        let cause = rustls::Error::from(rustls::CertificateError::UnknownIssuer).to_string();
        let error = CliError::from(ApiError::no_remote_reachable(&[cause]));
        assert_eq!(error.hint.as_deref(), Some(CA_HINT));
    }

    /// Checks the exit codes for socket errors. The errors are synthetic because tests may run as
    /// root, which is never denied access to the socket.
    #[test]
    fn permission_denied_has_its_own_exit_code() {
        let exit = |kind: ErrorKind| {
            let error =
                ApiError::connection(&Address::Socket("/s".into()), &ureq::Error::Io(kind.into()));
            CliError::from(error).exit
        };
        assert_eq!(exit(ErrorKind::PermissionDenied), Exit::PermissionDenied);
        for kind in [ErrorKind::NotFound, ErrorKind::ConnectionRefused, ErrorKind::UnexpectedEof] {
            assert_eq!(exit(kind), Exit::Unreachable, "{kind}");
        }
    }
}
