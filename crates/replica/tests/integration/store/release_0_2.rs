//! A data directory written by release 0.2.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.2.0/README.md` describes the fixture.

use super::released_data::{Release, variants};
use fermata_pool::ClusterState;
use fermata_pool::outcome::JobStatus;
use fermata_pool::trace::TraceContext;
use std::ops::Range;

const RELEASE: Release = Release {
    version: "0.2.0",
    format: 2,
    digest: 0xb5c4_73cd_a1cf_23a4,
    applied: 51,
    assert_scenario,
};

// The variant indexes that format 2 adds.
const ROW_KINDS: Range<u32> = 11..28;
const COMMAND_KINDS: Range<u32> = 30..43;

const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

fn assert_scenario(state: &ClusterState, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let number = |name| state.job(&id(name)).unwrap().number;

    assert!(state.requires_keys());
    assert!(state.key(&id("revoked")).is_none());
    let submitter = &state.key(&id("submitter")).unwrap().key;
    assert!(state.owns_job(submitter, number("bolt")));
    assert_eq!(state.worker_owner(prefix), Some(&*id("worker")));

    let settled = state.job_status(&id("settled"));
    assert_eq!(settled, Some(JobStatus::Complete { code: 0 }));
    assert_eq!(state.throttles(number("throttled")), 1);
    assert_eq!(state.trace_context(&id("traced")), Some(TRACE));
    let params = state.job(&id("bolt")).unwrap().params;
    assert_eq!(params.unwrap(), br#"{"account": 17}"#);
    assert!(!state.inherits_rates(prefix));
    let uninherited = state.job_options(number("uninherited"));
    assert!(uninherited.drops_inherited_rates);
    let event = format!("event:{prefix}");
    let heads: Vec<_> = state.tenants(&event, "").map(|it| it.head).collect();
    assert_eq!(heads, [id("throttled"), id("bolt")]);

    let now = state.stamp().at;
    let [tokens, taken] = ["tokens", "taken"].map(|name| format!("rate:{}", id(name)));
    let count = |window| state.window_usage(window, now).unwrap().count;
    let cost = state.job_options(number("bolt")).cost_of(&tokens);
    assert_eq!(cost, 5_000_000_000);
    // One job was settled at 6 * 10^9, and the throttled start stays charged.
    assert_eq!(count(&tokens), 11_000_000_000);
    assert_eq!(count(&taken), 7_000_000_000);
    assert!(state.backoff_until(&tokens, now).is_some());
    assert_eq!(state.backoff_until(&taken, now), None);
    assert_eq!(state.override_count(&taken), Some(400_000_000_000));
    state.check_invariants().unwrap();
}

#[test]
fn snapshot_has_every_format_2_row_and_encodes_to_the_same_bytes() {
    let rows = RELEASE.reencode_snapshot();
    assert!(rows.is_superset(&ROW_KINDS.collect()), "{rows:?}");
}

#[test]
fn log_has_every_format_2_command_and_encodes_to_the_same_bytes() {
    let commands = variants(RELEASE.reencode_log());
    assert!(
        commands.is_superset(&COMMAND_KINDS.collect()),
        "{commands:?}"
    );
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let budgets = RELEASE.assert_replay(|state| state.memory().budget_bytes);
    assert_eq!(budgets, [Some(1_000_000_000), Some(2_000_000_000)]);
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    RELEASE.assert_inspection();
}

#[test]
fn state_survives_a_rise_to_format_3_a_snapshot_and_a_restart() {
    RELEASE.assert_upgrade(3);
}
