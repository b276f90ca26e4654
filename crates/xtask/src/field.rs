//! Checks `tests/FIELD.md`, which maps failures seen in other systems to regression tests.
//!
//! Every row needs a test that exists and cites the row in its doc comment.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The table.
const TABLE: &str = "tests/FIELD.md";
/// A tree with this file must have the table.
const END_TO_END: &str = "tests/Cargo.toml";
/// The assigned row numbers.
const ROWS: [u8; 29] = [
    1, 2, 4, 5, 6, 7, 9, 10, 12, 14, 15, 17, 18, 19, 21, 22, 23, 24, 25, 27, 28, 29, 31, 32, 33,
    35, 36, 38, 39,
];

/// Returns `(path, line, message)` for each error in the table.
pub(crate) fn errors(root: &Path) -> Vec<(String, Option<usize>, String)> {
    let table = match fs::read_to_string(root.join(TABLE)) {
        Ok(table) => table,
        Err(_) if !root.join(END_TO_END).exists() => return Vec::new(),
        Err(error) => return vec![(TABLE.to_owned(), None, error.to_string())],
    };
    let mut errors = Vec::new();
    let mut tested = BTreeSet::new();
    for (at, line) in table.lines().enumerate() {
        let Some(row) = line.strip_prefix("| F") else {
            continue;
        };
        let at = Some(at + 1);
        match parse_row(row) {
            Some((row, path, test)) => {
                tested.insert(row.to_owned());
                if let Err(message) = check_test(root, row, path, test) {
                    errors.push((TABLE.to_owned(), at, message));
                }
            }
            None => {
                let message = "expected | row | failure | `file` | `test` |";
                errors.push((TABLE.to_owned(), at, message.to_owned()));
            }
        }
    }
    let known: BTreeSet<String> = ROWS.iter().map(|row| format!("{row:02}")).collect();
    for row in known.difference(&tested) {
        errors.push((TABLE.to_owned(), None, format!("F{row} has no test")));
    }
    for row in tested.difference(&known) {
        errors.push((TABLE.to_owned(), None, format!("there is no row F{row}")));
    }
    errors
}

/// Parses the row number, file and test from the text after the leading `F`.
fn parse_row(line: &str) -> Option<(&str, &str, &str)> {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let [row, _, path, test, ""] = cells.as_slice() else {
        return None;
    };
    Some((row, unquoted(path)?, unquoted(test)?))
}

fn unquoted(cell: &str) -> Option<&str> {
    cell.strip_prefix('`')?.strip_suffix('`')
}

/// Fails unless the file has the test, and its doc comment names the row.
fn check_test(root: &Path, row: &str, path: &str, test: &str) -> Result<(), String> {
    let text = fs::read_to_string(root.join(path)).map_err(|error| format!("{path}: {error}"))?;
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let is_signature = |line: &&str| {
        let line = line.strip_prefix("async ").unwrap_or(line);
        let name = line.strip_prefix("fn ").and_then(|it| it.split('(').next());
        name == Some(test)
    };
    let at = lines.iter().position(is_signature);
    let at = at.ok_or_else(|| format!("{path} has no test {test}"))?;
    let above = lines[..at].iter().rev();
    let above = above.take_while(|line| line.starts_with("///") || line.starts_with("#["));
    let (mut is_test, mut is_named) = (false, false);
    for line in above {
        is_test |= line.starts_with("#[test") || line.starts_with("#[tokio::test");
        is_named |= line.starts_with("///") && has_word(line, &format!("F{row}"));
    }
    match (is_test, is_named) {
        (false, _) => Err(format!("{test} in {path} is not a test")),
        (_, false) => Err(format!("{test} in {path} does not name F{row}")),
        _ => Ok(()),
    }
}

fn has_word(line: &str, word: &str) -> bool {
    let mut words = line.split(|c: char| !c.is_alphanumeric());
    words.any(|it| it == word)
}
