//! Reads container events from containerd. Uses containerd's native event service, because the CRI
//! only has an event stream since containerd 1.7.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::client::{Client, Rpc, decode};
use super::grpc::connection::{Stream, TransportError};
use super::wire::{Id, containerd, cri};
use super::{Containerd, OwnerCache};
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::protocol::{ContainerAction, ContainerEvent};
use crate::domain::runtime::EngineErrorKind::{Timeout, Transient, Unreachable};
use crate::domain::runtime::EngineResult;
use crate::domain::runtime::container::label;
use crate::engine::EventStream;
use crate::engine::cancel_set::EventSlot;
use crate::limits::{ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS};
use crate::os::clock;

/// Maximum number of times an exit event is held back because containerd's CRI has not registered
/// the exit, which takes longer on a slow device. Other events are delivered in between.
const MAX_EXIT_EVENT_DELAYS: u32 = 30;
const SUBSCRIBE: &str = "/containerd.services.events.v1.Events/Subscribe";
const PUBLISH: &str = "/containerd.services.events.v1.Events/Publish";
/// A private event topic. The client publishes an event on it, and knows that its subscription is
/// active when that event comes back.
const HELLO_TOPIC: &str = "/bargee/hello";
/// The filters of the event subscription. containerd delivers an event if any one filter matches.
const FILTERS: [&str; 3] = [
    r#"namespace=="k8s.io",topic~="^/tasks/(start|exit|delete|oom|paused|resumed)$""#,
    r#"namespace=="k8s.io",topic=="/containers/delete""#,
    r#"namespace=="k8s.io",topic=="/bargee/hello""#,
];

/// An open subscription to containerd's container events.
#[derive(Debug)]
pub(super) struct Events {
    client: Arc<Client>,
    owners: Arc<OwnerCache>,
    stream: Stream,
    parser: EventParser,
    /// containerd events that arrived while waiting for the subscription or an exit to be
    /// confirmed, and have not been processed yet.
    buffered: VecDeque<containerd::Envelope>,
    /// Exit events that the CRI's container status does not reflect yet, so that an inspect would
    /// still find a running container. Each is stored with how often it may still be held back.
    unconfirmed_exits: VecDeque<(ContainerEvent, u32)>,
}

impl Containerd {
    /// Subscribes to containerd's events and waits until the subscription is active.
    pub(crate) fn events(&self) -> EngineResult<Box<dyn EventStream>> {
        self.delete_stale_lease();
        let rpc = Rpc::read("open the event stream", "", SUBSCRIBE);
        let connection = self.client.connect(&rpc)?;
        // Register the socket before blocking, so that another thread can close an event stream
        // that is still being opened.
        if !self.events.lock().replace(EventSlot::Open(connection.shared_socket())) {
            return Err(rpc.error(Unreachable, "the agent is stopping"));
        }
        let request = containerd::FilterRequest { filters: FILTERS.map(str::to_owned).to_vec() };
        let mut events = Events {
            client: Arc::clone(&self.client),
            owners: Arc::clone(&self.owners),
            stream: self.client.stream(connection, &rpc, &request)?,
            parser: EventParser::default(),
            buffered: VecDeque::new(),
            unconfirmed_exits: VecDeque::new(),
        };
        events.confirm_subscription(&rpc)?;
        Ok(Box::new(events))
    }
}

impl Events {
    /// Waits until the event subscription is active. containerd only responds to a subscription
    /// when the first event occurs, so this publishes a marker event and waits to receive it.
    fn confirm_subscription(&mut self, rpc: &Rpc) -> EngineResult<()> {
        let deadline_ms = clock::boot_ms_after(self.client.timeouts.read);
        let publish = Rpc { call: "publish test event", method: PUBLISH, ..*rpc };
        let event = containerd::Any { type_url: "bargee.Hello".into(), value: bytes::Bytes::new() };
        let request = containerd::PublishRequest { topic: HELLO_TOPIC.into(), event: Some(event) };
        while clock::boot_ms() < deadline_ms {
            self.client.request::<()>(&publish, &request)?;
            let step_deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_POLL_INTERVAL_MS;
            while let Some(envelope) = self.receive(rpc, Some(step_deadline_ms))? {
                if envelope.topic == HELLO_TOPIC {
                    return Ok(());
                }
                self.buffered.push_back(envelope);
            }
        }
        Err(rpc.error(Timeout, "timed out waiting for containerd to deliver a test event"))
    }

    /// Reads the next event from containerd's socket. Returns `None` if no event arrives before the
    /// deadline.
    fn receive(
        &mut self,
        rpc: &Rpc,
        deadline_ms: Option<u64>,
    ) -> EngineResult<Option<containerd::Envelope>> {
        loop {
            let timeout = self.client.timeouts.read;
            match self.stream.next(deadline_ms) {
                Ok(Ok(Some(message))) => {
                    // Skip a containerd event that cannot be decoded.
                    let Ok(envelope) = decode(rpc, message) else { continue };
                    return Ok(Some(envelope));
                }
                Ok(Ok(None)) => {
                    return Err(rpc.error(Unreachable, "containerd closed the event stream"));
                }
                Ok(Err(status)) => return Err(rpc.status_error(Transient, status)),
                Err(TransportError::Timeout) => return Ok(None),
                Err(failure) => return Err(self.client.to_engine_error(rpc, &failure, timeout)),
            }
        }
    }

    /// Returns the UID of the workload that owns the container, or `None` if the container is not
    /// bargee's.
    fn owner_uid(&self, id: &str) -> EngineResult<Option<Uid>> {
        if let Some(cached) = self.owners.0.lock().get(id) {
            return Ok(cached.clone());
        }
        let found = self.client.find_containers(id)?;
        let uid = found.first().and_then(|container| container.labels.get(label::UID));
        let uid = uid.map(|uid| Uid::new(uid.as_str()));
        self.owners.0.lock().insert(id.to_owned(), uid.clone());
        Ok(uid)
    }

    fn take_unconfirmed_exit(&mut self, id: &str) -> Option<ContainerEvent> {
        let index = self.unconfirmed_exits.iter().position(|(exit, _)| exit.id.as_str() == id)?;
        self.unconfirmed_exits.remove(index).map(|(exit, _)| exit)
    }

    /// Waits briefly until the CRI's container status shows an exit. The CRI learns of the exit
    /// from the same event as this client, so it can lag. Returns false on timeout.
    fn wait_for_cri_exit(&mut self, rpc: &Rpc, id: &str) -> EngineResult<bool> {
        let deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        while clock::boot_ms() < deadline_ms {
            let status = self.client.container_status(id)?;
            // A short-lived container can exit before the CRI has recorded its start.
            let is_stale = |state| [cri::state::CREATED, cri::state::RUNNING].contains(&state);
            if !status.is_some_and(|status| is_stale(status.state)) {
                return Ok(true);
            }
            let step_deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_POLL_INTERVAL_MS;
            while let Some(envelope) = self.receive(rpc, Some(step_deadline_ms))? {
                self.buffered.push_back(envelope);
            }
        }
        Ok(false)
    }
}

impl EventStream for Events {
    fn next(&mut self) -> EngineResult<ContainerEvent> {
        let rpc = Rpc::read("read containerd events", "", SUBSCRIBE);
        loop {
            if self.buffered.is_empty()
                && let Some((event, delays_left)) = self.unconfirmed_exits.pop_front()
            {
                if self.wait_for_cri_exit(&rpc, event.id.as_str())? || delays_left == 0 {
                    return Ok(event);
                }
                self.unconfirmed_exits.push_back((event, delays_left - 1));
                continue;
            }
            let Some(envelope) = self.buffered.pop_front() else {
                let received = self.receive(&rpc, None)?;
                self.buffered.extend(received);
                continue;
            };
            let Some((id, action)) = self.parser.parse(&envelope) else { continue };
            if action == ContainerAction::Removed
                && let Some(exit) = self.take_unconfirmed_exit(&id)
            {
                // Deliver a container's exit before its removal.
                self.buffered.push_front(envelope);
                return Ok(exit);
            }
            let uid = self.owner_uid(&id)?;
            if action == ContainerAction::Removed {
                self.owners.0.lock().remove(&id);
            }
            let Some(uid) = uid else { continue };
            let event = ContainerEvent { id: ContainerId::new(id), uid, action };
            if action != ContainerAction::Died || self.wait_for_cri_exit(&rpc, event.id.as_str())? {
                return Ok(event);
            }
            self.unconfirmed_exits.push_back((event, MAX_EXIT_EVENT_DELAYS));
        }
    }
}

/// Converts containerd's events to container actions, and makes up for lost exit events.
///
/// When one subscriber disconnects, containerd can skip another subscriber for one event
/// (`Broadcaster.run` in docker/go-events). The CRI deletes a container's task after it exits, so
/// the event for that deletion is a second chance to learn of the exit.
#[derive(Debug, Default)]
struct EventParser {
    /// The IDs of the containers whose exit has been reported, until their task is deleted.
    reported_exits: BTreeSet<String>,
}

impl EventParser {
    /// Extracts the container ID and the action from a containerd event. Returns `None` for
    /// irrelevant or malformed events.
    fn parse(&mut self, envelope: &containerd::Envelope) -> Option<(String, ContainerAction)> {
        use prost::Message;
        let value = envelope.event.as_ref()?.value.clone();
        let action = match envelope.topic.as_str() {
            "/containers/delete" => ContainerAction::Removed,
            "/tasks/start" => ContainerAction::Started,
            "/tasks/exit" => {
                let containerd::TaskExit { container_id, id } = Message::decode(value).ok()?;
                // Only report the exit of the container's main process. In the exit event of an
                // exec process, the process ID differs from the container ID.
                if id != container_id {
                    return None;
                }
                self.reported_exits.insert(id);
                return Some((container_id, ContainerAction::Died));
            }
            "/tasks/delete" => {
                let containerd::TaskDelete { container_id, id } = Message::decode(value).ok()?;
                let is_main_process = id.is_empty() || id == container_id;
                let was_missed = is_main_process && !self.reported_exits.remove(&container_id);
                return was_missed.then_some((container_id, ContainerAction::Died));
            }
            "/tasks/oom" => ContainerAction::OutOfMemory,
            "/tasks/paused" | "/tasks/resumed" => ContainerAction::Changed,
            _ => return None,
        };
        Some((Id::decode(value).ok()?.id, action))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn envelope(topic: &str, message: impl Message) -> containerd::Envelope {
        let value = message.encode_to_vec().into();
        containerd::Envelope {
            topic: topic.into(),
            event: Some(containerd::Any { type_url: "t".into(), value }),
        }
    }

    fn exit(container_id: &str, id: &str) -> containerd::Envelope {
        envelope(
            "/tasks/exit",
            containerd::TaskExit { container_id: container_id.into(), id: id.into() },
        )
    }

    /// Parses `envelope` as the first event of a subscription.
    fn parse_event(envelope: &containerd::Envelope) -> Option<(String, ContainerAction)> {
        EventParser::default().parse(envelope)
    }

    #[test]
    fn task_deletion_reports_an_exit_only_if_the_exit_event_was_lost() {
        let deleted = |container_id: &str, id: &str| {
            let event = containerd::TaskDelete { container_id: container_id.into(), id: id.into() };
            envelope("/tasks/delete", event)
        };
        let mut parser = EventParser::default();
        let events = [
            exit("seen", "seen"),
            exit("lost", "probe-1"),
            deleted("running", "probe-2"),
            deleted("seen", ""),
            deleted("lost", ""),
        ];
        let parsed: Vec<_> = events.iter().filter_map(|event| parser.parse(event)).collect();
        assert_eq!(parsed, ["seen", "lost"].map(|id| (id.to_owned(), ContainerAction::Died)));
        assert!(parser.reported_exits.is_empty());
    }

    #[test]
    fn parses_task_and_delete_events() {
        for (topic, action) in [
            ("/tasks/start", ContainerAction::Started),
            ("/tasks/oom", ContainerAction::OutOfMemory),
            ("/tasks/paused", ContainerAction::Changed),
            ("/tasks/resumed", ContainerAction::Changed),
        ] {
            let event = envelope(topic, Id { id: "c".into() });
            assert_eq!(parse_event(&event), Some(("c".into(), action)));
        }
        assert_eq!(parse_event(&exit("c", "c")), Some(("c".into(), ContainerAction::Died)));
        let deleted = envelope("/containers/delete", Id { id: "c".into() });
        assert_eq!(parse_event(&deleted), Some(("c".into(), ContainerAction::Removed)));
    }

    #[test]
    fn skips_exec_exits_and_malformed_events() {
        assert_eq!(parse_event(&exit("c", "probe-1")), None);
        assert_eq!(parse_event(&envelope(HELLO_TOPIC, ())), None);
        let invalid = containerd::Any { type_url: String::new(), value: vec![0xff; 9].into() };
        for topic in ["/tasks/exit", "/tasks/delete", "/tasks/start", "/containers/delete", "/x"] {
            let event = Some(invalid.clone());
            assert_eq!(
                parse_event(&containerd::Envelope { topic: topic.into(), event }),
                None,
                "{topic}"
            );
            assert_eq!(
                parse_event(&containerd::Envelope { topic: topic.into(), event: None }),
                None
            );
        }
    }
}
