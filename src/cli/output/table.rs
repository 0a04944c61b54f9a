//! A table with one line per row and colored cells, which can be narrowed to the terminal's width.

use crate::api::wire::Severity;
use crate::cli::style::{Color, Style};
use crate::cli::text::sanitize;

const COLUMN_GAP: usize = 2;

/// Returns the color of a workload's status.
pub(crate) fn severity_color(severity: Severity) -> Color {
    match severity {
        Severity::Ok => Color::Green,
        Severity::Inactive => Color::Plain,
        Severity::Progressing => Color::Yellow,
        Severity::Failing => Color::Red,
    }
}

/// Which part of a cell is replaced by an ellipsis if its column is too narrow.
#[derive(Clone, Copy)]
pub(crate) enum Ellipsis {
    Start,
    End,
}

/// One column of a [`Table`]. Widths are counted in characters.
pub(crate) struct Column {
    header: &'static str,
    cells: Vec<(String, Color)>,
    width: usize,
    ellipsis: Ellipsis,
}

impl Column {
    pub(crate) fn new(header: &'static str, cells: impl Iterator<Item = String>) -> Self {
        Self::colored(header, cells.map(|text| (text, Color::Plain)))
    }

    pub(crate) fn colored(
        header: &'static str,
        cells: impl Iterator<Item = (String, Color)>,
    ) -> Self {
        let cells: Vec<_> = cells.map(|(text, color)| (sanitize(&text), color)).collect();
        let width =
            cells.iter().map(|(text, _)| text.chars().count()).fold(header.len(), usize::max);
        Self { header, cells, width, ellipsis: Ellipsis::End }
    }

    pub(crate) fn with_ellipsis(self, ellipsis: Ellipsis) -> Self {
        Self { ellipsis, ..self }
    }

    fn fit(&self, text: &str) -> String {
        let (length, kept) = (text.chars().count(), self.width - 1);
        match self.ellipsis {
            _ if length <= self.width => text.to_owned(),
            Ellipsis::Start => "…".chars().chain(text.chars().skip(length - kept)).collect(),
            Ellipsis::End => text.chars().take(kept).chain(['…']).collect(),
        }
    }
}

/// A borderless table whose columns are identified by their headers.
pub(crate) struct Table(Vec<Column>);

impl Table {
    /// Creates a table from columns that have the same number of cells.
    pub(crate) fn new(columns: Vec<Column>) -> Self {
        Self(columns)
    }

    pub(crate) fn remove(&mut self, header: &str) {
        self.0.retain(|column| column.header != header);
    }

    /// Removes the columns whose cells are all empty, unless the table has no rows.
    pub(crate) fn remove_empty_columns(&mut self) {
        let has_text = |column: &Column| column.cells.iter().any(|(text, _)| !text.is_empty());
        self.0.retain(|column| column.cells.is_empty() || has_text(column));
    }

    /// Returns the width that the table would have if each column named in `headers` were truncated
    /// to `limit` characters.
    pub(crate) fn width_with_limit(&self, headers: &[&str], limit: usize) -> usize {
        let widths = self.0.iter().map(|column| match headers.contains(&column.header) {
            true => column.width.min(limit) + COLUMN_GAP,
            false => column.width + COLUMN_GAP,
        });
        widths.sum::<usize>().saturating_sub(COLUMN_GAP)
    }

    /// Shrinks the columns named in `headers`, widest first, until the table fits into `width`. No
    /// column becomes narrower than its header.
    pub(crate) fn narrow(&mut self, headers: &[&str], width: usize) {
        for _ in width..self.width_with_limit(&[], 0) {
            let candidates = self.0.iter_mut().filter(|column| {
                headers.contains(&column.header) && column.width > column.header.len()
            });
            let Some(widest) = candidates.max_by_key(|column| column.width) else { return };
            widest.width -= 1;
        }
    }

    /// Returns true if the cell in `row` of the column `header` is shown with an ellipsis.
    pub(crate) fn is_truncated(&self, header: &str, row: usize) -> bool {
        let column = self.0.iter().find(|column| column.header == header);
        column.is_some_and(|column| column.cells[row].0.chars().count() > column.width)
    }

    pub(crate) fn render(&self, style: Style) -> String {
        let rows = self.0.first().map_or(0, |column| column.cells.len());
        let mut output = String::new();
        for row in std::iter::once(None).chain((0..rows).map(Some)) {
            let mut line = String::new();
            for column in &self.0 {
                let (text, color) = match row.map(|row| &column.cells[row]) {
                    Some((text, color)) => (column.fit(text), *color),
                    None => (column.header.to_owned(), Color::Plain),
                };
                line += &style.paint(color, &text);
                line += &" ".repeat(column.width + COLUMN_GAP - text.chars().count());
            }
            output += line.trim_end();
            output.push('\n');
        }
        output
    }
}
