//! A data directory written by release 0.5.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.5.0/README.md` describes the fixture.

use super::released_data::{Release, variants};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.5.0",
    format: 5,
    digest: 0xc9ed_1f15_a120_6d75,
    applied: 99,
    assert_scenario,
};

// The variant indexes that format 5 adds.
const ROW_KINDS: Range<u32> = 59..80;
const COMMAND_KINDS: Range<u32> = 55..62;
const ATTRIBUTE_KINDS: Range<u32> = 28..36;

// Those that only the hex fixtures have.
/// `BatchPace`, `DormantQueue`, `DormantUntil` and `LedgerMigration`.
const ABSENT_ROWS: [u32; 4] = [63, 64, 65, 73];
const PREPARE_EDIT: u32 = 57;
const NAMES_HOLDER: u32 = 28;

fn assert_scenario(state: &ClusterState, prefix: &str) {
    assert_quotas(state, prefix);
    assert_jobs(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_quotas(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no window has ended since.
    let now = state.stamp().at;
    let usage = |suffix: &str, tenant| {
        let quota = format!("{prefix}{suffix}");
        state.quota_usage(&quota, tenant, now).unwrap()
    };
    assert_eq!(state.tenant_plan(prefix, "acme"), Some("gold"));
    // A plan, a credit, a reset, two denials, and usage that arrived later.
    for (tenant, tokens) in [
        ("acme", (10, 8_990)),
        ("bolt", (30, 1_470)),
        ("core", (0, 1_000)),
        ("dune", (600, 400)),
        ("fern", (50, 950)),
    ] {
        let rates = usage("", Some(tenant)).rates;
        assert_eq!((rates[0].used, rates[0].remaining), tokens, "{tenant}");
    }

    // The override of the second rate was cleared.
    let rates = usage("-overridden", None).rates;
    assert_eq!((rates[0].remaining, rates[1].remaining), (50, 100));

    // The inner permit holds no slot.
    let child = usage("-child", None);
    assert_eq!((child.running, child.queued), (1, 4));
    assert_eq!(usage("-takes", None).queued, 1);
}

fn assert_jobs(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let status = |name: &str| state.job_status(&id(name)).unwrap();

    for name in ["reserved", "outer", "inner", "mixed-0"] {
        assert!(matches!(status(name), JobStatus::Active { .. }), "{name}");
    }
    for name in ["acme-1", "acme-2", "bolt-1", "core-1"] {
        assert_eq!(status(name), JobStatus::Queued, "{name}");
    }
    let mixed = ["mixed-1", "mixed-2", "mixed-3", "mixed-4", "mixed-5"].into_iter();
    let started = Vec::from_iter(mixed.filter(|name| status(name) != JobStatus::Queued));
    if state.format() == RELEASE.format {
        assert_eq!(started, [""; 0]);
    } else {
        // In their own lanes, they no longer wait for the key of the first (S169).
        assert_eq!(started, ["mixed-2", "mixed-5"]);
        assert!(started.iter().all(|name| !status(name).is_final()));
    }

    let inner = state.job_attributes(state.job(&id("inner")).unwrap().number);
    assert!(inner.contains(&Attribute::Borrows(id("outer").into())));
}

#[test]
fn snapshot_has_the_format_5_rows_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    let absent = Vec::from_iter(ROW_KINDS.filter(|kind| !rows.contains(kind)));
    assert_eq!(absent, ABSENT_ROWS);
}

#[test]
fn log_has_the_format_5_commands_and_attributes_and_encodes_to_the_same_bytes() {
    let commands = RELEASE.reencode_log();
    let kinds = variants(&commands);
    let absent = Vec::from_iter(COMMAND_KINDS.filter(|kind| !kinds.contains(kind)));
    assert_eq!(absent, [PREPARE_EDIT]);

    let mut found = BTreeSet::new();
    for command in commands {
        if let Command::With { attributes, .. } = command {
            found.extend(variants(attributes));
        }
    }
    let absent = Vec::from_iter(ATTRIBUTE_KINDS.filter(|kind| !found.contains(kind)));
    assert_eq!(absent, [NAMES_HOLDER]);
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    RELEASE.assert_replay(|_| ());
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    RELEASE.assert_inspection();
}

#[test]
fn state_survives_a_rise_to_the_latest_format_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(FORMAT_LATEST);
}
