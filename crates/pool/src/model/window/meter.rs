//! The working copy of a window, with the operations that all three styles share.

use super::fixed::FixedCounter;
use super::history::History;
use super::sliding::SlidingCounter;
use super::token_bucket::TokenCounter;
use super::{Opening, Retention};
use crate::model::format::Features;
use crate::model::job::JobNumber;
use crate::model::limits::Style;
use crate::model::quota::HISTORY_RUNS_MAX;
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Instant, Stamp};
use crate::model::time_change::Rewind;
use serde::{Deserialize, Serialize};

/// A [`Window`](super::Window) with 64-bit numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meter {
    pub(crate) number: u64,
    pub(crate) settings: Rate,
    /// 0 while only takes use the window.
    pub(crate) newest: JobNumber,
    pub(super) counter: Counter,
    pub(super) retention: Option<Retention>,
}

/// Stored in large windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Counter {
    Fixed(FixedCounter),
    Sliding(SlidingCounter),
    TokenBucket(TokenCounter),
}

/// A start, overrun or take to charge.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charge {
    /// `None` for a take.
    pub(crate) job: Option<JobNumber>,
    pub(crate) settings: Rate,
    pub(crate) cost: u64,
}

/// The values reported for a window (S30).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowSummary {
    pub(crate) count: u64,
    pub(crate) max: u64,
    pub(crate) expires_at: Option<Instant>,
}

impl Meter {
    /// Opens a window without applying its first charge.
    pub(crate) fn open(
        number: u64,
        first: &Charge,
        r#override: RateOverride,
        stamp: &Stamp,
    ) -> Meter {
        let effective = first.settings.under(r#override);
        let counter = match effective.style {
            Style::Fixed => Counter::Fixed(FixedCounter::open(&effective, stamp)),
            Style::Sliding => Counter::Sliding(SlidingCounter::open(&effective, stamp.at)),
            Style::TokenBucket => Counter::TokenBucket(TokenCounter::open(&effective, stamp.at)),
        };
        Meter {
            number,
            settings: first.settings,
            newest: first.job.unwrap_or(JobNumber(0)),
            counter,
            retention: None,
        }
    }

    /// The window as a job with a count of its own sees it, if that is of the same style and length (S197).
    pub(crate) fn with_job_count(mut self, own: Option<Rate>) -> Meter {
        let Rate {
            style, window_s, ..
        } = self.settings;
        if let Some(own) = own.filter(|it| (it.style, it.window_s) == (style, window_s)) {
            (self.settings.count, self.settings.burst) = (own.count, own.burst);
        }
        self
    }

    /// How long a sliding window retains its history (S33, S89).
    pub(super) fn kept_us(&self, effective: &Rate) -> i64 {
        let own = effective.length_us().max(self.settings.length_us());
        own.max(self.retention.map_or(0, |it| it.length_us))
    }

    /// When the window expires without further starts: at its boundary, when its history ages out,
    /// or when its bucket is full. A token bucket with an overridden rate never expires.
    pub(crate) fn expires_at(
        &self,
        r#override: RateOverride,
        history: &History,
    ) -> Option<Instant> {
        let effective = self.settings.under(r#override);
        match &self.counter {
            Counter::Fixed(fixed) => Some(fixed.ends_at),
            Counter::Sliding(sliding) => {
                let newest = sliding.newest(self.number, history);
                Some(newest.map_or(Instant::EPOCH, |at| at.plus_us(self.kept_us(&effective))))
            }
            Counter::TokenBucket(_) if r#override.is_set() => None,
            Counter::TokenBucket(bucket) => Some(bucket.full_at(&effective)),
        }
    }

    /// When the full rate is available again without further starts, if ever.
    pub(crate) fn replenished_at(
        &self,
        r#override: RateOverride,
        history: &History,
    ) -> Option<Instant> {
        let effective = self.settings.under(r#override);
        match &self.counter {
            Counter::Fixed(fixed) => Some(fixed.ends_at),
            Counter::Sliding(sliding) => {
                let newest = sliding.newest(self.number, history)?;
                Some(newest.plus_us(effective.length_us()))
            }
            Counter::TokenBucket(bucket) => {
                (effective.count > 0).then(|| bucket.full_at(&effective))
            }
        }
    }

    /// A window is expired from its expiry time on, inclusive (S30).
    pub(crate) fn is_expired(
        &self,
        r#override: RateOverride,
        now: Instant,
        history: &History,
    ) -> bool {
        self.expires_at(r#override, history)
            .is_some_and(|expires_at| expires_at <= now)
    }

    /// When a start of this cost is allowed. The override's count must be at least the cost.
    pub(crate) fn opening(
        &self,
        cost: u64,
        r#override: RateOverride,
        now: Instant,
        history: &History,
    ) -> Opening {
        let effective = self.settings.under(r#override);
        // Another job may have opened the window with a lower capacity (S62).
        let needed = cost.min(effective.capacity());
        match &self.counter {
            Counter::Fixed(fixed) => fixed.opening(needed, &effective),
            Counter::Sliding(sliding) => {
                sliding.opening(self.number, needed, &effective, now, history)
            }
            Counter::TokenBucket(bucket) => bucket.opening(needed, &effective, now),
        }
    }

    /// Whether [`Meter::opening`] is now. A sliding window skips the search for a later time.
    pub(crate) fn is_open(
        &self,
        cost: u64,
        r#override: RateOverride,
        now: Instant,
        history: &History,
    ) -> bool {
        let Counter::Sliding(sliding) = &self.counter else {
            return self.opening(cost, r#override, now, history) == Opening::Open;
        };
        let effective = self.settings.under(r#override);
        let counted = sliding.count_at(self.number, &effective, now, history);
        counted <= effective.count.saturating_sub(cost)
    }

    /// The units that can be charged `now` and still leave `needed` at a later time (S92). `None`
    /// means any number, because such a charge has stopped counting by then.
    pub(crate) fn slack(
        &self,
        needed: u64,
        r#override: RateOverride,
        (now, then): (Instant, Instant),
        history: &History,
    ) -> Option<u64> {
        let effective = self.settings.under(r#override);
        let left = match &self.counter {
            Counter::Fixed(fixed) if fixed.ends_at <= then => return None,
            Counter::Fixed(fixed) => effective.count.saturating_sub(fixed.count),
            Counter::Sliding(sliding) => {
                sliding.left_at(self.number, &effective, (now, then), history)?
            }
            Counter::TokenBucket(bucket) => bucket.supply_until(&effective, now, then),
        };
        Some(left.saturating_sub(needed.min(effective.capacity())))
    }

    /// Applies a charge. A busy sliding window or token bucket may never expire, so it adopts the
    /// settings of a take or its newest job if the style matches (S26, S72, S89).
    pub(crate) fn charge(
        &mut self,
        charge: &Charge,
        r#override: RateOverride,
        (stamp, features): (&Stamp, Features),
        history: &mut History,
    ) {
        let Charge { settings, cost, .. } = *charge;
        let is_newer = match charge.job {
            Some(job) => job > self.newest,
            None => self.has_only_takes() || !features.jobs_own_their_windows(),
        };
        let adopts_settings = is_newer
            && settings.style == self.settings.style
            && settings.style != Style::Fixed
            && settings != self.settings;
        if adopts_settings {
            let length_us = self.settings.length_us();
            self.reconfigure(settings, r#override, r#override, stamp, history);
            if features.retains_longer_history() {
                self.retain(length_us, stamp.at);
            }
        }
        let has_room = history.runs.len() < HISTORY_RUNS_MAX;
        self.retention
            .take_if(|it| it.until <= stamp.at || !has_room);
        self.newest = self.newest.max(charge.job.unwrap_or(self.newest));
        let effective = self.settings.under(r#override);
        let kept_us = self.kept_us(&effective);
        match &mut self.counter {
            Counter::Fixed(fixed) => fixed.count = fixed.count.saturating_add(cost),
            Counter::Sliding(sliding) => {
                sliding.advance(self.number, &effective, kept_us, stamp.at, history);
                sliding.charge(self.number, cost, &effective, stamp.at, history);
            }
            Counter::TokenBucket(bucket) => bucket.add(-i128::from(cost), &effective, stamp.at),
        }
    }

    pub(crate) fn has_only_takes(&self) -> bool {
        self.newest == JobNumber(0)
    }

    /// Retains the history of a sliding window that just had this length, if that was longer (S89).
    pub(super) fn retain(&mut self, length_us: i64, now: Instant) {
        if self.settings.style == Style::Sliding && length_us > self.settings.length_us() {
            let length_us = length_us.max(self.retention.map_or(0, |it| it.length_us));
            let until = now.plus_us(length_us);
            self.retention = Some(Retention { length_us, until });
        }
    }

    /// Returns units that were charged at `taken_at` (S31, S65).
    pub(crate) fn refund(
        &mut self,
        (taken_at, units): (Instant, u64),
        r#override: RateOverride,
        now: Instant,
        history: &mut History,
    ) {
        let effective = self.settings.under(r#override);
        let stale_until = now.plus_us(-self.kept_us(&effective));
        match &mut self.counter {
            Counter::Fixed(fixed) => fixed.count = fixed.count.saturating_sub(units),
            Counter::Sliding(sliding) => {
                sliding.refund(self.number, (taken_at, units), stale_until, history);
            }
            Counter::TokenBucket(bucket) => bucket.add(i128::from(units), &effective, now),
        }
    }

    /// Changes the settings or override while keeping the usage (S26, S33).
    pub(crate) fn reconfigure(
        &mut self,
        settings: Rate,
        override_before: RateOverride,
        r#override: RateOverride,
        stamp: &Stamp,
        history: &History,
    ) {
        let before = self.settings.under(override_before);
        let after = settings.under(r#override);
        let kept_us = self.kept_us(&before);
        match &mut self.counter {
            Counter::Fixed(fixed) => fixed.reconfigure(&before, &after, stamp),
            Counter::Sliding(sliding) => {
                sliding.advance(self.number, &before, kept_us, stamp.at, history);
                sliding.recount(self.number, &after, stamp.at, history);
            }
            Counter::TokenBucket(bucket) => bucket.reconfigure(&before, &after, stamp.at),
        }
        self.settings = settings;
    }

    /// Returns `None` for a sliding window that counts no starts, even if it retains history during
    /// an override (S33).
    pub(crate) fn summary(
        &self,
        r#override: RateOverride,
        now: Instant,
        history: &History,
    ) -> Option<WindowSummary> {
        let effective = self.settings.under(r#override);
        let (count, expires_at) = match &self.counter {
            Counter::Fixed(fixed) => (fixed.count, Some(fixed.ends_at)),
            Counter::Sliding(sliding) => {
                let count = sliding.count_at(self.number, &effective, now, history);
                let count = Some(count).filter(|count| *count > 0)?;
                (count, Some(self.replenished_at(r#override, history)?))
            }
            Counter::TokenBucket(bucket) => (
                bucket.tokens_at(&effective, now),
                self.expires_at(r#override, history),
            ),
        };
        Some(WindowSummary {
            count,
            max: effective.capacity(),
            expires_at,
        })
    }

    /// Adjusts the window after the cluster's time was set back to `stamp`. The caller moves the
    /// history.
    pub(crate) fn rewind(&mut self, rewind: Rewind, r#override: RateOverride, stamp: &Stamp) {
        rewind.shift(
            self.retention
                .as_mut()
                .map(|retention| &mut retention.until),
        );
        match &mut self.counter {
            Counter::Fixed(fixed) => fixed.rewind(rewind, &self.settings.under(r#override), stamp),
            Counter::Sliding(sliding) => sliding.rewind(rewind),
            Counter::TokenBucket(bucket) => bucket.rewind(rewind),
        }
    }
}
