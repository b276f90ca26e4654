//! Checks top-level directories and file names.

use super::{Findings, Tree};

const TOP_DIRECTORIES: &[&str] = &["clients", "crates", "deploy", "docs", "scripts", "tests"];

/// Names that do not describe their contents.
const VAGUE_NAMES: &[&str] = &["util", "utils", "helper", "helpers", "common", "misc"];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for directory in &tree.top_directories {
        if !TOP_DIRECTORIES.contains(&directory.as_str()) {
            let allowed = TOP_DIRECTORIES.join(", ");
            findings.error(
                directory,
                None,
                &format!("unknown top-level directory; allowed: {allowed}"),
            );
        }
    }
    for path in &tree.paths {
        let stems = path
            .split('/')
            .map(|part| part.split('.').next().unwrap_or(part));
        if let Some(stem) = stems.into_iter().find(|stem| VAGUE_NAMES.contains(stem)) {
            findings.error(
                path,
                None,
                &format!("{stem:?} is too vague: name it after its contents"),
            );
        }
    }
}
