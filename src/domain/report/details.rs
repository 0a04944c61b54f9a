//! The part of an instance's report that is only for display.
//!
//! A node sends a report whenever it changes, often over a metered link. The details therefore
//! leave out what changes with time alone, such as usage and countdowns, and the manifest.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::domain::deploy_result::DeployReason;
use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::record::Desired;
use crate::domain::runtime::{Health, PullErrorReason};
use crate::domain::spec::Condition;
use crate::domain::status::{Reason, RejectedResize, RolloutPhase, RuntimeState};
use crate::util::untrusted;

/// Declares a struct whose JSON omits the fields that have their default. A field that cannot be
/// read, because another version of bargee wrote it, gets its default too.
macro_rules! sparse_struct {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$meta])*
        #[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
        #[serde(rename_all = "camelCase", default)]
        #[expect(missing_docs, reason = "the API's workload documents the fields of the same name")]
        pub struct $name {
            $(
                $(#[$doc])*
                #[serde(skip_serializing_if = "is_default", deserialize_with = "or_default")]
                pub $field: $type,
            )*
        }
    };
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn or_default<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: DeserializeOwned + Default,
    D: Deserializer<'de>,
{
    Ok(serde_json::from_value(Value::deserialize(deserializer)?).unwrap_or_default())
}

sparse_struct! {
    /// The details that a coordinator shows about an instance. Generations are those of the
    /// cluster, and timestamps are in Unix milliseconds.
    Details {
        one_off: bool,
        engine: String,
        image: String,
        image_id: String,
        desired_state: Option<Desired>,
        observed_generation: u64,
        reason: Reason,
        state_info: MessageParts,
        quiesced: bool,
        engine_unreachable: bool,
        /// True if the node has accepted a restart, and the container is still running.
        restart_pending: bool,
        runtime_state: RuntimeState,
        rollout_phase: Option<RolloutPhase>,
        /// The reason of the deploy result, which also determines its status.
        result_reason: Option<DeployReason>,
        result_message: MessageParts,
        has_health_check: bool,
        health: Option<Health>,
        pull_error: Option<PullErrorReason>,
        container_id: String,
        pid: u32,
        ip_address: String,
        ports: Vec<String>,
        created_at: u64,
        started_at: u64,
        /// The container's CPU limit in thousandths of a core.
        cpus_milli: Option<u32>,
        memory_limit: Option<u64>,
        exit_code: Option<i32>,
        last_exit: Option<LastExit>,
        cron: Option<CronRuns>,
        error_message: MessageParts,
        last_error: MessageParts,
        last_error_at: u64,
        restart_count: u64,
        failure_count: u32,
        failed_update: Option<FailedUpdate>,
        rejected_resize: Option<RejectedResize>,
        dependencies: BTreeMap<WorkloadKey, DependencyStatus>,
    }
}

sparse_struct! {
    /// How an instance's container last exited.
    LastExit {
        code: Option<i32>,
        oom_killed: bool,
        interrupted: bool,
        is_last_error: bool,
        message: String,
    }
}

sparse_struct! {
    /// The schedule and the runs of a scheduled job.
    CronRuns {
        schedule: String,
        time_zone: String,
        next_run_at: u64,
        last_run_at: u64,
        last_run_succeeded: Option<bool>,
    }
}

sparse_struct! {
    /// An update of an instance that failed.
    FailedUpdate {
        generation: u64,
        message: MessageParts,
        will_retry: bool,
        caused_by: Option<WorkloadKey>,
        /// The failed container's last lines of output, which only administrators may see.
        output: Vec<String>,
        output_pending: bool,
    }
}

sparse_struct! {
    /// One dependency of an instance, as the instance's node sees it.
    DependencyStatus {
        condition: Option<Condition>,
        met: bool,
        awaited: bool,
        state: String,
        blocked_reason: String,
        unsatisfiable: bool,
        node_down: bool,
    }
}

/// A [`Message`] as its [parts](Message::parts), so that a coordinator can hide probe output from
/// the same clients as the node does.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct MessageParts(Vec<String>);

impl MessageParts {
    /// Returns the message.
    pub fn join(&self) -> Message {
        Message::from_parts(&self.0)
    }
}

impl From<&Message> for MessageParts {
    fn from(message: &Message) -> Self {
        Self(message.parts())
    }
}

/// [`Details`] as JSON, which a coordinator decodes only to display them. They thus take no more of
/// its memory than the node has sent, and cannot make the rest of the report unreadable.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct EncodedDetails(Option<Box<RawValue>>);

impl EncodedDetails {
    /// Returns the details without control characters, or the default if they are malformed.
    pub fn decode(&self) -> Details {
        let value = serde_json::from_str(self.text()).unwrap_or_default();
        untrusted::decode(&value).unwrap_or_default()
    }

    fn text(&self) -> &str {
        self.0.as_deref().map_or("null", RawValue::get)
    }
}

impl From<Details> for EncodedDetails {
    fn from(details: Details) -> Self {
        Self(serde_json::value::to_raw_value(&details).ok())
    }
}

impl PartialEq for EncodedDetails {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text()
    }
}

impl Eq for EncodedDetails {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::report::InstanceStatus;

    #[test]
    fn defaults_are_left_out_and_probe_output_is_set_apart() {
        let message = Message::from("unhealthy").with_probe_output("no").and("restarting");
        let details = Details {
            desired_state: Some(Desired::Running),
            state_info: (&message).into(),
            rollout_phase: Some(RolloutPhase::RolledBack),
            health: Some(Health::Unhealthy),
            pull_error: Some(PullErrorReason::NotFound),
            last_exit: Some(LastExit { code: Some(0), ..Default::default() }),
            ..Default::default()
        };
        let expected = concat!(
            r#"{"desiredState":"running","stateInfo":["unhealthy"," output=no","; restarting"],"#,
            r#""rolloutPhase":"RolledBack","health":"unhealthy","pullError":"notFound","#,
            r#""lastExit":{"code":0}}"#,
        );
        assert_eq!(EncodedDetails::from(details).text(), expected);
    }

    /// Earlier builds stored the API's JSON, whose messages do not mark probe output.
    #[test]
    fn unreadable_details_are_dropped_and_the_rest_of_the_status_is_kept() {
        let decode = |details: &str| {
            let json = format!(r#"{{"generation":2,"details":{details},"active":true}}"#);
            let status: InstanceStatus = serde_json::from_str(&json).unwrap();
            assert_eq!((status.generation, status.active), (2, true));
            status.details.decode()
        };
        let earlier = r#"{"pid":7,"stateInfo":"a output=secret","dependencies":[{"name":"a/b"}]}"#;
        for details in [earlier, r#"{"pid":7,"health":"new","new":1}"#] {
            assert_eq!(decode(details), Details { pid: 7, ..Default::default() });
        }
        for details in ["null", "7", &("[".repeat(500) + &"]".repeat(500))] {
            assert_eq!(decode(details), Details::default());
        }
    }
}
