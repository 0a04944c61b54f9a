//! The event stream: containerd's own, because the CRI has one only since 1.7.

use std::collections::VecDeque;
use std::sync::Arc;

use super::OwnerCache;
use super::calls::Client;
use super::grpc::SharedSocket;
use super::grpc::connection::{Stream, TransportError};
use super::transport::{Rpc, decode};
use super::wire::{cri, own};
use crate::domain::event::{ContainerAction, ContainerEvent};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::{ContainerId, Uid};
use crate::domain::observed::label;
use crate::engine::EventStream;
use crate::engine::ends::Cancelable;
use crate::limits::{
    ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, MAX_EXIT_EVENT_REPEATS,
};
use crate::os::clock;

const SUBSCRIBE: &str = "/containerd.services.events.v1.Events/Subscribe";
const PUBLISH: &str = "/containerd.services.events.v1.Events/Publish";
/// Our own topic: what is told on it comes back, and so it is known that the stream is open.
const HELLO_TOPIC: &str = "/bargee/hello";
/// One of these fits every event that is wanted.
const FILTERS: [&str; 3] = [
    r#"namespace=="k8s.io",topic~="^/tasks/(start|exit|oom|paused|resumed)$""#,
    r#"namespace=="k8s.io",topic=="/containers/delete""#,
    r#"namespace=="k8s.io",topic=="/bargee/hello""#,
];

/// The stream that is open.
#[derive(Debug, Default)]
pub(super) enum EventSlot {
    /// None.
    #[default]
    Empty,
    /// The last one that was opened.
    Open(Arc<SharedSocket>),
    /// No stream may be opened any more.
    ShutDown,
}

impl EventSlot {
    /// Puts `next` in the place of the stream that was open, which ends; `false`: all is shut.
    pub fn replace(&mut self, next: Self) -> bool {
        if matches!(self, Self::ShutDown) {
            return false;
        }
        if let Self::Open(shared_socket) = std::mem::replace(self, next) {
            Cancelable::cancel(&*shared_socket);
        }
        true
    }
}

/// The open event stream.
#[derive(Debug)]
pub(super) struct Events {
    client: Client,
    owners: Arc<OwnerCache>,
    stream: Stream,
    /// Came while something else was waited for.
    buffered: VecDeque<own::Envelope>,
    /// Exits that the CRI did not take note of in time. They are told again, so often at most.
    unconfirmed_exits: VecDeque<(ContainerEvent, u32)>,
}

/// Opens the stream, and waits until it is open.
///
/// # Errors
/// As for [`Engine::events`](crate::engine::Engine::events).
pub(super) fn open(
    client: &Client,
    owners: &Arc<OwnerCache>,
    register: impl FnOnce(EventSlot) -> bool,
) -> Result<Events, EngineError> {
    let rpc = Rpc::read("open the event stream", "", SUBSCRIBE);
    let connection = client.transport.connect(&rpc)?;
    // Before anything is waited for, so that closing reaches a stream that is being opened.
    if !register(EventSlot::Open(connection.shared_socket())) {
        return Err(rpc.error(EngineErrorKind::Unreachable, "the agent is stopping"));
    }
    let request = own::SubscribeRequest { filters: FILTERS.map(str::to_owned).to_vec() };
    let stream = client.transport.stream(connection, &rpc, &request)?;
    let (client, owners) = (client.clone(), Arc::clone(owners));
    let mut events = Events {
        client,
        owners,
        stream,
        buffered: VecDeque::new(),
        unconfirmed_exits: VecDeque::new(),
    };
    events.confirm_subscription(&rpc)?;
    Ok(events)
}

impl Events {
    /// The answer to a subscription begins with the first event, so one is made.
    fn confirm_subscription(&mut self, rpc: &Rpc) -> Result<(), EngineError> {
        let deadline_ms = clock::boot_ms_after(self.client.transport.timeouts.read);
        let publish = Rpc { call: "publish test event", method: PUBLISH, ..*rpc };
        let event = own::Any { type_url: "bargee.Hello".into(), value: bytes::Bytes::new() };
        let request = own::PublishRequest { topic: HELLO_TOPIC.into(), event: Some(event) };
        while clock::boot_ms() < deadline_ms {
            let published = self.client.transport.call::<own::Empty>(&publish, &request)?;
            published.map_err(|status| publish.status_error(EngineErrorKind::Transient, status))?;
            let step_deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_POLL_INTERVAL_MS;
            while let Some(envelope) = self.receive(rpc, Some(step_deadline_ms))? {
                if envelope.topic == HELLO_TOPIC {
                    return Ok(());
                }
                self.buffered.push_back(envelope);
            }
        }
        Err(rpc.error(
            EngineErrorKind::Timeout,
            "timed out waiting for containerd to deliver a test event",
        ))
    }

    /// The next event from the socket; `None`: none came in time.
    fn receive(
        &mut self,
        rpc: &Rpc,
        deadline_ms: Option<u64>,
    ) -> Result<Option<own::Envelope>, EngineError> {
        loop {
            let timeout = self.client.transport.timeouts.read;
            match self.stream.next(deadline_ms) {
                Ok(Ok(Some(message))) => match decode(rpc, message) {
                    Ok(envelope) => return Ok(Some(envelope)),
                    // One that cannot be read is skipped.
                    Err(_) => continue,
                },
                Ok(Ok(None)) => {
                    return Err(rpc.error(
                        EngineErrorKind::Unreachable,
                        "containerd closed the event stream",
                    ));
                }
                Ok(Err(status)) => return Err(rpc.status_error(EngineErrorKind::Transient, status)),
                Err(TransportError::Timeout) => return Ok(None),
                Err(failure) => {
                    return Err(self.client.transport.to_engine_error(rpc, &failure, timeout));
                }
            }
        }
    }

    /// Whose container it is; `None`: not ours.
    fn owner_uid(&self, id: &str) -> Result<Option<Uid>, EngineError> {
        if let Some(cached) = self.owners.0.lock().get(id) {
            return Ok(cached.clone());
        }
        let found = self.client.find_containers(id)?;
        let uid = found
            .first()
            .and_then(|container| container.labels.get(label::UID))
            .map(|uid| Uid::new(uid.as_str()));
        self.owners.0.lock().insert(id.to_owned(), uid.clone());
        Ok(uid)
    }

    /// An exit, once the CRI has taken note of it, or after a while: who looks then may find that
    /// it runs, and has to look again.
    fn deliver_exit(
        &mut self,
        rpc: &Rpc,
        event: ContainerEvent,
        repeats_left: u32,
    ) -> Result<ContainerEvent, EngineError> {
        if !self.wait_for_cri_exit(rpc, event.id.as_str())? && repeats_left > 0 {
            self.unconfirmed_exits.push_back((event.clone(), repeats_left - 1));
        }
        Ok(event)
    }

    /// Waits until the CRI has taken note of an exit, which it hears of when we do; whether it has.
    fn wait_for_cri_exit(&mut self, rpc: &Rpc, id: &str) -> Result<bool, EngineError> {
        let deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        while clock::boot_ms() < deadline_ms {
            let status = self.client.container_status(id)?.and_then(|response| response.status);
            // What ends at once may end before the CRI has taken note of its start.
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
    fn next(&mut self) -> Result<ContainerEvent, EngineError> {
        let rpc = Rpc::read("read containerd events", "", SUBSCRIBE);
        loop {
            if self.buffered.is_empty()
                && let Some((event, repeats_left)) = self.unconfirmed_exits.pop_front()
            {
                return self.deliver_exit(&rpc, event, repeats_left);
            }
            let envelope = match self.buffered.pop_front() {
                Some(envelope) => envelope,
                None => match self.receive(&rpc, None)? {
                    Some(envelope) => envelope,
                    None => continue,
                },
            };
            let Some((id, action)) = parse_event(&envelope) else { continue };
            let uid = self.owner_uid(&id)?;
            if action == ContainerAction::Removed {
                self.owners.0.lock().remove(&id);
            }
            let Some(uid) = uid else { continue };
            let event = ContainerEvent { id: ContainerId::new(id), uid, action };
            return match action {
                ContainerAction::Died => self.deliver_exit(&rpc, event, MAX_EXIT_EVENT_REPEATS),
                _ => Ok(event),
            };
        }
    }
}

/// What an event says of which container; `None`: nothing that matters here.
fn parse_event(envelope: &own::Envelope) -> Option<(String, ContainerAction)> {
    use prost::Message;
    let value = envelope.event.as_ref()?.value.clone();
    if envelope.topic == "/containers/delete" {
        let id = own::ContainerDelete::decode(value).ok()?.id;
        return Some((id, ContainerAction::Removed));
    }
    let action = match envelope.topic.as_str() {
        "/tasks/start" => ContainerAction::Started,
        "/tasks/exit" => {
            let exit = own::TaskExit::decode(value).ok()?;
            // The end of an exec has an id of its own.
            let is_main_process = exit.id == exit.container_id;
            return is_main_process.then_some((exit.container_id, ContainerAction::Died));
        }
        "/tasks/oom" => ContainerAction::OutOfMemory,
        "/tasks/paused" | "/tasks/resumed" => ContainerAction::Changed,
        _ => return None,
    };
    Some((own::TaskEvent::decode(value).ok()?.container_id, action))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn envelope(topic: &str, message: impl Message) -> own::Envelope {
        let value = message.encode_to_vec().into();
        own::Envelope { topic: topic.into(), event: Some(own::Any { type_url: "t".into(), value }) }
    }

    fn exit(container_id: &str, id: &str) -> own::Envelope {
        envelope("/tasks/exit", own::TaskExit { container_id: container_id.into(), id: id.into() })
    }

    #[test]
    fn parses_task_and_delete_events() {
        for (topic, action) in [
            ("/tasks/start", ContainerAction::Started),
            ("/tasks/oom", ContainerAction::OutOfMemory),
            ("/tasks/paused", ContainerAction::Changed),
            ("/tasks/resumed", ContainerAction::Changed),
        ] {
            let event = envelope(topic, own::TaskEvent { container_id: "c".into() });
            assert_eq!(parse_event(&event), Some(("c".into(), action)));
        }
        assert_eq!(parse_event(&exit("c", "c")), Some(("c".into(), ContainerAction::Died)));
        let deleted = envelope("/containers/delete", own::ContainerDelete { id: "c".into() });
        assert_eq!(parse_event(&deleted), Some(("c".into(), ContainerAction::Removed)));
    }

    #[test]
    fn skips_exec_exits_and_malformed_events() {
        assert_eq!(parse_event(&exit("c", "probe-1")), None);
        assert_eq!(parse_event(&envelope(HELLO_TOPIC, own::Empty {})), None);
        let invalid = own::Any { type_url: String::new(), value: vec![0xff; 9].into() };
        for topic in ["/tasks/exit", "/tasks/start", "/containers/delete", "/x"] {
            let event = Some(invalid.clone());
            assert_eq!(parse_event(&own::Envelope { topic: topic.into(), event }), None, "{topic}");
            assert_eq!(parse_event(&own::Envelope { topic: topic.into(), event: None }), None);
        }
    }
}
