//! Formats scripts, events and effects for the simulation trace.

use bargee::domain::protocol::{Effect, Event, OperationKind, OperationResult, Write};
use bargee::domain::runtime::EngineError;

use crate::script::Script;

/// Formats a simulation script as Rust code that can be pasted into a regression test.
pub fn script(script: &Script) -> String {
    let actions = script.actions.iter().map(|(wait, action)| {
        let action = format!("{action:?}")
            .replace("([", "(vec![")
            .replace("workloads: [", "workloads: vec![");
        format!("    ({wait}, {action}),\n")
    });
    let actions: String = actions.collect();
    let Script { seed, engine, max_latency_ms, .. } = script;
    format!(
        "Script {{ seed: {seed}, engine: {engine:?}, max_latency_ms: {max_latency_ms}, \
         actions: vec![\n{actions}]}}"
    )
}

pub fn event(event: &Event) -> String {
    match event {
        Event::OperationDone(id, outcome) => {
            format!("operation {} done: {}", id.0, result(outcome))
        }
        Event::ListDone(id, Ok(containers)) => {
            let containers: Vec<String> = containers
                .iter()
                .map(|line| format!("{} {} {:?}", line.labels.container_name, line.id, line.state))
                .collect();
            format!("container list {}: {containers:?}", id.0)
        }
        Event::SourceSnapshot(_, scan) => format!("directory {:?}", scan.result),
        other => format!("{other:?}"),
    }
}

pub fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Persist(commit) => {
            let writes: Vec<String> = commit.writes.iter().map(write).collect();
            format!("persist {} {}", commit.id.0, writes.join(", "))
        }
        Effect::Run(operation) => {
            let after =
                operation.after.map_or(String::new(), |commit| format!(" after {}", commit.0));
            format!("operation {}{after}: {}", operation.id.0, op(&operation.kind))
        }
        Effect::Publish(uid, Some(view)) => format!(
            "publish {uid} {} g{} (runs g{}) {:?}: {:?} {:?} restarts {} {}",
            view.manifest.key,
            view.generation,
            view.observed_generation,
            view.desired,
            view.state,
            view.runtime_state,
            view.failures.restart_count,
            view.reason
        ),
        Effect::PublishStatus(status) => format!(
            "status up {} stream {} journal {:?} tasks {} {:?}",
            status.engine_up, status.stream_up, status.journal, status.tasks, status.conditions
        ),
        Effect::Transition(change) => format!("transition {} {:?}", change.key, change.to),
        other => format!("{other:?}"),
    }
}

fn write(write: &Write) -> String {
    match write {
        Write::Insert(record) | Write::Update(record) => {
            let name = |instance: &bargee::domain::record::container::ContainerRecord| {
                instance.name.to_string()
            };
            format!(
                "record {} g{} {:?} current {:?} next {:?} retired {:?}",
                record.uid,
                record.generation,
                record.desired,
                record.current.as_ref().map(name),
                record.next.as_deref().map(name),
                record.retired.iter().map(name).collect::<Vec<_>>()
            )
        }
        Write::JournalAppend(entry) => format!("journal append {} {:?}", entry.seq.0, entry.intent),
        Write::JournalClaim(entry) => format!("journal claim {}", entry.seq.0),
        other => format!("{other:?}"),
    }
}

pub fn op(op: &OperationKind) -> String {
    match op {
        OperationKind::Create(new) => format!("create {} of {}", new.name, new.manifest.spec.image),
        OperationKind::Start(id, ..) => format!("start {id}"),
        OperationKind::Preflight(manifest, ..) => format!("check update of {}", manifest.key),
        OperationKind::CheckPaths(manifest) => format!("check paths of {}", manifest.key),
        other => format!("{other:?}"),
    }
}

pub fn result(result: &Result<OperationResult, EngineError>) -> String {
    match result {
        Ok(OperationResult::Found(reading) | OperationResult::Started(reading)) => format!(
            "{} is {:?} since {} exit {}",
            reading.id, reading.state, reading.started_at_ns, reading.exit_code
        ),
        Ok(other) => format!("{other:?}"),
        Err(fault) => format!("{:?} {fault}", fault.kind),
    }
}
