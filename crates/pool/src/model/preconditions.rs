//! The checks that precede storing a definition: its revision, and the limit on their number.

use crate::model::outcome::Refusal;

pub(crate) fn check_revision(expected: Option<u64>, revision: u64) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != revision => Err(Refusal::RevisionConflict { revision }),
        _ => Ok(()),
    }
}

pub(crate) fn check_count(known: bool, count: usize, most: usize) -> Result<(), Refusal> {
    if known || count < most {
        Ok(())
    } else {
        Err(Refusal::TooMany { most: most as u64 })
    }
}
