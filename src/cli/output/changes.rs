//! Describes what applying manifests changed, for `deploy`, `diff`, `history` and `rollback`.

use serde_json::Value;

use crate::api::wire::{
    Applied, AppliedWorkload, Change, FailedUpdate, FieldChange, InstanceCounts,
};
use crate::cli::io::Io;
use crate::util::text::count_of;

/// Describes the change to an applied object as a verb phrase, such as `would be created`.
pub(crate) fn describe(change: Change, dry_run: bool) -> String {
    match change {
        Change::Unchanged if dry_run => "would stay unchanged".to_owned(),
        _ if dry_run => format!("would be {change}"),
        Change::Removed => "is being removed".to_owned(),
        _ => change.to_string(),
    }
}

/// Returns the line for an applied workload, such as `shop/web replaced (generation 2)`.
pub(crate) fn describe_workload(item: &AppliedWorkload, dry_run: bool) -> String {
    let AppliedWorkload { key, change, generation, .. } = item;
    let failure = match &item.failed_update {
        Some(update) if update.kept => ", which failed",
        Some(_) => ", which failed and was rolled back",
        None => "",
    };
    format!("{key} {} (generation {generation}{failure})", describe(*change, dry_run))
}

/// Returns the change and a line of text for each applied object that is not a workload, and for
/// each cluster workload that gains or loses instances.
pub(crate) fn describe_other_objects(applied: &Applied, dry_run: bool) -> Vec<(Change, String)> {
    let kinds = [
        ("model/", &applied.models),
        ("knowledge/", &applied.knowledge),
        ("registry ", &applied.registries),
        ("secret ", &applied.secrets),
        ("node ", &applied.nodes),
    ];
    let mut lines = Vec::new();
    for (kind, objects) in kinds {
        for object in objects {
            let predicate = match object.change {
                Change::Started if dry_run => "would be retried".to_owned(),
                Change::Started => "is being retried".to_owned(),
                change => describe(change, dry_run),
            };
            lines.push((object.change, format!("{kind}{} {predicate}", object.name)));
        }
    }
    let instances = applied.instances.iter();
    lines.extend(
        instances.map(|counts| (Change::UpdatedInPlace, describe_instances(counts, dry_run))),
    );
    lines
}

/// Returns a line such as `shop/web: adding 2 instances, removing 1 of 8`.
pub(crate) fn describe_instances(counts: &InstanceCounts, dry_run: bool) -> String {
    let InstanceCounts { key, current, added, removed } = counts;
    let (add, remove) =
        if dry_run { ("would add", "would remove") } else { ("adding", "removing") };
    let [added_text, current_text] =
        [*added, *current].map(|n| count_of(n, "instance", "instances"));
    match (added, removed) {
        (_, 0) => format!("{key}: {add} {added_text}"),
        (0, _) => format!("{key}: {remove} {removed} of {current_text}"),
        _ => format!("{key}: {add} {added_text}, {remove} {removed} of {current}"),
    }
}

/// Returns a changed manifest field as `path: old -> new`.
pub(crate) fn describe_field(FieldChange { path, old, new, .. }: &FieldChange) -> String {
    let [old, new] = [old, new].map(|value| match value {
        Value::Null => "(unset)".to_owned(),
        Value::String(text) if !text.is_empty() => text.clone(),
        _ => value.to_string(),
    });
    format!("{path}: {old} -> {new}")
}

/// Prints the agent's warnings about applied manifests, and a hint for each workload whose manifest
/// was already deployed and rolled back. `flag` (`" --cluster"` or empty) is added to the commands
/// in the hint.
pub(crate) fn print_warnings(io: &mut Io, applied: &Applied, flag: &str) {
    for warning in &applied.warnings {
        io.warn(warning);
    }
    for AppliedWorkload { key, generation, failed_update, .. } in &applied.items {
        let Some(FailedUpdate { message, will_retry, .. }) = failed_update else { continue };
        let retry = if *will_retry { "the agent will retry it" } else { "it will not be retried" };
        io.warn(&format!(
            "{key}: the update to this manifest (generation {generation}) has failed, and \
             {retry}: {message}"
        ));
        io.note(&format!(
            "hint: fix the manifest, run `bargee rollback{flag} {key}`, or run `bargee \
             rebuild{flag} {key}` to retry now"
        ));
    }
}
