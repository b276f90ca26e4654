//! A log gives the same state, whether it is applied in full or on top of a snapshot (S37).

use crate::cases::{CaseLog, replay_all};
use crate::quotas::harness::{Cluster, FORMATS, Formats, LATEST, bucket, costs, event, job, slots};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Override};
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use fermata_pool::limits::{COUNT_MAX, JobLimit, Style};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::{Report, Throttle};
use fermata_pool::snapshot::{Restore, RestoreError, Row};
use std::hash::{DefaultHasher, Hasher};

/// The logs of all cases, and logs with attributes on every format that has them.
fn all_logs() -> Vec<CaseLog> {
    let mut logs = replay_all();
    for formats in FORMATS {
        logs.push(attribute_log(formats, formats));
    }
    logs.push(attribute_log(FORMATS[0], LATEST));
    logs
}

fn logs() -> Vec<(String, Vec<Entry>)> {
    let logs = all_logs().into_iter();
    logs.map(|log| (log.label, log.entries)).collect()
}

/// A log that uses the attributes of submissions, completions, events and overrides, which the cases
/// cannot express. It does so twice, on the formats `first` and then `second`.
fn attribute_log(first: Formats, second: Formats) -> CaseLog {
    let mut cluster = Cluster::recording(first);
    for (round, formats) in [("a", first), ("b", second)] {
        cluster.upgrade(formats);
        let mut limits = slots(JobLimit {
            amount: 1,
            ..JobLimit::default()
        });
        limits.push(bucket(round, 100, 60, Style::Sliding));
        let window = format!("rate:{round}");
        let mut commands = Vec::from(["shared", round].map(|id| Command::PutEventWith {
            event: event(id, limits.clone()),
            if_revision: None,
            inherit_rates: false,
        }));
        for (number, tenant) in [(0, "x"), (1, "x"), (2, "y")] {
            let request = job(&format!("{round}{number}")).of(round).tenant(tenant);
            commands.push(request.cost(&window, 30).traced_submission());
        }
        commands.push(Command::PutLargeOverride {
            scope: window.as_str().into(),
            sizes: Override {
                count: Some(u32::MAX),
                ..Override::default()
            },
            count: COUNT_MAX,
        });
        for command in commands {
            let outcome = cluster.apply(command);
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
        let report = Report {
            costs: costs(&window, 40),
            throttle: Some(Throttle {
                retry_after_s: 5,
                window: None,
            }),
        };
        cluster.finish(&format!("{round}0"), report);
        cluster.tick();
    }
    CaseLog {
        label: format!("attributes on {first:?}, then {second:?}"),
        format: second.state,
        formats: second.state..=second.state,
        entries: cluster.log.expect("a recording cluster"),
    }
}

/// Serializes and deserializes a row.
fn round_trip(row: &Row<'_>) -> Row<'static> {
    let text = serde_json::to_string(row).expect("rows can be written");
    serde_json::from_str(&text).expect("rows can be read")
}

/// Applies a log and starts a snapshot after `snapshot_at` entries, scanning `rows_max` rows
/// between later entries.
fn walk_while_applying(
    log: &[Entry],
    snapshot_at: usize,
    rows_max: usize,
) -> (ClusterState, Vec<Row<'static>>) {
    let mut state = ClusterState::new();
    let mut rows = Vec::new();
    let mut walking = false;
    for (at, entry) in log.iter().enumerate() {
        if at == snapshot_at {
            state.begin_walk().expect("no snapshot in progress");
            walking = true;
        }
        if walking {
            walking = state.walk(rows_max, &mut |row| rows.push(round_trip(row)));
        }
        state.apply(at as u64 + 1, entry);
    }
    while walking {
        walking = state.walk(rows_max, &mut |row| rows.push(round_trip(row)));
    }
    (state, rows)
}

fn restore(rows: &[Row<'static>]) -> Result<ClusterState, RestoreError> {
    let mut restore = Restore::default();
    rows.iter().try_for_each(|row| restore.push(row.clone()))?;
    restore.finish()
}

#[test]
fn any_snapshot_plus_log_gives_the_same_state() {
    for case in all_logs() {
        let (name, log) = (case.label, case.entries);
        // This test is quadratic, so the formats of a case share its snapshot positions.
        let first = (case.format - case.formats.start()) as usize;
        for snapshot_at in (first..log.len()).step_by(case.formats.count()) {
            let rows_max = 1 + snapshot_at % 7;
            let (live, rows) = walk_while_applying(&log, snapshot_at, rows_max);
            let mut restored = restore(&rows).unwrap_or_else(|error| {
                panic!("{name}: the snapshot after {snapshot_at} entries: {error}")
            });
            for (at, entry) in log.iter().enumerate().skip(snapshot_at) {
                restored.apply(at as u64 + 1, entry);
            }
            assert_eq!(
                restored.digest(),
                live.digest(),
                "{name} after {snapshot_at} entries"
            );
            assert_eq!(
                restored.next_deadline(),
                live.next_deadline(),
                "{name}, {snapshot_at}"
            );
            restored.check_invariants().expect("a consistent state");
        }
    }
}

#[test]
fn outcomes_are_the_same_after_a_restore() {
    for (name, log) in logs() {
        let snapshot_at = log.len() / 2;
        let (_, rows) = walk_while_applying(&log, snapshot_at, 100);
        let mut restored = restore(&rows).expect("a complete snapshot");
        let mut live = ClusterState::new();
        for (at, entry) in log.iter().enumerate() {
            let applied = live.apply(at as u64 + 1, entry);
            if at >= snapshot_at {
                assert_eq!(
                    restored.apply(at as u64 + 1, entry),
                    applied,
                    "{name}, entry {at}"
                );
            }
        }
    }
}

#[test]
fn missing_or_duplicate_rows_fail_the_restore() {
    let logs = replay_all();
    for format in FORMAT_FIRST..=FORMAT_LATEST {
        let on_format = logs.iter().filter(|log| log.format == format);
        let longest = on_format.max_by_key(|log| log.entries.len());
        check_damaged_snapshots(&longest.expect("a log").entries);
    }
    check_damaged_snapshots(&attribute_log(FORMATS[0], LATEST).entries);
}

fn check_damaged_snapshots(log: &[Entry]) {
    let (_, rows) = walk_while_applying(log, log.len() - 1, 100);
    assert!(restore(&rows).is_ok());
    for missing in 0..rows.len() {
        let mut fewer = rows.clone();
        fewer.remove(missing);
        assert!(
            restore(&fewer).is_err(),
            "row {missing} is missing: {:?}",
            rows[missing]
        );
    }
    let mut duplicated = rows.clone();
    duplicated.push(rows[0].clone());
    assert!(restore(&duplicated).is_err());
}

#[test]
fn snapshot_walk_is_exclusive_and_cancellable() {
    let mut state = ClusterState::new();
    assert!(state.begin_walk().is_ok());
    assert!(state.begin_walk().is_err());
    state.end_walk();
    assert!(state.begin_walk().is_ok());
    let mut rows = 0;
    while state.walk(1, &mut |_| rows += 1) {}
    assert_eq!(rows, 1, "an empty state has only its header");
    assert!(!state.walk(1, &mut |_| rows += 1));
    assert!(state.begin_walk().is_ok());
}

/// Holds the path of the logs that a child process applies.
const LOGS_VARIABLE: &str = "FERMATA_REPLAY_LOGS";

/// One line per log, with the state digest and the hash of the snapshot bytes.
fn checksums(logs: &[(String, Vec<Entry>)]) -> Vec<String> {
    let line = |(name, log): &(String, Vec<Entry>)| {
        let mut state = ClusterState::new();
        for (at, entry) in log.iter().enumerate() {
            state.apply(at as u64 + 1, entry);
        }
        let mut bytes = DefaultHasher::new();
        state.begin_walk().expect("no snapshot in progress");
        while state.walk(100, &mut |row| {
            let row = serde_json::to_vec(row).expect("rows can be written");
            bytes.write(&row);
        }) {}
        let (digest, snapshot) = (state.digest(), bytes.finish());
        format!("{LINE_PREFIX}{name} {digest:016x} {snapshot:016x}")
    };
    logs.iter().map(line).collect()
}

/// The prefix of those lines.
const LINE_PREFIX: &str = "log ";

/// Checks determinism within a process. As a child process, prints the results for the given file.
#[test]
fn replay_is_deterministic() {
    let logs = match std::env::var_os(LOGS_VARIABLE) {
        None => logs(),
        Some(file) => {
            let text = std::fs::read_to_string(file).expect("the file with the logs");
            serde_json::from_str(&text).expect("logs")
        }
    };
    let once = checksums(&logs);
    assert_eq!(once, checksums(&logs));
    for line in once {
        println!("{line}");
    }
}

#[test]
fn replay_is_independent_of_process_and_time_zone() {
    let logs = logs();
    let expected = checksums(&logs);
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/replay-logs.json");
    let text = serde_json::to_string(&logs).expect("entries can be written");
    std::fs::write(file, text).expect("a writable temporary directory");
    for zone in ["Pacific/Apia", "America/St_Johns", "UTC"] {
        let child = crate::test_process("replay::replay_is_deterministic")
            .env(LOGS_VARIABLE, file)
            .env("TZ", zone)
            .output()
            .expect("a child process");
        assert!(child.status.success(), "{zone}: {child:?}");
        let stdout = String::from_utf8_lossy(&child.stdout);
        // The test harness may print the test's name before the first line.
        let actual: Vec<&str> = stdout
            .lines()
            .filter_map(|line| line.find(LINE_PREFIX).map(|at| &line[at..]))
            .collect();
        assert_eq!(actual, expected, "{zone}");
    }
}
