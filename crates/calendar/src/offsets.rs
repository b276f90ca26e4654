//! A zone as a list of UTC offset transitions, up to the year 2500.
//!
//! The Gregorian calendar repeats every 400 years, weekdays included, and explicit transitions end
//! well before 2100. Later instants are therefore mapped into the cycle from 2100 to 2500.

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The length of the calendar's cycle: 400 years, 146,097 days, 20,871 weeks.
pub(crate) const CYCLE_S: i64 = 146_097 * 86_400;

/// 2500-01-01T00:00:00Z. Later instants map to an earlier cycle.
const CYCLE_END_S: i64 = 16_725_225_600;

/// One extra year, so that the last lookup still finds its next boundary.
const LIST_END_S: i64 = CYCLE_END_S + 366 * 86_400;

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

    /// Lists a zone's transitions after `from`, except those that change only the name or the DST flag.
    pub(crate) fn of(zone: &TimeZone, from: Timestamp) -> Offsets {
        let mut offset_s = i64::from(zone.to_offset(from).seconds());
        let (mut offsets, mut last_s) = (Offsets::new(offset_s), i64::MIN);
        for change in zone.following(from) {
            let at_s = change.timestamp().as_second();
            // If a zone file has no footer, jiff repeats its last transition for ever.
            if at_s <= last_s || at_s >= LIST_END_S {
                break;
            }
            let before_s = std::mem::replace(&mut offset_s, change.offset().seconds().into());
            if offset_s != before_s {
                offsets.changes.push(Change { at_s, offset_s });
            }
            last_s = at_s;
        }
        offsets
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
