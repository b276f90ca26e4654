//! The usage history: what each pool and bucket used per minute and hour (S102–S104).
//!
//! It only receives facts, and from format 5 no decision reads it. For each entry, the caller:
//!
//! 1. *touches* each scope that changes, which closes the points whose period has ended;
//! 2. adds activity, such as starts and units, to the open points;
//! 3. at the end, takes back the touched scopes, reports their levels, and sweeps.

mod event_results;
mod index;
mod last_denials;
pub(crate) mod legacy;
mod periods;
mod reader;
mod refunds;
mod rewind;
mod tables;
mod tenants;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::model::format::Features;
use crate::model::job::ScopeNumber;
use crate::model::series::{Counts, Point, PointKey, RateLevel, Series, SeriesNumber};
use crate::model::time::Instant;
use crate::parts::usage::index::SeriesIndex;
use crate::parts::usage::tables::UsageTables;

pub(crate) use last_denials::LastDenial;
pub(crate) use reader::Reader;

/// One series for each recorded pool or bucket. A series outlives its scope, so it is found by name.
///
/// Invariants:
/// - The open minute and hour are in the series' own row, and closed ones have a row each.
/// - Only open points have tenant rows, and each point knows how many it has.
/// - Between entries, nothing is touched and the closed points fit in `POINT_BYTES_MAX`.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    tables: UsageTables,
    index: SeriesIndex,
    /// `None` stands for a scope that got no series, because there are too many.
    touched: BTreeMap<ScopeNumber, Option<Touch>>,
    days: legacy::DayIndex,
    /// During a batch, the starts that it adds to the totals and open points of each series.
    pending_totals: Option<Vec<(SeriesNumber, Counts)>>,
    pub(crate) last_denials: last_denials::LastDenials,
    /// Set in the copy of a dry run, and by a benchmark.
    pub(crate) is_disabled: bool,
}

/// A series that the current entry has changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Touch {
    pub(crate) series: SeriesNumber,
    /// Whether the usage or limit of a rate has changed.
    pub(crate) has_new_rates: bool,
}

/// The state of a pool or bucket at the end of an entry.
pub(crate) struct Sample {
    pub(crate) running: u64,
    pub(crate) queued: u64,
    pub(crate) is_quota: bool,
    /// `None` if they have not changed.
    pub(crate) rates: Option<Vec<RateLevel>>,
}

impl Usage {
    pub(crate) fn is_recorded(&self, features: Features) -> bool {
        features.records_usage() && !self.is_disabled
    }

    pub(crate) fn series_named(&self, name: &str) -> Option<(SeriesNumber, &Series)> {
        let number = *self.index.names.get(name)?;
        Some((number, self.tables.series.get(&number).required()?))
    }

    pub(crate) fn recorded_names(&self) -> impl Iterator<Item = &str> {
        self.index.names.iter().map(|(name, _)| &**name)
    }

    pub(crate) fn closed_point(&self, key: &PointKey) -> Option<&Point> {
        self.tables.series_points.get(key).map(|point| &**point)
    }

    /// The result of [`Usage::touch`], if the entry has already touched the scope.
    pub(crate) fn touched(&self, scope: ScopeNumber) -> Option<Option<SeriesNumber>> {
        Some(self.touched.get(&scope)?.map(|touch| touch.series))
    }

    /// Opens the current periods of a scope's series, which it creates if there is room.
    pub(crate) fn touch(
        &mut self,
        scope: ScopeNumber,
        name: &str,
        is_quota: bool,
        now: Instant,
    ) -> Option<SeriesNumber> {
        let known = self.index.names.get(name).copied();
        let series = known.or_else(|| self.create_series(name, is_quota, now));
        if let Some(series) = series {
            self.open_periods(series, now);
        }
        let touch = series.map(|series| Touch {
            series,
            has_new_rates: known.is_none(),
        });
        self.touched.insert(scope, touch);
        series
    }

    /// Asks for the rates in the sample of a touched scope.
    pub(crate) fn mark_new_rates(&mut self, scope: ScopeNumber) {
        if let Some(Some(touch)) = self.touched.get_mut(&scope) {
            touch.has_new_rates = true;
        }
    }

    pub(crate) fn forget_touch(&mut self, scope: ScopeNumber) {
        self.touched.remove(&scope);
    }

    /// Takes the next scope that needs a sample.
    pub(crate) fn pop_touched(&mut self) -> Option<(ScopeNumber, Touch)> {
        // Popping keeps the map's root node for the next entry.
        core::iter::from_fn(|| self.touched.pop_first())
            .find_map(|(scope, touch)| Some((scope, touch?)))
    }

    fn create_series(&mut self, name: &str, is_quota: bool, now: Instant) -> Option<SeriesNumber> {
        if !is_quota && !self.make_room_for_series(now) {
            return None;
        }
        let last = self.tables.series.iter().next_back();
        let number = SeriesNumber(last.map_or(0, |(last, _)| last.0 + 1));
        let series = Series::new(name.into(), is_quota, now);
        self.index.add(number, &series);
        self.tables.series.insert(number, Box::new(series));
        Some(number)
    }

    pub(crate) fn add_sample(&mut self, number: SeriesNumber, sample: Sample) {
        let Sample {
            running,
            queued,
            is_quota,
            rates,
        } = sample;
        self.change_series(number, |series| {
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

    pub(crate) fn rebuild_indexes(&mut self) {
        self.index = self.derive_index();
        self.days = self.derive_day_index();
    }

    fn derive_index(&self) -> SeriesIndex {
        let mut index = SeriesIndex::default();
        for (number, series) in self.tables.series.iter() {
            index.add(*number, series);
        }
        for (key, point) in self.tables.series_points.iter() {
            index.add_point(key, point);
        }
        index
    }

    /// Checks the index and the tenant counts of the history.
    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let mut tracked: BTreeMap<_, u32> = BTreeMap::new();
        for ((number, step, _), _) in self.tables.series_tenants.iter() {
            *tracked.entry((*number, *step as usize)).or_default() += 1;
        }
        for (number, series) in self.tables.series.iter() {
            for (step, open) in series.open.iter().enumerate() {
                let counted = open.as_ref().map_or(0, |it| it.tracked);
                if tracked.remove(&(*number, step)).unwrap_or(0) != counted {
                    return Err("a series miscounts its tenants".into());
                }
            }
        }

        if tracked.is_empty()
            && self.derive_index() == self.index
            && self.derive_day_index() == self.days
        {
            Ok(())
        } else {
            Err("the usage history does not match its index".into())
        }
    }
}
