//! Checks that each reset takes effect once: between two resets or window boundaries, a pool starts
//! at most its rate.
//!
//! Starts and resets are ordered by log index. A start in the same entry as a reset has no recorded
//! order, and is skipped.

use std::collections::BTreeMap;

use fermata_audit::Begin;

use super::load::{LIMITS, RESET_POOL};

pub(super) fn check(begins: &[Begin], resets: &[u64]) -> Vec<String> {
    let mut windows: BTreeMap<(i64, usize), u64> = BTreeMap::new();
    for begin in begins.iter().filter(|begin| begin.pool == RESET_POOL) {
        let index = begin.start_index.index;
        if resets.contains(&index) {
            continue;
        }
        let before = resets.iter().filter(|reset| **reset < index).count();
        let window = begin
            .start_us
            .div_euclid(i64::from(LIMITS.window_s) * 1_000_000);
        *windows.entry((window, before)).or_default() += 1;
    }
    let over = windows.into_iter();
    let over = over.filter(|(_, starts)| *starts > LIMITS.starts_per_window);
    let failures = over.map(|((window, resets), starts)| {
        format!(
            "{RESET_POOL}: {starts} starts in window {window} after {resets} resets, \
             {} are allowed",
            LIMITS.starts_per_window
        )
    });
    failures.collect()
}
