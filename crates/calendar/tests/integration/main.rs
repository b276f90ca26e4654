//! Tests of the calendar's public API.
//!
//! `data/boundaries_sample.csv` holds expected values. `data/root` has zone files of release 2025b,
//! so the tests do not depend on the host's. They state no release, or the built-in zones would replace them.

#![expect(clippy::expect_used, reason = "a panic fails the test")]

mod brute_force;
mod periods;
mod reference_values;
mod schedules;
mod sources;

use std::fs;
use std::path::{Path, PathBuf};

/// The zones of the test data whose rules have changed since 2025b.
const CHANGED: [&str; 4] = [
    "Africa/Casablanca",
    "Africa/El_Aaiun",
    "America/Havana",
    "Asia/Tehran",
];

/// The root of a file system with the zone files.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/root")
}

/// The names of all zones that have a file below [`root`], sorted.
fn zone_names() -> Vec<String> {
    let directory = root().join("usr/share/zoneinfo");
    let mut names = Vec::new();
    let mut pending = vec![directory.clone()];
    while let Some(parent) = pending.pop() {
        for entry in fs::read_dir(parent).expect("the zone directory") {
            let path = entry.expect("a directory entry").path();
            let name = path
                .strip_prefix(&directory)
                .expect("a path in the zone directory");
            if path.is_dir() {
                pending.push(path);
            } else {
                names.push(name.to_str().expect("a name in UTF-8").to_owned());
            }
        }
    }
    names.sort();
    names
}
