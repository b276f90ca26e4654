//! Rate settings in 64 bits, and the effect of an override on them (S26, S33).

use crate::model::calendar::Period;
use crate::model::definitions::Override;
use crate::model::job_spec::RateSettings;
use crate::model::limits::{Align, JobLimit, RateLimit, SLIDING_RATE_MAX, Style};
use crate::model::time::SECOND_US;

/// The settings of a rate. [`RateSettings`] is the same in 32 bits, as format 1 stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rate {
    /// Maximum units, or tokens refilled, per window.
    pub count: u64,
    /// The window, in seconds.
    pub window_s: u32,
    /// The algorithm.
    pub style: Style,
    /// The time zone of the window boundaries.
    pub align: Align,
    /// The token bucket's capacity. Equals `count` for other styles.
    pub burst: u64,
}

/// The part of an override that affects a rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RateOverride {
    pub(crate) count: Option<u64>,
    pub(crate) window_s: Option<u32>,
    /// Whether the count may exceed the format 1 bound of sliding windows (S68).
    is_large: bool,
    /// From format 4, a quota's override scales a bucket's burst instead of replacing it, and
    /// admits larger costs (S125).
    pub(crate) belongs_to_quota: bool,
    /// What credits add to a budget whose count is not overridden (S151).
    pub(crate) credit: u64,
}

/// Narrows a number to 32 bits, saturating.
pub(crate) fn saturate(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The time in which a rate of `count` per `length_us` supplies this many units, rounded up.
pub(crate) fn supply_us(units: u64, count: u64, length_us: i64) -> u64 {
    let scaled = u128::from(units) * u128::from(length_us.unsigned_abs());
    u64::try_from(scaled.div_ceil(count.max(1).into())).unwrap_or(u64::MAX)
}

impl RateOverride {
    /// `large_count` replaces the override's own count.
    pub(crate) fn new(r#override: Option<&Override>, large_count: Option<u64>) -> RateOverride {
        r#override.map_or_else(RateOverride::default, |r#override| RateOverride {
            count: large_count.or(r#override.count.map(u64::from)),
            window_s: r#override.window_s,
            is_large: large_count.is_some(),
            belongs_to_quota: false,
            credit: 0,
        })
    }

    pub(crate) fn of_quota(self, belongs_to_quota: bool) -> RateOverride {
        RateOverride {
            belongs_to_quota,
            ..self
        }
    }

    /// Adds credits to the count in effect, unless that is a pause.
    pub(crate) fn with_credit(mut self, credit: u64) -> RateOverride {
        match &mut self.count {
            Some(0) => {}
            Some(count) => *count = count.saturating_add(credit),
            None => self.credit = credit,
        }
        self
    }

    pub(crate) fn changes_length_of(self, rate: &Rate) -> bool {
        self.window_s.is_some_and(|it| it != rate.window_s)
    }

    /// Whether the override sets the count or window, not just the concurrency.
    pub(crate) fn is_set(self) -> bool {
        self.count.is_some() || self.window_s.is_some()
    }
}

impl Rate {
    /// Whether the window is shorter than a day. Such a rate mirrors a vendor's rate limiter, and a
    /// longer one tracks the bill.
    pub(crate) fn is_short(&self) -> bool {
        self.window_s < Period::Day.nominal_s()
    }

    /// The rate, if a job that declares it for a key is held to its count. A token bucket has one refill rate.
    pub(crate) fn as_own(self) -> Option<Rate> {
        (self.style != Style::TokenBucket).then_some(self)
    }

    /// The settings on which the jobs of a key should agree.
    pub(crate) fn without_own_count(self) -> Rate {
        self.as_own().map_or(self, |rate| Rate {
            count: 0,
            burst: 0,
            ..rate
        })
    }

    /// The rate of a `job` limit, if it has one (S2).
    pub(crate) fn of_pool(job: &JobLimit) -> Option<Rate> {
        let window_s = job.window.filter(|_| job.rate > 0)?;
        Some(Rate {
            count: job.rate,
            window_s: saturate(window_s),
            style: job.style.unwrap_or_default(),
            align: job.align.unwrap_or_default(),
            burst: job.burst.unwrap_or(job.rate),
        })
    }

    /// The rate of a `rate` limit (S5).
    pub(crate) fn of_bucket(limit: &RateLimit) -> Rate {
        Rate {
            count: limit.count,
            window_s: saturate(limit.per_seconds),
            style: limit.style.unwrap_or_default(),
            align: Align::Utc,
            burst: limit.burst.unwrap_or(limit.count),
        }
    }

    /// The units of an unused window.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        match self.style {
            Style::Fixed | Style::Sliding => self.count,
            Style::TokenBucket => self.burst,
        }
    }

    /// Applies an override (S33). A window that is not a second, minute, hour or day long is
    /// aligned to UTC.
    pub(crate) fn under(mut self, r#override: RateOverride) -> Rate {
        if let Some(count) = r#override.count {
            self.burst = if r#override.belongs_to_quota {
                self.burst_for(count)
            } else {
                count
            };
            self.count = count;
            if self.style == Style::Sliding && !r#override.is_large {
                self.count = count.min(SLIDING_RATE_MAX);
            }
        }
        self.count = self.count.saturating_add(r#override.credit);
        if let Some(window_s) = r#override.window_s.filter(|it| *it != self.window_s) {
            self.window_s = window_s;
            if !matches!(window_s, 1 | 60 | 3_600 | 86_400) {
                self.align = Align::Utc;
            }
        }
        self
    }

    /// A lower count keeps the burst and a higher one raises it in proportion, both up to that count.
    fn burst_for(&self, count: u64) -> u64 {
        let scaled = u128::from(self.burst) * u128::from(count) / u128::from(self.count.max(1));
        u64::try_from(scaled)
            .unwrap_or(u64::MAX)
            .max(self.burst)
            .min(count)
    }

    /// The length of the window in microseconds.
    pub(crate) fn length_us(&self) -> i64 {
        i64::from(self.window_s) * SECOND_US
    }

    /// The same settings in 32 bits, saturating.
    pub(crate) fn narrow(self) -> RateSettings {
        RateSettings {
            rate: saturate(self.count),
            window_s: self.window_s,
            style: self.style,
            align: self.align,
            burst: saturate(self.burst),
        }
    }
}

impl From<RateSettings> for Rate {
    fn from(settings: RateSettings) -> Rate {
        Rate {
            count: settings.rate.into(),
            window_s: settings.window_s,
            style: settings.style,
            align: settings.align,
            burst: settings.burst.into(),
        }
    }
}

impl RateSettings {
    /// Applies an override (S33). For counts above the bounds of format 1, use
    /// [`ClusterState::rate_under_override`](crate::ClusterState::rate_under_override).
    #[must_use]
    pub fn under(self, r#override: Option<&Override>) -> RateSettings {
        let r#override = RateOverride::new(r#override, None);
        Rate::from(self).under(r#override).narrow()
    }
}
