//! A data directory written by release 0.6.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.6.0/README.md` describes the fixture.

use super::released_data::{Release, variants};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::JobStatus;
use fermata_pool::refund::RefundCause;
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.6.0",
    format: 6,
    digest: 0x9eb6_97b6_ca37_2841,
    applied: 218,
    assert_scenario,
};

// The variant indexes that format 6 adds.
const ROW_KINDS: Range<u32> = 80..90;
const COMMAND_KINDS: Range<u32> = 62..65;
const ATTRIBUTE_KINDS: Range<u32> = 36..43;

// Those that only the hex fixtures have.
const LANE_MIGRATION: u32 = 80;
const ADOPTIONS: u32 = 89;
const KEEP_BUDGETS: u32 = 37;
/// No command has this attribute, only stored jobs.
const REPLACED_BY: u32 = 41;

const ACTIVE_JOBS: [&str; 13] = [
    "refunded",
    "kept-urgent",
    "outer",
    "inner",
    "capped-outer",
    "capped-inner",
    "count-2",
    "count-5",
    "count-1",
    "mixed-0",
    "mixed-3",
    "flow-2",
    "light-running",
];

/// Jobs that wait under the rules of format 6. A later format may start or abort them.
const QUEUED_JOBS: [&str; 13] = [
    "kept-head",
    "kept-behind",
    "cleared-head",
    "sibling",
    "capped-innermost",
    "count-9",
    "elsewhere-9",
    "elsewhere-1",
    "mixed-1",
    "mixed-2",
    "flow-3",
    "heavy",
    "light-behind",
];

fn assert_scenario(state: &ClusterState, prefix: &str) {
    for name in ACTIVE_JOBS {
        let status = state.job_status(&format!("{prefix}-{name}")).unwrap();
        assert!(matches!(status, JobStatus::Active { .. }), "{name}");
    }
    if state.format() == RELEASE.format {
        assert_waiting_jobs(state, prefix);
    }
    assert_replacements(state, prefix);
    assert_controls(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_waiting_jobs(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    for name in QUEUED_JOBS {
        assert_eq!(
            state.job_status(&id(name)),
            Some(JobStatus::Queued),
            "{name}"
        );
    }
    // One of two slots is free, but `kept-head` keeps it from `kept-behind` (S93).
    let usage = state.quota_usage(&id("kept"), None, state.stamp().at);
    assert_eq!(usage.map(|it| (it.running, it.queued)), Some((1, 2)));
    // The worker has room for `light-behind`, but `heavy` has reserved it (S94).
    assert_eq!(state.held_by(&id("small")).count(), 1);
    // A permit that borrows a slot still counts toward its event's max (S182).
    assert_eq!(state.event_running(&id("capped")), 2);
}

fn assert_replacements(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let status = |name: &str| state.job_status(&id(name)).unwrap();

    for name in ["queued", "delayed"] {
        assert!(matches!(status(name), JobStatus::Aborted { .. }), "{name}");
    }
    assert!(matches!(status("running"), JobStatus::Active { .. }));
    // Their event allows three retries.
    for name in ["failed", "declined"] {
        assert_eq!(status(name), JobStatus::Complete { code: 1 }, "{name}");
    }
    for name in ["queued", "delayed", "running", "failed"] {
        let attributes = state.job_attributes(state.job(&id(name)).unwrap().number);
        let is_link = |attribute| matches!(attribute, &Attribute::ReplacedBy(_));
        assert!(attributes.iter().any(is_link), "{name}");
    }
    let queue = [
        "promoted",
        "after-running",
        "bystander",
        "after-queued",
        "after-delayed",
    ];
    for (position, name) in (0..).zip(queue) {
        assert_eq!(state.position(&id(name)), Some(position), "{name}");
    }
}

fn assert_controls(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no pause has ended since.
    let now = state.stamp().at;
    let pause = state.pause(&format!("cap:{prefix}-paused"), now).unwrap();
    assert_eq!(&*pause.note, "incident");

    let event = format!("{prefix}-sync");
    assert_eq!(state.pause(&format!("event:{event}"), now), None);
    assert_eq!(state.event_max(&event), Some(1));
    assert_eq!(state.event_results(&event).unwrap().recent.len(), 2);
    let worker = format!("{prefix}-dedicated");
    assert_eq!(state.worker_events(&worker), [event.into()]);
}

#[test]
fn snapshot_has_the_format_6_rows_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    let absent = Vec::from_iter(ROW_KINDS.filter(|kind| !rows.contains(kind)));
    assert_eq!(absent, [LANE_MIGRATION, ADOPTIONS]);
}

#[test]
fn log_has_the_format_6_commands_and_attributes_and_encodes_to_the_same_bytes() {
    let commands = RELEASE.reencode_log();
    let kinds = variants(&commands);
    for kind in COMMAND_KINDS {
        assert!(kinds.contains(&kind), "{kind}");
    }

    let mut found = BTreeSet::new();
    for command in commands {
        if let Command::With { attributes, .. } = command {
            found.extend(variants(attributes));
        }
    }
    let absent = Vec::from_iter(ATTRIBUTE_KINDS.filter(|kind| !found.contains(kind)));
    assert_eq!(absent, [KEEP_BUDGETS, REPLACED_BY]);
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let refunds = RELEASE.assert_replay(|state| state.refunds(RefundCause::Takeover));
    assert_eq!(refunds, [1, 2]);
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    RELEASE.assert_inspection();
}

#[test]
fn state_survives_a_rise_to_the_latest_format_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(FORMAT_LATEST);
}
