//! The error of a parent or run that failed because of a child or step (S208, S242). Part of the format.
//!
//! One level reads `2 of 9 children failed: CAUSE` or `step sync failed: CAUSE`. A prefix for each further level would
//! push the cause out of the line, and give each depth its own group (S127). So those read `CAUSE (in 2 of 9 children)`
//! or `CAUSE (in step sync)`, which replaces what the levels below have added.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::children::ChildCounts;
use super::failure::{LINE_BYTES_MAX, is_message};
use super::format::Features;
use super::validation::truncate;

/// Leaves room for the largest counts, so that they do not change where a long cause is cut, and with that its group.
const CAUSE_BYTES_MAX: usize = 160;

/// What failed.
#[derive(Clone, Copy)]
pub(crate) enum Summary<'a> {
    Children(ChildCounts),
    Step(&'a str),
}

impl Summary<'_> {
    /// The job's error, given that of its child or step.
    pub(crate) fn line(self, error: &str, features: Features) -> String {
        let place = match self {
            Self::Children(counts) => {
                let [failed, total] = [counts.failed, counts.total].map(with_comma);
                format!("{failed} of {total} children")
            }
            Self::Step(node) => format!("step {node}"),
        };
        let Some((cause, below)) = split(error).filter(|_| features.names_innermost_cause()) else {
            return format!("{place} failed: {error}");
        };
        // The search for a description's error would pass over a line that begins with this cause.
        if !is_message(cause) {
            return format!("{place} failed: {cause}");
        }
        let place = match self {
            Self::Step(_) if below.ends_with(" children") => format!("{below} of {place}"),
            _ => place,
        };
        let cause = truncate(cause, CAUSE_BYTES_MAX);
        let room = LINE_BYTES_MAX - cause.len() - " (in )".len();
        format!("{cause} (in {})", truncate(&place, room))
    }
}

/// The cause and the place of an error that is itself a summary.
fn split(error: &str) -> Option<(&str, &str)> {
    let nested = error
        .strip_suffix(')')
        .and_then(|it| it.rsplit_once(" (in "));
    let direct = error.split_once(" failed: ");
    let direct = direct.map(|(place, cause)| (cause, place));
    let mut readings = nested.into_iter().chain(direct);
    readings.find(|(_, place)| is_place(place))
}

fn is_place(text: &str) -> bool {
    let is_count = |word: &str| word.starts_with(|it: char| it.is_ascii_digit());
    match Vec::from_iter(text.split(' '))[..] {
        ["step", _] => true,
        [failed, "of", total, "children", ..] => is_count(failed) && is_count(total),
        _ => false,
    }
}

/// Formats a count of children, which is below a million.
fn with_comma(count: u32) -> String {
    match count / 1_000 {
        0 => count.to_string(),
        thousands => format!("{thousands},{:03}", count % 1_000),
    }
}
