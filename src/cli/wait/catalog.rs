//! The first part of `deploy --wait`: waits for models and knowledge bases to be downloaded.

use std::collections::BTreeMap;

use super::Blocker;
use crate::api::wire::{Applied, CatalogItem, ItemState, List};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::output::progress::{LiveDisplay, Row, describe_item};
use crate::cli::text::join_nonempty;
use crate::domain::spec::ItemKind;
use crate::domain::time::Millis;
use crate::limits;

/// Waits until workloads can mount every applied model and knowledge base. Fails as soon as a
/// download has failed for a lasting reason, or once `timeout` has passed since `start_ms`.
pub(crate) fn wait_for_items(
    cx: &mut Context,
    applied: &Applied,
    start_ms: u64,
    timeout: Millis,
) -> Result {
    let mut display = LiveDisplay::new(cx.io);
    let mut printed = BTreeMap::new();
    loop {
        let mut items = fetch(cx, applied)?;
        items.retain(|item| !item.refreshing);
        let is_timed_out = cx.io.clock.now_ms() - start_ms >= timeout.0;
        let is_done = items.iter().all(|item| item.state == ItemState::Ready);
        if is_done {
            display = None;
        }
        let mut rows = Vec::new();
        for item in &items {
            let (failure, detail) = describe_item(item, cx.io.clock.wall_ms());
            let key = format!("{}/{}", item.kind, item.name);
            let state = item.state.to_string().to_lowercase();
            let stage = join_nonempty(&[&key, &state, &failure], ": ");
            let text = join_nonempty(&[&stage, &detail], ", ");
            if item.needs_fix {
                return Err(CliError::failed(format!("failed to download {key}: {failure}"))
                    .with_hint("correct the manifest or the registry, then deploy again"));
            }
            if is_timed_out && item.state != ItemState::Ready {
                let hint = format!("the agent keeps trying; see `bargee {} ls`", item.kind);
                return Err(CliError::failed(format!(
                    "timed out after {timeout} waiting for {text}"
                ))
                .with_hint(hint));
            }
            if display.is_none() && printed.insert(key, stage.clone()).as_ref() != Some(&stage) {
                cx.io.note(&stage);
            }
            rows.push(Row { text, bar: item.pull_progress.map(Into::into) });
        }
        if is_done {
            return Ok(());
        }
        if items.iter().any(|item| item.state == ItemState::Pending)
            && let Some(blocker @ Blocker::Quiesced) = Blocker::current(cx)
        {
            return Err(blocker.error("the downloads are queued"));
        }
        if let Some(display) = &mut display {
            display.draw(&rows);
        }
        cx.io.clock.sleep_ms(limits::DEPLOY_POLL_MS);
    }
}

/// Fetches the status of the deployed models and knowledge bases. Fails if one no longer exists.
fn fetch(cx: &mut Context, applied: &Applied) -> Result<Vec<CatalogItem>> {
    let mut found = Vec::new();
    let kinds = [(ItemKind::Model, &applied.models), (ItemKind::Knowledge, &applied.knowledge)];
    for (kind, objects) in kinds.into_iter().filter(|(_, objects)| !objects.is_empty()) {
        let list: List<CatalogItem> = cx.get(&format!("/v1/{}", kind.plural()))?;
        for object in objects {
            let item = list.items.iter().find(|item| item.name == object.name).cloned();
            let removed = || format!("{}/{} was removed", kind.as_str(), object.name);
            found.push(item.ok_or_else(|| CliError::failed(removed()))?);
        }
    }
    Ok(found)
}
