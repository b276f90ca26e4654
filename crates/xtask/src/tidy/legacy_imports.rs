//! Checks that only boundary files import `legacy` modules.
//!
//! Those modules replay the logs of released formats. They may import each other.

use super::source::{Source, tokenize};
use super::{Findings, Tree};

const MODULE: &str = "legacy";

/// The files that convert between released and current forms.
const BOUNDARY: &[&str] = &[
    "crates/pool/src/engine/apply.rs",
    "crates/pool/src/engine/audit/mod.rs",
    "crates/pool/src/engine/ledger/adoptions.rs",
    "crates/pool/src/engine/ledger/mod.rs",
    "crates/pool/src/engine/ledger/resets.rs",
    "crates/pool/src/engine/quotas/edit/change.rs",
    "crates/pool/src/engine/quotas/edit/plans.rs",
    "crates/pool/src/engine/quotas/edit/steps.rs",
    "crates/pool/src/engine/quotas/settlement.rs",
    "crates/pool/src/engine/resolver/submissions.rs",
    "crates/pool/src/engine/resolver/lenders.rs",
    "crates/pool/src/engine/timers.rs",
    "crates/pool/src/engine/usage/activity.rs",
    "crates/pool/src/model/pace.rs",
    "crates/pool/src/parts/usage/mod.rs",
];

/// A dependency with its own `legacy` module.
const EXTERNAL: &str = "hyper_util";

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for source in &tree.sources {
        let mut parts = source.path.trim_end_matches(".rs").split('/');
        let is_exempt = source.is_test_file()
            || BOUNDARY.contains(&source.path.as_str())
            || parts.any(|part| part == MODULE);
        if !is_exempt {
            check_file(source, findings);
        }
    }
}

fn check_file(source: &Source, findings: &mut Findings) {
    let (offsets, tokens): (Vec<usize>, Vec<&str>) = tokenize(&source.code).into_iter().unzip();
    // The position of the `use` keyword, while inside its declaration.
    let mut declaration = None;
    for (at, offset) in offsets.into_iter().enumerate() {
        let (before, after) = tokens.split_at(at);
        match *after {
            ["use", next, ..] if next != "<" => declaration = Some(at),
            [";", ..] => declaration = None,
            [MODULE, next, ..] => {
                let is_import = match declaration {
                    Some(start) => tokens[start + 1] != EXTERNAL,
                    None => next == "::" && !before.ends_with(&[EXTERNAL, "::", "client", "::"]),
                };
                if is_import {
                    let message = format!("only a listed boundary file may import {MODULE}");
                    findings.error(&source.path, Some(source.line_of(offset)), &message);
                }
            }
            _ => {}
        }
    }
}
