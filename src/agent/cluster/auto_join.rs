//! The joins that an agent makes without a command: with `cluster.joinTokenFile`, and to its own
//! coordinator. Each retries until it succeeds, and shows the latest cause as a condition.

use std::io::{self, ErrorKind};
use std::path::Path;

use crossbeam_channel::{Receiver, RecvTimeoutError, select};

use super::setup::Setup;
use crate::agent::AgentContext;
use crate::api::backend::BackendError;
use crate::api::wire::JoinErrorReason;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::identity::IdentityFile;
use crate::cluster::{Platform, pki};
use crate::domain::cluster::membership::{Der, Enrollment, RefusalReason};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::ids::NodeName;
use crate::domain::protocol::Event;
use crate::domain::status::JoinStatus;
use crate::domain::time::Millis;
use crate::limits;
use crate::os::open;

/// Sets the condition of an agent that is meant to be a node, and has not joined.
pub fn report_not_joined(context: &AgentContext, cause: String) {
    context.send(Event::ClusterJoin(JoinStatus::NotJoined(cause)));
}

/// Joins with the token in `path` and restarts the agent, which then deletes the file. Waits for
/// the file if it is missing, because a provisioning tool may write it later in the boot.
pub fn with_token_file(
    context: &AgentContext,
    setup: &Setup,
    path: &Path,
    platform: &dyn Platform,
    timing: ClusterTiming,
    stop: &Receiver<()>,
) {
    let mut backoff = Millis(limits::CLUSTER_JOIN_RETRY_MS).min(timing.max_reconnect);
    loop {
        let mut delay = backoff;
        backoff = Millis(2 * backoff.0).min(timing.max_reconnect);
        let token = open::file(path).and_then(|it| open::read_text(it, limits::TOKEN_FILE_BYTES));
        let cause = match token.map(|token| setup.join_unattended(&token)) {
            Ok(Ok(())) => return setup.restart_if_changed(),
            Ok(Err(error)) => {
                if is_refusal(&error) {
                    delay = timing.refused_retry;
                }
                Some(error.to_string())
            }
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => Some(format!("failed to read the file: {error}")),
        };
        let status = match cause {
            Some(cause) => JoinStatus::NotJoined(format!(
                "retrying with the token in {}: {cause}",
                path.display()
            )),
            None => JoinStatus::NoToken,
        };
        context.send(Event::ClusterJoin(status));
        if stop.recv_timeout(platform.jitter(delay).into()) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// Returns true if a coordinator has refused the join for a reason that will not pass by itself.
fn is_refusal(error: &BackendError) -> bool {
    use JoinErrorReason::{NameReserved, NameTaken, Other, TokenExpired, TokenUsed, UnknownToken};
    matches!(
        error,
        BackendError::Join(
            UnknownToken | TokenExpired | TokenUsed | NameTaken | NameReserved | Other,
            _
        )
    )
}

/// Joins the node `name` to the agent's own coordinator. Returns false if the agent stops first.
pub fn to_own_coordinator(
    context: &AgentContext,
    coordinator: &Coordinator,
    identity: &IdentityFile,
    name: &NodeName,
    timing: ClusterTiming,
    stop: &Receiver<()>,
) -> bool {
    let changes = coordinator.subscribe();
    loop {
        // The agent's status already shows why a coordinator is not serving.
        if coordinator.status().not_serving.is_none() {
            match join_local(coordinator, identity, name) {
                Ok(Enrollment { name, identifier, .. }) => {
                    log::info!("cluster: joined as node {name}");
                    return context.send(Event::ClusterJoin(JoinStatus::Joined(identifier)));
                }
                Err(cause) => report_not_joined(context, cause),
            }
            // A large cluster changes all the time, and each attempt reads the store.
            let pause = Millis(limits::CLUSTER_JOIN_RETRY_MS);
            if stop.recv_timeout(pause.into()) != Err(RecvTimeoutError::Timeout) {
                return false;
            }
        }
        select! {
            recv(stop) -> _ => return false,
            recv(changes) -> _ => {}
            default(timing.max_reconnect.into()) => {}
        }
    }
}

fn join_local(
    coordinator: &Coordinator,
    identity: &IdentityFile,
    name: &NodeName,
) -> Result<Enrollment, String> {
    if coordinator.authority().is_none() {
        return Err(
            "the cluster has no CA yet; workloads keep running; run `bargee cluster init` \
                    or `bargee cluster restore`"
                .to_owned(),
        );
    }
    let failed = |cause: &dyn std::fmt::Display| format!("failed to join as node {name}: {cause}");
    let request = |key: io::Result<Der>| -> Result<_, String> {
        let key = key.map_err(|error| failed(&error))?;
        Ok(coordinator.join_local(name, &pki::public_key(&key).map_err(|error| failed(&error))?))
    };
    let mut response = request(identity.key())?;
    if response.as_ref().is_err_and(|refusal| refusal.reason == RefusalReason::Revoked) {
        response = request(identity.replace_key())?;
    }
    let enrollment = response.map_err(|refusal| failed(&refusal.message))?.enrollment;
    identity.set_enrollment(enrollment.clone()).map_err(|error| failed(&error))?;
    Ok(enrollment)
}
