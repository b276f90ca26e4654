//! The recent arrivals and starts of a pool, for estimates (S105).
//!
//! Each node records them as it applies entries. They are in no snapshot or digest and never affect
//! a decision, so a node that has just restored a snapshot knows less than the others.

use crate::model::time::{Instant, SECOND_US};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// The size of a timeline: 32 bytes each.
const SPANS_MAX: usize = 24;

/// A span takes new events for this long.
const SPAN_US: i64 = SECOND_US / 2;

/// Events before a pool gets a record, so that a pool which lives for one job allocates nothing.
const UNRECORDED_EVENTS: u8 = 3;

/// Traffic counts as stopped after a silence of twice its longest gap, and at least this long.
const SILENCE_US_MIN: i64 = 2 * SECOND_US;

/// Fewer events than this in three periods do not count as sustained traffic.
const FLOW_EVENTS_MIN: f64 = 4.5;

/// A quiet period is significant once this many events were expected in it.
const LULL_EVENTS_MIN: f64 = 6.0;

/// Throughput is measured over at least this time and this many events, if there are as many.
const PACE_US: i64 = 60 * SECOND_US;

const PACE_EVENTS: u64 = 30;

/// Events that are assumed to be spread evenly from `first` to `last`.
#[derive(Clone, Copy, Debug)]
struct Span {
    first: Instant,
    last: Instant,
    events: u64,
    /// The longest time without an event, before or within the span.
    gap_us: i64,
}

impl Span {
    fn events_after(&self, from: Instant) -> f64 {
        let share = if self.first > from {
            1.0
        } else {
            self.last.since_us(from) as f64 / self.last.since_us(self.first).max(1) as f64
        };
        self.events as f64 * share
    }
}

/// When something happened, in less detail the longer ago it was.
#[derive(Debug, Default)]
pub(crate) struct Timeline(Vec<Span>);

impl Timeline {
    pub(crate) fn record(&mut self, now: Instant) {
        let mut gap_us = 0;
        if let Some(span) = self.0.last_mut() {
            if now.since_us(span.first) < SPAN_US {
                (span.last, span.events) = (now, span.events + 1);
                return;
            }
            gap_us = now.since_us(span.last);
        }
        if self.0.len() == SPANS_MAX {
            self.merge_two(now);
        }
        self.0.push(Span {
            first: now,
            last: now,
            events: 1,
            gap_us,
        });
    }

    /// Merges the neighbours that are shortest for their age, which keeps distant bursts apart.
    fn merge_two(&mut self, now: Instant) {
        let loss = |at: &usize| {
            let (older, newer) = (&self.0[at - 1], &self.0[*at]);
            let length_us = i128::from(newer.last.since_us(older.first));
            length_us * 1_000 / i128::from(now.since_us(newer.last).max(1))
        };
        if let Some(at) = (1..self.0.len()).min_by_key(loss) {
            let newer = self.0.remove(at);
            let older = &mut self.0[at - 1];
            older.last = newer.last;
            older.events += newer.events;
            older.gap_us = older.gap_us.max(newer.gap_us);
        }
    }

    fn events_after(&self, from: Instant) -> f64 {
        self.0.iter().map(|span| span.events_after(from)).sum()
    }

    /// Whether the silence at `at` is much longer than any gap since `from`.
    fn has_stopped(&self, from: Instant, gap_us_max: i64, at: Instant) -> bool {
        let recent = self.0.iter().filter(|span| span.last > from);
        let gap_us = recent.map(|span| span.gap_us).max().unwrap_or(0);
        let silence_us = self.0.last().map_or(0, |span| at.since_us(span.last));
        silence_us > (2 * gap_us.min(gap_us_max)).max(SILENCE_US_MIN)
    }

    /// Whether the latest spans are well below a rate, and no lull since `from` was like that.
    fn has_dropped(&self, from: Instant, per_s: f64) -> bool {
        let expected = |length_us: i64| per_s * length_us as f64 / SECOND_US as f64;
        let pairs = self.0.windows(2).rev();
        let spans = pairs.take_while(|pair| pair[1].last > from).map(|pair| {
            let length_us = pair[1].last.since_us(pair[0].last);
            let is_quiet = 1.5 * (pair[1].events as f64) < expected(length_us);
            (is_quiet, length_us, pair[1].gap_us)
        });
        let lull = spans.clone().take_while(|(is_quiet, ..)| *is_quiet);
        let lull_us: i64 = lull.map(|(_, length_us, _)| length_us).sum();
        let mut earlier = spans.skip_while(|(is_quiet, ..)| *is_quiet);
        expected(lull_us) >= LULL_EVENTS_MIN
            && !earlier.any(|(is_quiet, length_us, gap_us)| {
                (is_quiet && 8 * length_us >= lull_us) || 2 * gap_us >= lull_us
            })
    }

    /// The events per second that can be expected to continue, or 0.
    ///
    /// A flow continues if each of the last three periods has a part of it, which a single burst does
    /// not. The period is unknown, so the time since each span is tried.
    pub(crate) fn sustained_per_s(&self, at: Instant) -> f64 {
        let Some(end) = self.0.last().map(|span| span.last) else {
            return 0.0;
        };
        let periods = self.0.iter().map(|span| end.since_us(span.last));
        let periods = periods.filter(|period_us| *period_us >= SECOND_US);
        let mut best = (f64::MIN, 0.0);
        for period_us in periods {
            // The margin keeps a burst that is a little late in its own period.
            let start = |periods: i64| end.plus_us(period_us / 16 - periods * period_us);
            if self.has_stopped(start(2), period_us, at) {
                continue;
            }
            let [one, two, three] = [1, 2, 3].map(|periods| self.events_after(start(periods)));
            let counts = [one, two - one, three - two];
            let least = counts.into_iter().fold(f64::MAX, f64::min);
            // A period with a burst on top of the flow is left out.
            let usual = counts.into_iter().filter(|it| *it <= least + noise(least));
            let (sum, periods) =
                usual.fold((0.0, 0.0), |(sum, periods), it| (sum + it, periods + 1.0));
            let (events, seconds) = (
                3.0 * sum / periods,
                3.0 * period_us as f64 / SECOND_US as f64,
            );
            // Short periods are noisy, and would otherwise win by chance.
            let certain = (events - noise(events)) / seconds;
            let is_flow = least > 0.5 && events >= FLOW_EVENTS_MIN;
            if is_flow && certain > best.0 && !self.has_dropped(start(2), events / seconds) {
                best = (certain, events / seconds);
            }
        }
        best.1
    }

    /// The events per second of late, but not before `since`. `None` if there were none.
    pub(crate) fn pace_per_s(&self, since: Instant, at: Instant) -> Option<f64> {
        let end = self.0.last()?.last;
        let mut events = 0;
        let enough = self.0.iter().rev().find(|span| {
            let is_enough = events >= PACE_EVENTS && end.since_us(span.last) >= PACE_US;
            events += span.events;
            is_enough
        });
        let from = enough.map_or(since, |span| span.last.max(since));
        // The jobs that filled the slots at the start of a backlog say nothing about its
        // throughput.
        let later = self.0.iter().filter(|span| span.first > from);
        let from = match self.0.iter().rfind(|span| span.first <= from) {
            Some(span) => span.last.max(from),
            None => from,
        };
        let events: u64 = later.map(|span| span.events).sum();
        let until = if self.has_stopped(from, i64::MAX, at) {
            at
        } else {
            end
        };
        let length_us = until.since_us(from).max(SPAN_US);
        (events > 0).then(|| events as f64 * SECOND_US as f64 / length_us as f64)
    }
}

/// Four standard deviations of a count of random events.
fn noise(events: f64) -> f64 {
    ((events * 1_600.0) as u64).isqrt() as f64 / 10.0
}

/// What a pool has seen. A bucket records only starts.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) arrivals: Timeline,
    /// The arrivals that overtook most of the backlog, by priority or by fair queueing.
    pub(crate) overtaking: Timeline,
    pub(crate) starts: Timeline,
    /// When a job last arrived while none waited, or else when the record began.
    pub(crate) backlog_since: Instant,
}

impl Traffic {
    /// The mean starts per second in the last minute, or in the last window of a rate that is longer.
    pub(crate) fn recent_starts_per_s(&self, window_us: i64, at: Instant) -> f64 {
        let age_us = at.since_us(self.backlog_since);
        let length_us = age_us.min(PACE_US).max(window_us).max(SECOND_US);
        self.starts.events_after(at.plus_us(-length_us)) * SECOND_US as f64 / length_us as f64
    }
}

/// The record of a pool, once it has one.
#[derive(Debug, Default)]
pub(crate) struct TrafficRecord {
    unrecorded: u8,
    traffic: Option<Box<Traffic>>,
}

impl TrafficRecord {
    pub(crate) fn get(&self) -> Option<&Traffic> {
        self.traffic.as_deref()
    }

    /// The record to which an event is added, unless it is one of the first.
    pub(super) fn for_event(&mut self, now: Instant) -> Option<&mut Traffic> {
        if self.unrecorded < UNRECORDED_EVENTS {
            self.unrecorded += 1;
            return None;
        }
        let traffic = self.traffic.get_or_insert_with(|| {
            Box::new(Traffic {
                backlog_since: now,
                ..Traffic::default()
            })
        });
        Some(&mut **traffic)
    }
}
