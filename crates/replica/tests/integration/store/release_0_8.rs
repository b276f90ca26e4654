//! A data directory that release 0.8.0 left when it was killed opens with the same state and encodes
//! to the same bytes. `tests/fixtures/release-0.8.0/README.md` describes the fixture.

use super::released_data::{Release, apply_and_restart, copy_release, variants};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::value::JobValue;
use fermata_pool::workflow::StepId;
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.8.0",
    format: 8,
    digest: 0xd306_4ef4_fde3_22da,
    applied: 352,
    assert_scenario,
};

/// The kill left one acknowledged entry beyond the stored commit index.
const LAST_INDEX: u64 = 353;

// The variant indexes that format 8 adds.
const ROW_KINDS: Range<u32> = 101..115;
const COMMAND_KINDS: Range<u32> = 68..75;
const ATTRIBUTE_KINDS: Range<u32> = 58..77;

/// `EventPool`, `Outdated`, `FailedInStep`, `Child`, `FanOut`, `ChildCounts`, `FirstRun` and
/// `SubmittedBy`, which only stored jobs have.
const STORED_ATTRIBUTES: [u32; 8] = [60, 65, 66, 71, 72, 73, 75, 76];

const fn aborted(reason: Reason) -> JobStatus {
    JobStatus::Aborted { reason }
}

const STATUSES: [(&str, JobStatus); 18] = [
    // Only a drain requeues the jobs of a lost worker, and not those that declined a retry (S217).
    ("lost", aborted(Reason::WorkerLost)),
    ("overdue", aborted(Reason::TimeLimit)),
    ("crashed", aborted(Reason::WorkerLost)),
    ("suspect", JobStatus::Delayed),
    ("killed", JobStatus::Queued),
    ("declined", aborted(Reason::WorkerLost)),
    // An attempt that was told to stop does not succeed (S54).
    ("late", JobStatus::Delayed),
    ("cancelled", aborted(Reason::Cancelled)),
    ("unreceived", JobStatus::Queued),
    ("busy", JobStatus::Queued),
    ("waiting", JobStatus::Queued),
    ("foreign", JobStatus::Queued),
    ("key-acme", JobStatus::Queued),
    ("key-bolt", JobStatus::Queued),
    ("chosen", JobStatus::Complete { code: 0 }),
    ("parent", JobStatus::Complete { code: 1 }),
    ("run-failed", JobStatus::Complete { code: 1 }),
    ("run-overdue", aborted(Reason::TimeLimit)),
];

fn assert_scenario(state: &ClusterState, prefix: &str) {
    for (name, expected) in STATUSES {
        let status = state.job_status(&format!("{prefix}-{name}"));
        assert_eq!(status, Some(expected), "{name}");
    }
    // Unlike the chosen ID, it was not held beyond `retention_s` (S220).
    assert_eq!(state.job_status(&format!("{prefix}-generated")), None);
    assert_workers(state, prefix);
    assert_values(state, prefix);
    assert_children(state, prefix);
    assert_declarations(state, prefix);
    assert_charges(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_workers(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    assert!(state.requeues_if_lost(&id("draining")));
    assert_eq!(state.worker(&id("busy")).unwrap().room(), 0);
    assert!(state.is_dedicated(&id("dedicated")));
    assert!(!state.is_dedicated(&id("released")));

    assert!(state.is_isolated(&id("isolated")));
    let own = state.job(&id("own")).unwrap();
    assert_eq!(own.worker, Some(&*id("isolated")));
    // A key that is confined only to tenants reads everything (S230).
    let reads_bound = |name| state.reads_bound(&state.key(&id(name)).unwrap().key);
    assert_eq!(["submitter", "confined"].map(reads_bound), [true, false]);
}

fn assert_values(state: &ClusterState, prefix: &str) {
    let number = |name: &str| state.job(&format!("{prefix}-{name}")).unwrap().number;
    let value = |name| state.job_value(number(name)).cloned();
    assert_eq!(value("previous"), Some(JobValue::Error("not JSON".into())));
    assert_eq!([value("late"), value("cancelled")], [None, None]);

    let run = number("run-failed");
    let first = state.step_output(StepId::new(run, 0)).unwrap();
    assert_eq!(first.value, Some(JobValue::Json("7".into())));
}

fn assert_children(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let counts = |job| {
        let counts = state.child_counts(job).unwrap();
        (counts.total, counts.succeeded, counts.failed)
    };
    assert_eq!(counts(state.job(&id("parent")).unwrap().number), (2, 1, 1));
    assert_eq!(
        counts(state.job(&id("delaying")).unwrap().number),
        (1, 0, 0)
    );

    // The rerun has both children, and runs only the one that failed (S243).
    let running = Vec::from_iter(state.held_by(&id("child")));
    assert_eq!(running.len(), 1);
    let rerun = state.parent_of(running[0].number).unwrap();
    assert_eq!(counts(rerun), (2, 1, 0));
    let first = state.children(rerun, 0).unwrap().next().unwrap();
    let value = JobValue::Json("[17,42]".into());
    assert_eq!(first.child.end().unwrap().value, Some(value));
}

fn assert_declarations(state: &ClusterState, prefix: &str) {
    let task = state.event_declarations(&format!("{prefix}-task")).unwrap();
    assert!(task.owns("retries"));
    let quota = format!("{prefix}-budget");
    assert!(state.declarations(&quota).owns("max"));
    assert_eq!(state.quota(&quota).unwrap().definition.inheritance.len(), 1);
}

fn assert_charges(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no month has ended since.
    let now = state.stamp().at;
    let quota = format!("{prefix}-budget");
    // A usage ID counts for each tenant (S223), and a repeated charge once (S220).
    for (tenant, tokens) in [("acme", 30), ("bolt", 60), ("core", 7)] {
        let usage = state.quota_usage(&quota, Some(tenant), now).unwrap();
        assert_eq!(usage.rates[0].used, tokens, "{tenant}");
    }
}

#[test]
fn snapshot_has_every_format_8_row_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    assert!(rows.is_superset(&ROW_KINDS.collect()), "{rows:?}");
}

#[test]
fn log_has_the_format_8_commands_and_attributes_and_encodes_to_the_same_bytes() {
    let commands = RELEASE.reencode_log();
    let kinds = variants(&commands);
    assert!(kinds.is_superset(&COMMAND_KINDS.collect()), "{kinds:?}");

    let mut found = BTreeSet::new();
    for command in commands {
        if let Command::With { attributes, .. } = command {
            found.extend(variants(attributes));
        }
    }
    let absent = Vec::from_iter(ATTRIBUTE_KINDS.filter(|kind| !found.contains(kind)));
    assert_eq!(absent, STORED_ATTRIBUTES);
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let has_second_run = RELEASE.assert_replay(|state| state.event("log-tick").is_some());
    assert_eq!(has_second_run, [false, true]);
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    RELEASE.assert_inspection_ending_at(LAST_INDEX);
}

#[test]
fn entry_beyond_the_stored_commit_index_is_kept() {
    // That entry edits the scheduled event.
    let revision = |state: &ClusterState| state.event("log-tick").map(|event| event.revision);
    assert_eq!(RELEASE.assert_replay(revision), [None, Some(5)]);
    let directory = copy_release(RELEASE.version);
    let store = apply_and_restart(directory.path(), RELEASE.applied, Vec::new());
    assert_eq!(store.machine.shared().read(revision), Some(6));
}

#[test]
fn state_survives_a_rise_to_the_latest_format_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(FORMAT_LATEST);
}
