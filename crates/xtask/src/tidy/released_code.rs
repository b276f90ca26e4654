//! Checks that only boundary files import `compat` and `legacy` modules.
//!
//! Those modules serve released formats and Rust signatures. They may import each other, and any
//! file may re-export them with `pub use`, which keeps a released path working.

use super::source::{Source, tokenize};
use super::{Findings, Tree};

const MODULES: &[&str] = &["compat", "legacy"];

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
    "crates/pool/src/engine/resolver/launches.rs",
    "crates/pool/src/engine/resolver/lenders.rs",
    "crates/pool/src/engine/timers.rs",
    "crates/pool/src/engine/usage/activity.rs",
    "crates/pool/src/model/pace.rs",
    "crates/pool/src/parts/usage/mod.rs",
    "crates/server/src/handlers/jobs/launch/single.rs",
];

/// A dependency with its own `legacy` module.
const EXTERNAL: &str = "hyper_util";

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for source in &tree.sources {
        let mut parts = source.path.trim_end_matches(".rs").split('/');
        let is_exempt = source.is_test_file()
            || BOUNDARY.contains(&source.path.as_str())
            || parts.any(|part| MODULES.contains(&part));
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
            [name, next, ..] if MODULES.contains(&name) => {
                let is_import = match declaration {
                    Some(start) => {
                        !tokens[..start].ends_with(&["pub"]) && tokens[start + 1] != EXTERNAL
                    }
                    None => next == "::" && !before.ends_with(&[EXTERNAL, "::", "client", "::"]),
                };
                if is_import {
                    let message = format!("only a listed boundary file may import {name}");
                    findings.error(&source.path, Some(source.line_of(offset)), &message);
                }
            }
            _ => {}
        }
    }
}
