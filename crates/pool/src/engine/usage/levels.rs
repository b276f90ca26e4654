//! Tells the usage history which scopes an entry has changed, and samples their gauges at its end.

use alloc::vec::Vec;

use crate::engine::Pool;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::rate::Rate;
use crate::model::series::{
    OTHER_SERIES_MAX, RateLevel, RateSample, SeriesNumber, Span, UNIT_UNNAMED, has_history,
};
use crate::model::time::Instant;
use crate::model::window::meter::Meter;
use crate::parts::usage::Sample;

impl Pool {
    /// Stops recording, so that a benchmark can measure its cost. A replica would diverge.
    #[doc(hidden)]
    pub fn skip_usage_history(&mut self) {
        self.skips_usage = true;
    }

    pub(super) fn records_history(&self) -> bool {
        self.features().records_usage() && !self.is_partial && !self.skips_usage
    }

    /// Notes a change to a pool or bucket. Returns its series, if it is recorded.
    pub(crate) fn touch_history(&mut self, scope: ScopeNumber) -> Option<SeriesNumber> {
        if !self.records_history() {
            return None;
        }
        if let Some(known) = self.usage.touched(scope) {
            return known;
        }
        let name = &self.windows.scope(scope)?.name;
        if !has_history(name) {
            return None;
        }
        let is_quota = self.definitions.quota_at(scope).is_some();
        let series = self.usage.touch(scope, name, is_quota, self.header.now());
        self.touch_ancestors(scope);
        series
    }

    /// An ancestor's jobs and rates change with those of its descendants.
    pub(crate) fn touch_ancestors(&mut self, pool: ScopeNumber) {
        for ancestor in Vec::from(self.definitions.ancestors_of(pool)) {
            self.touch_rates(ancestor);
        }
    }

    /// Notes a change to the usage or limit of a pool's or bucket's rates.
    pub(crate) fn touch_rates(&mut self, scope: ScopeNumber) {
        if self.touch_history(scope).is_some() {
            self.usage.mark_new_rates(scope);
        }
    }

    /// [`Pool::touch_rates`] for any window. One of a quota's buckets stands for the quota.
    pub(crate) fn touch_window(&mut self, scope: ScopeNumber) {
        let window = self
            .windows
            .scope(scope)
            .and_then(|row| QuotaWindow::parse(&row.name));
        let pool = window.and_then(|window| self.definitions.pool_of_quota(&window.quota));
        self.touch_rates(pool.unwrap_or(scope));
    }

    /// Notes that a quota was stored or deleted.
    pub(crate) fn touch_quota(&mut self, pool: ScopeNumber) {
        // The pool may have been denied a series earlier in this entry.
        self.usage.forget_touch(pool);
        self.touch_rates(pool);
    }

    /// Begins the history of the pools and buckets that exist at the format upgrade.
    pub(crate) fn begin_history(&mut self) {
        let names = self.windows.names_after("");
        let recorded = names.filter(|(name, _)| has_history(name));
        let scopes = recorded.map(|(_, scope)| scope).take(OTHER_SERIES_MAX);
        for scope in Vec::from_iter(scopes) {
            self.touch_history(scope);
        }
    }

    /// Samples the levels of everything that the entry has touched (S103), then frees space.
    pub(crate) fn finish_history(&mut self) {
        if !self.records_history() {
            return;
        }
        while let Some((scope, touch)) = self.usage.pop_touched() {
            let sample = Sample {
                running: self.gates().running_in(scope).into(),
                queued: self.waiters_view().waiting_under(scope, None),
                is_quota: self.definitions.quota_at(scope).is_some(),
                rates: touch.has_new_rates.then(|| self.rate_levels(scope)),
            };
            self.usage.add_sample(touch.series, sample);
        }
        self.usage.sweep(self.now());
    }

    /// The levels of a quota's rates, or else of the scope's own window.
    fn rate_levels(&self, scope: ScopeNumber) -> Vec<RateLevel> {
        let Some(stored) = self.definitions.quota_at(scope) else {
            let level = |meter: Meter| {
                let name = (UNIT_UNNAMED, Span::Seconds(meter.settings.window_s));
                self.rate_level(scope, name, meter.settings)
            };
            return Vec::from_iter(
                self.windows
                    .read(scope, self.now())
                    .and_then(|window| level(window.meter)),
            );
        };
        let rates = stored.quota.rates.iter().zip(stored.scopes(scope));
        let levels = rates.filter_map(|(rate, window)| {
            self.rate_level(window, (&rate.unit, Span::of(rate)), rate.settings())
        });
        levels.collect()
    }

    fn rate_level(
        &self,
        scope: ScopeNumber,
        (unit, span): (&str, Span),
        settings: Rate,
    ) -> Option<RateLevel> {
        let (row, at) = (self.windows.scope(scope)?, self.now());
        let r#override = self.windows.rate_override(scope, row);
        let meter = self.windows.live_window(scope, row, at);
        let until = meter.and_then(|it| it.replenished_at(r#override, self.windows.history()));
        Some(RateLevel {
            sample: RateSample {
                unit: unit.into(),
                span,
                used: meter.map_or(0, |it| it.used(r#override, at, self.windows.history())),
                limit: settings.under(r#override).capacity(),
            },
            at,
            until: until.unwrap_or(Instant::from_us(i64::MAX)),
            refills: until.is_some() && settings.style == Style::TokenBucket,
        })
    }
}
