//! Formats aligned tables that also work with `awk`.

use std::fmt::Write as _;

use fermata_ids::amount::{MONEY, part};
use unicode_width::UnicodeWidthStr;

use super::printer::{Printer, Tone};
use crate::text::{printable, printable_lines};

/// Fills empty cells, so that scripts can count columns.
const EMPTY: &str = "-";

#[derive(Clone, Debug, Default)]
pub(crate) struct Cell {
    text: String,
    tone: Tone,
}

/// A name and its value, for [`fields`].
pub(crate) type Line = (&'static str, Option<Cell>);

impl Cell {
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        let text = text.into();
        // A cell is one line.
        let line = printable_lines(&text).replace(['\n', '\t'], " ");
        Self { text: line, tone }
    }

    /// Appends a word, such as a unit.
    pub(crate) fn with_suffix(self, word: &str) -> Self {
        Self::new(self.tone, format!("{} {word}", self.text))
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "lets `map(cell)` take both owned and borrowed values"
)]
pub(crate) fn cell(value: impl ToString) -> Cell {
    Cell::new(Tone::Plain, value.to_string())
}

pub(crate) fn maybe<T: ToString>(value: Option<T>) -> Cell {
    value.map_or_else(Cell::default, cell)
}

/// Formats a count with its limit, if any.
pub(crate) fn of(count: u64, most: Option<u64>) -> Cell {
    match most {
        Some(most) if count >= most => Cell::new(Tone::Busy, format!("{count}/{most}")),
        Some(most) => cell(format!("{count}/{most}")),
        None => cell(count),
    }
}

/// Like [`of`], in a unit.
pub(crate) fn amount_of(unit: &str, count: u64, most: u64) -> Cell {
    let plain = of(count, Some(most));
    match unit {
        MONEY => Cell::new(plain.tone, part(unit, count, most)),
        _ => plain.with_suffix(unit),
    }
}

pub(crate) fn table<const COLUMNS: usize>(
    printer: Printer,
    heading: [&str; COLUMNS],
    rows: &[[Cell; COLUMNS]],
) -> String {
    table_of(printer, &heading, rows)
}

/// A [`table`] whose columns depend on the data.
pub(crate) fn table_of(
    printer: Printer,
    heading: &[impl AsRef<str>],
    rows: &[impl AsRef<[Cell]>],
) -> String {
    let heading = Vec::from_iter(
        heading
            .iter()
            .map(|name| Cell::new(Tone::Strong, name.as_ref())),
    );
    let rows = || std::iter::once(&heading[..]).chain(rows.iter().map(AsRef::as_ref));
    let mut widths = vec![0; heading.len()];
    for row in rows() {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(render(cell).width());
        }
    }
    let mut text = String::new();
    for row in rows() {
        for (column, cell) in row.iter().enumerate() {
            let cell_text = render(cell);
            text.push_str(&printer.paint(cell.tone, cell_text));
            if column + 1 < widths.len() {
                let gap = widths[column] - cell_text.width() + 2;
                text.extend(std::iter::repeat_n(' ', gap));
            }
        }
        text.push('\n');
    }
    text
}

/// Formats one name and value per line, skipping absent values.
pub(crate) fn fields<'a>(
    printer: Printer,
    fields: impl IntoIterator<Item = (&'a str, Option<Cell>)>,
) -> String {
    let fields: Vec<_> = fields
        .into_iter()
        .filter_map(|(name, cell)| Some((name, cell?)))
        .collect();
    let width = fields.iter().map(|(name, _)| name.width()).max();
    let width = width.unwrap_or_default();
    let mut text = String::new();
    for (name, cell) in fields {
        let gap = width - name.width() + 2;
        let name = printer.paint(Tone::Strong, &printable(name));
        let value = printer.paint(cell.tone, render(&cell));
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name}{:gap$}{value}", "");
    }
    text
}

/// Like [`fields`], for a response's JSON fields. Nested ones are named `outer.inner`.
pub(crate) fn json_fields(printer: Printer, response: &impl serde::Serialize) -> String {
    let json = serde_json::to_value(response).unwrap_or_default();
    let mut lines = Vec::new();
    for (name, value) in json.as_object().into_iter().flatten() {
        match value.as_object() {
            Some(inner) => {
                lines.extend(inner.iter().map(|(key, it)| (format!("{name}.{key}"), it)));
            }
            None => lines.push((name.clone(), value)),
        }
    }
    let cells = lines.iter().map(|(name, value)| {
        (
            name.as_str(),
            Some(value.as_str().map_or_else(|| cell(value), cell)),
        )
    });
    fields(printer, cells)
}

fn render(cell: &Cell) -> &str {
    if cell.text.is_empty() {
        EMPTY
    } else {
        &cell.text
    }
}

pub(crate) fn enabled(is_enabled: bool) -> Cell {
    if is_enabled {
        Cell::new(Tone::Good, "yes")
    } else {
        Cell::new(Tone::Bad, "no")
    }
}
