//! A zone as a list of UTC offset transitions, up to the year 2500.
//!
//! The Gregorian calendar repeats every 400 years, weekdays included, and explicit transitions end
//! well before 2100. Later instants are therefore mapped into the cycle from 2100 to 2500.

/// The length of the calendar's cycle: 400 years, 146,097 days, 20,871 weeks.
pub(crate) const CYCLE_S: i64 = 146_097 * 86_400;

/// 2500-01-01T00:00:00Z. Later instants map to an earlier cycle.
const CYCLE_END_S: i64 = 16_725_225_600;

/// One extra year, so that the last lookup still finds its next boundary.
pub(crate) const LIST_END_S: i64 = CYCLE_END_S + 366 * 86_400;

/// An interval with a constant offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    /// Unix seconds. The span ends where the next starts.
    pub(crate) start_s: i64,
    /// Local time minus UTC.
    pub(crate) offset_s: i64,
    index: usize,
}

/// A zone's contiguous spans, in order.
///
/// Invariant: adjacent spans have different offsets.
pub(crate) struct Offsets {
    /// The offset before the first change.
    first_offset_s: i64,
    changes: Vec<Change>,
}

#[derive(Clone, Copy)]
struct Change {
    at_s: i64,
    offset_s: i64,
}

impl Offsets {
    pub(crate) fn new(first_offset_s: i64) -> Offsets {
        Offsets {
            first_offset_s,
            changes: Vec::new(),
        }
    }

    /// Appends a transition, in order. Skips one that changes only the name or the DST flag.
    pub(crate) fn push(&mut self, at_s: i64, offset_s: i64) {
        let last = self.changes.last();
        debug_assert!(last.is_none_or(|last| last.at_s < at_s), "changes in order");
        if last.map_or(self.first_offset_s, |last| last.offset_s) != offset_s {
            self.changes.push(Change { at_s, offset_s });
        }
    }

    /// Maps an instant into the list's range. Returns it and the number of seconds subtracted.
    pub(crate) fn within_list(&self, at_s: i64) -> (i64, i64) {
        if at_s < CYCLE_END_S {
            return (at_s, 0);
        }
        let cycles_s = ((at_s - CYCLE_END_S) / CYCLE_S + 1) * CYCLE_S;
        (at_s - cycles_s, cycles_s)
    }

    /// Local time minus UTC at any instant.
    pub(crate) fn offset_at(&self, at_s: i64) -> i64 {
        self.span_at(self.within_list(at_s).0).offset_s
    }

    pub(crate) fn span_at(&self, at_s: i64) -> Span {
        self.span(self.changes.partition_point(|change| change.at_s <= at_s))
    }

    pub(crate) fn span_after(&self, span: &Span) -> Option<Span> {
        (span.index < self.changes.len()).then(|| self.span(span.index + 1))
    }

    /// Span 0 is before the first change; span n begins with change n - 1.
    fn span(&self, index: usize) -> Span {
        match index.checked_sub(1).map(|change| self.changes[change]) {
            Some(Change { at_s, offset_s }) => Span {
                start_s: at_s,
                offset_s,
                index,
            },
            None => Span {
                start_s: i64::MIN,
                offset_s: self.first_offset_s,
                index,
            },
        }
    }
}
