//! Reads container events from the Docker or Podman event stream.

use ureq::BodyReader;

use super::lines::Lines;
use super::wire::EventLine;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::protocol::{ContainerAction, ContainerEvent};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::engine::EventStream;

/// The Docker event filter that selects containers with bargee's labels. It lists the actions
/// explicitly, because each health probe would otherwise cause three exec events. `health_status`
/// matches every action with that prefix.
pub(super) const FILTER: &str = concat!(
    r#"{"type":["container"],"label":["bargee.uid"],"event":["start","die","destroy","oom","#,
    r#""pause","unpause","update","rename","health_status"]}"#
);

/// An open Docker or Podman event stream.
pub(super) struct Events(pub Lines<BodyReader<'static>>);

impl EventStream for Events {
    fn next(&mut self) -> EngineResult<ContainerEvent> {
        let message = loop {
            match self.0.next().map(|line| line.map(parse_event)) {
                Ok(Some(Some(event))) => return Ok(event),
                Ok(Some(None)) => {}
                Ok(None) => break "the engine closed the event stream".to_owned(),
                Err(error) => {
                    break format!(
                        "the connection was lost while waiting for engine events: {error}"
                    );
                }
            }
        };
        Err(EngineError::new(EngineErrorKind::Unreachable, "read engine events", "", message))
    }
}

/// Parses one line of Docker's event stream. Returns `None` for irrelevant or malformed events.
pub(super) fn parse_event(line: &[u8]) -> Option<ContainerEvent> {
    let line: EventLine = serde_json::from_slice(line).ok()?;
    if line.kind != "container" {
        return None;
    }
    Some(ContainerEvent {
        action: parse_action(&line.action)?,
        id: ContainerId::new(line.actor.id),
        uid: Uid::new(line.actor.attributes.uid),
    })
}

/// Maps a Docker or Podman event action to a container action, or to `None` if it is irrelevant. A
/// restart is already reported as `die` and `start`, and execs, attaches and signals do not change
/// a container's state.
fn parse_action(action: &str) -> Option<ContainerAction> {
    match action {
        "start" => Some(ContainerAction::Started),
        // `died` and `remove` are Podman's names for Docker's `die` and `destroy`.
        "die" | "died" => Some(ContainerAction::Died),
        "destroy" | "remove" => Some(ContainerAction::Removed),
        "oom" => Some(ContainerAction::OutOfMemory),
        "pause" | "unpause" | "update" | "rename" => Some(ContainerAction::Changed),
        // A health event's action looks like `health_status: healthy`. The current health is read
        // by inspecting the container.
        other if other.starts_with("health_status") => Some(ContainerAction::Changed),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(action: &str) -> String {
        format!(
            r#"{{"status":"x","id":"old","from":"i:1","Type":"container","Action":"{action}",
            "Actor":{{"ID":"c1","Attributes":{{"bargee.uid":"u1","image":"i:1","exitCode":"137"}}}},
            "scope":"local","time":1796040714,"timeNano":1796040714852890716}}"#
        )
    }

    fn parsed_action(action: &str) -> Option<ContainerAction> {
        parse_event(line(action).as_bytes()).map(|event| event.action)
    }

    #[test]
    fn event_has_container_id_and_workload_uid() {
        let event = parse_event(line("die").as_bytes()).unwrap();
        assert_eq!((event.id.as_str(), event.uid.as_str()), ("c1", "u1"));
        assert_eq!(event.action, ContainerAction::Died);
    }

    #[test]
    fn parses_docker_and_podman_actions() {
        assert_eq!(parsed_action("start"), Some(ContainerAction::Started));
        assert_eq!(parsed_action("died"), Some(ContainerAction::Died));
        assert_eq!(parsed_action("oom"), Some(ContainerAction::OutOfMemory));
        assert_eq!(parsed_action("destroy"), Some(ContainerAction::Removed));
        assert_eq!(parsed_action("remove"), Some(ContainerAction::Removed));
        for action in ["pause", "unpause", "update", "rename", "health_status: healthy"] {
            assert_eq!(parsed_action(action), Some(ContainerAction::Changed), "{action}");
        }
    }

    #[test]
    fn skips_irrelevant_and_malformed_events() {
        for action in ["create", "kill", "stop", "exec_create: sh", "exec_die", ""] {
            assert_eq!(parsed_action(action), None, "{action}");
        }
        let network = line("die").replace(r#""Type":"container""#, r#""Type":"network""#);
        assert_eq!(parse_event(network.as_bytes()), None);
        let foreign = line("die").replace("bargee.uid", "other.uid");
        assert_eq!(parse_event(foreign.as_bytes()), None);
        for malformed in
            ["", "{}", "[1]", "null", r#"{"Type":"container","Action":"die","Actor":7}"#]
        {
            assert_eq!(parse_event(malformed.as_bytes()), None, "{malformed}");
        }
    }
}
