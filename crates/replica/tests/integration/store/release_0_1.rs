//! A data directory written by release 0.1.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.1.0/README.md` describes the fixture.

use super::open;
use super::released_data::{
    apply_and_restart, assert_inspection, copy_release, reencode_log, reencode_snapshot, variants,
};
use super::snapshots::start;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::outcome::JobStatus;

const VERSION: &str = "0.1.0";
// From `inspect.json`, the released binary's report.
const RELEASED_DIGEST: u64 = 0x42be_c8e9_6fca_850b;
const RELEASED_APPLIED: u64 = 47;

// Variant counts in format 1. Later formats only append variants.
const ROW_KINDS: u32 = 11;
const COMMAND_KINDS: u32 = 30;
const AUDIT_ACTIONS: u32 = 16;

const NOTE: &str = "\"a\" 'b' \\ \0\t\r\n\u{1b}\u{7f} e\u{301} é \u{1f980}\u{200d}\u{fe0f} \u{378}\u{e000}\u{10ffff}";
const ESCAPED_NOTE: &str = r#""\"a\" 'b' \\ \0\t\r\n\u{1b}\u{7f} e\u{301} é 🦀\u{200d}\u{fe0f} \u{378}\u{e000}\u{10ffff}""#;

/// Checks what one run of the generator's scenario left in the state.
fn assert_scenario(cluster_state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    // These jobs are named after their state or abort reason.
    let jobs = "delayed queued starting active complete rate_limited concurrency_limited \
        queue_full no_server server_lost start_timeout lease_expired cancelled event_missing \
        time_limit";
    for name in jobs.split(' ') {
        let state = match cluster_state.job_status(&id(name)) {
            Some(JobStatus::Delayed) => "delayed",
            Some(JobStatus::Queued) => "queued",
            Some(JobStatus::Starting { .. }) => "starting",
            Some(JobStatus::Active { .. }) => "active",
            Some(JobStatus::Complete { code: 0 }) => "complete",
            Some(JobStatus::Aborted { reason }) => reason.code(),
            other => panic!("{name}: {other:?}"),
        };
        assert_eq!(state, name);
    }
    let params = cluster_state.job(&id("delayed")).unwrap().params;
    assert_eq!(params.unwrap(), br#"{"account":17}"#);
    let queue: Vec<&str> = cluster_state.queue(&format!("cap:{prefix}-pool")).collect();
    assert_eq!(queue, [id("queued"), id("behind")]);

    for (name, style, count) in [
        ("fixed", Style::Fixed, 1),
        ("sliding", Style::Sliding, 1),
        ("bucket", Style::TokenBucket, 0),
    ] {
        let window = cluster_state
            .window(&format!("rate:{prefix}-{name}"), cluster_state.stamp().at)
            .unwrap();
        assert_eq!((window.settings.style, window.count), (style, count));
    }

    assert_eq!(
        &*cluster_state.event(&id("edited")).unwrap().definition.title,
        "Événement"
    );
    assert_eq!(
        &*cluster_state
            .category(&id("category"))
            .unwrap()
            .definition
            .title,
        "Catégorie"
    );
    assert_eq!(
        cluster_state
            .worker(&id("server"))
            .unwrap()
            .definition
            .max_jobs,
        Some(8)
    );
    assert!(cluster_state.event(&id("deleted")).is_none());
    assert!(cluster_state.category(&id("deleted")).is_none());
    assert!(cluster_state.worker(&id("deleted")).is_none());

    let scope = format!("cap:{prefix}-kept");
    let sizes = cluster_state.override_of(&scope).unwrap();
    assert_eq!(&*sizes.note, NOTE);
    let records = || cluster_state.audit(None).map(|(_, record)| record);
    let record = records().find(|record| *record.target == scope).unwrap();
    let expiry = sizes.expires_at.unwrap();
    assert_eq!(
        *record.change,
        format!("count 7, window_s 60, amount 2, expires_at {expiry}, note {ESCAPED_NOTE}")
    );
    let actions = variants(records().map(|record| record.action));
    assert_eq!(actions, (0..AUDIT_ACTIONS).collect());
    cluster_state.check_invariants().unwrap();
}

#[test]
fn the_snapshot_has_every_row_kind_and_encodes_to_the_same_bytes() {
    let directory = copy_release(VERSION);
    let rows = reencode_snapshot(&mut open(directory.path()));
    assert_eq!(rows, (0..ROW_KINDS).collect());
}

#[test]
fn the_log_has_every_command_kind_and_encodes_to_the_same_bytes() {
    let directory = copy_release(VERSION);
    let commands = variants(reencode_log(&mut open(directory.path())));
    assert_eq!(commands, (0..COMMAND_KINDS).collect());
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let directory = copy_release(VERSION);
    let mut store = open(directory.path());
    let state = store.machine.shared();
    state.read(|cluster_state| assert_scenario(cluster_state, "snapshot"));
    start(&mut store);
    state.read(|cluster_state| {
        assert_scenario(cluster_state, "log");
        assert_eq!(
            cluster_state.job_status("binary-queued"),
            Some(JobStatus::Queued)
        );
        assert_eq!(
            (cluster_state.format(), cluster_state.digest()),
            (1, RELEASED_DIGEST)
        );
    });
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    let directory = copy_release(VERSION);
    let last = RELEASED_APPLIED;
    assert_inspection(directory.path(), last, last, RELEASED_DIGEST);
}

#[test]
fn the_state_survives_a_rise_to_format_2_a_snapshot_and_a_restart() {
    let directory = copy_release(VERSION);
    let commands = vec![
        Command::RaiseFormat { to: 2 },
        // Adds a format 2 audit record to those of format 1.
        Command::DeleteOverride {
            scope: "cap:binary".into(),
        },
    ];
    let store = apply_and_restart(directory.path(), RELEASED_APPLIED, commands);
    store.machine.shared().read(|state| {
        assert_eq!(state.format(), 2);
        assert_eq!(state.override_of("cap:binary"), None);
        assert_scenario(state, "log");
    });
}
