//! When a rate will have supplied a number of units, however many windows that takes (S105).

use crate::explain::openings::Forecaster;
use crate::model::limits::{Align, Style};
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Calendar, Instant, Stamp};
use crate::model::window::history::History;
use crate::model::window::meter::{Charge, Meter};
use crate::parts::gates::{Gates, JobWindow};
use crate::parts::windows::{OpenWindow, OverriddenLimit};

/// The boundaries of a fixed window that are looked up. Later ones are extrapolated.
const BOUNDARIES_MAX: u64 = 8;

/// One rate of a job, from some time on.
pub(super) struct Supply<'a> {
    gates: Gates<'a>,
    window: &'a JobWindow<'a>,
    calendar: Calendar<'a>,
    from: Instant,
    r#override: RateOverride,
    meter: Option<Meter>,
    /// Set if the window is in a tenant's row.
    of_tenant: Option<OpenWindow<'a>>,
    /// The settings in effect.
    pub(super) rate: Rate,
    /// When the override of the rate expires. The results ignore that.
    pub(super) override_ends: Option<Instant>,
}

/// What the jobs cannot use of each window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unused {
    /// The units that they must leave unused because their priority is negative (S85).
    pub(super) reserve: u64,
    /// The units that are too few for the next job.
    pub(super) remainder: u64,
}

impl<'a> Supply<'a> {
    pub(super) fn new(
        forecaster: Forecaster<'a>,
        window: &'a JobWindow<'a>,
        from: Instant,
        calendar: Calendar<'a>,
    ) -> Supply<'a> {
        let gates = forecaster.gates;
        let mut supply = Supply {
            gates,
            window,
            calendar,
            from,
            r#override: RateOverride::default(),
            meter: None,
            of_tenant: None,
            rate: window.rate,
            override_ends: None,
        };
        let number = gates.windows.number(&window.name);
        let Some((number, scope)) = number.and_then(|it| Some((it, gates.windows.scope(it)?)))
        else {
            supply.of_tenant = gates.read_named(&window.name, from);
            supply.meter = supply.of_tenant.as_ref().map(|window| window.meter);
            return supply;
        };
        let r#override = gates.windows.rate_override(number, scope);
        let ends = gates.windows.override_end(number, OverriddenLimit::Rate);
        let ends = ends.filter(|_| r#override.is_set());
        if let Some(ends) = ends.filter(|ends| *ends <= from) {
            let meter = forecaster.window_without_override(number, ends.max(gates.now()), calendar);
            supply.meter =
                meter.filter(|it| !it.is_expired(supply.r#override, from, gates.windows.history()));
        } else {
            supply.meter = gates.windows.live_window(number, scope, from);
            (supply.r#override, supply.override_ends) = (r#override, ends);
            supply.rate = window.rate.under(r#override);
        }
        supply
    }

    /// Whether the open window, if any, has the job's settings (S26).
    pub(super) fn is_as_declared(&self) -> bool {
        self.meter.is_none_or(|it| it.settings == self.window.rate)
    }

    /// The units per second in the long run.
    pub(super) fn units_per_s(&self, unused: Unused) -> f64 {
        let units = match self.rate.style {
            Style::Fixed | Style::Sliding => self.usable(unused),
            Style::TokenBucket => self.rate.count,
        };
        units as f64 / f64::from(self.rate.window_s.max(1))
    }

    fn history(&self) -> &History {
        self.of_tenant
            .as_ref()
            .map_or(self.gates.windows.history(), OpenWindow::history)
    }

    fn usable(&self, unused: Unused) -> u64 {
        let unused = unused.reserve + unused.remainder;
        self.rate.count.saturating_sub(unused)
    }

    /// No jobs of this total cost can all start before the result. `None` if they never can.
    pub(super) fn earliest(&self, units: u64) -> Option<Instant> {
        let unused = Unused {
            reserve: 0,
            remainder: 0,
        };
        // A local hour, day or month can be shorter than its nominal length.
        let varies = self.rate.align == Align::Local && self.rate.window_s >= 3_600;
        self.supplied(units, unused, if varies { 90 } else { 100 })
    }

    /// When jobs of this total cost are likely to have started.
    pub(super) fn expected(&self, units: u64, unused: Unused) -> Option<Instant> {
        let time = self.supplied(units, unused, 100)?;
        let Some(ends) = self.override_ends.filter(|ends| *ends < time) else {
            return Some(time);
        };
        let declared = self.window.rate;
        let declared_per_s = declared.count as f64 / f64::from(declared.window_s.max(1));
        let slowdown = self.units_per_s(unused) / declared_per_s;
        Some(ends.plus_us((time.since_us(ends) as f64 * slowdown) as i64))
    }

    fn supplied(&self, units: u64, unused: Unused, length_percent: u64) -> Option<Instant> {
        if units == 0 {
            return Some(self.from);
        }
        let usable = Some(self.usable(unused));
        let usable = usable.filter(|it| *it > 0);
        match self.rate.style {
            Style::TokenBucket => {
                let units = units.saturating_add(unused.reserve);
                let first = units.min(self.rate.capacity());
                let count = Some(self.rate.count).filter(|it| *it > 0)?;
                Some(self.after_windows(self.opening(first)?, units - first, count))
            }
            Style::Sliding => {
                // Each unit becomes available again one window after it was used.
                let windows = (units - 1) / usable?;
                let first = units - windows * usable? + unused.reserve;
                Some(self.after_windows(self.opening(first)?, windows, 1))
            }
            Style::Fixed => self.boundary_for(units, usable?, unused, length_percent),
        }
    }

    fn opening(&self, units: u64) -> Option<Instant> {
        let history = self.history();
        self.meter.map_or(Some(self.from), |meter| {
            let opening = meter.opening(units, self.r#override, self.from, history);
            opening.time(self.from)
        })
    }

    /// Adds `numerator / denominator` window lengths, rounded down.
    fn after_windows(&self, time: Instant, numerator: u64, denominator: u64) -> Instant {
        let length_us = u128::from(self.rate.length_us().unsigned_abs());
        let time_us = length_us * u128::from(numerator) / u128::from(denominator);
        time.plus_us(i64::try_from(time_us).unwrap_or(i64::MAX))
    }

    /// The start of the fixed window that supplies the last of these units.
    fn boundary_for(
        &self,
        units: u64,
        usable: u64,
        unused: Unused,
        length_percent: u64,
    ) -> Option<Instant> {
        let (r#override, history) = (self.r#override, self.history());
        let used = self
            .meter
            .map_or(0, |it| it.used(r#override, self.from, history));
        if units.saturating_add(used + unused.reserve) <= self.rate.count {
            return Some(self.from);
        }
        let missing = units.saturating_sub(usable.saturating_sub(used));
        let further = missing.saturating_sub(1) / usable;
        let mut boundary = match self.meter {
            Some(meter) => meter.expires_at(r#override, history)?,
            None => self.boundary_after(self.from)?,
        };
        let known = further.min(BOUNDARIES_MAX);
        for _ in 0..known {
            boundary = self.boundary_after(boundary)?;
        }
        let rest = (further - known).saturating_mul(length_percent);
        Some(self.after_windows(boundary, rest, 100))
    }

    /// The end of a fixed window that opens at `at`.
    fn boundary_after(&self, at: Instant) -> Option<Instant> {
        let boundaries = (self.calendar)(at);
        let stamp = Stamp { at, boundaries };
        let stamp = self
            .gates
            .definitions
            .stamp_for(&self.window.name, self.r#override, stamp);
        let first = Charge {
            job: None,
            settings: self.window.rate,
            cost: 0,
        };
        Meter::open(0, &first, self.r#override, &stamp).expires_at(self.r#override, self.history())
    }
}
