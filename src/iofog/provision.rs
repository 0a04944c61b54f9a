//! The requests that register the node with an ioFog Controller and that deregister it.

use serde_json::{Value, json};

use super::client::Client;
use super::identity::{Credential, Identity};
use crate::domain::ids::{EngineKind, Uid};
use crate::domain::iofog::{ControllerRequest, ControllerResponse};
use crate::domain::status::{ControllerError, ControllerErrorReason};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::truncate;

/// Maximum length of the ioFog Controller's own error text in a message.
const MAX_CAUSE_BYTES: usize = 300;

/// Why the ioFog Controller issued no credentials to the node.
#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    /// A request failed. The reason `Unauthorized` means that the provisioning key is invalid.
    #[error(transparent)]
    Request(#[from] ControllerError),
    /// The Controller cannot accept this node, for example because one of the node's microservices
    /// has no image for its CPU architecture.
    #[error("the ioFog Controller refused to provision this device: {0}")]
    Refused(String),
}

/// Exchanges the one-time provisioning `key` for an identity. The ioFog Controller issues the
/// credential only once and revokes the previous one, so the caller must store it at once.
pub fn provision(
    url: &str,
    ca: Option<&str>,
    key: &str,
    engine: Option<EngineKind>,
) -> Result<Identity, ProvisionError> {
    let mut client = Client::new(url, ca, Millis(limits::CONTROLLER_PROVISION_TIMEOUT_MS))?;
    let bad_response = |cause: &str| ControllerError {
        reason: ControllerErrorReason::BadResponse,
        message: format!("unexpected response from the ioFog Controller at {url}: {cause}"),
    };
    let no_response = |ControllerError { reason, message }| ControllerError {
        reason,
        message: format!("failed to connect to the ioFog Controller at {url}: {message}"),
    };
    let response = client.send("GET", "status", None, None).map_err(no_response)?;
    let status = parse(&response);
    if response.status != 200 || !status.is_object() {
        return Err(bad_response(&format!("GET /api/v3/status: {}", describe(&response))).into());
    }
    let version = status["versions"]["controller"].as_str().unwrap_or_default();
    let engine = match engine {
        Some(EngineKind::Docker) | None => "docker",
        Some(EngineKind::Podman) => "podman",
        // The ioFog Controller has no engine type for containerd. The closest is `edgelet`, its own
        // engine, which is built on containerd.
        Some(EngineKind::Containerd) => "edgelet",
    };
    let architecture = architecture_id(std::env::consts::ARCH, version);
    let body = json!({"key": key, "type": architecture, "engine": engine}).to_string();
    let response =
        client.send("POST", "agent/provision", None, Some(&body)).map_err(no_response)?;
    match response.status {
        200 => Ok(parse_identity(url, ca, &parse(&response)).map_err(bad_response)?),
        400 => Err(ProvisionError::Refused(describe(&response))),
        401 | 404 => Err(ProvisionError::Request(ControllerError {
            reason: ControllerErrorReason::Unauthorized,
            message: format!(
                "the ioFog Controller rejected the provisioning key: {}",
                describe(&response)
            ),
        })),
        _ => Err(bad_response(&describe(&response)).into()),
    }
}

/// Tells the ioFog Controller that the node is leaving and removes `microservices`.
pub fn deprovision(identity: &Identity, microservices: &[Uid]) -> Result<(), String> {
    let body = Some(json!({"microserviceUuids": microservices}).to_string());
    let request = ControllerRequest { method: "POST", path: "agent/deprovision", body };
    let timeout = Millis(limits::CONTROLLER_DEPROVISION_TIMEOUT_MS);
    let response = Client::for_identity(identity, timeout)
        .and_then(|mut client| client.call(identity, &request))
        .map_err(|error| error.message)?;
    if (200..300).contains(&response.status) { Ok(()) } else { Err(describe(&response)) }
}

fn parse_identity(url: &str, ca: Option<&str>, body: &Value) -> Result<Identity, &'static str> {
    let text = |name: &str| body[name].as_str().map(str::to_owned);
    let credential = text("privateKey").map(Credential::PrivateKey);
    let credential = credential.or_else(|| text("token").map(Credential::Token));
    let identity = Identity {
        url: url.to_owned(),
        uuid: text("uuid").unwrap_or_default(),
        credential: credential.ok_or("the response has neither a private key nor a token")?,
        ca: ca.map(str::to_owned),
    };
    identity.validate().map(|()| identity)
}

/// Returns the ioFog Controller's number for a CPU architecture, which selects the images that it
/// sends. Controllers before 3.8 know only x86, ARM and 0 for unspecified.
fn architecture_id(architecture: &str, controller_version: &str) -> u8 {
    let mut numbers = controller_version.split('.').map(|number| number.parse::<u32>().ok());
    let version = numbers.next().flatten().zip(numbers.next().flatten());
    let is_before_3_8 = version.is_some_and(|version| version < (3, 8));
    match (architecture, is_before_3_8) {
        ("x86_64" | "x86", _) => 1,
        ("aarch64", _) | ("arm", true) => 2,
        ("riscv64", false) => 3,
        ("arm", false) => 4,
        _ => 0,
    }
}

fn parse(response: &ControllerResponse) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_default()
}

/// Describes an error response by its status code and, if it has one, its sanitized message.
fn describe(response: &ControllerResponse) -> String {
    let status = response.status;
    match parse(response)["message"].as_str() {
        Some(message) => {
            let message = truncate(message, MAX_CAUSE_BYTES).replace(char::is_control, " ");
            format!("{} (HTTP status {status})", message.trim())
        }
        None if status == 200 => "the body is not a JSON object".to_owned(),
        None => format!("HTTP status {status}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::client::tests::serve;
    use super::*;

    #[test]
    fn architecture_id_depends_on_the_controller_version() {
        let all = ["x86_64", "aarch64", "arm", "riscv64"];
        let ids = |version| all.map(|architecture| architecture_id(architecture, version));
        assert_eq!(["3.0.4", "3.7.3"].map(ids), [[1, 2, 2, 0]; 2]);
        assert_eq!(["3.8.0-rc.1", "3.10.0", "4.0.0", ""].map(ids), [[1, 2, 4, 3]; 4]);
    }

    #[test]
    fn provisioning_failures_are_classified() {
        use ControllerErrorReason::{BadResponse, Unauthorized};
        let status = (200, "X-Timestamp: 1", r#"{"versions":{"controller":"3.7.3"}}"#);
        let answer = |code, body| vec![status, (code, "X-Timestamp: 1", body)];
        for (responses, expected) in [
            (vec![(200, "Server: other", "<html>")], Some(BadResponse)),
            (answer(404, r#"{"message":"Invalid Provisioning Key"}"#), Some(Unauthorized)),
            (answer(401, r#"{"message":"Expired\u001b[2J"}"#), Some(Unauthorized)),
            (answer(200, r#"{"uuid":"a","privateKey":"secret"}"#), Some(BadResponse)),
            (answer(400, r#"{"message":"no image"}"#), None),
        ] {
            let error = provision(&serve(responses).0, None, "key", None).err().unwrap();
            let message = error.to_string();
            assert!(!message.contains('\x1b') && !message.contains("secret"), "{message}");
            let reason = match error {
                ProvisionError::Request(error) => Some(error.reason),
                ProvisionError::Refused(_) => None,
            };
            assert_eq!(reason, expected, "{message}");
        }
    }
}
