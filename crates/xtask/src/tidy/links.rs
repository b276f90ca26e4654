//! Checks that every relative link and anchor in the Markdown files resolves.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{Findings, Tree};

pub(super) fn check(root: &Path, tree: &Tree, findings: &mut Findings) {
    let pages = tree.pages.iter();
    let anchors: BTreeMap<&str, BTreeSet<String>> = pages
        .map(|(path, text)| (path.as_str(), anchors(text)))
        .collect();
    for (path, text) in &tree.pages {
        for (line, text) in prose_lines(text) {
            for link in links(&without_code(text)) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let reason = match resolve(path, file) {
                    None => "leaves the repository",
                    Some(target) if !root.join(&target).exists() => "no such file",
                    Some(target) => match anchors.get(target.as_str()) {
                        Some(known) if !anchor.is_empty() && !known.contains(anchor) => {
                            "no such heading"
                        }
                        _ => continue,
                    },
                };
                findings.error(path, Some(line), &format!("broken link {link}: {reason}"));
            }
        }
    }
}

/// The lines outside fenced code blocks, with their numbers.
fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_block = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !in_block && !is_fence
    })
}

fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect()
}

/// The relative targets of inline links, images and link definitions.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let definition = line.strip_prefix('[').and_then(|rest| {
        let (label, rest) = rest.split_once(']')?;
        rest.strip_prefix(": ").filter(|_| !label.starts_with('^'))
    });
    let starts = line.split("](").skip(1).chain(definition);
    starts
        .filter_map(|rest| rest.split([')', ' ']).next())
        .filter(|target| !target.contains(':'))
}

/// The target's path from the root, or `None` if it is outside the tree.
fn resolve(page: &str, target: &str) -> Option<String> {
    if target.is_empty() {
        return Some(page.to_owned());
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    if target.starts_with('/') {
        parts.clear();
    }
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            _ => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// The anchors that GitHub gives the headings. Repeated ones get `-1`, `-2` and so on.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(text).filter(|(_, line)| line.starts_with('#')) {
        let Some(title) = line.trim_start_matches('#').strip_prefix(' ') else {
            continue;
        };
        let mut slug = title.trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let mut anchor = slug.clone();
        for repeat in 1.. {
            if anchors.insert(anchor) {
                break;
            }
            anchor = format!("{slug}-{repeat}");
        }
    }
    anchors
}
