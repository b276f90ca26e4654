//! Checks test targets, ignored tests and sleeps.
//!
//! Each crate has one integration test target, because every target is linked separately. A test
//! may be ignored only for something that it needs, and `verify` still runs it.
//!
//! A fixed sleep is slow on a fast machine and flaky on a slow one, so tests poll a condition with a
//! deadline. Each harness listed in `waits.txt` may sleep in one place, its polling loop.

use super::tree::WAITS;
use super::{Findings, Tree};

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    check_targets(tree, findings);
    check_disabled_targets(tree, findings);
    for source in &tree.sources {
        for at in source.ignored_tests() {
            if !source.text[at..].starts_with("ignore = \"needs ") {
                let message = "ignored test: only #[ignore = \"needs …\"] is allowed";
                findings.error(&source.path, Some(source.line_of(at)), message);
            }
        }
    }
    check_sleeps(tree, findings);
}

fn check_targets(tree: &Tree, findings: &mut Findings) {
    for source in &tree.sources {
        let parts: Vec<&str> = source.path.split('/').collect();
        let (target, path) = match &parts[..] {
            ["crates", _, "tests", path @ ..] => ("integration", path),
            ["tests", "tests", path @ ..] => ("end_to_end", path),
            _ => continue,
        };
        if matches!(path, [_] | [_, "main.rs"]) && path[0] != target {
            let message = format!("extra test target: make it a module of tests/{target}");
            findings.error(&source.path, None, &message);
        }
    }
    for (path, text) in &tree.manifests {
        if let Some(at) = text.lines().position(|line| line.trim() == "[[test]]") {
            findings.error(path, Some(at + 1), "extra test target: remove [[test]]");
        }
    }
}

/// A crate without unit tests sets `test = false` to save a build, which would hide its first one.
fn check_disabled_targets(tree: &Tree, findings: &mut Findings) {
    for (path, text) in &tree.manifests {
        let Ok(manifest) = toml::from_str::<toml::Table>(text) else {
            continue;
        };
        let main_target = manifest.get("lib").or_else(|| manifest.get("bin")?.get(0));
        if main_target.and_then(|target| target.get("test")) != Some(&false.into()) {
            continue;
        }
        let directory = path.replace("Cargo.toml", "src/");
        for source in &tree.sources {
            if source.path.starts_with(&directory) && source.text.contains("test]") {
                let message = format!("unit tests never run: remove `test = false` from {path}");
                findings.error(&source.path, None, &message);
            }
        }
    }
}

fn check_sleeps(tree: &Tree, findings: &mut Findings) {
    let waits: Vec<&str> = tree.waits.iter().flat_map(|text| text.lines()).collect();
    let waits: Vec<&str> = waits
        .into_iter()
        .map(str::trim)
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
        .collect();
    for source in &tree.sources {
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
