//! The worker threads. A worker runs one engine operation at a time and sends its result to the
//! monitor thread. A panic is reported as an error result.

use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;

use crossbeam_channel::Receiver;

use super::{failure_output, preflight};
use crate::agent::AgentContext;
use crate::agent::credentials::secret_files;
use crate::agent::monitor::message::Message;
use crate::domain::ids::{EngineKind, ListId, StoreId};
use crate::domain::protocol::event::Event;
use crate::domain::protocol::operation::{Operation, OperationKind, OperationResult};
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::engine_support;
use crate::domain::spec::workload::Spec;
use crate::engine::Engine;
use crate::engine::host::ports;
use crate::os::{clock, liveness, log_context, thread};

/// A unit of work for a worker thread.
#[derive(Debug)]
pub enum Job {
    /// An engine operation for one workload.
    Operation(Operation),
    /// A call that lists all containers.
    List(ListId),
}

/// Starts a worker thread called `name`. The thread exits when its job channel closes.
pub fn start(
    name: &str,
    context: &AgentContext,
    jobs: Receiver<Job>,
) -> io::Result<JoinHandle<()>> {
    let context = context.clone();
    thread::spawn(name, move || {
        for job in jobs {
            let started_at = clock::boot_us();
            let event = match job {
                Job::Operation(operation) => {
                    log_context::set("", format!("operation {}", operation.id.0));
                    let result = catch_panic("run an engine operation", || {
                        execute(context.engine.get()?, &operation.kind)
                    });
                    Event::OperationDone(
                        operation.id,
                        result.map(|outcome| redact_secrets(&context, outcome)),
                    )
                }
                Job::List(id) => {
                    log_context::set("", format!("container list {}", id.0));
                    Event::ListDone(id, list(&context))
                }
            };
            let elapsed_micros = clock::boot_us().saturating_sub(started_at);
            context
                .status_cache
                .update_counters(|counters| counters.engine_calls.add(elapsed_micros));
            if context.inbox.send(Message::Event(event)).is_err() {
                return;
            }
        }
    })
}

fn redact_secrets(context: &AgentContext, mut outcome: OperationResult) -> OperationResult {
    if let OperationResult::Found(details)
    | OperationResult::Started(details)
    | OperationResult::StartedWithOldResources(details) = &mut outcome
        && let Some((labels, health)) = details.labels.as_ref().zip(details.health.as_mut())
    {
        failure_output::redact_health_output(context, &labels.uid, &details.id, health);
    }
    outcome
}

/// Lists the engine's containers. First sends the monitor thread what it needs to interpret the
/// list: the engine's ID, if requested, and the other live agents on this host. If the ID cannot be
/// read, the list would be useless, so the call fails.
fn list(context: &AgentContext) -> Result<Vec<ContainerSummary>, EngineError> {
    let engine = context.engine.get()?;
    let send_event = |event| drop(context.inbox.send(Message::Event(event)));
    if context.status_cache.take_identity_request() {
        send_event(Event::Identity(catch_panic("identify the engine", || engine.identity())?));
    }
    let items = catch_panic("list containers", || engine.list())?;
    if let Some(peers) = peer_agents(&items, &context.store) {
        send_event(Event::PeerAgents(peers));
    }
    Ok(items)
}

/// Returns the other stores in a container list whose agent is running on this host, or `None` if
/// no container belongs to another store.
fn peer_agents(items: &[ContainerSummary], own: &StoreId) -> Option<BTreeSet<StoreId>> {
    let others = items.iter().map(|summary| &summary.labels.store).filter(|store| *store != own);
    let others: BTreeSet<&StoreId> = others.collect();
    let has_live_agent = |store: &&StoreId| liveness::is_bound(&liveness_socket_name(store));
    (!others.is_empty()).then(|| others.into_iter().filter(has_live_agent).cloned().collect())
}

/// Returns the name of the liveness socket that shows that the agent of `store` is running.
pub fn liveness_socket_name(store: &StoreId) -> String {
    format!("bargee/{store}")
}

/// Runs `call` and converts a panic into an `EngineError`. `description` completes the phrase
/// "while trying to".
pub fn catch_panic<T>(
    description: &'static str,
    call: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        log::error!("bug: panic while trying to {description}: {text}");
        Err(EngineError::new(EngineErrorKind::Panicked, description, "", format!("bug: {text}")))
    })
}

/// Checks that the engine supports every field of `spec`. Apply normally rejects unsupported
/// fields, but the engine may have been unknown or a different one at that time.
fn check_engine_support(spec: &Spec, engine: EngineKind) -> Result<(), EngineError> {
    let Some(field_support) = engine_support::unsupported(spec, engine).next() else {
        return Ok(());
    };
    Err(EngineError::new(
        EngineErrorKind::InvalidSpec,
        "create container",
        field_support.field,
        field_support.unsupported_message(engine),
    ))
}

fn execute(engine: &Engine, op: &OperationKind) -> Result<OperationResult, EngineError> {
    match op {
        OperationKind::Inspect(container) => Ok(match engine.inspect(container.as_str())? {
            Some(details) => OperationResult::Found(Box::new(details)),
            None => OperationResult::NotFound,
        }),
        OperationKind::CheckPaths(manifest) => {
            preflight::check(&manifest.spec)?;
            secret_files::values(&manifest.spec).map(|_| OperationResult::HostPathsOk)
        }
        OperationKind::Preflight(manifest, ports) => {
            check_engine_support(&manifest.spec, engine.kind())?;
            preflight::check(&manifest.spec)?;
            ports::check(ports)?;
            secret_files::values(&manifest.spec)?;
            let image = &manifest.spec.image;
            if engine.has_image(image)? {
                return Ok(OperationResult::PreflightOk);
            }
            let text = "the image is not present on this device";
            Err(EngineError::new(
                EngineErrorKind::ImageNotFound,
                "find image",
                image.as_str(),
                text,
            ))
        }
        OperationKind::Create(new) => {
            check_engine_support(&new.manifest.spec, engine.kind())?;
            preflight::check(&new.manifest.spec)?;
            ports::check(&new.ports_to_check)?;
            let mut values = secret_files::values(&new.manifest.spec)?;
            if values.is_empty() {
                return engine.create(new).map(OperationResult::Created);
            }
            let mut new = new.clone();
            new.env.append(&mut values);
            engine.create(&new).map(OperationResult::Created)
        }
        OperationKind::Start(id, manifest, limits) => {
            if let Some(manifest) = manifest {
                preflight::check(&manifest.spec)?;
            }
            // If the engine rejects the new resource limits, start the container anyway to avoid
            // downtime. The rejection is reported when the limits are retried on the running
            // container.
            let resize_result =
                limits.as_ref().map(|limits| engine.update_resources_for_next_start(id, limits));
            let is_rejected =
                matches!(&resize_result, Some(Err(fault)) if !fault.kind.is_result_unknown());
            if let Some(Err(error)) = resize_result
                && !is_rejected
            {
                return Err(error);
            }
            engine.start(id)?;
            let details = engine.inspect(id.as_str())?.ok_or_else(|| {
                let text = "the container disappeared right after it was started";
                EngineError::new(
                    EngineErrorKind::ContainerNotFound,
                    "inspect container",
                    id.as_str(),
                    text,
                )
            })?;
            let details = Box::new(details);
            Ok(if is_rejected {
                OperationResult::StartedWithOldResources(details)
            } else {
                OperationResult::Started(details)
            })
        }
        OperationKind::Resize(id, limits) => {
            engine.update_resources(id, limits).map(|()| OperationResult::Resized)
        }
        OperationKind::Signal(id, signal) => {
            engine.signal(id, signal.as_str()).map(|()| OperationResult::Signaled)
        }
        OperationKind::ReadOutput(id, manifest) => {
            failure_output::read(engine, id, &manifest.spec).map(OperationResult::Output)
        }
        OperationKind::Remove(container) => {
            engine.remove(container.as_str()).map(|()| OperationResult::Removed)
        }
        OperationKind::RemoveNetwork(name) => {
            engine.remove_network(name).map(|()| OperationResult::NetworkRemoved)
        }
    }
}
