//! Workers: one step on one engine, one event back. A panic becomes an event.

use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;

use crossbeam_channel::Receiver;

use super::inbox::Mail;
use super::{Rooms, host, last_output, secrets};
use crate::domain::declared::Spec;
use crate::domain::effect::{ListId, Op, Step};
use crate::domain::event::{Event, Outcome};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::fields;
use crate::domain::gather::Gather;
use crate::domain::names::{EngineName, StoreId};
use crate::domain::observed::Listed;
use crate::engine::{Engine, host_ports};
use crate::os::{clock, doing, presence, thread};

/// What a worker does next.
#[derive(Debug)]
pub enum Job {
    /// A step for one workload.
    Step(Step),
    /// A listing.
    List(ListId),
}

/// Starts a worker, whose thread is called `name`. It ends when the channel of its jobs closes.
///
/// # Errors
/// The system has no more threads.
pub fn start(name: &str, rooms: &Rooms, jobs: Receiver<Job>) -> io::Result<JoinHandle<()>> {
    let rooms = rooms.clone();
    thread::spawn(name, move || {
        for job in jobs {
            let began = clock::boot_us();
            let event = match job {
                Job::Step(step) => {
                    doing::begin("", format!("step {}", step.id.0));
                    let result =
                        guarded("carry out a step", || carry_out(rooms.engine.get()?, &step.op));
                    Event::StepDone(step.id, result.map(|outcome| without_secrets(&rooms, outcome)))
                }
                Job::List(id) => {
                    doing::begin("", format!("listing {}", id.0));
                    Event::Listing(id, list(&rooms))
                }
            };
            let took = clock::boot_us().saturating_sub(began);
            rooms.published.count(|figures| figures.engine_calls.add(took));
            if rooms.inbox.send(Mail::Event(event)).is_err() {
                return;
            }
        }
    })
}

fn without_secrets(rooms: &Rooms, mut outcome: Outcome) -> Outcome {
    if let Outcome::Found(reading) | Outcome::Started(reading) | Outcome::StartedAsBefore(reading) =
        &mut outcome
        && let Some((tags, verdict)) = reading.tags.as_ref().zip(reading.verdict.as_mut())
    {
        last_output::hide_secrets(rooms, &tags.uid, &reading.id, verdict);
    }
    outcome
}

/// A listing, and ahead of it what it is to be held against. If that cannot be told, the listing
/// is worth nothing either.
fn list(rooms: &Rooms) -> Result<Vec<Listed>, Fault> {
    let engine = rooms.engine.get()?;
    let tell = |event| drop(rooms.inbox.send(Mail::Event(event)));
    if rooms.published.take_identity() {
        tell(Event::Identity(guarded("identify the engine", || engine.identity())?));
    }
    let items = guarded("list containers", || engine.list())?;
    if let Some(neighbours) = neighbours(&items, &rooms.store) {
        tell(Event::Neighbours(neighbours));
    }
    Ok(items)
}

/// Which other stores in a listing have an agent that runs on this device; `None`: there is no
/// other store.
fn neighbours(items: &[Listed], own: &StoreId) -> Option<BTreeSet<StoreId>> {
    let others = items.iter().map(|line| &line.tags.store).filter(|store| *store != own);
    let others: BTreeSet<&StoreId> = others.gather();
    let is_kept = |store: &&StoreId| presence::is_present(&presence_name(store));
    (!others.is_empty()).then(|| others.into_iter().filter(is_kept).cloned().gather())
}

/// The sign that the agent of a store runs.
pub fn presence_name(store: &StoreId) -> String {
    format!("bargee/{store}")
}

/// Runs `call`; a panic in it is a fault like any other.
pub fn guarded<T>(what: &'static str, call: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        log::error!("bug: panic while trying to {what}: {text}");
        Err(Fault::new(FaultKind::Panicked, what, "", format!("bug: {text}")))
    })
}

/// What the engine cannot do was refused at the apply, unless it was another one or not known then.
fn honoured(spec: &Spec, engine: EngineName) -> Result<(), Fault> {
    let Some(row) = fields::refused(spec, engine).next() else { return Ok(()) };
    Err(Fault::new(FaultKind::Refused, "create container", row.field, row.refusal(engine)))
}

fn carry_out(engine: &Engine, op: &Op) -> Result<Outcome, Fault> {
    match op {
        Op::Inspect(name_or_id) => Ok(match engine.inspect(name_or_id)? {
            Some(reading) => Outcome::Found(Box::new(reading)),
            None => Outcome::NotFound,
        }),
        Op::CheckPaths(declared) => {
            host::check(&declared.spec)?;
            secrets::values(&declared.spec).map(|_| Outcome::PathsThere)
        }
        Op::CheckUpdate(declared, ports) => {
            honoured(&declared.spec, engine.name())?;
            host::check(&declared.spec)?;
            host_ports::check(ports)?;
            secrets::values(&declared.spec)?;
            let image = &declared.spec.image;
            if engine.has_image(image)? {
                return Ok(Outcome::UpdateFits);
            }
            let text = "it is not on this device";
            Err(Fault::new(FaultKind::NoImage, "look for image", image.as_str(), text))
        }
        Op::Create(new) => {
            honoured(&new.declared.spec, engine.name())?;
            host::check(&new.declared.spec)?;
            host_ports::check(&new.ports_to_check)?;
            let mut values = secrets::values(&new.declared.spec)?;
            if values.is_empty() {
                return engine.create(new).map(Outcome::Created);
            }
            let mut new = new.clone();
            new.env.append(&mut values);
            engine.create(&new).map(Outcome::Created)
        }
        Op::Start(id, declared, limits) => {
            if let Some(declared) = declared {
                host::check(&declared.spec)?;
            }
            // No reason to be down: what the engine has against them shows while it runs.
            let limited = limits.as_ref().map(|limits| engine.limit_next_run(id, limits));
            let is_refused = matches!(&limited, Some(Err(fault)) if !fault.kind.is_unknown());
            if let Some(Err(fault)) = limited
                && !is_refused
            {
                return Err(fault);
            }
            engine.start(id)?;
            let reading = engine.inspect(id.as_str())?.ok_or_else(|| {
                let text = "it vanished right after its start";
                Fault::new(FaultKind::NoContainer, "inspect container", id.as_str(), text)
            })?;
            let reading = Box::new(reading);
            Ok(if is_refused {
                Outcome::StartedAsBefore(reading)
            } else {
                Outcome::Started(reading)
            })
        }
        Op::Limit(id, limits) => engine.limit(id, limits).map(|()| Outcome::Limited),
        Op::Signal(id, signal) => engine.signal(id, signal).map(|()| Outcome::Signalled),
        Op::ReadOutput(id, declared) => {
            last_output::read(engine, id, &declared.spec).map(Outcome::Output)
        }
        Op::Remove(name_or_id) => engine.remove(name_or_id).map(|()| Outcome::Removed),
        Op::RemoveNetwork(name) => engine.remove_network(name).map(|()| Outcome::NetworkRemoved),
    }
}
