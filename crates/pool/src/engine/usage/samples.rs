//! Samples the gauges of the scopes that an entry has touched.

use alloc::vec::Vec;

use super::Recorder;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::rate::Rate;
use crate::model::series::{
    OTHER_SERIES_MAX, RateLevel, RateSample, Span, UNIT_UNNAMED, has_history,
};
use crate::model::time::Instant;
use crate::model::window::meter::Meter;
use crate::parts::usage::Sample;

impl Recorder<'_> {
    /// Begins the history of the pools and buckets that exist at the format upgrade.
    pub(crate) fn begin_history(&mut self) {
        let names = self.windows.names_after("");
        let recorded = names.filter(|(name, _)| has_history(name));
        let scopes = recorded.map(|(_, scope)| scope).take(OTHER_SERIES_MAX);
        for scope in Vec::from_iter(scopes) {
            self.gauges().touch(scope);
        }
    }

    /// Samples the levels of everything that the entry has touched (S103), then frees space.
    pub(crate) fn end_entry(&mut self) {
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
                let span = Span::Seconds(meter.settings.window_s);
                self.rate_level(scope, UNIT_UNNAMED, span, meter.settings)
            };
            return Vec::from_iter(
                self.windows
                    .read(scope, self.now())
                    .and_then(|window| level(window.meter)),
            );
        };
        let rates = stored.quota.rates.iter().zip(stored.scopes(scope));
        let levels = rates.filter_map(|(rate, window)| {
            self.rate_level(window, &rate.unit, Span::of(rate), rate.settings())
        });
        levels.collect()
    }

    fn rate_level(
        &self,
        scope: ScopeNumber,
        unit: &str,
        span: Span,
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
