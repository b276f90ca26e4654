//! A backup written by each release restores with the same state.
//! `tests/fixtures/backups/README.md` describes the fixtures.

use super::run;
use super::snapshots::start;
use fermata_pool::ClusterState;
use fermata_pool::outcome::JobStatus;
use fermata_replica::backup::{Rebuilt, restore};
use fermata_replica::store::Store;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Each release that has backups, and its format.
const RELEASES: [(&str, u32); 7] = [
    ("0.2.0", 2),
    ("0.3.0", 3),
    ("0.4.0", 4),
    ("0.5.0", 5),
    ("0.6.0", 6),
    ("0.7.0", 7),
    ("0.8.0", 8),
];

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

/// What the released binary reported when it restored its own backup.
fn report(version: &str) -> Value {
    let file = fixtures().join(format!("backups/{version}.json"));
    serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
}

fn restore_into(directory: &Path, version: &str) -> Rebuilt {
    let file = fixtures().join(format!("backups/{version}.backup"));
    // With an explicit index, this machine's clock may be behind the backup.
    let restoring = Box::pin(restore(&file, directory, 1, Some(0)));
    run(restoring).unwrap_or_else(|error| panic!("{version}: {error}"))
}

/// Checks what the generator added to the release's data directory.
fn assert_scenario(state: &ClusterState, version: &str) {
    let status = |name: &str| state.job_status(&format!("backup-{name}")).unwrap();
    let failed = JobStatus::Complete { code: 3 };
    assert_eq!(status("complete"), failed, "{version}");
    let is_active = matches!(status("active"), JobStatus::Active { attempt: 1, .. });
    assert!(is_active, "{version}");
    assert_eq!(status("delayed"), JobStatus::Delayed, "{version}");
    let queue = Vec::from_iter(state.queue("event:backup"));
    assert_eq!(queue, ["backup-first", "backup-second"], "{version}");

    let params = state.job("backup-first").unwrap().params.unwrap();
    assert_eq!(params, br#"{"account": 17}"#, "{version}");
    assert!(state.event("backup").is_some(), "{version}");
    // The time of the last entry, so that the window has not ended since.
    let window = state.window_usage("rate:backup", state.stamp().at);
    assert_eq!(window.map(|usage| usage.count), Some(2), "{version}");
}

#[test]
fn restore_reads_the_released_digest() {
    for (version, _) in RELEASES {
        let directory = TempDir::new().unwrap();
        let state = restore_into(directory.path(), version).state;
        let digest = format!("{:016x}", state.digest);
        assert_eq!(report(version)["source"]["digest"], digest, "{version}");
    }
}

#[test]
fn restored_directory_opens_with_the_released_format_and_contents() {
    for (version, format) in RELEASES {
        let directory = TempDir::new().unwrap();
        let rebuilt = restore_into(directory.path(), version);
        let mut store = Store::open(directory.path(), rebuilt.owner).unwrap();
        start(&mut store);
        store.machine.shared().read(|state| {
            assert_eq!(state.format(), format, "{version}");
            let jobs = state.job_counts();
            let waiting = jobs.delayed + jobs.queued + jobs.starting;
            let counts = json!({
                "waiting": waiting, "active": jobs.active, "finished": jobs.finished,
            });
            assert_eq!(counts, report(version)["jobs"], "{version}");
            assert_scenario(state, version);
            state.check_invariants().unwrap();
        });
    }
}

#[test]
fn every_release_since_0_2_has_a_backup() {
    for entry in std::fs::read_dir(fixtures()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let Some(version) = name.strip_prefix("release-") else {
            continue;
        };
        let has_backup = RELEASES.iter().any(|&(listed, _)| listed == version);
        assert!(has_backup || version == "0.1.0", "{version} has no backup");
    }
}
