//! Records the usage history (S102–S104).
//!
//! The first change to a pool in an entry *touches* its series, which closes the points whose
//! period has ended. Activity is then added to the open points, which are in the series' own row.
//! Levels are sampled once, at the end of the entry.

mod hooks;
mod periods;
mod tenants;

use crate::model::id::parse_quota_bucket;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::rate::Rate;
use crate::model::series::{
    OTHER_SERIES_MAX, RateLevel, RateSample, Series, SeriesNumber, Span, UNIT_UNNAMED, has_history,
};
use crate::model::time::Instant;
use crate::model::window::meter::Meter;
use crate::state::Pool;
use crate::state::index::series::{Listing, SeriesIndex, Touch};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    /// Stops recording, so that a benchmark can measure its cost. A replica would diverge.
    #[doc(hidden)]
    pub fn skip_usage_history(&mut self) {
        self.skips_usage = true;
    }

    fn records_history(&self) -> bool {
        self.features().records_usage() && !self.is_partial && !self.skips_usage
    }

    /// Notes a change to a pool or bucket. Returns its series, if it is recorded.
    pub(crate) fn touch_history(&mut self, scope: ScopeNumber) -> Option<SeriesNumber> {
        if !self.records_history() {
            return None;
        }
        if let Some(known) = self.index.touched.get(&scope) {
            return known.map(|it| it.series);
        }
        let name = &self.scopes.get(&scope)?.name;
        if !has_history(name) {
            return None;
        }
        let known = self.index.series.names.get(&**name).copied();
        let series = known.or_else(|| self.create_series(scope));
        if let Some(series) = series {
            self.open_periods(series);
        }
        let touch = series.map(|series| Touch {
            series,
            has_new_rates: known.is_none(),
        });
        self.index.touched.insert(scope, touch);
        series
    }

    /// Notes a change to the usage or limit of a pool's or bucket's rates.
    pub(crate) fn touch_rates(&mut self, scope: ScopeNumber) {
        if self.touch_history(scope).is_some()
            && let Some(Some(touch)) = self.index.touched.get_mut(&scope)
        {
            touch.has_new_rates = true;
        }
    }

    /// [`Pool::touch_rates`] for any window. One of a quota's buckets stands for the quota.
    pub(crate) fn touch_window(&mut self, scope: ScopeNumber) {
        let row = self.scopes.get(&scope);
        let bucket = row.and_then(|row| parse_quota_bucket(&row.name));
        let pool = bucket.and_then(|(quota, ..)| self.index.quota_names.get(&*quota).copied());
        self.touch_rates(pool.unwrap_or(scope));
    }

    /// Notes that a quota was stored or deleted.
    pub(crate) fn touch_quota(&mut self, pool: ScopeNumber) {
        // The pool may have been denied a series earlier in this entry.
        self.index.touched.remove(&pool);
        self.touch_rates(pool);
    }

    /// Begins the history of the pools and buckets that exist when the format rises.
    pub(crate) fn begin_history(&mut self) {
        let names = self.index.scope_names.iter();
        let recorded = names.filter(|(name, _)| has_history(name));
        let scopes = recorded.map(|(_, scope)| *scope).take(OTHER_SERIES_MAX);
        for scope in Vec::from_iter(scopes) {
            self.touch_history(scope);
        }
    }

    fn create_series(&mut self, scope: ScopeNumber) -> Option<SeriesNumber> {
        let is_quota = self.quota_at(scope).is_some();
        if !is_quota && !self.make_room_for_series() {
            return None;
        }
        let name = Arc::from(&*self.scopes.get(&scope)?.name);
        let last = self.series.iter().next_back();
        let number = SeriesNumber(last.map_or(0, |(last, _)| last.0 + 1));
        let series = Series::new(name, is_quota, self.now());
        self.index.series.add(number, &series);
        self.series.insert(number, Box::new(series));
        Some(number)
    }

    /// Updates a series and its position in the index.
    fn change_series<R>(
        &mut self,
        number: SeriesNumber,
        change: impl FnOnce(&mut Series) -> R,
    ) -> Option<R> {
        let (before, result, after) = self.series.change(&number, |series| {
            (Listing::of(series), change(series), Listing::of(series))
        })?;
        if before != after {
            self.index.series.unlist(number, before);
            self.index.series.list(number, after);
        }
        Some(result)
    }

    /// Samples the levels of everything that the entry has touched (S103), then frees space.
    pub(crate) fn finish_history(&mut self) {
        if !self.records_history() {
            return;
        }
        // Popping keeps the map's root node for the next entry.
        while let Some((scope, touch)) = self.index.touched.pop_first() {
            if let Some(touch) = touch {
                self.sample(scope, touch);
            }
        }
        self.sweep_history();
    }

    fn sample(&mut self, scope: ScopeNumber, touch: Touch) {
        let running = self.scopes.get(&scope).map_or(0, |it| it.running.into());
        let queued = self.waiting_in(scope) as u64;
        let is_quota = self.quota_at(scope).is_some();
        let rates = touch.has_new_rates.then(|| self.rate_levels(scope));
        self.change_series(touch.series, |series| {
            for open in series.open.iter_mut().flatten() {
                open.point.peaks.raise_jobs(running, queued);
                for level in rates.iter().flatten() {
                    open.point.peaks.raise_rate(&level.sample);
                }
            }
            series.is_quota = is_quota;
            (series.levels.running, series.levels.queued) = (running, queued);
            if let Some(rates) = rates {
                series.levels.rates = rates;
            }
        });
    }

    /// The levels of a quota's rates, or else of the scope's own window.
    fn rate_levels(&self, scope: ScopeNumber) -> Vec<RateLevel> {
        let Some(stored) = self.quota_at(scope) else {
            let level = |meter: Meter| {
                let name = (UNIT_UNNAMED, Span::Seconds(meter.settings.window_s));
                self.rate_level(scope, name, meter.settings)
            };
            return Vec::from_iter(self.meter_of(scope).and_then(level));
        };
        let rates = stored.quota.rates.iter().zip(stored.scopes(scope));
        let levels = rates.filter_map(|(rate, window)| {
            self.rate_level(window, (&rate.unit, Span::of(rate)), rate.settings())
        });
        levels.collect()
    }

    fn meter_of(&self, scope: ScopeNumber) -> Option<Meter> {
        self.live_window(scope, self.scopes.get(&scope)?, self.now())
    }

    fn rate_level(
        &self,
        scope: ScopeNumber,
        (unit, span): (&str, Span),
        settings: Rate,
    ) -> Option<RateLevel> {
        let (row, at) = (self.scopes.get(&scope)?, self.now());
        let sizes = self.rate_override(scope, row);
        let meter = self.live_window(scope, row, at);
        let until = meter.and_then(|it| it.replenished_at(sizes, &self.history));
        Some(RateLevel {
            sample: RateSample {
                unit: unit.into(),
                span,
                used: meter.map_or(0, |it| it.used(sizes, at, &self.history)),
                limit: settings.under(sizes).capacity(),
            },
            at,
            until: until.unwrap_or(Instant::from_us(i64::MAX)),
            refills: until.is_some() && settings.style == Style::TokenBucket,
        })
    }

    /// Checks the index and the tenant counts of the history.
    pub(crate) fn check_history(&self) -> Result<(), String> {
        let mut index = SeriesIndex::default();
        let mut tracked: BTreeMap<_, u32> = BTreeMap::new();
        for ((number, step, _), _) in self.series_tenants.iter() {
            *tracked.entry((*number, *step as usize)).or_default() += 1;
        }
        for (number, series) in self.series.iter() {
            index.add(*number, series);
            for (step, open) in series.open.iter().enumerate() {
                let counted = open.as_ref().map_or(0, |it| it.tracked);
                if tracked.remove(&(*number, step)).unwrap_or(0) != counted {
                    return Err("a series miscounts its tenants".into());
                }
            }
        }
        for (key, point) in self.series_points.iter() {
            index.add_point(key, point);
        }
        match tracked.is_empty() && index == self.index.series {
            true => Ok(()),
            false => Err("the usage history does not match its index".into()),
        }
    }
}
