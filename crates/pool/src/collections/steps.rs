//! A deterministic cost counter for complexity tests.
//!
//! A step is a visit to a tree node, hash bucket or row. Tables and indexes count steps only in
//! builds with debug assertions.
//!
//! The counter is global, so a test that reads it needs its own process. Standard library trees
//! hide their nodes, so a lookup among n rows counts as 1 + log₈ n steps.

#[cfg(debug_assertions)]
static TAKEN: core::sync::atomic::AtomicU64 = core::sync::atomic::AtomicU64::new(0);

/// The total steps taken in this process. Always 0 without debug assertions.
#[must_use]
pub fn taken() -> u64 {
    #[cfg(debug_assertions)]
    return TAKEN.load(core::sync::atomic::Ordering::Relaxed);
    #[cfg(not(debug_assertions))]
    0
}

#[inline]
pub(crate) fn count(steps: usize) {
    #[cfg(debug_assertions)]
    TAKEN.fetch_add(steps as u64, core::sync::atomic::Ordering::Relaxed);
    #[cfg(not(debug_assertions))]
    let _ = steps;
}

/// Counts one lookup in a tree of `rows` rows.
#[inline]
pub(crate) fn descend(rows: usize) {
    count(1 + rows.max(1).ilog2() as usize / 3);
}
