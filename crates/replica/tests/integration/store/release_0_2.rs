//! A data directory written by release 0.2.0 opens with the same state and encodes to the same
//! bytes. `tests/fixtures/release-0.2.0/README.md` describes the fixture.

use super::released_data::{
    apply_and_restart, assert_inspection, copy_release, open_release, reencode_log,
    reencode_snapshot, variants,
};
use super::snapshots::start;
use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_pool::outcome::Standing;
use fermata_pool::trace::TraceContext;
use std::ops::Range;

const VERSION: &str = "0.2.0";
// From `inspect.json`, the released binary's report.
const RELEASED_DIGEST: u64 = 0xb5c4_73cd_a1cf_23a4;
const RELEASED_APPLIED: u64 = 51;

// The variant indexes that format 2 adds.
const ROW_KINDS: Range<u32> = 11..28;
const COMMAND_KINDS: Range<u32> = 30..43;

const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

/// Checks what one run of the generator's scenario left in the state.
fn assert_scenario(pool: &Pool, prefix: &str) {
    let id = |name: &str| format!("{prefix}-{name}");
    let number = |name| pool.job(&id(name)).unwrap().number;

    assert!(pool.requires_keys());
    assert!(pool.key(&id("revoked")).is_none());
    let submitter = &pool.key(&id("submitter")).unwrap().key;
    assert!(pool.owns_job(submitter, number("bolt")));
    assert_eq!(pool.server_owner(prefix), Some(&*id("worker")));

    let settled = pool.standing(&id("settled"));
    assert_eq!(settled, Some(Standing::Complete { code: 0 }));
    assert_eq!(pool.throttles(number("throttled")), 1);
    assert_eq!(pool.trace_context(&id("traced")), Some(TRACE));
    let params = pool.job(&id("bolt")).unwrap().params;
    assert_eq!(params.unwrap(), br#"{"account": 17}"#);
    assert!(!pool.inherits_rates(prefix));
    let uninherited = pool.launch_options(number("uninherited"));
    assert!(uninherited.drops_inherited_rates);
    let event = format!("event:{prefix}");
    let heads: Vec<_> = pool.tenants(&event, "").map(|it| it.head).collect();
    assert_eq!(heads, [id("throttled"), id("bolt")]);

    let now = pool.stamp().at;
    let [tokens, taken] = ["tokens", "taken"].map(|name| format!("rate:{}", id(name)));
    let count = |window| pool.window_usage(window, now).unwrap().count;
    let cost = pool.launch_options(number("bolt")).cost_of(&tokens);
    assert_eq!(cost, 5_000_000_000);
    // One job was settled at 6 * 10^9, and the throttled start stays charged.
    assert_eq!(count(&tokens), 11_000_000_000);
    assert_eq!(count(&taken), 7_000_000_000);
    assert!(pool.backoff_until(&tokens, now).is_some());
    assert_eq!(pool.backoff_until(&taken, now), None);
    assert_eq!(pool.override_count(&taken), Some(400_000_000_000));
    pool.check_invariants().unwrap();
}

#[test]
fn snapshot_has_every_format_2_row_and_encodes_to_the_same_bytes() {
    let directory = copy_release(VERSION);
    let rows = reencode_snapshot(&mut open_release(directory.path()));
    assert!(rows.is_superset(&ROW_KINDS.collect()), "{rows:?}");
}

#[test]
fn log_has_every_format_2_command_and_encodes_to_the_same_bytes() {
    let directory = copy_release(VERSION);
    let commands = variants(reencode_log(&mut open_release(directory.path())));
    assert!(
        commands.is_superset(&COMMAND_KINDS.collect()),
        "{commands:?}"
    );
}

#[test]
fn replay_reaches_the_released_state_and_digest() {
    let directory = copy_release(VERSION);
    let mut store = open_release(directory.path());
    let state = store.machine.shared();
    state.read(|pool| {
        assert_scenario(pool, "snapshot");
        assert_eq!(pool.memory().budget_bytes, Some(1_000_000_000));
    });
    start(&mut store);
    state.read(|pool| {
        assert_scenario(pool, "snapshot");
        assert_scenario(pool, "log");
        assert_eq!(pool.memory().budget_bytes, Some(2_000_000_000));
        assert_eq!((pool.format(), pool.digest()), (2, RELEASED_DIGEST));
    });
}

#[test]
fn inspection_agrees_with_the_released_binary() {
    let directory = copy_release(VERSION);
    assert_inspection(directory.path(), RELEASED_APPLIED, RELEASED_DIGEST);
}

#[test]
fn state_survives_a_rise_to_format_3_a_snapshot_and_a_restart() {
    let directory = copy_release(VERSION);
    let raise = vec![Command::RaiseFormat { to: 3 }];
    let store = apply_and_restart(directory.path(), RELEASED_APPLIED, raise);
    store.machine.shared().read(|pool| {
        assert_eq!(pool.format(), 3);
        assert_scenario(pool, "snapshot");
        assert_scenario(pool, "log");
    });
}
