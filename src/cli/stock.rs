//! `bargee image` and `bargee volume`: what lies on the disk, and who needs it.

use std::cmp::Reverse;

use super::client::{CallError, Client};
use super::console::{Console, Format};
use super::failure::{Exit, Failure};
use super::stock_args::{Kind, Stock};
use super::{images, table};
use crate::api::http::query::encode;
use crate::api::wire::{Done, Image, List, Volume};

/// Lists or changes images or volumes.
///
/// # Errors
/// The agent's, and those of the output.
pub fn stock(
    client: Client,
    stock: &Stock,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let client = &match stock {
        Stock::Prune { .. } => client.for_many(),
        _ => client.for_engine(),
    };
    match stock {
        Stock::List(Kind::Image) => images(client, format, console),
        Stock::List(Kind::Volume) => volumes(client, format, console),
        Stock::Remove(kind, names) => remove(client, (*kind, names), format, console),
        Stock::Pull { image, wait } => images::pull(client, (image, *wait), format, console),
        Stock::CancelPull(image) => images::cancel_pull(client, image, format, console),
        Stock::Load(file) => images::load(client, file, format, console),
        Stock::Prune { dry_run } => images::prune(client, *dry_run, format, console),
    }
}

/// The largest first: who looks at this looks for space.
fn images(client: &Client, format: Format, console: &mut Console) -> Result<(), Failure> {
    let mut list: List<Image> = client.get("/v1/images", console)?;
    list.items.sort_by_key(|image| Reverse(image.size));
    if format != Format::Table {
        return console.data(format, &list);
    }
    let now = console.time.wall_ms();
    let row = |image: &Image| {
        let built = match image.created_at {
            0 => String::new(),
            at => format!("{} ago", table::span(now.saturating_sub(at))),
        };
        vec![
            names(image),
            short(&image.id),
            table::bytes(image.size),
            built,
            image.used_by.join(", "),
        ]
    };
    let rows: Vec<_> = list.items.iter().map(row).collect();
    Ok(table::write(console.out, &["IMAGE", "ID", "SIZE", "BUILT", "USED BY"], &rows)?)
}

/// What it is called.
pub(super) fn names(image: &Image) -> String {
    if image.tags.is_empty() { "-".to_owned() } else { image.tags.join(", ") }
}

/// As much of an id as people use.
pub(super) fn short(id: &str) -> String {
    const DIGITS: usize = 12;
    id.split_once(':').map_or(id, |(_, digits)| digits).chars().take(DIGITS).collect()
}

fn volumes(client: &Client, format: Format, console: &mut Console) -> Result<(), Failure> {
    let mut list: List<Volume> = client.get("/v1/volumes", console)?;
    list.items.sort_by_key(|volume| Reverse(volume.size));
    if format != Format::Table {
        return console.data(format, &list);
    }
    let row = |volume: &Volume| {
        let name = format!("{}/{}", volume.application, volume.name);
        let size = volume.size.map_or_else(|| "-".to_owned(), table::bytes);
        vec![name, size, volume.used_by.join(", ")]
    };
    let rows: Vec<_> = list.items.iter().map(row).collect();
    Ok(table::write(console.out, &["VOLUME", "SIZE", "USED BY"], &rows)?)
}

/// Removes one after the other. Each failure is told; the first one is the exit code.
fn remove(
    client: &Client,
    (kind, names): (Kind, &[String]),
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let (mut done, mut first) = (Vec::new(), None);
    for name in names {
        let path = format!("/v1/{}s/{}", kind.word(), encode(name));
        match client.delete::<Done>(&path, console) {
            Ok(one) if format == Format::Table => {
                writeln!(console.out, "{}", table::clean(&one.message))?;
            }
            Ok(one) => done.push(one),
            Err(error) => {
                let failure = failure(kind, error);
                failure.tell(console.err)?;
                first.get_or_insert(failure.exit);
            }
        }
    }
    if format == Format::Table {
        console.out.flush()?;
    } else {
        console.data(format, &List { items: done })?;
    }
    first.map_or(Ok(()), |exit| Err(Failure::told(exit)))
}

fn failure(kind: Kind, error: CallError) -> Failure {
    match error {
        CallError::Refused(404, detail) => Failure::new(Exit::NotFound, detail.message)
            .with_hint(format!("`bargee {} ls` lists what there is", kind.word())),
        error => error.into(),
    }
}
