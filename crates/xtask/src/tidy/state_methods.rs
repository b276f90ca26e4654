//! Checks that only the listed files add methods to `ClusterState`.
//!
//! A method of `ClusterState` can reach the whole state, so all other work belongs to a type that borrows only
//! the parts it needs. `engine/views.rs` lists those types.

use super::source::tokenize;
use super::{Findings, Tree};

const CRATE: &str = "crates/pool/src/";

/// The directories that may have `impl ClusterState`, without their subdirectories.
const DIRECTORIES: &[&str] = &[
    // `apply`, snapshots, and the commands that start or end jobs.
    "engine",
    "engine/fleet",
    "engine/jobs",
    "engine/takes",
    "engine/triggers",
    // The released read methods.
    "",
    "explain/api",
    "query",
];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    for source in &tree.sources {
        let Some(path) = source.path.strip_prefix(CRATE) else {
            continue;
        };
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        if DIRECTORIES.contains(&directory) {
            continue;
        }
        for tokens in tokenize(&source.code).windows(3) {
            if let [(offset, "impl"), (_, "ClusterState"), (_, "{")] = tokens {
                let message = format!(
                    "{directory} must not add methods to ClusterState; use a type that borrows its parts"
                );
                findings.error(&source.path, Some(source.line_of(*offset)), &message);
            }
        }
    }
}
