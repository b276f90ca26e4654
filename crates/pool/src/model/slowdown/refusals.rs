//! Slows a quota after the vendor has refused several calls (S158).
//!
//! Most vendors enforce a minute's limit over seconds, so the first remedy is to spread the quota's own rates
//! evenly. Only if refusals go on are the intervals *stretched*, to what the vendor served in the last *sample*.

use serde::{Deserialize, Serialize};

use super::schedule::{Bounds, PriorityClass, Schedule};
use crate::model::rate::Rate;
use crate::model::time::{Instant, SECOND_US};
use crate::model::time_change::Rewind;
use crate::model::vendor::{VendorLimit, scale};

/// How long refusals count toward a slowdown, and the longest interval.
const MINUTE_US: i64 = 60 * SECOND_US;
/// How long a slowdown outlasts its refusals.
const SLOWDOWN_US: i64 = 5 * MINUTE_US;
/// How long starts are spread after a pause, and the length of a sample without `follow_vendor`.
const SHORT_US: i64 = 10 * SECOND_US;
/// Lets the vendor's bucket drain, and bounds the refusals during an outage.
const STOP_US: i64 = SECOND_US;
/// The base interval between starts for a quota without a short rate, during a slowdown and after a
/// pause.
const INTERVAL_WITHOUT_RATE_US: i64 = 1_000;
const RESUME_INTERVAL_WITHOUT_RATE_US: i64 = 20_000;
/// An interval is stretched to at most this many times its length, or to a second if that is more.
const STRETCH_MAX: i64 = 10;
/// The credit covers a late timer, and no more, because the vendor refuses bursts.
const BOUNDS: Bounds = Bounds {
    credit_us: 50_000,
    window_us: MINUTE_US,
};
/// The factor by which intervals are stretched is in thousandths.
const UNSTRETCHED: u64 = 1_000;
/// Keeps a little below what the vendor is thought to allow.
const MARGIN: u64 = 1_050;
/// After this many samples without trouble, any stretch is gone.
const RECOVERY_SAMPLES_MAX: u32 = 16;
/// The longest pause that unconfirmed delays cause.
const LONG_PAUSE_S_MAX: u64 = 86_400;

/// The vendor refused an attempt's call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorRefusal {
    /// Whether it had refused the same call before.
    pub is_repeat: bool,
    /// A delay that pauses the quota only if the next call gets one too.
    pub retry_after_s: Option<u64>,
}

/// How readily refusals slow a quota.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    /// How many refused calls begin a slowdown.
    calls_min: u64,
    /// A smaller share of refusals is taken for noise that slowing would not cure.
    refused_percent_min: u64,
    sample_us: i64,
    /// Refusals that ended this long before their sample were an outage.
    quiet_us: i64,
    /// Whether it takes two samples to begin stretching, because one may be the edge of an outage.
    confirms: bool,
    /// The first step of a recovery, in thousandths. Each further one is twice as large.
    recovery: u64,
    /// Whether gaps stay a little above the even ones. A vendor without bursts refuses about half of
    /// the calls at exactly its rate, because they arrive with jitter. False on format 5.
    pub(crate) keeps_margin: bool,
}

impl Policy {
    /// Tolerates some refusals and recovers within a minute.
    pub(crate) const DEFAULT: Self = Self {
        calls_min: 3,
        refused_percent_min: 10,
        sample_us: SHORT_US,
        quiet_us: SHORT_US / 3,
        confirms: true,
        recovery: 50,
        keeps_margin: true,
    };

    /// For `follow_vendor`. A vendor that counts a whole window refuses only near its end.
    pub(crate) fn following(window_us: Option<i64>) -> Self {
        Self {
            calls_min: 2,
            refused_percent_min: 1,
            sample_us: window_us.unwrap_or(MINUTE_US).max(SHORT_US / 2),
            quiet_us: i64::MAX,
            confirms: false,
            recovery: 25,
            keeps_margin: true,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Sample {
    began_at: Instant,
    starts: u64,
    refusals: u64,
    /// The refusals that were their call's first.
    calls: u64,
    /// The sum of the intervals before stretching.
    even_us: i64,
    /// How long intervals, stops and pauses closed the quota.
    closed_us: i64,
}

impl Sample {
    fn beginning(began_at: Instant) -> Self {
        Self {
            began_at,
            ..Self::default()
        }
    }

    fn has_refused(&self, calls: u64, percent: u64) -> bool {
        self.calls >= calls && self.refusals * 100 >= self.starts * percent
    }

    /// The interval factor that matches the rate at which the vendor served calls. Neither an
    /// outage nor a light load reveals it.
    fn served_stretch(&self, length_us: i64) -> Option<u64> {
        let served = self.starts.saturating_sub(self.refusals);
        if served * 10 <= self.starts || self.closed_us < length_us / 2 {
            return None;
        }
        let of_starts = scale(MARGIN, self.closed_us.min(length_us), self.even_us.max(1));
        Some(scale(
            of_starts,
            self.starts.cast_signed(),
            served.cast_signed(),
        ))
    }
}

/// The recent refusals of a quota's calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refusals {
    sample: Sample,
    refused_at: Instant,
    slowed_until: Instant,
    /// Until when starts are spread because of a pause.
    resuming_until: Instant,
    stopped_until: Instant,
    stretch: u64,
    /// The stretch that the previous sample called for, or 0.
    suspected_stretch: u64,
    /// How many samples in a row had no trouble.
    good_samples: u32,
    /// The end of an unconfirmed delay, and how many jobs have started since it was reported.
    delayed_until: Instant,
    starts_since_delay: u64,
    urgent: Schedule,
    batch: Schedule,
}

impl Refusals {
    pub(super) fn until(&self) -> Instant {
        self.slowed_until.max(self.resuming_until)
    }

    fn is_active(&self, at: Instant) -> bool {
        at < self.until()
    }

    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.is_active(now)
            || now < self.refused_at.plus_us(MINUTE_US)
            || self.awaits_confirmation(now)
    }

    fn awaits_confirmation(&self, now: Instant) -> bool {
        now < self.delayed_until && self.starts_since_delay <= 1
    }

    pub(super) fn opens_at(&self, class: PriorityClass) -> Instant {
        let of_batch = if class.is_batch {
            self.batch.next_at
        } else {
            Instant::EPOCH
        };
        self.urgent
            .next_at
            .max(of_batch)
            .max(self.stopped_until)
            .min(self.until())
    }

    /// Ends the sample if it is over, and adjusts the stretch.
    pub(crate) fn advance(&mut self, policy: Policy, now: Instant) {
        let sample = self.sample;
        let mut ended = now.since_us(sample.began_at) / policy.sample_us;
        if self.slowed_until <= now || ended == 0 {
            return;
        }
        let suspected = core::mem::take(&mut self.suspected_stretch);
        let quiet_us = sample
            .began_at
            .plus_us(policy.sample_us)
            .since_us(self.refused_at);
        if sample.has_refused(policy.calls_min, policy.refused_percent_min)
            && quiet_us <= policy.quiet_us
        {
            let mean_us = (sample.even_us / sample.starts.max(1).cast_signed()).max(1);
            let most = scale(UNSTRETCHED, interval_max_us(mean_us), mean_us);
            let mut served = sample.served_stretch(policy.sample_us).unwrap_or(0);
            if policy.confirms && self.stretch <= MARGIN {
                self.suspected_stretch = if ended == 1 { served } else { 0 };
                served = served.min(suspected);
            }
            (self.stretch, self.good_samples) = (self.stretch.max(served.min(most)), 0);
            ended -= 1;
        }
        let least = if policy.keeps_margin {
            MARGIN
        } else {
            UNSTRETCHED
        };
        for _ in 0..ended.min(RECOVERY_SAMPLES_MAX.into()) {
            let speedup = UNSTRETCHED + (policy.recovery << self.good_samples);
            self.stretch = (self.stretch * UNSTRETCHED / speedup).max(least);
            self.good_samples = (self.good_samples + 1).min(RECOVERY_SAMPLES_MAX);
        }
        self.sample = Sample::beginning(now);
    }

    /// Counts a refusal of an attempt that began at `began_at`.
    pub(crate) fn refuse(
        &mut self,
        refusal: VendorRefusal,
        began_at: Instant,
        policy: Policy,
        now: Instant,
    ) {
        let is_slowed = now < self.slowed_until;
        if !is_slowed && now.since_us(self.sample.began_at) >= MINUTE_US {
            self.sample = Sample::beginning(now);
        }
        if is_slowed && began_at < self.sample.began_at {
            return;
        }
        self.refused_at = now;
        self.sample.refusals += 1;
        // The calls that were under way at the last stop are part of its cause.
        if refusal.is_repeat || began_at < self.stopped_until {
            return;
        }
        self.sample.calls += 1;
        if !self.sample.has_refused(policy.calls_min, 1) {
            return;
        }
        self.slowed_until = self.slowed_until.max(now.plus_us(SLOWDOWN_US));
        if !is_slowed {
            (self.stretch, self.suspected_stretch, self.good_samples) = (MARGIN, 0, 0);
            self.stop(now);
            self.sample = Sample::beginning(self.stopped_until);
        } else if self.sample.calls.is_multiple_of(policy.calls_min)
            && self
                .sample
                .has_refused(policy.calls_min, policy.refused_percent_min)
        {
            self.stop(now);
        }
    }

    fn stop(&mut self, now: Instant) {
        self.stopped_until = now.plus_us(STOP_US);
        self.sample.closed_us += STOP_US;
        self.urgent.resume_at(self.stopped_until);
        self.batch.resume_at(self.stopped_until);
    }

    /// Spreads the starts that follow a pause.
    pub(crate) fn pause(&mut self, until: Instant, now: Instant) {
        let counted_until = self.resuming_until.plus_us(-SHORT_US).max(now);
        self.sample.closed_us = self
            .sample
            .closed_us
            .saturating_add(until.since_us(counted_until).min(MINUTE_US));
        self.resuming_until = self.resuming_until.max(until.plus_us(SHORT_US));
    }

    /// Notes a delay. If the previous call got one too, returns the seconds to pause.
    pub(crate) fn confirm_delay(&mut self, delay_s: u64, now: Instant) -> Option<u64> {
        let delay_s = delay_s.min(LONG_PAUSE_S_MAX);
        let earlier_s = self
            .delayed_until
            .since_us(now)
            .cast_unsigned()
            .div_ceil(SECOND_US.cast_unsigned());
        let confirmed = self
            .awaits_confirmation(now)
            .then(|| delay_s.min(earlier_s));
        (self.delayed_until, self.starts_since_delay) = (now.plus_s(delay_s), 0);
        confirmed
    }

    /// `even_us` is the job's interval at the quota's own short rates, if it has any.
    pub(crate) fn start(
        &mut self,
        even_us: Option<i64>,
        class: PriorityClass,
        policy: Policy,
        now: Instant,
    ) {
        // An admin may have ended the pause early.
        self.resuming_until = self.resuming_until.min(now.plus_us(SHORT_US));
        self.sample.starts += 1;
        self.starts_since_delay += 1;
        let interval_us = match even_us {
            Some(even_us) => self.interval_us(even_us, now),
            None if now < self.resuming_until => self
                .interval_us(INTERVAL_WITHOUT_RATE_US, now)
                .max(RESUME_INTERVAL_WITHOUT_RATE_US),
            None => self.interval_us(INTERVAL_WITHOUT_RATE_US, now),
        };
        // Making up for a late start would shorten the next gap. Only short intervals lose much without it.
        let skips_credit =
            policy.keeps_margin && now < self.slowed_until && interval_us > BOUNDS.credit_us;
        let credit_us = if skips_credit { 0 } else { BOUNDS.credit_us };
        let (even_us, bounds) = (
            even_us.unwrap_or(INTERVAL_WITHOUT_RATE_US),
            Bounds {
                credit_us,
                ..BOUNDS
            },
        );
        self.add_interval(even_us, interval_us, bounds, class, now);
    }

    /// Replaces the interval of an estimate with that of the actual cost.
    pub(crate) fn settle(
        &mut self,
        actual_us: i64,
        estimated_us: i64,
        class: PriorityClass,
        now: Instant,
    ) {
        let interval_us = self.interval_us(actual_us, now) - self.interval_us(estimated_us, now);
        self.add_interval(actual_us - estimated_us, interval_us, BOUNDS, class, now);
    }

    fn interval_us(&self, even_us: i64, now: Instant) -> i64 {
        if now < self.slowed_until {
            (even_us.saturating_mul(self.stretch.cast_signed()) / UNSTRETCHED.cast_signed())
                .min(interval_max_us(even_us))
        } else {
            // One pause is too little evidence to make the callers of a slow rate wait long.
            even_us.min(SECOND_US)
        }
    }

    fn add_interval(
        &mut self,
        even_us: i64,
        interval_us: i64,
        bounds: Bounds,
        class: PriorityClass,
        now: Instant,
    ) {
        if !self.is_active(now) {
            return;
        }
        self.sample.even_us = self.sample.even_us.saturating_add(even_us);
        self.sample.closed_us = self.sample.closed_us.saturating_add(interval_us);
        self.batch.add(interval_us, bounds, now);
        // With a reserve, negative priorities must not delay the others.
        if !class.is_batch || class.reserve_percent == 0 {
            self.urgent.add(interval_us, bounds, now);
        }
    }

    /// Its effect in terms of one of the quota's rates.
    pub(crate) fn applied_to(&self, rate: &Rate, at: Instant) -> Option<VendorLimit> {
        (at < self.slowed_until && rate.length_us() <= MINUTE_US).then(|| VendorLimit {
            limit: None,
            count: scale(
                rate.count,
                UNSTRETCHED.cast_signed(),
                self.stretch.cast_signed(),
            ),
            until: self.slowed_until,
        })
    }

    pub(super) fn rewind(&mut self, rewind: Rewind) {
        rewind.shift([
            &mut self.sample.began_at,
            &mut self.refused_at,
            &mut self.slowed_until,
            &mut self.resuming_until,
            &mut self.stopped_until,
            &mut self.delayed_until,
        ]);
        self.urgent.rewind(rewind);
        self.batch.rewind(rewind);
    }
}

fn interval_max_us(even_us: i64) -> i64 {
    even_us.saturating_mul(STRETCH_MAX).max(SECOND_US)
}
