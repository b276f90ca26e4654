//! Checks that each rule cited in a comment, such as (S12), exists in `SEMANTICS.md`.

use std::collections::BTreeSet;

use super::{Findings, Tree};

const SEMANTICS: &str = "crates/pool/SEMANTICS.md";

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    let Some((_, semantics)) = tree.pages.iter().find(|(path, _)| path == SEMANTICS) else {
        return;
    };
    let numbered = semantics.lines().filter_map(|line| line.split_once(". "));
    let rules: BTreeSet<&str> = numbered.map(|(label, _)| label).filter(is_rule).collect();
    for source in &tree.sources {
        for (at, line) in source.text.lines().enumerate() {
            let comment = line.trim_start().strip_prefix("//").unwrap_or_default();
            let words = comment.split(|c: char| !c.is_alphanumeric());
            for word in words.filter(is_rule).filter(|word| !rules.contains(word)) {
                let message = format!("{word} is not a rule of {SEMANTICS}");
                findings.error(&source.path, Some(at + 1), &message);
            }
        }
    }
}

/// `S` and a number.
fn is_rule(word: &&str) -> bool {
    let number = word.strip_prefix('S').unwrap_or_default();
    !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
}
