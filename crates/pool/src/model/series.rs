//! The usage history of a pool or bucket: a time series by minute and by hour (S102–S104).
//!
//! These types are stored since format 3, and every constant is part of that format.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::calendar::Period;
use crate::model::id::ScopeId;
use crate::model::named_quota::QuotaRate;
use crate::model::time::{Instant, SECOND_US};

/// Maximum nominal size of all closed points.
pub const POINT_BYTES_MAX: u64 = 128 << 20;

/// Maximum number of recorded pools and buckets that have no quota.
pub const OTHER_SERIES_MAX: usize = 1_000;

/// How long a pool without a quota must be idle before another may take its place, in seconds.
pub const IDLE_S_MIN: u64 = 600;

/// The number of tenants that a closed point names.
pub const TENANTS_KEPT_MAX: usize = 20;

/// Maximum number of tenants that one open point tracks. From format 4 it tracks four times as many
/// while half of [`TENANT_ROWS_MAX`] is free.
pub const TENANTS_TRACKED_MAX: u32 = 512;

/// Maximum number of tenants that all open points track together.
pub const TENANT_ROWS_MAX: usize = 100_000;

/// The unit of a pool or bucket that has no quota.
pub const UNIT_UNNAMED: &str = "units";

/// A stored [`Counts`] has its denials among its units, under this name that no unit can have.
const DENIALS: &str = "#denials";

/// Maximum number of units, and of rates, in a row. Only repeated edits of a quota reach it.
const LIST_ITEMS_MAX: usize = 32;

const POINT_BYTES: usize = 256;
/// A unit or rate with its name.
const ITEM_BYTES: usize = 80;
/// A tenant without its name and units.
const TENANT_BYTES: usize = 112;

/// Whether a pool or bucket with this ID can have a history. The others belong to one job, one
/// workflow or a quota.
#[must_use]
pub fn has_history(scope: &str) -> bool {
    matches!(
        ScopeId::parse(scope),
        Some(ScopeId::Capacity(_) | ScopeId::Event(_) | ScopeId::Rate(_))
    )
}

/// Identifies a [`Series`]. A reused number does not inherit the points before its creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SeriesNumber(pub(crate) u64);

/// The length of a stored point. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// A minute, kept for a day.
    Minute,
    /// An hour, kept for 35 days.
    Hour,
}

impl Step {
    pub(crate) const ALL: [Step; 2] = [Step::Minute, Step::Hour];

    pub(crate) fn seconds(self) -> u64 {
        match self {
            Step::Minute => 60,
            Step::Hour => 3_600,
        }
    }

    /// The start of the period that contains `at`.
    pub(crate) fn start_of(self, at: Instant) -> Instant {
        round_down(at, self.seconds())
    }

    /// The start of the oldest period that is still kept.
    pub(crate) fn horizon(self, now: Instant) -> Instant {
        let days = match self {
            Step::Minute => 1,
            Step::Hour => 35,
        };
        self.start_of(now).plus_us(-days * 86_400 * SECOND_US)
    }
}

/// Rounds down to a multiple of `seconds` of Unix time.
pub(crate) fn round_down(at: Instant, seconds: u64) -> Instant {
    at.plus_us(-(at.us() % (seconds.cast_signed() * SECOND_US)))
}

/// Something that happened, as it is added to [`Counts`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity<'a> {
    pub(crate) starts: u64,
    /// Starts that were counted, and then refunded (S238).
    pub(crate) undone_starts: u64,
    pub(crate) failures: u64,
    pub(crate) throttles: u64,
    pub(crate) backoffs: u64,
    pub(crate) denials: u64,
    pub(crate) wait_us: u64,
    /// Negative if an actual cost is below its estimate.
    pub(crate) units: &'a [(&'a str, i64)],
}

/// The sums of a period (S102).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Confirmed attempts, takes and charges.
    pub starts: u64,
    /// Jobs whose result is `failed`.
    pub failures: u64,
    /// Arrivals that a rate queued or aborted.
    pub throttles: u64,
    /// Attempts that were reported as throttled.
    pub backoffs: u64,
    /// The time that the starts spent queued.
    pub wait_us: u64,
    /// The longest of those waits.
    pub wait_max_us: u64,
    /// The costs of the starts, by unit.
    pub units: Vec<(Box<str>, u64)>,
    /// Takes, permits and jobs of a quota that a limit denied (S154). Encoded apart, because this struct is frozen.
    #[serde(skip)]
    pub denials: u64,
}

/// The value of a unit, which is added if the list has room.
fn slot_of<'a, T: Default>(list: &'a mut Vec<(Box<str>, T)>, unit: &str) -> Option<&'a mut T> {
    let known = list.iter().position(|(name, _)| **name == *unit);
    let position = known.unwrap_or(list.len());
    if known.is_none() && position < LIST_ITEMS_MAX {
        list.reserve_exact(1);
        list.push((unit.into(), T::default()));
    }
    list.get_mut(position).map(|(_, value)| value)
}

impl Counts {
    /// The sum of one unit.
    #[must_use]
    pub fn units_of(&self, unit: &str) -> u64 {
        let found = self.units.iter().find(|(name, _)| **name == *unit);
        found.map_or(0, |(_, amount)| *amount)
    }

    /// Removes as much of `part` as these counts have, and returns that.
    pub(crate) fn split_off(&mut self, part: &Counts) -> Counts {
        let take = |from: &mut u64, wanted: u64| {
            let taken = wanted.min(*from);
            *from -= taken;
            taken
        };
        Counts {
            starts: take(&mut self.starts, part.starts),
            failures: take(&mut self.failures, part.failures),
            throttles: take(&mut self.throttles, part.throttles),
            backoffs: take(&mut self.backoffs, part.backoffs),
            wait_us: take(&mut self.wait_us, part.wait_us),
            denials: take(&mut self.denials, part.denials),
            wait_max_us: part.wait_max_us.min(self.wait_max_us),
            units: self
                .units
                .iter_mut()
                .map(|(unit, amount)| (unit.clone(), take(amount, part.units_of(unit))))
                .filter(|(_, amount)| *amount > 0)
                .collect(),
        }
    }

    pub(crate) fn add(&mut self, activity: &Activity<'_>) {
        self.starts = (self.starts + activity.starts).saturating_sub(activity.undone_starts);
        self.failures += activity.failures;
        self.throttles += activity.throttles;
        self.backoffs += activity.backoffs;
        self.wait_us = self.wait_us.saturating_add(activity.wait_us);
        self.wait_max_us = self.wait_max_us.max(activity.wait_us);
        if self.units.is_empty() {
            self.units.reserve_exact(activity.units.len());
        }
        let denials = (activity.denials > 0).then_some((DENIALS, activity.denials.cast_signed()));
        for (unit, change) in activity.units.iter().chain(&denials) {
            if let Some(amount) = slot_of(&mut self.units, unit) {
                *amount = amount.saturating_add_signed(*change);
            }
        }
    }

    /// Stored sums as readers see them, with the denials in their own field.
    pub(crate) fn unpacked(mut self) -> Counts {
        self.denials += self.units_of(DENIALS);
        self.units.retain(|(unit, _)| **unit != *DENIALS);
        self
    }

    /// Takes other sums, but goes on listing its own units.
    pub(crate) fn replace(&mut self, other: &Counts) {
        let mut units = core::mem::take(&mut self.units);
        units.iter_mut().for_each(|(_, amount)| *amount = 0);
        *self = Counts {
            units,
            ..Counts::default()
        };
        self.merge(other);
    }

    /// Adds or subtracts other sums. The longest wait is left to the caller.
    fn combine(&mut self, other: &Counts, operation: fn(u64, u64) -> u64) {
        self.starts = operation(self.starts, other.starts);
        self.failures = operation(self.failures, other.failures);
        self.throttles = operation(self.throttles, other.throttles);
        self.backoffs = operation(self.backoffs, other.backoffs);
        self.denials = operation(self.denials, other.denials);
        self.wait_us = operation(self.wait_us, other.wait_us);
        for (unit, change) in &other.units {
            if let Some(amount) = slot_of(&mut self.units, unit) {
                *amount = operation(*amount, *change);
            }
        }
    }

    pub(crate) fn merge(&mut self, other: &Counts) {
        self.combine(other, u64::saturating_add);
        self.wait_max_us = self.wait_max_us.max(other.wait_max_us);
    }

    /// Removes a part of the sums. The longest wait stays, as an upper bound.
    pub(crate) fn subtract(&mut self, part: &Counts) {
        self.combine(part, u64::saturating_sub);
        self.wait_max_us = self.wait_max_us.min(self.wait_us);
    }

    /// Combines all sums into one additive number, by which tenants are compared.
    pub(crate) fn weight(&self) -> u64 {
        let units = self.units.iter().map(|(_, amount)| *amount);
        let events = self.starts + self.failures + self.throttles + self.backoffs + self.denials;
        units.fold(events, u64::saturating_add)
    }

    /// Orders tenants by their largest share of the starts or of any unit, then by weight (S104).
    pub(crate) fn size_within(&self, total: &Counts) -> (u128, u64) {
        let share = |part: u64, all: u64| (u128::from(part) << 32) / u128::from(all.max(1));
        let units = self.units.iter();
        let shares = units.map(|(unit, amount)| share(*amount, total.units_of(unit)));
        let largest = shares.fold(share(self.starts, total.starts), u128::max);
        (largest, self.weight())
    }
}

/// The length of a rate. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Span {
    /// A duration.
    Seconds(u32),
    /// A calendar period.
    Period(Period),
}

impl Span {
    pub(crate) fn of(rate: &QuotaRate) -> Span {
        match rate.period() {
            Some((_, period)) => Span::Period(period),
            None => Span::Seconds(rate.settings().window_s),
        }
    }
}

/// The usage of a rate at one time. Its unit and span identify it, since an edit can give its
/// window ID to another rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateSample {
    /// What the rate counts.
    pub unit: Box<str>,
    /// Its declared length.
    pub span: Span,
    /// The units in use.
    pub used: u64,
    /// The capacity in effect.
    pub limit: u64,
}

/// The highest levels of a period (S103).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peaks {
    /// Starting and active jobs.
    pub running: u64,
    /// Queued jobs and takes.
    pub queued: u64,
    /// The time at which each rate was closest to its limit.
    pub rates: Vec<RateSample>,
}

impl Peaks {
    pub(crate) fn raise_jobs(&mut self, running: u64, queued: u64) {
        self.running = self.running.max(running);
        self.queued = self.queued.max(queued);
    }

    pub(crate) fn raise_rate(&mut self, sample: &RateSample) {
        let is_same = |it: &&mut RateSample| it.span == sample.span && it.unit == sample.unit;
        if let Some(peak) = self.rates.iter_mut().find(is_same) {
            // A limit of 0 is a pause, which says nothing about how close the usage came.
            let rank = |it: &RateSample, other: &RateSample| {
                let share = u128::from(it.used) * u128::from(other.limit);
                (it.limit > 0, share, it.used)
            };
            if rank(sample, peak) >= rank(peak, sample) {
                (peak.used, peak.limit) = (sample.used, sample.limit);
            }
        } else if self.rates.len() < LIST_ITEMS_MAX {
            self.rates.reserve_exact(1);
            self.rates.push(sample.clone());
        }
    }

    pub(crate) fn merge(&mut self, other: &Peaks) {
        self.raise_jobs(other.running, other.queued);
        other.rates.iter().for_each(|it| self.raise_rate(it));
    }
}

/// A sample of a rate, and how it falls if nothing else happens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RateLevel {
    pub(crate) sample: RateSample,
    pub(crate) at: Instant,
    /// When nothing is in use any more.
    pub(crate) until: Instant,
    /// Whether the usage falls evenly, as that of a token bucket does.
    pub(crate) refills: bool,
}

impl RateLevel {
    fn sample_at(&self, at: Instant) -> RateSample {
        let [left, all] = [at.max(self.at), self.at].map(|from| self.until.since_us(from) as u128);
        let used = match left {
            0 => 0,
            _ if self.refills => (u128::from(self.sample.used) * left).div_ceil(all) as u64,
            _ => self.sample.used,
        };
        RateSample {
            used,
            ..self.sample.clone()
        }
    }
}

/// The state of a pool after its latest activity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Levels {
    pub(crate) running: u64,
    pub(crate) queued: u64,
    pub(crate) rates: Vec<RateLevel>,
}

impl Levels {
    /// The peaks of a quiet period that begins `at`.
    pub(crate) fn peaks_from(&self, at: Instant) -> Peaks {
        Peaks {
            running: self.running,
            queued: self.queued,
            rates: self.rates.iter().map(|it| it.sample_at(at)).collect(),
        }
    }
}

/// Identifies a closed point. The first two fields form four groups, each in order of age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PointKey {
    pub(crate) step: Step,
    pub(crate) is_quota: bool,
    /// The start of the period.
    pub(crate) at: Instant,
    pub(crate) series: SeriesNumber,
}

/// A minute or hour in which something happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub(crate) counts: Counts,
    pub(crate) peaks: Peaks,
    /// The levels of the quiet periods before this one, which have no point.
    pub(crate) before: Levels,
    /// The largest tenants. Empty while the point is open.
    pub(crate) tenants: Vec<(Arc<str>, Counts)>,
}

impl Point {
    /// The nominal size, on which replicas agree.
    pub(crate) fn bytes(&self) -> u64 {
        let items = self.counts.units.len() + self.peaks.rates.len() + self.before.rates.len();
        let tenants = self.tenants.iter();
        let tenants =
            tenants.map(|(name, it)| TENANT_BYTES + name.len() + it.units.len() * ITEM_BYTES);
        (POINT_BYTES + items * ITEM_BYTES + tenants.sum::<usize>()) as u64
    }
}

/// A point whose period may not have ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenPoint {
    pub(crate) point: Point,
    /// The number of its [`TrackedTenant`] rows.
    pub(crate) tracked: u32,
    /// The highest estimate of any tenant that was dropped from them.
    pub(crate) floor: u64,
}

/// A tenant of an open point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrackedTenant {
    /// The Space-Saving error bound: the most weight that the tenant can have had before it was
    /// tracked.
    pub(crate) floor: u64,
    pub(crate) counts: Counts,
}

/// Counters that only grow, for as long as a series exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// See [`Counts::starts`].
    pub starts: u64,
    /// See [`Counts::failures`].
    pub failures: u64,
    /// The net sum of each unit, and the highest that it has been.
    units: Vec<(Box<str>, (u64, u64))>,
}

impl Totals {
    /// The sum of each unit. After a refund it stays level until later costs have made up for it.
    pub fn units(&self) -> impl Iterator<Item = (&str, u64)> {
        let units = self.units.iter();
        units.map(|(unit, (_, highest))| (&**unit, *highest))
    }

    pub(crate) fn add(&mut self, activity: &Activity<'_>) {
        // An undone start stays, because a counter that falls reads as a reset.
        self.starts += activity.starts;
        self.failures += activity.failures;
        for (unit, change) in activity.units {
            if let Some((net, highest)) = slot_of(&mut self.units, unit) {
                *net = net.saturating_add_signed(*change);
                *highest = (*highest).max(*net);
            }
        }
    }
}

/// The part of a pool's history that still changes. It outlives the pool's scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The ID of the pool or bucket.
    pub(crate) name: Arc<str>,
    pub(crate) is_quota: bool,
    pub(crate) created_at: Instant,
    /// By step, the time from which no point was dropped early.
    pub(crate) since: [Instant; 2],
    /// The start of the minute of the latest activity.
    pub(crate) minute: Instant,
    /// By step, the point that contains `minute`, until it is closed.
    pub(crate) open: [Option<OpenPoint>; 2],
    pub(crate) levels: Levels,
    pub(crate) totals: Totals,
}

impl Series {
    pub(crate) fn new(name: Arc<str>, is_quota: bool, now: Instant) -> Series {
        Series {
            name,
            is_quota,
            created_at: now,
            since: [now; 2],
            minute: Step::Minute.start_of(now),
            open: [None, None],
            levels: Levels::default(),
            totals: Totals::default(),
        }
    }

    /// The open point of the period that contains `at`.
    pub(crate) fn open_at(&self, step: Step, at: Instant) -> Option<&OpenPoint> {
        let is_latest = step.start_of(at) == step.start_of(self.minute);
        self.open[step as usize].as_ref().filter(|_| is_latest)
    }
}

/// A day in a quota's time zone, from the hour in which a tenant first used it. Since format 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageDay {
    pub(crate) quota: Box<str>,
    pub(crate) start: Instant,
    pub(crate) end: Instant,
    /// The number of its totals. 0 once it is dropped, when they only await their removal.
    pub(crate) tenants: u32,
}
