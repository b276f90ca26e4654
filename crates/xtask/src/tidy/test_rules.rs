//! Checks that no test is ignored or sleeps.
//!
//! A fixed sleep is slow on a fast machine and flaky on a slow one, so tests poll a condition with a
//! deadline. Each harness listed in `waits.txt` may sleep in one place, its polling loop.

use super::tree::WAITS;
use super::{Findings, Tree};

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    let waits: Vec<&str> = tree.waits.iter().flat_map(|text| text.lines()).collect();
    let waits: Vec<&str> = waits
        .into_iter()
        .map(str::trim)
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
        .collect();
    for source in &tree.sources {
        for at in source.ignored_tests() {
            findings.error(&source.path, Some(source.line_of(at)), "ignored test");
        }
        let allowed = usize::from(waits.contains(&source.path.as_str()));
        for at in source.sleeps_in_tests().into_iter().skip(allowed) {
            let message = format!(
                "sleep in a test: wait for a condition with a deadline, in one place per \
                 harness that {WAITS} names"
            );
            findings.error(&source.path, Some(source.line_of(at)), &message);
        }
    }
    for wait in waits {
        let sleeps = tree.sources.iter().find(|source| source.path == wait);
        if sleeps.is_none_or(|source| source.sleeps_in_tests().is_empty()) {
            findings.error(
                WAITS,
                None,
                &format!("{wait} does not sleep: take it off the list"),
            );
        }
    }
}
