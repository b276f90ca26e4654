//! A data directory written by release 0.4.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.4.0/README.md` describes the fixture.

use super::released_data::{Release, variants};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.4.0",
    format: 4,
    digest: 0xdd8b_5062_3ed0_e093,
    applied: 80,
    assert_scenario,
};

// The variant indexes that format 4 adds.
const ROW_KINDS: Range<u32> = 47..59;
const COMMAND_KINDS: Range<u32> = 51..55;
const ATTRIBUTE_KINDS: Range<u32> = 20..28;
/// This row exists only just after a rise from format 3, so only a hex fixture has it.
const TENANT_MIGRATION: u32 = 50;
/// Only stored jobs have this attribute.
const DISMISSED: u32 = 23;

fn assert_scenario(state: &ClusterState, prefix: &str) {
    assert_quotas(state, prefix);
    assert_jobs(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_quotas(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no window or backoff has ended since.
    let now = state.stamp().at;
    let parent = format!("{prefix}-parent");
    assert!(state.quota_children(&parent).eq([prefix]));
    assert_eq!(state.tenant_plan(prefix, "acme"), Some("gold"));

    // The isolated key's charge of 5,000 counts as 1,000 in the parent. The new billing month
    // starts from the history, which has all of it.
    for (quota, tokens) in [(parent.as_str(), 1_237), (prefix, 5_237)] {
        let usage = state.quota_usage(quota, None, now).unwrap();
        assert_eq!(usage.rates[0].used, tokens, "{quota}");
    }
    // A plan, an override, and a reset after an edit.
    for (tenant, tokens) in [
        ("acme", (7, 8_993)),
        ("bolt", (30, 3_970)),
        ("core", (0, 2_000)),
    ] {
        let rates = state.quota_usage(prefix, Some(tenant), now).unwrap().rates;
        assert_eq!((rates[0].used, rates[0].remaining), tokens, "{tenant}");
    }

    let scope = format!("cap:{prefix}");
    assert_eq!(state.override_of(&scope).unwrap().amount, Some(3));
    assert!(state.override_author(&scope).is_some());
    let throttled = format!("quota:{prefix}-permits/*/*/acme");
    assert!(state.backoff_until(&throttled, now).is_some());

    // The inner permit holds no slot. Two jobs and a take wait.
    let usage = state
        .quota_usage(&format!("{prefix}-permits"), None, now)
        .unwrap();
    assert_eq!((usage.running, usage.queued), (1, 3));
}

fn assert_jobs(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let status = |name: &str| state.job_status(&id(name)).unwrap();
    let number = |name: &str| state.job(&id(name)).unwrap().number;

    for name in ["early", "late", "outer", "inner"] {
        assert!(matches!(status(name), JobStatus::Active { .. }), "{name}");
    }
    for name in ["throttled", "expedited"] {
        assert_eq!(status(name), JobStatus::Queued, "{name}");
    }
    assert!(matches!(status("forced"), JobStatus::Aborted { .. }));

    let inner = state.job_attributes(number("inner"));
    assert!(inner.contains(&Attribute::Borrows(id("outer").into())));
    let failed = state.job_attributes(number("failed"));
    assert!(failed.contains(&Attribute::Dismissed));
}

#[test]
fn snapshot_has_the_format_4_rows_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    let expected: BTreeSet<u32> = ROW_KINDS.filter(|kind| *kind != TENANT_MIGRATION).collect();
    assert!(rows.is_superset(&expected), "{rows:?}");
}

#[test]
fn log_has_the_format_4_commands_and_attributes_and_encodes_to_the_same_bytes() {
    let commands = RELEASE.reencode_log();
    let kinds = variants(&commands);
    assert!(kinds.is_superset(&COMMAND_KINDS.collect()), "{kinds:?}");

    let mut found = BTreeSet::new();
    for command in commands {
        if let Command::With { attributes, .. } = command {
            found.extend(variants(attributes));
        }
    }
    let expected: BTreeSet<u32> = ATTRIBUTE_KINDS.filter(|kind| *kind != DISMISSED).collect();
    assert!(found.is_superset(&expected), "{found:?}");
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
