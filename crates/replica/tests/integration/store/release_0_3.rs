//! A data directory written by release 0.3.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.3.0/README.md` describes the fixture.

use super::released_data::{Release, variants};
use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeSet;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.3.0",
    format: 3,
    digest: 0x9fac_57df_9b3b_2aff,
    applied: 101,
    assert_scenario,
};

// The variant indexes that format 3 adds.
const ROW_KINDS: Range<u32> = 28..47;
const COMMAND_KINDS: Range<u32> = 43..51;
/// No request causes this command, so only a hex fixture has it.
const SET_CALENDAR: u32 = 46;

fn assert_scenario(state: &ClusterState, prefix: &str) {
    assert_quotas(state, prefix);
    assert_jobs(state, prefix);
    assert_keys(state, prefix);
    state.check_invariants().unwrap();
}

fn assert_quotas(state: &ClusterState, prefix: &str) {
    // The time of the last entry, so that no window or backoff has ended since.
    let now = state.stamp().at;
    let scope = format!("cap:{prefix}");

    let quota = state.quota(prefix).unwrap().definition;
    assert_eq!((quota.max, quota.per_tenant.max), (Some(2), Some(1)));
    assert!(state.quota(&format!("{prefix}-deleted")).is_none());
    // A day, a week and a month in UTC, and a day in Tokyo.
    assert_eq!(state.calendars().count(), 4);

    let usage = state.quota_usage(prefix, None, now).unwrap();
    assert_eq!((usage.running, usage.queued), (1, 5));
    // Tokens in the month and the week, and requests. The fourth rate is a bucket that refills.
    let used: Vec<u64> = usage.rates.iter().map(|rate| rate.used).collect();
    assert_eq!(used[..3], [2_298, 2_298, 9]);
    for (tenant, tokens) in [("acme", 68), ("bolt", 130), ("core", 2_100)] {
        let usage = state.quota_usage(prefix, Some(tenant), now).unwrap();
        assert_eq!(usage.rates[0].used, tokens, "{tenant}");
    }
    let history = state.usage_totals(&scope).unwrap();
    assert!(history.units().any(|total| total == ("tokens", 2_298)));

    // The throttle asked for a day, and its key allows two hours.
    let throttled_until = state.backoff_until(&scope, now).unwrap();
    assert!(throttled_until <= now.plus_s(7_200));
    let key = format!("{prefix}-isolated");
    assert_eq!(state.backoff_key(&scope), Some(key.as_str()));
    let paused_until = state.backoff_until(&format!("{scope}-local"), now).unwrap();
    assert!(paused_until > now.plus_s(20 * 86_400));
    assert_eq!(state.override_of(&scope).unwrap().amount, Some(1));
    let large = state.override_count(&format!("rate:{prefix}-large"));
    assert_eq!(large, Some(400_000_000_000));
}

fn assert_jobs(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let status = |name: &str| state.job_status(&id(name)).unwrap();
    let number = |name: &str| state.job(&id(name)).unwrap().number;

    assert_eq!(status("settled"), JobStatus::Complete { code: 0 });
    assert!(matches!(status("held"), JobStatus::Active { .. }));
    assert!(matches!(status("interrupted"), JobStatus::Starting { .. }));
    assert!(matches!(status("cancelled"), JobStatus::Aborted { .. }));
    for name in ["throttled", "acme", "bolt", "core", "first", "heavy"] {
        assert_eq!(status(name), JobStatus::Queued, "{name}");
    }
    assert_eq!(state.throttles(number("throttled")), 1);
    assert!(state.queue_deadline(number("acme")).is_some());
    assert!(state.trace_context(&id("held")).is_some());

    let event = state.event_attributes(prefix);
    assert!(event.contains(&Attribute::QueueTimeout(86_400)));
    let first = state.job_attributes(number("first"));
    assert!(first.contains(&Attribute::DedupKey("account-17".into())));

    assert_eq!(status("failed"), JobStatus::Complete { code: 1 });
    let failed = state.job_attributes(number("failed"));
    let rerun = find_attribute!(failed, RetriedAs).unwrap();
    assert_eq!(state.job_status(&rerun.id), Some(JobStatus::Queued));
    let attributes = state.job_attributes(rerun.number);
    let original = find_attribute!(attributes, RetryOf).unwrap();
    assert_eq!(original.number, number("failed"));
}

fn assert_keys(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");

    let isolated = &state.key(&id("isolated")).unwrap().key;
    let restrictions = state.restrictions(isolated).unwrap();
    assert!(restrictions.reads_own);
    assert_eq!(restrictions.unfinished_max, Some(20));
    assert!(state.owns_job(isolated, state.job(&id("held")).unwrap().number));

    assert_eq!(state.worker_owner(prefix), Some(&*id("worker")));
    assert!(state.admin_groups(prefix).is_none());
    let groups = state.admin_groups(&id("configured"));
    assert_eq!(groups, Some(&[Box::from("reserved")][..]));
}

#[test]
fn snapshot_has_every_format_3_row_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    assert!(rows.is_superset(&ROW_KINDS.collect()), "{rows:?}");
}

#[test]
fn log_has_the_format_3_commands_and_encodes_to_the_same_bytes() {
    let commands = variants(RELEASE.reencode_log());
    let expected: BTreeSet<u32> = COMMAND_KINDS.filter(|kind| *kind != SET_CALENDAR).collect();
    assert!(commands.is_superset(&expected), "{commands:?}");
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let retentions = RELEASE.assert_replay(ClusterState::failed_retention_s);
    assert_eq!(retentions, [Some(100_000), Some(200_000)]);
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    RELEASE.assert_inspection();
}

#[test]
fn state_survives_a_rise_to_the_latest_format_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(FORMAT_LATEST);
}
