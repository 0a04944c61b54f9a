//! Formats notifications as the body of a webhook request: version 4 of Alertmanager's format
//! (<https://prometheus.io/docs/alerting/latest/configuration/#webhook_config>), plus the `text`
//! that the incoming webhooks of Slack and Mattermost show.

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::alert::Notification;
use crate::domain::time::{BootInstant, Now};
use crate::limits;
use crate::util::rfc3339;
use crate::util::text::{hex, single_line};

/// The `endsAt` that Alertmanager sends for an alert that is still firing.
const NO_END: &str = "0001-01-01T00:00:00Z";

/// Returns the JSON body for `batch`. `agent` is the sender's node name, and `dropped` the number
/// of notifications that were lost since the last accepted request.
pub fn render(now: Now, agent: &str, batch: &[Notification], dropped: u64) -> String {
    let all_labels = batch.iter().map(|notification| notification.alert.labels(agent));
    let common_labels = all_labels.reduce(|mut common, labels| {
        common.retain(|name, value| labels.get(name) == Some(&*value));
        common
    });
    let body = json!({
        "version": "4",
        "groupKey": agent,
        "receiver": "bargee",
        "status": status(batch.iter().any(|notification| notification.ended_at.is_none())),
        "truncatedAlerts": dropped,
        "groupLabels": {},
        "commonLabels": common_labels.unwrap_or_default(),
        "commonAnnotations": {},
        "externalURL": "",
        "alerts": batch.iter().map(|it| alert(now, agent, it)).collect::<Vec<_>>(),
        "text": chat_message(agent, batch, dropped),
    });
    body.to_string()
}

fn status(is_firing: bool) -> &'static str {
    if is_firing { "firing" } else { "resolved" }
}

fn alert(now: Now, agent: &str, notification: &Notification) -> Value {
    let time = |at: BootInstant| rfc3339::utc(now.wall_ms.saturating_sub(now.instant.since(at).0));
    let labels = json!(notification.alert.labels(agent));
    json!({
        "status": status(notification.ended_at.is_none()),
        "fingerprint": hex(&Sha256::digest(labels.to_string())[..8]),
        "labels": labels,
        "annotations": {
            "summary": notification.alert.summary(agent),
            "description": single_line(&notification.description),
        },
        "startsAt": time(notification.started_at),
        "endsAt": notification.ended_at.map_or_else(|| NO_END.to_owned(), time),
        "generatorURL": "",
    })
}

fn chat_message(agent: &str, batch: &[Notification], dropped: u64) -> String {
    let line = |notification: &Notification| {
        let summary = notification.alert.summary(agent);
        match (notification.ended_at, notification.description.as_str()) {
            (Some(_), _) => format!("[RESOLVED] {summary}"),
            (None, "") => format!("[FIRING] {summary}"),
            (None, description) => format!("[FIRING] {summary}: {}", code_span(description)),
        }
    };
    let mut lines: Vec<_> = batch.iter().take(limits::ALERTS_LISTED).map(line).collect();
    if batch.len() > lines.len() {
        lines.push(format!("and {} more", batch.len() - lines.len()));
    }
    if dropped > 0 {
        lines.push(format!("notifications that {agent} dropped before these: {dropped}"));
    }
    lines.join("\n")
}

/// Quotes untrusted text so that it cannot add a link or mention a user. Mattermost interprets
/// nothing in a code span, but Slack still interprets `<...>` there.
fn code_span(text: &str) -> String {
    let text = single_line(text).replace('`', "'");
    format!("`{}`", text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
}
