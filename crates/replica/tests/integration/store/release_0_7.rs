//! A data directory that release 0.7.0 left when it was killed opens with the same state and encodes
//! to the same bytes. `tests/fixtures/release-0.7.0/README.md` describes the fixture.

use super::released_data::{Release, apply_and_restart, copy_release, variants};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::{JobStatus, Reason};
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.7.0",
    format: 7,
    digest: 0x2e7e_788c_5860_8f78,
    applied: 339,
    assert_scenario,
};

/// The kill left one acknowledged entry beyond the stored commit index.
const LAST_INDEX: u64 = 340;

// The variant indexes that format 7 adds.
const ROW_KINDS: Range<u32> = 90..101;
const COMMAND_KINDS: Range<u32> = 65..68;
const ATTRIBUTE_KINDS: Range<u32> = 43..58;

/// `WaitingSince`, `Step` and `InheritedTargets`, which only stored jobs have.
const STORED_ATTRIBUTES: [u32; 3] = [44, 56, 57];

const ABORTED_JOBS: [(&str, Reason); 8] = [
    ("no-worker", Reason::NoWorker),
    ("offline-worker", Reason::NoWorker),
    ("delayed-no-worker", Reason::NoWorker),
    ("lost", Reason::WorkerLost),
    ("restarted", Reason::WorkerLost),
    ("crashed", Reason::WorkerLost),
    ("replaced", Reason::Cancelled),
    ("debounced", Reason::Cancelled),
];

fn assert_scenario(state: &ClusterState, prefix: &str) {
    for (name, reason) in ABORTED_JOBS {
        let status = state.job_status(&format!("{prefix}-{name}"));
        assert_eq!(status, Some(JobStatus::Aborted { reason }), "{name}");
    }
    assert_workers(state, prefix);
    assert_dedup_keys(state, prefix);
    assert_workflows(state, prefix);
    assert_triggers(state, prefix);
    assert_reused_ids(state, prefix);
    assert_charges(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_workers(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let status = |name: &str| state.job_status(&id(name)).unwrap();

    // A worker without a filter runs a job of an event that another worker lists (S184).
    assert_eq!(state.worker_events(&id("filtered")), [id("mail").into()]);
    assert!(state.worker_events(&id("unfiltered")).is_empty());
    for worker in ["filtered", "unfiltered"] {
        let job = state.job(&id(&format!("on-{worker}"))).unwrap();
        assert_eq!(job.worker, Some(&*id(worker)));
    }
    assert!(matches!(status("nested"), JobStatus::Active { .. }));

    // The eleventh interruption ends a job (S75).
    let interrupted = JobStatus::Complete { code: 143 };
    assert_eq!(status("interrupted-often"), interrupted);
    assert_eq!(status("interrupted"), JobStatus::Queued);
    assert_eq!(status("last-attempt"), JobStatus::Delayed);
}

fn assert_dedup_keys(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let number = |name: &str| state.job(&id(name)).unwrap().number;

    // The replacement has the place of the job that it replaced (S189).
    for (position, name) in (0..).zip(["replacement", "bystander", "superseding"]) {
        assert_eq!(state.position(&id(name)), Some(position), "{name}");
    }
    let superseding = state.superseded_by(number("superseded"));
    assert_eq!(superseding, Some(&*id("superseding")));
    let attributes = state.job_attributes(number("debouncing"));
    let is_wait = |attribute| matches!(attribute, &Attribute::WaitingSince(_));
    assert!(attributes.iter().any(is_wait));

    // The second tenant joined the first one's job (S101), which the third did not replace (S186).
    assert_eq!(state.event_queued(&id("shared")), 2);
    for name in ["key-acme", "key-core"] {
        assert_eq!(
            state.job_status(&id(name)),
            Some(JobStatus::Queued),
            "{name}"
        );
    }
}

fn assert_workflows(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let failed = state.job_status(&id("run-failed"));
    assert_eq!(failed, Some(JobStatus::Complete { code: 1 }));
    let run = state.job(&id("run-active")).unwrap().number;
    assert!(state.workflow_run(run).is_some());
    // Each step has a pool of its own, so two run although their event's `job` limit is 1 (S9).
    assert_eq!(state.held_by(&id("steps")).count(), 2);
}

fn assert_triggers(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    // The schedules of the first run fire again during the second.
    let counts = |event: &str| state.schedule_state(&id(event)).unwrap().counts;
    assert!(counts("tick").submitted > 0);
    assert!(counts("full").rejected > 0);
    assert_eq!(counts("full").submitted, 0);
    // Cancelling a notification reports its cases (S203).
    assert!(state.notification_state(&id("alert")).unwrap().reported > 0);
}

fn assert_reused_ids(state: &ClusterState, prefix: &str) {
    for name in ["failed", "kept", "removed"] {
        let status = state.job_status(&format!("{prefix}-reused-{name}"));
        assert_eq!(status, Some(JobStatus::Delayed), "{name}");
    }
    // The old jobs that are still retained were renamed (S98, S212).
    for (name, code) in [("failed", 1), ("kept", 0)] {
        let renamed = |number| state.job_status(&format!("{prefix}-reused-{name}:{number}"));
        let old = (0..20).find_map(renamed);
        assert_eq!(old, Some(JobStatus::Complete { code }), "{name}");
    }
}

fn assert_charges(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no month has ended since.
    let now = state.stamp().at;
    let quota = format!("{prefix}-budget");
    // A usage ID counts its highest total, for the tenant of its first charge (S162).
    for (tenant, tokens) in [("acme", 60), ("bolt", 0), ("core", 7)] {
        let usage = state.quota_usage(&quota, Some(tenant), now).unwrap();
        assert_eq!(usage.rates[0].used, tokens, "{tenant}");
    }
}

#[test]
fn snapshot_has_every_format_7_row_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    assert!(rows.is_superset(&ROW_KINDS.collect()), "{rows:?}");
}

#[test]
fn log_has_the_format_7_commands_and_attributes_and_encodes_to_the_same_bytes() {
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
    // That entry reruns a notification.
    let queued = |state: &ClusterState| state.event_queued("log-alert");
    assert_eq!(RELEASE.assert_replay(queued), [0, 0]);
    let directory = copy_release(RELEASE.version);
    let store = apply_and_restart(directory.path(), RELEASE.applied, Vec::new());
    assert_eq!(store.machine.shared().read(queued), 1);
}

#[test]
fn state_survives_a_rise_to_the_latest_format_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(FORMAT_LATEST);
}
