//! Renders results as tables, JSON or YAML, and displays progress and manifest errors.

pub(crate) mod changes;
pub(crate) mod diagnostics;
pub(crate) mod progress;
pub(crate) mod resources;
pub(crate) mod screen;
pub(crate) mod table;

use std::{fmt, io};

use clap::ValueEnum;
use comfy_table::{ColumnConstraint, ContentArrangement, Table, presets};
use serde::Serialize;
use serde_transcode::Transcoder;

use super::error::Result;
use super::io::Io;
use super::text::sanitize;
use crate::yaml;

const COLUMN_GAP: u16 = 2;

/// The narrowest width, in characters, to which the last column of a table is wrapped.
const MIN_WRAPPED_WIDTH: usize = 24;

/// The output format selected with `--output`. Only `bargee graph` supports `Tree` and `Dot`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Format {
    Table,
    Json,
    Yaml,
    #[value(hide = true)]
    Tree,
    #[value(hide = true)]
    Dot,
}

impl Format {
    pub(crate) fn is_structured(self) -> bool {
        matches!(self, Self::Json | Self::Yaml)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// Prints `data` as JSON if `format` says so, and as YAML otherwise.
pub(crate) fn print_data(io: &mut Io, format: Format, data: &impl Serialize) -> Result {
    // Serializing `data` directly would leave a workload's manifest, a `RawValue`, unformatted.
    let json = serde_json::to_string(data).map_err(io::Error::from)?;
    io.print(&reformat_json(&json, format)?)
}

/// Converts `json` to indented JSON or to YAML, keeping the order of keys.
pub(crate) fn reformat_json(json: &str, format: Format) -> io::Result<String> {
    if format != Format::Json {
        return yaml::from_json(json);
    }
    let mut deserializer = serde_json::Deserializer::from_str(json);
    Ok(escape_controls(&serde_json::to_string_pretty(&Transcoder::new(&mut deserializer))?) + "\n")
}

/// Escapes DEL and the C1 control characters. JSON allows them in strings, but terminals act on
/// them.
pub(crate) fn escape_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '\u{7f}'..='\u{9f}' => escaped += &format!("\\u{:04x}", u32::from(c)),
            c => escaped.push(c),
        }
    }
    escaped
}

/// Prints a borderless table like `docker ps`. Nothing is wrapped in a pipe.
pub(crate) fn print_table<const N: usize>(
    io: &mut Io,
    header: [&str; N],
    rows: Vec<[String; N]>,
) -> Result {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    table.add_rows(rows.into_iter().map(|row| row.map(|cell| sanitize(&cell))));
    for column in table.column_iter_mut() {
        column.set_padding((0, COLUMN_GAP));
    }
    if let Some(width) = io.stdout_width {
        fit_to_width(&mut table, width);
    }
    io.print(&(table.trim_fmt() + "\n"))
}

/// Fits a table to the terminal by wrapping its last column, which holds free text. The other
/// columns hold names and values that users copy, so they are never wrapped.
fn fit_to_width(table: &mut Table, width: u16) {
    let mut widths = table.column_max_content_widths();
    widths.pop();
    let used: usize =
        widths.iter().map(|width| usize::from(*width) + usize::from(COLUMN_GAP)).sum();
    if used + MIN_WRAPPED_WIDTH <= width.into() {
        table.set_width(width).set_content_arrangement(ContentArrangement::Dynamic);
        table.set_constraints(widths.iter().map(|_| ColumnConstraint::ContentWidth));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn yaml(json: &str) -> String {
        reformat_json(json, Format::Yaml).unwrap()
    }

    #[test]
    fn yaml_keeps_key_order_and_empty_collections() {
        let json = r#"{"z":1.5,"items":[{"b":null,"a":[]},{}],"empty":{},"list":[[1],[]]}"#;
        let expected = "z: 1.5\nitems:\n- b: null\n  a: []\n- {}\nempty: {}\nlist:\n- - 1\n- []\n";
        assert_eq!(yaml(json), expected);
    }

    #[test]
    fn yaml_quotes_strings_that_a_parser_would_read_as_another_type() {
        let ambiguous = [
            "",
            "no",
            "OFF",
            "y",
            "null",
            "~",
            "012",
            "1e3",
            "12:30",
            "0x1f",
            "2026-11-30",
            "a: b",
        ];
        for text in ambiguous {
            assert!(yaml(&format!("\"{text}\"")).starts_with(['"', '\'']), "{text}");
        }
    }

    #[test]
    fn yaml_and_json_escape_control_characters() {
        for format in [Format::Yaml, Format::Json] {
            for json in [r#""a\n\u001b[2J""#, r#""a\u009b""#, r#""a\u007f""#] {
                let output = reformat_json(json, format).unwrap();
                assert!(!output.trim_end().contains(char::is_control), "{output:?}");
            }
        }
    }
}
