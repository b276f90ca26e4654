//! A histogram that records nothing, in place of the one that the write-ahead log depends on.
//!
//! The log keeps latency histograms that fermata never reads. The first of them builds 25 MiB of lookup
//! tables, which is a third of an idle node's memory. This crate has only the items that the log and
//! openraft name.

use std::fmt;

/// Discards every value.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Histogram;

impl Histogram {
    /// Does nothing.
    pub fn record(&mut self, _value: u64) {}

    /// Always 0.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of values, and their percentiles. openraft constructs it, so it is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are the percentiles")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}
