//! Rate windows: one interface over the three rate limiting algorithms.
//!
//! A window knows nothing about queues. It works from the time and its effective settings
//! ([`RateSettings::under`]).
//!
//! Expiry takes effect immediately (S30), but the row may be swept later, so readers must check for
//! it. Sliding window history is in a separate table, so that a start changes one small row and a
//! closed window can be swept incrementally.

pub mod fixed;
pub mod sliding;
pub mod token_bucket;

use crate::collections::table::Table;
use crate::model::definitions::Override;
use crate::model::job::JobNumber;
use crate::model::job_spec::RateSettings;
use crate::model::limits::{Align, SLIDING_RATE_MAX, Style};
use crate::model::time::{Instant, SECOND_US, Stamp};
use fixed::Fixed;
use serde::{Deserialize, Serialize};
use sliding::Sliding;
use token_bucket::TokenBucket;

/// Sliding window history: start counts by window number and time.
pub(crate) type Runs = Table<(u64, Instant), u32>;

/// The rate counter of a pool or bucket, from its first start until it expires (S26).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// A unique number that is never reused.
    pub number: u64,
    /// The settings of the job that opened the window, or of a newer job that replaced them (S26).
    pub settings: RateSettings,
    /// The newest job, by launch order, that has started in it.
    pub newest: JobNumber,
    /// The counter.
    pub shape: Shape,
}

/// The counter of a window, by style.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// A fixed window (S24, S25).
    Fixed(Fixed),
    /// A sliding window (S27).
    Sliding(Sliding),
    /// A token bucket (S28).
    TokenBucket(TokenBucket),
}

/// When one more start is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Now.
    Open,
    /// At this time, if nothing else changes.
    At(Instant),
    /// Not through time alone.
    Never,
}

/// The values reported for a window (S30).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowSummary {
    pub(crate) count: u32,
    pub(crate) max: u32,
    pub(crate) expires_at: Option<Instant>,
}

impl RateSettings {
    /// Applies an override (S33). A window that is not a second, minute, hour or day long is
    /// aligned to UTC.
    #[must_use]
    pub fn under(mut self, sizes: Option<&Override>) -> RateSettings {
        let Some(sizes) = sizes else { return self };
        if let Some(count) = sizes.count {
            self.rate = count;
            if self.style == Style::Sliding {
                self.rate = count.min(SLIDING_RATE_MAX as u32);
            }
            self.burst = count;
        }
        if let Some(window_s) = sizes.window_s {
            self.window_s = window_s;
            if !matches!(window_s, 1 | 60 | 3_600 | 86_400) {
                self.align = Align::Utc;
            }
        }
        self
    }

    /// The length of the window in microseconds.
    pub(crate) fn length_us(&self) -> i64 {
        i64::from(self.window_s) * SECOND_US
    }
}

/// Whether the override sets the count or window, not just the concurrency.
pub(crate) fn overrides_rate(sizes: Option<&Override>) -> bool {
    sizes.is_some_and(|sizes| sizes.count.is_some() || sizes.window_s.is_some())
}

impl Window {
    /// Opens a window without charging its first start.
    pub(crate) fn open(
        number: u64,
        newest: JobNumber,
        settings: RateSettings,
        sizes: Option<&Override>,
        stamp: &Stamp,
    ) -> Window {
        let effective = settings.under(sizes);
        let shape = match settings.style {
            Style::Fixed => Shape::Fixed(Fixed::open(&effective, stamp)),
            Style::Sliding => Shape::Sliding(Sliding::open(&effective, stamp.at)),
            Style::TokenBucket => Shape::TokenBucket(TokenBucket::open(&effective, stamp.at)),
        };
        Window {
            number,
            settings,
            newest,
            shape,
        }
    }

    /// When the window expires without further starts: at its boundary, when its history ages out,
    /// or when its bucket is full. A token bucket with an overridden rate never expires.
    pub(crate) fn expires_at(&self, sizes: Option<&Override>, runs: &Runs) -> Option<Instant> {
        let effective = self.settings.under(sizes);
        match &self.shape {
            Shape::Fixed(fixed) => Some(fixed.ends_at),
            Shape::Sliding(sliding) => {
                let kept_us = effective.length_us().max(self.settings.length_us());
                let newest = sliding.newest(self.number, runs);
                Some(newest.map_or(Instant::EPOCH, |newest| newest.plus_us(kept_us)))
            }
            Shape::TokenBucket(_) if overrides_rate(sizes) => None,
            Shape::TokenBucket(bucket) => Some(bucket.full_at(&effective)),
        }
    }

    /// When the full rate is available again without further starts, if ever.
    pub(crate) fn replenished_at(&self, sizes: Option<&Override>, runs: &Runs) -> Option<Instant> {
        let effective = self.settings.under(sizes);
        match &self.shape {
            Shape::Fixed(fixed) => Some(fixed.ends_at),
            Shape::Sliding(sliding) => {
                let newest = sliding.newest(self.number, runs)?;
                Some(newest.plus_us(effective.length_us()))
            }
            Shape::TokenBucket(bucket) => (effective.rate > 0).then(|| bucket.full_at(&effective)),
        }
    }

    /// A window is expired from its expiry time on, inclusive (S30).
    pub(crate) fn is_expired(&self, sizes: Option<&Override>, now: Instant, runs: &Runs) -> bool {
        self.expires_at(sizes, runs)
            .is_some_and(|expires_at| expires_at <= now)
    }

    /// When one more start is allowed.
    pub(crate) fn opening(&self, sizes: Option<&Override>, now: Instant, runs: &Runs) -> Opening {
        let effective = self.settings.under(sizes);
        match &self.shape {
            Shape::Fixed(fixed) => fixed.opening(&effective),
            Shape::Sliding(sliding) => sliding.opening(self.number, &effective, now, runs),
            Shape::TokenBucket(bucket) => bucket.opening(&effective, now),
        }
    }

    /// Charges one start. A busy sliding window or token bucket may never expire, so it adopts the
    /// settings of its newest job if the style matches (S26).
    pub(crate) fn take(
        &mut self,
        job: JobNumber,
        settings: RateSettings,
        sizes: Option<&Override>,
        stamp: &Stamp,
        runs: &mut Runs,
    ) {
        let adopts_settings = job > self.newest
            && settings.style == self.settings.style
            && settings.style != Style::Fixed
            && settings != self.settings;
        if adopts_settings {
            self.reconfigure(settings, sizes, sizes, stamp, runs);
        }
        self.newest = self.newest.max(job);
        let effective = self.settings.under(sizes);
        match &mut self.shape {
            Shape::Fixed(fixed) => fixed.count += 1,
            Shape::Sliding(sliding) => {
                let kept_us = effective.length_us().max(self.settings.length_us());
                sliding.take(self.number, &effective, kept_us, stamp.at, runs);
            }
            Shape::TokenBucket(bucket) => bucket.take(&effective, stamp.at),
        }
    }

    /// Refunds a start that was charged at `taken_at` (S31).
    pub(crate) fn refund(
        &mut self,
        taken_at: Instant,
        sizes: Option<&Override>,
        now: Instant,
        runs: &mut Runs,
    ) {
        let effective = self.settings.under(sizes);
        match &mut self.shape {
            Shape::Fixed(fixed) => fixed.count = fixed.count.saturating_sub(1),
            Shape::Sliding(sliding) => sliding.refund(self.number, taken_at, runs),
            Shape::TokenBucket(bucket) => bucket.refund(&effective, now),
        }
    }

    /// Changes the settings or override while keeping the usage (S26, S33).
    pub(crate) fn reconfigure(
        &mut self,
        settings: RateSettings,
        sizes_before: Option<&Override>,
        sizes: Option<&Override>,
        stamp: &Stamp,
        runs: &Runs,
    ) {
        let before = self.settings.under(sizes_before);
        let after = settings.under(sizes);
        match &mut self.shape {
            Shape::Fixed(fixed) => fixed.reconfigure(&before, &after, stamp),
            Shape::Sliding(sliding) => {
                let kept_us = before.length_us().max(self.settings.length_us());
                sliding.reconfigure(self.number, &before, kept_us, &after, stamp.at, runs);
            }
            Shape::TokenBucket(bucket) => bucket.reconfigure(&before, &after, stamp.at),
        }
        self.settings = settings;
    }

    /// Returns `None` for a sliding window that counts no starts, even if it retains history during
    /// an override (S33).
    pub(crate) fn summary(
        &self,
        sizes: Option<&Override>,
        now: Instant,
        runs: &Runs,
    ) -> Option<WindowSummary> {
        let effective = self.settings.under(sizes);
        let expires_at = self.expires_at(sizes, runs);
        match &self.shape {
            Shape::Fixed(fixed) => Some(WindowSummary {
                count: fixed.count,
                max: effective.rate,
                expires_at,
            }),
            Shape::Sliding(sliding) => {
                let count = sliding.count_at(self.number, &effective, now, runs);
                let newest = sliding.newest(self.number, runs)?;
                let expires_at = Some(newest.plus_us(effective.length_us()));
                (count > 0).then_some(WindowSummary {
                    count,
                    max: effective.rate,
                    expires_at,
                })
            }
            Shape::TokenBucket(bucket) => Some(WindowSummary {
                count: bucket.tokens_at(&effective, now),
                max: effective.burst,
                expires_at,
            }),
        }
    }
}
